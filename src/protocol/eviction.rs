//! The messages and names of an eviction. Anybody who can publish can ask for one. So the holder opens a second
//! connection, the witness, and gives up only if somebody ends that with `CLIENT KILL`.

use super::id::HolderId;
use super::name::Name;
use super::names::Names;

/// The request, on the presence channel of the holder.
pub const REQUEST: &str = r#"{"message":"evict"}"#;
/// The holder's message that its program was told, on the [`receipt_channel`].
pub const RECEIPT: &str = r#"{"message":"evicted"}"#;

/// Returns the name of the witness for the connection with this id. No member has such a name.
pub fn witness_name(names: &Names, connection: u128) -> String {
    format!("{}~witness", names.client_name(HolderId(connection)))
}

/// Returns the channel for the receipt of the connection with this id. No ping has its token, which begins with a time
/// in the far future.
pub fn receipt_channel(names: &Names, connection: u128) -> Name<'_> {
    names.token_channel(!connection)
}
