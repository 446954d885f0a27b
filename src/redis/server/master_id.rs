//! Asks a server for the id by which claims tell one master from another.

use super::blocking::BlockingConnection;
use super::claims::hex_field;
use crate::base::error::Result;
use crate::redis::resp::{Commands, field};

/// Returns the replication id, or without one the run id. `None` unless the server says that it is
/// a master.
pub(crate) fn ask_master_id(connection: &mut BlockingConnection) -> Result<Option<String>> {
    let mut commands = Commands::default();
    commands.question(&["INFO", "replication"]);
    commands.question(&["INFO", "server"]);
    connection.send(commands);
    let replication = connection.answer()?.text().unwrap_or_default();
    let server = connection.answer()?.text().unwrap_or_default();
    if field(&replication, "role") != Some("master") {
        return Ok(None);
    }
    let id = hex_field(&replication, "master_replid").or_else(|| hex_field(&server, "run_id"));
    Ok(id.map(str::to_owned))
}
