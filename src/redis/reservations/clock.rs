//! The key in which a claim notes since when its server is the master.

use crate::protocol::{Mutant, Mutation};

/// Returns the name of the key for clients that reach the server by `way`: one address, or sentinels. `common` is the one key
/// that earlier versions use for all clients. Each way needs its own key, because another address may still have led to the old
/// master when this one already led to the new. A common key would end the pause too early for the clients of that address.
pub fn clock_key(way: &str, common: &str, mutation: Mutation) -> String {
    if mutation.is(Mutant::OneClockForAll) { common.to_owned() } else { format!("{way}:{common}") }
}
