//! The messages and names of an eviction. Anybody who can publish can ask for one. So the holder
//! opens a second connection, the witness, and gives up only if somebody ends that with
//! `CLIENT KILL`.

use super::id::HolderId;
use super::name::Name;
use super::names::Names;

/// The message that asks a holder to give up its lock. It is published on the holder's presence
/// channel.
pub const REQUEST: &str = r#"{"message":"evict"}"#;
/// The message by which a holder confirms that its program was told of the loss. It is published on
/// the [`receipt_channel`].
pub const RECEIPT: &str = r#"{"message":"evicted"}"#;

/// Returns the name of the witness for the connection with this id. No member has such a name.
pub fn witness_name(names: &Names, connection: u128) -> String {
    format!("{}~witness", names.client_name(HolderId(connection)))
}

/// Returns the channel on which the connection with this id publishes its [`RECEIPT`]. The name has
/// the id with all bits flipped, so that it cannot be that of a channel for pongs: ids begin with
/// the present time, and the flipped bits would be a time in the far future.
pub fn receipt_channel(names: &Names, connection: u128) -> Name<'_> {
    names.token_channel(!connection)
}
