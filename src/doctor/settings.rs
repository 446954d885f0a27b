//! Judges the settings of a server. `docs/operations.md` has the reasons.

use std::time::Duration;

use super::finding::Finding;
use super::seen::{Map, ServerInfo, number, span, speaks_resp2};

const MIB: u64 = 1024 * 1024;
/// With RESP2, the server may close a holder's idle connection if its setting `timeout` is at most
/// this many seconds. Health checks use the connection every 10 s by default. One second is added
/// because the server checks `timeout` once a second.
const CHECKED_EVERY: u64 = 11;

pub(super) fn settings(seen: &ServerInfo, config: &Map) -> Vec<Finding> {
    let all = [
        output_buffer(config),
        memory(config),
        keepalive(config),
        scripts(config),
        idle(config, speaks_resp2(seen)),
        copies(config, seen.info.as_ref().ok()),
    ];
    all.into_iter().flatten().collect()
}

/// Judges the settings that only a cluster has.
pub(super) fn of_cluster(config: &Map) -> Vec<Finding> {
    let silence = number(config, "cluster-node-timeout").map(|ms| {
        let (name, found) = ("cluster-node-timeout", span(Duration::from_millis(ms)));
        match ms {
            ..=60_000 => Finding::fine(name, found),
            _ => {
                let why = "no replica takes over from a failed master for this time, and its locks cannot be acquired";
                Finding::warning(name, found, why, "CONFIG SET cluster-node-timeout 15000")
            }
        }
    });
    let coverage = config.get("cluster-require-full-coverage").map(|value| {
        let found = match value.as_str() {
            "no" => "no: a slot without a master stops only the locks in it",
            _ => "yes: a slot without a master stops all locks",
        };
        Finding::fine("cluster-require-full-coverage", found)
    });
    silence.into_iter().chain(coverage).collect()
}

/// Reads the numbers after `pubsub` in a value such as
/// `normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60`.
fn pubsub_limits(value: &str) -> Option<[u64; 3]> {
    let mut words = value.split_whitespace().skip_while(|word| *word != "pubsub").skip(1);
    let mut next = || words.next()?.parse().ok();
    Some([next()?, next()?, next()?])
}

fn output_buffer(config: &Map) -> Option<Finding> {
    const NAME: &str = "client-output-buffer-limit";
    let value = config.get(NAME)?;
    let why =
        "the server disconnects a holder that does not read for a moment, and its lock is lost";
    let fix = "CONFIG SET client-output-buffer-limit \"pubsub 32mb 8mb 60\"";
    let Some([hard, soft, seconds]) = pubsub_limits(value) else {
        return Some(Finding::unclear(NAME, value, why, fix));
    };
    let found = format!("pubsub {hard} {soft} {seconds}");
    let below = |bound: u64| {
        let soft_bites = soft != 0 && soft < bound / 4 && seconds < 60;
        (hard != 0 && hard < bound) || soft_bites
    };
    Some(match (below(MIB), below(32 * MIB)) {
        (true, _) => Finding::danger(NAME, found, why, fix),
        (false, true) => Finding::warning(NAME, found, why, fix),
        (false, false) => Finding::fine(NAME, found),
    })
}

fn memory(config: &Map) -> Option<Finding> {
    const NAME: &str = "maxmemory-clients";
    let value = config.get(NAME)?;
    Some(match value.as_str() {
        "0" => Finding::fine(NAME, "0"),
        _ => Finding::warning(
            NAME,
            value,
            "the server closes the connections that use the most memory, even if they hold locks",
            "CONFIG SET maxmemory-clients 0",
        ),
    })
}

fn keepalive(config: &Map) -> Option<Finding> {
    const NAME: &str = "tcp-keepalive";
    let seconds = number(config, NAME)?;
    let why =
        "a host that vanishes keeps its lock for at least twice this time if nobody disconnects it";
    let fix = "CONFIG SET tcp-keepalive 60";
    Some(match seconds {
        0 => Finding::warning(NAME, "0: never", why, fix),
        1..=300 => Finding::fine(NAME, format!("{seconds} s")),
        _ => Finding::warning(NAME, format!("{seconds} s"), why, fix),
    })
}

fn scripts(config: &Map) -> Option<Finding> {
    let names = ["busy-reply-threshold", "lua-time-limit"];
    let (name, ms) = names.iter().find_map(|name| Some((*name, number(config, name)?)))?;
    let found = format!("{ms} ms");
    Some(match ms {
        1..1_000 => Finding::warning(
            name,
            found,
            "during a script that runs longer than this, the server refuses acquires with BUSY",
            "CONFIG SET busy-reply-threshold 5000, and keep scripts short",
        ),
        _ => Finding::fine(name, found),
    })
}

/// Judges the setting `timeout`, after which the server closes idle connections. It spares
/// subscribers, but with RESP2 a member also has a connection that subscribes to nothing.
fn idle(config: &Map, is_resp2: bool) -> Option<Finding> {
    const NAME: &str = "timeout";
    let seconds = number(config, NAME)?;
    Some(match seconds {
        1..=CHECKED_EVERY if is_resp2 => Finding::warning(
            NAME,
            format!("{seconds} s"),
            "with RESP2 a lock has a second connection, which is idle between heartbeats: if the \
             server closes it, the lock is lost",
            "CONFIG SET timeout 0, or set session_timeout to at most twice this time",
        ),
        0 => Finding::fine(NAME, "0: never"),
        _ => Finding::fine(NAME, format!("{seconds} s")),
    })
}

/// Judges whether a master has as many replicas as it needs before it accepts writes.
fn copies(config: &Map, info: Option<&Map>) -> Option<Finding> {
    const NAME: &str = "min-replicas-to-write";
    let least = number(config, NAME)?;
    let info = info.filter(|info| info.get("role").is_some_and(|role| role == "master"));
    let good = info.and_then(|info| number(info, "min_slaves_good_slaves"));
    Some(match good {
        Some(good) if good < least => Finding::warning(
            NAME,
            format!("{least}, but only {good} replicas follow the master"),
            "until there are enough replicas, there are no fencing tokens, locks with reconnect are lost and cannot be \
             acquired, and contending writers are slower",
            "start the replicas, or CONFIG SET min-replicas-to-write 0 if you need none",
        ),
        _ => Finding::fine(NAME, least.to_string()),
    })
}
