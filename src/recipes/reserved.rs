//! The search for locks that have keys on the server. A holder that is away follows no channel.

use std::collections::BTreeSet;

use super::question::{accepted, send, texts};
use crate::base::error::Result;
use crate::protocol::Names;
use crate::resp::{Dialogue, Said};

/// The search ends after this many steps of 10,000 keys, so that a large database costs little.
const SCANS: usize = 10;

/// The channels of the locks that have a reservation or a pause. Empty for a user who may not run `SCAN`.
pub(super) fn reserved_channels(dialogue: &mut Dialogue) -> Result<BTreeSet<String>> {
    let channel_of = |key: &str| {
        let stem = key.strip_suffix("-shared").unwrap_or(key).strip_suffix("lock-hold")?;
        String::from_utf8(Names::channel_of(format!("{stem}{:032x}", 0).as_bytes())?.to_vec()).ok()
    };
    let (mut channels, mut cursor) = (BTreeSet::new(), "0".to_owned());
    for _ in 0..SCANS {
        let scan = |keys, kind| ["SCAN", &cursor, "MATCH", keys, "COUNT", "10000", "TYPE", kind];
        let scans = [scan("*lock-hold*", "hash"), scan("*lock-hold-pause", "string")];
        scans.iter().for_each(|scan| send(dialogue, scan));
        let (holds, records) = (dialogue.answer()?, dialogue.answer()?);
        let Some((next, holds)) = page(dialogue, &scans[0], holds)? else { break };
        let (_, records) = page(dialogue, &scans[1], records)?.unwrap_or_default();
        let paused = records.iter().filter_map(|key| key.strip_suffix("-pause"));
        channels.extend(holds.iter().map(String::as_str).chain(paused).filter_map(channel_of));
        if next == "0" {
            break;
        }
        cursor = next;
    }
    Ok(channels)
}

/// The next cursor and the keys, from the answer to `scan`. `None` if the server does not allow it.
fn page(
    dialogue: &mut Dialogue,
    scan: &[&str; 8],
    said: Said,
) -> Result<Option<(String, Vec<String>)>> {
    if !matches!(&said, Said::Refused { words, .. } if words == "syntax error") {
        return read_page(said);
    }
    // Redis 5 cannot select keys by their type.
    let [untyped @ .., _, kind] = scan;
    send(dialogue, untyped);
    let Some((next, found)) = read_page(dialogue.answer()?)? else { return Ok(None) };
    found.iter().for_each(|key| send(dialogue, &["TYPE", key]));
    let mut keys = Vec::new();
    for key in found {
        if dialogue.answer()?.text().is_some_and(|its| its == *kind) {
            keys.push(key);
        }
    }
    Ok(Some((next, keys)))
}

fn read_page(said: Said) -> Result<Option<(String, Vec<String>)>> {
    if matches!(&said, Said::Refused { code, .. } if code != "LOADING") {
        return Ok(None);
    }
    let page = accepted(said, "+scan")?.pairs().pop();
    Ok(page.and_then(|(next, keys)| Some((next.text()?, texts(keys)))))
}
