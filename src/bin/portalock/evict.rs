//! `portalock evict`: ends the holds of a lock.

use portalock::Client;

use crate::arguments::Evict;
use crate::failure::Outcome;
use crate::output::{print, quote, say};
use crate::{exit, member};

/// Evicts the holders, and prints who they were.
pub fn evict(client: &Client, arguments: &Evict) -> Outcome {
    let evicted = client.evict(&arguments.name, arguments.timeout)?;
    if evicted.holders.is_empty() && evicted.reaped == 0 {
        say(&format!("nobody holds {}", quote(&arguments.name)));
        return Ok(exit::CONFLICT);
    }
    let told = evicted.holders.iter().map(|holder| format!("evicted {}\n", member::who(holder)));
    let reaped = (evicted.reaped > 0).then(|| format!("reaped {} silent\n", evicted.reaped));
    print(&told.chain(reaped).collect::<String>())?;
    Ok(exit::OK)
}
