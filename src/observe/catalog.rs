//! Finds the channels of all locks on one server.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ask::{Observer, accepted};
use super::gaps::Gap;
use crate::base::error::{Result, Status};
use crate::protocol::shape::{MAX_PERMITS, Role, Shape};
use crate::protocol::{HolderId, Mode, Names, client_list};
use crate::redis::resp::{Reason, Reply, failure};

/// A pattern that matches three helper channels of every lock: those for its line, its readers and
/// its writers. Their names end in the numbers 1 to 3, written with 32 hex digits.
const BESIDE_LOCKS: &str = "*0000000000000000000000000000000[123]";

/// The search for keys ends after this many steps of 10,000 keys, so that a large database costs
/// little.
const SCANS: usize = 10;

/// The locks of one server.
pub(super) struct Catalog {
    pub(super) channels: BTreeSet<String>,
    /// Whether the search for keys was cut short. Locks that have an entry or a pause, but no
    /// member, can then be missing.
    pub(super) is_truncated: bool,
}

/// Finds the locks in three ways. Members of this library subscribe to a helper channel of their
/// lock. Members of portalocker have the lock's name in their connection's name. A holder that is
/// away has only a key. `exact` is the only name that the caller wants, if there is one. Each
/// step of the search has the whole `timeout`.
pub(super) fn lock_channels(
    observer: &mut Observer,
    in_cluster: bool,
    exact: Option<Names>,
    timeout: Duration,
) -> Result<Catalog> {
    observer.allow(timeout);
    let subscribed = subscribed_channels(observer, in_cluster)?;
    let mut catalog = reserved_channels(observer, timeout)?;
    if catalog.is_truncated
        && let Some(plain) = exact
    {
        look_up(observer, &plain, &mut catalog)?;
    }
    catalog.channels.extend(subscribed);
    Ok(catalog)
}

/// The channels of the locks that have members, or waiters in the line.
pub(super) fn subscribed_channels(
    observer: &mut Observer,
    in_cluster: bool,
) -> Result<BTreeSet<String>> {
    let (command, rule) = if in_cluster {
        ("SHARDCHANNELS", "+pubsub|shardchannels")
    } else {
        ("CHANNELS", "+pubsub|channels")
    };
    // The server stalls while it lists channels, so keep the list short. Ask only for the channels
    // of lines, readers and writers, of which a lock has at most three. The caller then matches the
    // lock names against the user's pattern.
    observer.ask(&["PUBSUB", command, BESIDE_LOCKS]);
    // Members of portalocker have no sharded channels, so they are no members in a cluster.
    if !in_cluster {
        observer.ask(&["CLIENT", "LIST", "TYPE", "pubsub"]);
    }
    let beside = observer.reply()?;
    let list = if in_cluster { None } else { read_subscribers(observer)? };
    if beside.reason() == Some(Reason::UnknownCommand) {
        observer.ask(&["ROLE"]);
        if texts(observer.reply()?) == ["sentinel"] {
            return Err(failure::of_sentinel(Status::Unsupported));
        }
    }
    let beside = texts(accepted(beside, rule)?);
    let own = beside.iter().filter_map(|channel| Names::channel_of(channel.as_bytes()));
    let own = own.filter_map(|channel| std::str::from_utf8(channel).ok());
    let subscribed =
        list.iter().flat_map(|list| client_list::lines(list)).filter(|one| one.is_subscribed);
    let foreign = subscribed.filter_map(|one| channel_of_member(one.name));
    Ok(own.chain(foreign).map(str::to_owned).collect())
}

/// Reads the reply to `CLIENT LIST TYPE pubsub`, and lists all clients if the server lacks that
/// filter. `None` if the user may not list clients. The locks that only portalocker uses are then
/// left out.
fn read_subscribers(observer: &mut Observer) -> Result<Option<String>> {
    let reply = observer.reply()?;
    if matches!(reply.reason(), None | Some(Reason::Forbidden(_))) {
        return Ok(reply.text());
    }
    observer.ask(&["CLIENT", "LIST"]);
    Ok(observer.reply()?.text())
}

/// Checks directly whether the keys of one name exist, and those of all inner locks that it can
/// have. This completes a search that was cut short.
fn look_up(observer: &mut Observer, plain: &Names, catalog: &mut Catalog) -> Result<()> {
    let inner = (0..MAX_PERMITS).map(Role::Slot).chain(Shape::all_with_size().map(Role::Size));
    let locks =
        Vec::from_iter(inner.chain([Role::Plain]).filter_map(|role| role.under(plain).ok()));
    // Send one `EXISTS` for each key. With a URL for a single node of a cluster, a lock's keys are
    // in different hash slots, and the node would refuse them in one command.
    let keys = locks.iter().flat_map(|names| {
        let [writer, readers] =
            [Mode::Exclusive, Mode::Shared].map(|mode| names.reservation_key(mode));
        [writer, readers, names.pause_key()].map(|key| (names.channel(), key))
    });
    for (_, key) in keys.clone() {
        observer.ask(&["EXISTS", &key.to_string()]);
    }
    catalog.is_truncated = false;
    for (channel, _) in keys {
        match observer.reply()? {
            Reply::Number(0) => {}
            Reply::Number(_) => _ = catalog.channels.insert(channel.to_owned()),
            // Another master of the cluster has this name's keys, and the caller asks that one too.
            Reply::Refused(refusal) if refusal.reason == Reason::Moved => {}
            _ => catalog.is_truncated = true,
        }
    }
    Ok(())
}

/// The lock channel in the name of a member's connection.
fn channel_of_member(name: &str) -> Option<&str> {
    let with_id = name.rsplit_once("-lock-").filter(|(_, id)| HolderId::parse(id).is_some());
    with_id.map(|(channel, _)| channel).or_else(|| name.strip_suffix("-lock"))
}

/// The channels of the locks that have a reservation or a pause. Empty for a user who may not run
/// `SCAN`.
fn reserved_channels(observer: &mut Observer, timeout: Duration) -> Result<Catalog> {
    let channel_of = |key: &str| {
        let stem = key.strip_suffix("-shared").unwrap_or(key).strip_suffix("lock-hold")?;
        String::from_utf8(Names::channel_of(format!("{stem}{:032x}", 0).as_bytes())?.to_vec()).ok()
    };
    let (mut channels, mut cursor) = (BTreeSet::new(), "0".to_owned());
    for _ in 0..SCANS {
        observer.allow(timeout);
        let scan = |keys, kind| ["SCAN", &cursor, "MATCH", keys, "COUNT", "10000", "TYPE", kind];
        let Some((next, holds)) = page(observer, &scan("*lock-hold*", "hash"))? else { break };
        let (_, records) = page(observer, &scan("*lock-hold-pause", "string"))?.unwrap_or_default();
        let paused = records.iter().filter_map(|key| key.strip_suffix("-pause"));
        channels.extend(holds.iter().map(String::as_str).chain(paused).filter_map(channel_of));
        cursor = next;
        if cursor == "0" {
            break;
        }
    }
    Ok(Catalog { channels, is_truncated: cursor != "0" })
}

/// Sends `scan`, and returns the next cursor and the keys. `None` if the server does not allow it.
/// No other command may be sent before the reply: KeyDB would never answer that one.
fn page(observer: &mut Observer, scan: &[&str; 8]) -> Result<Option<(String, Vec<String>)>> {
    observer.ask(scan);
    let reply = observer.reply()?;
    if reply.reason() != Some(Reason::Syntax) {
        return Ok(read_page(observer, reply));
    }
    // Redis 5 cannot select keys by their type.
    let [untyped @ .., _, kind] = scan;
    observer.ask(untyped);
    let reply = observer.reply()?;
    let Some((next, found)) = read_page(observer, reply) else { return Ok(None) };
    for key in &found {
        observer.ask(&["TYPE", key]);
    }
    let mut keys = Vec::new();
    for key in found {
        if observer.reply()?.text().is_some_and(|its| its == *kind) {
            keys.push(key);
        }
    }
    Ok(Some((next, keys)))
}

fn read_page(observer: &Observer, reply: Reply) -> Option<(String, Vec<String>)> {
    if reply.reason().is_some() {
        observer.note_gap(Gap::KeySearch);
    }
    let (next, keys) = reply.pairs().pop()?;
    Some((next.text()?, texts(keys)))
}

/// The texts in a reply that is a list.
fn texts(reply: Reply) -> Vec<String> {
    let Reply::Items(items) = reply else { return Vec::new() };
    items.into_iter().filter_map(Reply::text).collect()
}
