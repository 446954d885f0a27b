//! `portalock evict`: ends the holds of a lock.

use portalock::Client;

use crate::arguments::Evict;
use crate::failure::Outcome;
use crate::output::{print, quote, say};
use crate::{exit, member, pause};

/// Evicts the holders, and prints who they were. Also ends a stored pause.
pub fn evict(client: &Client, arguments: &Evict) -> Outcome {
    let evicted = client.evict(&arguments.name, arguments.timeout)?;
    let name = quote(&arguments.name);
    let stays = evicted.pause.map(|stays| {
        format!(
            "the new master's recovery pause lasts until {}: evict cannot end it",
            pause::end_of(stays)
        )
    });
    if evicted.holders.is_empty() && evicted.reaped == 0 && evicted.ended_pause.is_none() {
        let stays = stays.map(|stays| format!("; {stays}")).unwrap_or_default();
        say(&format!("nobody holds {name}{stays}"));
        return Ok(exit::CONFLICT);
    }
    let told = evicted.holders.iter().map(|holder| format!("evicted {}\n", member::who(holder)));
    let reaped = (evicted.reaped > 0).then(|| format!("reaped {} silent\n", evicted.reaped));
    let ended = evicted
        .ended_pause
        .map(|ended| format!("ended a stored pause with {} left\n", pause::rounded(ended.left)));
    print(&told.chain(reaped).chain(ended).collect::<String>())?;
    if let Some(stays) = &stays {
        say(&format!("{name}: {stays}"));
    }
    Ok(exit::OK)
}
