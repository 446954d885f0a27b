//! Judges the answers of a server. `docs/operations.md` has the reasons.

use std::time::Duration;

use super::eviction::Policy;
use super::finding::Finding;
use super::rights::{Permission, Right};
use super::seen::{Map, ServerInfo, number, span, speaks_resp2};
use super::settings::{of_cluster, settings};
use crate::redis::resp::{Reason, Refusal};

/// With fewer free connections than this, the server counts as nearly full, even if less than 80 %
/// are in use.
const MIN_FREE: u64 = 8;

/// Judges a single server.
pub(super) fn judge(seen: &ServerInfo) -> Vec<Finding> {
    let server = miscounts(seen).unwrap_or_else(|| server(seen));
    let mut found = vec![server, protocol(seen), role(seen), mode(seen)];
    found.extend(hidden_role(seen));
    found.extend(seen.may_hide_shards.then(of_hidden_shards));
    found.extend(common(seen));
    found
}

/// Judges a node of a cluster.
pub(super) fn judge_node(seen: &ServerInfo) -> Vec<Finding> {
    let mut found = vec![server(seen), protocol(seen)];
    found.extend(seen.info.as_ref().ok().and_then(replication));
    found.extend(seen.config.iter().flat_map(of_cluster));
    found.extend(common(seen));
    found
}

/// The checks that apply both to a single server and to a node of a cluster.
fn common(seen: &ServerInfo) -> Vec<Finding> {
    let mut found = Vec::new();
    found.extend(round_trips(&seen.trips));
    found.extend(seen.is_loading.then(loading));
    found.extend(seen.no_writes.as_deref().map(no_writes));
    match &seen.info {
        Ok(info) => {
            found.push(connections(info, seen.config.as_ref().ok()));
            found.extend([refusals(info), forks(info)].into_iter().flatten());
        }
        Err(words) => found.push(Finding::unclear(
            "INFO",
            format!("cannot read INFO: {words}"),
            "clients of this user may not notice a restart, so two of them can then hold a lock; and portalock doctor cannot \
             see whether the server is full, or stalls during a fork",
            "allow +info",
        )),
    }
    match &seen.config {
        Ok(config) => found.extend(settings(seen, config)),
        Err(words) => found.push(no_settings(words)),
    }
    found.extend(Policy::of(&seen.config, &seen.memory).map(Policy::judge));
    found
}

/// This is only a warning, because a service with one shard may answer in the same way.
fn of_hidden_shards() -> Finding {
    Finding::warning(
        "shards",
        "the server calls itself standalone, but answers CROSSSLOT",
        "if it has several shards, a reader can hold a lock at the same time as a writer",
        "add sharding_proxy=yes and a prefix with a hash tag, such as prefix={locks}, to the URL of \
         all clients at once",
    )
}

/// Loading ends by itself, so it is not a warning. It is unclear, because the server meanwhile
/// refuses the commands that would reveal other problems.
fn loading() -> Finding {
    Finding::unclear(
        "loading",
        "the server is still loading its data",
        "plain locks work, but until the data is loaded, no lock can be acquired with the options hold_at_least \
         (--once-per, --hold-at-least), fencing (--fence-env) or reconnect",
        "wait until INFO persistence shows loading:0, and run portalock doctor again",
    )
}

fn no_writes(words: &str) -> Finding {
    Finding::warning(
        "writes",
        format!("refused: {words}"),
        "there are no fencing tokens, no locks with reconnect can be acquired, and heavily \
         contended locks are slower; if the server cannot save, holders with reconnect also lose \
         their locks, and a full Redis 8.8 grants no locks at all",
        "let the server save its data, or give it more memory",
    )
}

fn no_settings(words: &str) -> Finding {
    // If the server does not know `CONFIG`, the command was renamed. No ACL rule can allow it then,
    // so do not suggest one.
    let fix = match Refusal::new(words).reason {
        Reason::UnknownCommand => {
            "compare the server's configuration file, or the settings in the provider's console, with \
             docs/operations.md"
        }
        _ => {
            "allow +config|get, or read the settings as another user and compare them with docs/operations.md"
        }
    };
    Finding::unclear(
        "CONFIG",
        format!("cannot read the settings: {words}"),
        "with some settings the server disconnects holders and waiters, or keeps them long after they have vanished",
        fix,
    )
}

/// A field of `HELLO`, or the same field of `INFO` if `HELLO` does not have it.
fn told<'a>(seen: &'a ServerInfo, hello: &str, info: &str) -> Option<&'a str> {
    let of_info = || seen.info.as_ref().ok().and_then(|all| all.get(info));
    seen.hello.get(hello).or_else(of_info).map(String::as_str)
}

/// The name and the version of the server's product.
fn product(seen: &ServerInfo) -> (&str, &str) {
    let info =
        |key: &str| seen.info.as_ref().ok().and_then(|info| info.get(key)).map(String::as_str);
    let others = ["valkey", "redict", "dragonfly", "garnet", "kvrocks"];
    let other = others.iter().find_map(|name| {
        let key = format!("{name}_version");
        Some((*name, told(seen, &key, &key)?))
    });
    let (name, version) = other.unwrap_or_else(|| {
        // Old versions of Redis report their version but not their name, so a server with
        // `redis_version` counts as Redis.
        let unnamed = if info("redis_version").is_some() { "redis" } else { "unknown" };
        let name = told(seen, "server", "server_name").unwrap_or(unnamed);
        (name, told(seen, "version", "redis_version").unwrap_or("unknown"))
    });
    (if seen.is_keydb { "keydb" } else { name }, version)
}

/// The finding for a server whose `PUBSUB NUMSUB` can be wrong. It does not apply to a cluster URL,
/// whose clients count with `PUBSUB SHARDNUMSUB`.
///
/// Valkey 9.0 and 9.1 read the size of a `hashtable` as if it were a `dict`. In later versions the
/// two are the same type: <https://github.com/valkey-io/valkey/pull/3366>.
fn miscounts(seen: &ServerInfo) -> Option<Finding> {
    let (name, version) = product(seen);
    (name == "valkey" && (version.starts_with("9.0.") || version.starts_with("9.1."))).then(|| {
        let why = "with some numbers of clients (8, 15, 16, 29) its PUBSUB NUMSUB is far too high: after a holder \
                   is killed, a waiter may get the lock a second late, and readers on older portalock releases can \
                   get the lock while a writer holds it";
        let fix = "use Redis, or a version of Valkey other than 9.0 and 9.1";
        Finding::warning("server", format!("{name} {version}"), why, fix)
    })
}

fn server(seen: &ServerInfo) -> Finding {
    let (name, version) = product(seen);
    let found = format!("{name} {version}");
    let major: u32 = version.split('.').next().and_then(|part| part.parse().ok()).unwrap_or(0);
    // `./dev cousins` runs the tests on Valkey and Redict. Both are forks of Redis 7.2, so none of
    // their versions is too old.
    if ["valkey", "redict"].contains(&name) {
        return Finding::fine("server", found);
    }
    if name != "redis" {
        return of_other_product(name, found);
    }
    match major {
        0 => Finding::unclear(
            "server",
            found,
            "some versions lack commands that locks need",
            "use Redis 7",
        ),
        1..6 => Finding::warning("server", found, TWO_CONNECTIONS, "use Redis 6 or newer"),
        _ => Finding::fine("server", found),
    }
}

/// Judges a server that is neither Redis, Valkey nor Redict.
fn of_other_product(name: &str, found: String) -> Finding {
    const FIX: &str = "use Redis or Valkey";
    match name {
        "garnet" => {
            let why = "two clients can hold a lock at once, because a message can miss a subscriber \
                       while another one leaves";
            Finding::danger("server", found, why, FIX)
        }
        "kvrocks" => {
            let why = "waiters cannot take over from a stalled holder, and readers on portalock 0.9 \
                       and older can get the lock while a writer holds it";
            Finding::warning("server", found, why, FIX)
        }
        _ => {
            let why = "locks need the message order and the exact counts of Redis; portalock's tests \
                       do not run on this server";
            Finding::warning("server", found, why, "use Redis, or test your locks on this server")
        }
    }
}

/// Why RESP2 is a problem.
const TWO_CONNECTIONS: &str =
    "without RESP3 each lock needs two connections, and a hand-over takes longer";

fn protocol(seen: &ServerInfo) -> Finding {
    if speaks_resp2(seen) {
        let fix = "with Redis 6 or newer, remove protocol=resp2 from the URL, and let a proxy pass on HELLO";
        Finding::warning("protocol", "RESP2", TWO_CONNECTIONS, fix)
    } else {
        Finding::fine("protocol", "RESP3")
    }
}

fn role(seen: &ServerInfo) -> Finding {
    match told(seen, "role", "role") {
        Some("master") => Finding::fine("role", "master"),
        Some(other) => Finding::danger(
            "role",
            other,
            "subscriptions are not replicated: a client on the replica and a client on the master can hold the same \
             lock",
            "use the URL of the master in all clients",
        ),
        None => Finding::unclear(
            "role",
            "the server does not report its role",
            "locks on a replica are not safe",
            "allow +info, or read INFO replication as another user",
        ),
    }
}

fn hidden_role(seen: &ServerInfo) -> Option<Finding> {
    let rule = seen.role_needs?;
    let found = "the server does not report its role to the clients of this user";
    let fix = format!("ACL SETUSER … {rule}, and do not rename the command");
    Some(if seen.rights.contains(&(Right::Line, Permission::Given)) {
        let why = "clients notice a replica only by a refused write: a replica with replica-read-only no grants \
                   the same locks as its master";
        Finding::warning(rule, found, why, &fix)
    } else {
        let why =
            "after a failover, the old master keeps granting locks, and its holders are never told";
        Finding::danger(rule, found, why, &fix)
    })
}

fn mode(seen: &ServerInfo) -> Finding {
    // In `INFO`, Valkey and Redict each have their own name for the field with the mode.
    let names = ["redis_mode", "server_mode", "redict_mode"];
    match names.iter().find_map(|name| told(seen, "mode", name)) {
        Some("standalone") => Finding::fine("mode", "standalone"),
        Some("cluster") if seen.is_only_node => Finding::warning(
            "mode",
            "cluster",
            "locks are safe only as long as all clients use this one node, and this kind of URL",
            "use a redis-cluster:// URL in all clients",
        ),
        Some("cluster") => Finding::danger(
            "mode",
            "cluster",
            "the nodes pass messages on to each other, but each node counts only its own subscribers",
            "use a redis-cluster:// URL in all clients, or give all the same URL parameter cluster_node with the CLUSTER MYID of one node",
        ),
        Some("sentinel") => Finding::danger(
            "mode",
            "sentinel",
            "this is a sentinel: it names the master, but it has no locks",
            "use redis-sentinel://HOST:PORT/NAME, with the name that the sentinel has for the master",
        ),
        other => Finding::unclear(
            "mode",
            other.unwrap_or("the server does not report its mode"),
            "on a cluster node, locks work only with a redis-cluster:// URL",
            "check the setting cluster-enabled",
        ),
    }
}

/// The finding for a replica that has lost its master.
fn replication(info: &Map) -> Option<Finding> {
    let status = info.get("master_link_status").filter(|status| *status != "up")?;
    Some(Finding::warning(
        "replication",
        format!("the replica's connection to its master is {status}"),
        "it may not take over from its master; if it does, it lacks the latest hold periods and reservations",
        "read the replica's log, and check masterauth and the network",
    ))
}

fn round_trips(trips: &[Duration]) -> Option<Finding> {
    let mut trips = trips.to_vec();
    trips.sort_unstable();
    let (least, median) = (*trips.first()?, trips[trips.len() / 2]);
    let found = format!("shortest {}, median {}", span(least), span(median));
    Some(match median.as_millis() {
        ..=125 => Finding::fine("round trip", found),
        _ => Finding::warning(
            "round trip",
            found,
            "a holder needs a confirmation within session_timeout, and a waiter needs answers within \
             unavailable_timeout; both take several round trips",
            "use a server that is nearer, or set both to at least ten round trips",
        ),
    })
}

/// Why a full server is a problem.
const FULL: &str =
    "a full server refuses clients that want to wait, or to connect again after a loss";

fn connections(info: &Map, config: Option<&Map>) -> Finding {
    let most = config.and_then(|config| number(config, "maxclients"));
    let most = most.or_else(|| number(info, "maxclients")).filter(|most| *most > 0);
    let (Some(used), Some(most)) = (number(info, "connected_clients"), most) else {
        let found = "the server does not report how many connections it has";
        return Finding::unclear("maxclients", found, FULL, "read INFO clients on the server");
    };
    let found = format!("{used} of {most} connections are in use");
    let fix = "raise maxclients and ulimit -n, or use fewer connections with shared_connection";
    match used * 100 / most {
        ..80 if most.saturating_sub(used) < MIN_FREE => {
            Finding::warning("maxclients", found, FULL, fix)
        }
        ..80 => Finding::fine("maxclients", found),
        80..95 => Finding::warning("maxclients", found, FULL, fix),
        _ => Finding::danger("maxclients", found, FULL, fix),
    }
}

fn refusals(info: &Map) -> Option<Finding> {
    let of = |key| number(info, key).unwrap_or(0);
    let (rejected, evicted) = (of("rejected_connections"), of("evicted_clients"));
    let found = format!(
        "since its start, the server has rejected {rejected} connections and evicted {evicted}"
    );
    (rejected + evicted > 0).then(|| {
        let why = "a rejected client cannot wait for a lock, and a holder whose connection is evicted loses its lock";
        let fix = "if the numbers still grow, raise maxclients, and set maxmemory-clients to 0";
        Finding::warning("turned away", found, why, fix)
    })
}

fn forks(info: &Map) -> Option<Finding> {
    let latest = Duration::from_micros(number(info, "latest_fork_usec")?);
    (latest > Duration::from_millis(250)).then(|| {
        let found = format!("the latest fork stalled the server for {}", span(latest));
        let why = "if a fork stalls the server for most of session_timeout, holders lose their locks";
        let fix = "keep less data on this server, turn off transparent huge pages, or use another server for locks";
        Finding::warning("forks", found, why, fix)
    })
}

#[cfg(test)]
mod tests {
    use super::super::ask::info_fields;
    use super::super::finding::Severity;
    use super::*;

    /// The part of Redis 7.0.15's answer that the doctor reads.
    const INFO: &str = "# Server\r\nredis_version:7.0.15\r\nredis_mode:standalone\r\n\r\n\
        # Replication\r\nrole:master\r\nconnected_slaves:0\r\n\r\n\
        # Clients\r\nconnected_clients:1\r\ncluster_connections:0\r\nmaxclients:10000\r\n\r\n\
        # Stats\r\nrejected_connections:0\r\nevicted_clients:0\r\nlatest_fork_usec:254\r\n";
    const HELLO: [(&str, &str); 5] = [
        ("server", "redis"),
        ("version", "7.0.15"),
        ("proto", "3"),
        ("mode", "standalone"),
        ("role", "master"),
    ];
    const CONFIG: [(&str, &str); 12] = [
        (
            "client-output-buffer-limit",
            "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
        ),
        ("maxmemory-clients", "0"),
        ("tcp-keepalive", "300"),
        ("busy-reply-threshold", "5000"),
        ("lua-time-limit", "5000"),
        ("maxclients", "10000"),
        ("maxmemory", "0"),
        ("maxmemory-policy", "noeviction"),
        ("min-replicas-to-write", "0"),
        ("timeout", "0"),
        ("cluster-node-timeout", "15000"),
        ("cluster-require-full-coverage", "yes"),
    ];

    fn map(pairs: &[(&str, &str)]) -> Map {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn seen() -> ServerInfo {
        ServerInfo {
            may_hide_shards: false,
            hello: map(&HELLO),
            info: Ok(info_fields(INFO)),
            config: Ok(map(&CONFIG)),
            memory: Map::new(),
            is_keydb: false,
            trips: vec![Duration::from_micros(90); 15],
            is_loading: false,
            no_writes: None,
            is_only_node: false,
            role_needs: None,
            rights: Vec::new(),
        }
    }

    /// All findings that are not fine.
    fn problems(seen: &ServerInfo) -> Vec<(String, Severity)> {
        let all = judge(seen).into_iter();
        let bad = all.filter(|finding| finding.severity != Severity::Fine);
        bad.map(|finding| {
            assert!(!finding.why.is_empty() && !finding.fix.is_empty(), "{finding:?}");
            (finding.subject, finding.severity)
        })
        .collect()
    }

    fn with(change: impl FnOnce(&mut ServerInfo)) -> Vec<(String, Severity)> {
        let mut seen = seen();
        change(&mut seen);
        problems(&seen)
    }

    fn with_setting(name: &str, value: &str) -> Vec<(String, Severity)> {
        with(|seen| drop(seen.config.as_mut().unwrap().insert(name.into(), value.into())))
    }

    fn with_info(name: &str, value: &str) -> Vec<(String, Severity)> {
        with(|seen| drop(seen.info.as_mut().unwrap().insert(name.into(), value.into())))
    }

    fn only(subject: &str, severity: Severity) -> Vec<(String, Severity)> {
        vec![(subject.to_owned(), severity)]
    }

    #[test]
    fn a_server_with_default_settings_has_no_problems() {
        assert_eq!(problems(&seen()), []);
        assert!(judge(&seen()).len() >= 10);
    }

    #[test]
    fn unsuitable_kinds_of_servers_are_found() {
        use Severity::*;
        let hello = |key: &str, value: &str| {
            with(|seen| drop(seen.hello.insert(key.to_owned(), value.to_owned())))
        };
        assert_eq!(hello("role", "replica"), only("role", Danger));
        assert_eq!(hello("mode", "cluster"), only("mode", Danger));
        assert_eq!(hello("mode", "sentinel"), only("mode", Danger));
        assert_eq!(hello("proto", "2"), only("protocol", Warning));
        assert_eq!(hello("version", "5.0.14"), only("server", Warning));
        assert_eq!(hello("version", "6.2.14"), []);
        assert_eq!(hello("server", "valkey"), []);
        assert_eq!(with_info("valkey_version", "8.1.1"), []);
        let of_valkey = with(|seen| {
            seen.hello.remove("mode");
            let info = seen.info.as_mut().unwrap();
            let mode = info.remove("redis_mode").unwrap();
            info.insert("server_mode".to_owned(), mode);
        });
        assert_eq!(of_valkey, []);
        assert_eq!(hello("server", "garnet"), only("server", Danger));
        assert_eq!(with_info("garnet_version", "1.1.0"), only("server", Danger));
        assert_eq!(with(|seen| seen.is_keydb = true), only("server", Warning));
        assert_eq!(with_info("dragonfly_version", "df-v1.20"), only("server", Warning));
        // INFO has the fields that HELLO leaves out.
        assert_eq!(with(|seen| seen.hello.retain(|key, _| key == "proto")), []);
    }

    #[test]
    fn only_valkey_9_0_and_9_1_outside_a_cluster_are_blamed_for_wrong_counts() {
        for (version, is_blamed) in [
            ("9.0.3", true),
            ("9.1.2", true),
            ("9.2.0", false),
            ("9.10.0", false),
            ("10.0.0", false),
        ] {
            let mut seen = seen();
            seen.info.as_mut().unwrap().insert("valkey_version".into(), version.into());
            let wanted = if is_blamed { only("server", Severity::Warning) } else { vec![] };
            assert_eq!(problems(&seen), wanted, "{version}");
            assert!(judge_node(&seen).iter().all(|finding| finding.severity == Severity::Fine));
        }
    }

    #[test]
    fn each_dangerous_setting_is_named() {
        use Severity::*;
        let buffer = "client-output-buffer-limit";
        for (value, severity) in [
            ("normal 0 0 0 slave 1 1 1 pubsub 65536 0 0", Danger),
            ("normal 0 0 0 replica 1 1 1 pubsub 8388608 2097152 60", Warning),
            ("normal 0 0 0 slave 1 1 1 pubsub 0 65536 1", Danger),
            ("normal 0 0 0", Unclear),
        ] {
            assert_eq!(with_setting(buffer, value), only(buffer, severity), "{value}");
        }
        for unlimited in ["pubsub 0 0 0", "pubsub 67108864 16777216 60"] {
            assert_eq!(with_setting(buffer, unlimited), [], "{unlimited}");
        }
        assert_eq!(with_setting("maxmemory-clients", "5%"), only("maxmemory-clients", Warning));
        for seconds in ["0", "7200"] {
            assert_eq!(with_setting("tcp-keepalive", seconds), only("tcp-keepalive", Warning));
        }
        let threshold = "busy-reply-threshold";
        assert_eq!(with_setting(threshold, "100"), only(threshold, Warning));
        assert_eq!(with_setting(threshold, "0"), []);
        assert_eq!(
            with_setting("maxmemory-policy", "allkeys-lru"),
            [],
            "without maxmemory nothing is evicted"
        );
        let evicts = with(|seen| {
            let config = seen.config.as_mut().unwrap();
            config.extend(map(&[("maxmemory", "1000"), ("maxmemory-policy", "allkeys-lfu")]));
        });
        assert_eq!(evicts, only("maxmemory-policy", Warning));
        assert_eq!(with_setting("timeout", "5"), [], "the timeout does not apply to subscribers");
        for (seconds, found) in [("0", false), ("11", true), ("12", false)] {
            let old = with(|seen| {
                seen.hello.insert("proto".into(), "2".into());
                seen.config.as_mut().unwrap().insert("timeout".into(), seconds.into());
            });
            assert_eq!(old.contains(&("timeout".to_owned(), Warning)), found, "{seconds}: {old:?}");
        }
        for (good, found) in [("0", only("min-replicas-to-write", Warning)), ("1", vec![])] {
            let few = with(|seen| {
                seen.info.as_mut().unwrap().insert("min_slaves_good_slaves".into(), good.into());
                seen.config.as_mut().unwrap().insert("min-replicas-to-write".into(), "1".into());
            });
            assert_eq!(few, found);
        }
    }

    #[test]
    fn the_settings_of_a_cluster_are_judged() {
        let slow =
            map(&[("cluster-node-timeout", "90000"), ("cluster-require-full-coverage", "no")]);
        let severities = |config: &Map| -> Vec<_> {
            of_cluster(config).iter().map(|finding| finding.severity).collect()
        };
        assert_eq!(severities(&map(&CONFIG)), [Severity::Fine, Severity::Fine]);
        assert_eq!(severities(&slow), [Severity::Warning, Severity::Fine]);
    }

    #[test]
    fn a_server_that_is_full_or_stands_still_is_found() {
        use Severity::*;
        assert_eq!(with_info("connected_clients", "7999"), []);
        assert_eq!(with_info("connected_clients", "8000"), only("maxclients", Warning));
        assert_eq!(with_info("connected_clients", "9500"), only("maxclients", Danger));
        assert_eq!(with_info("rejected_connections", "3"), only("turned away", Warning));
        assert_eq!(with_info("evicted_clients", "1"), only("turned away", Warning));
        assert_eq!(with_info("latest_fork_usec", "900000"), only("forks", Warning));
    }

    #[test]
    fn a_time_is_shown_with_its_unit() {
        assert_eq!(span(Duration::from_nanos(9_400)), "9.4 µs");
        assert_eq!(span(Duration::from_micros(1_250)), "1.2 ms");
        assert_eq!(span(Duration::from_millis(2_500)), "2.5 s");
    }

    #[test]
    fn a_long_median_round_trip_is_a_warning() {
        let slow = Duration::from_millis(200);
        assert_eq!(with(|seen| seen.trips[..7].fill(slow)), []);
        assert_eq!(with(|seen| seen.trips.fill(slow)), only("round trip", Severity::Warning));
    }

    #[test]
    fn a_refused_question_is_unclear() {
        use Severity::*;
        assert_eq!(with(|seen| seen.config = Err("NOPERM".into())), only("CONFIG", Unclear));
        assert!(no_settings("NOPERM no permissions").fix.contains("+config|get"));
        assert!(!no_settings("ERR unknown command 'CONFIG'").fix.contains("+config"));
        assert_eq!(with(|seen| seen.info = Err("NOPERM".into())), only("INFO", Unclear));
        let refused = || Err("NOPERM".to_owned());
        let nothing =
            with(|seen| *seen = ServerInfo::new(map(&[("proto", "3")]), refused(), refused()));
        let subjects: Vec<_> = nothing.iter().map(|(subject, _)| subject.as_str()).collect();
        assert_eq!(subjects, ["server", "role", "mode", "INFO", "CONFIG"]);
        assert!(nothing.iter().all(|(subject, severity)| {
            *severity == if subject == "server" { Warning } else { Unclear }
        }));
    }
}
