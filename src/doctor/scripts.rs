//! Runs the scripts of `reconnect` and `fencing`. Some services refuse in a script what they
//! allow outside.

use super::ask::info_fields;
use super::finding::Finding;
use crate::base::error::Result;
use crate::base::random::unique_id;
use crate::protocol::Names;
use crate::redis::resp::{Commands, Lacks, Reason, Reply};
use crate::redis::server::BlockingConnection;

const NAME: &str = "scripts";

/// Returns the name of a lock that nobody uses. It begins like the reservation keys of `name`, so
/// the ACL pattern that allows those keys also allows all keys of this lock.
pub(super) fn unused_name(name: &str) -> String {
    format!("{name}-lock-hold-doctor-{:032x}", unique_id())
}

/// Runs the scripts for a lock that nobody uses. They leave no key if the user has the rights that
/// reservations need.
pub(super) fn examine(connection: &mut BlockingConnection, unused: &Names) -> Result<Finding> {
    let mut answers = run(connection, unused, true)?;
    // A cluster node behind a `redis://` URL refuses a script that declares keys of several slots.
    // Try again with only one key declared, as the library does.
    if answers.iter().any(|reply| reply.reason() == Some(Reason::CrossSlot)) {
        answers = run(connection, unused, false)?;
    }
    Ok(judge(&answers))
}

fn run(
    connection: &mut BlockingConnection,
    unused: &Names,
    declares_all: bool,
) -> Result<Vec<Reply>> {
    let mut commands = Commands::default();
    let count = commands.try_scripts(unused, declares_all);
    connection.send(commands);
    (0..count).map(|_| connection.answer()).collect()
}

fn judge(answers: &[Reply]) -> Finding {
    let why =
        "acquires with reconnect or fencing fail, and holders with reconnect may lose their locks";
    for reply in answers {
        let Reply::Refused(refusal) = reply else { continue };
        if refusal.reason == Reason::Forbidden(Lacks::Name) {
            let found = "this user may not use the keys that portalock doctor's test scripts need";
            let fix = "name a lock with --lock, or run portalock doctor as a user with wider key \
                       patterns in its ACL rules";
            return Finding::unclear(NAME, found, "the server may refuse the scripts", fix);
        }
        if refusal.reason == Reason::Loading {
            let found =
                "portalock doctor cannot test the scripts while the server is loading its data";
            let fix = "run portalock doctor again when the server has loaded its data";
            return Finding::unclear(NAME, found, "the server may refuse the scripts", fix);
        }
        let found = match refusal.split_command() {
            (reply, None) => format!("the server refuses the scripts: {reply}"),
            (reply, Some(command)) => {
                format!("the server refuses {} in a script: {reply}", command.to_uppercase())
            }
        };
        let fix = "remove the cause that the server names, or use another server";
        return Finding::danger(NAME, found, why, fix);
    }
    let tells = |back: usize, name: &str| matches!(answers.iter().nth_back(back), Some(Reply::Text(info)) if info_fields(info).contains_key(name));
    let runs = "the server runs the scripts for reconnect and fencing";
    if tells(0, "master_replid") {
        Finding::fine(NAME, runs)
    } else if tells(1, "run_id") {
        let limit = "clients recognize a new master by its run_id, so they do not notice if the same process becomes a replica and then a master again";
        Finding::fine(NAME, format!("{runs}; {limit}"))
    } else {
        let found =
            "INFO has neither master_replid nor run_id, by which clients recognize a new master";
        Finding::danger(NAME, found, why, "use another server")
    }
}
