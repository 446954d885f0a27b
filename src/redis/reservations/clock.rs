//! The key in which a claim notes since when its server is the master.

use crate::protocol::{Mutant, Mutation};

/// Returns the key for a client whose URL leads to the server by this way. `common` is the key of earlier versions.
///
/// A claim proves an age only for its own way. Another one may still have led to another server at that time.
pub fn clock_key(way: &str, common: &str, mutation: Mutation) -> String {
    if mutation.is(Mutant::OneClockForAll) { common.to_owned() } else { format!("{way}:{common}") }
}
