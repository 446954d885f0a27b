//! No key that should expire is ever without an expiry: not between two commands, and not after
//! half a script.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};

use portalock::{Mode, Wait};
use redis::{Connection, Value};

use crate::support::crowd::Crowd;
use crate::support::proxy::Proxy;
use crate::support::{Server, reconnect};
use crate::{LONG, client, lone_lock, ms, sharing_client};

/// The keys without an expiry, except the clocks of masters, which have to stay.
fn leaked(connection: &mut Connection) -> Vec<String> {
    let script = "local found = {} for _, key in ipairs(redis.call('keys', '*')) do \
                  if redis.call('ttl', key) == -1 then found[#found + 1] = key end end return found";
    let mut keys: Vec<String> = redis::cmd("EVAL").arg(script).arg(0).query(connection).unwrap();
    keys.retain(|key| !key.ends_with("portalock-master") || key.contains("doctor"));
    keys.sort();
    keys
}

/// Returns what the clients of `work` send to a server, for each connection.
fn record(server: &Server, work: impl FnOnce(&str)) -> Vec<Vec<u8>> {
    let streams = Arc::new(Mutex::new(BTreeMap::<usize, Vec<u8>>::new()));
    let shared = streams.clone();
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() {
            shared.lock().unwrap().entry(piece.connection).or_default().extend(&piece.bytes);
        }
    });
    work(&proxy.url());
    streams.lock().unwrap().values().cloned().collect()
}

/// A server ignores half a command. So a look after each command covers a death at any byte.
#[test]
fn a_client_may_die_after_any_command() {
    let server = reconnect::settled();
    let streams = record(&server, |url| {
        let holder = lone_lock(url, "crowd");
        holder.acquire(Wait::For(LONG)).unwrap();
        let mut crowd = Crowd::at(url, "crowd", 8);
        for waiters in 1..=8 {
            crowd.begin_next(Mode::Exclusive, Wait::Forever);
            server.await_waiters("crowd", waiters);
        }
        holder.release().unwrap();
        crowd.drain(8);
        for (name, client) in [("own", client(url)), ("shared", sharing_client(url))] {
            let mut options = reconnect::options();
            options.fencing_clock(true).fencing_expiry(LONG).unwrap();
            options.hold_at_least(ms(300)).unwrap();
            let lock = client.lock(name, options).unwrap();
            lock.acquire(Wait::For(LONG)).unwrap();
            lock.release().unwrap();
        }
        client(url).examine_reconnect(None, LONG).unwrap();
    });

    let (mut connection, mut written) = (server.connection(), Vec::new());
    for stream in streams {
        server.run::<()>(&["FLUSHALL"]);
        reconnect::settle(&server);
        let (mut parser, mut rest) = (redis::Parser::new(), &stream[..]);
        let mut in_transaction = false;
        while let Ok(command) = parser.parse_value(&mut rest) {
            let words: Vec<String> = redis::from_redis_value(command).unwrap();
            // The doctor discards its transaction. The others would change the connection, and
            // write no key.
            let name = words[0].as_str();
            in_transaction = name == "MULTI" || in_transaction && name != "DISCARD";
            if in_transaction || ["HELLO", "SUBSCRIBE", "UNSUBSCRIBE", "CLIENT"].contains(&name) {
                continue;
            }
            let _ = redis::cmd(name).arg(&words[1..]).query::<Value>(&mut connection);
            assert_eq!(leaked(&mut connection), [""; 0], "after {words:?}");
            written
                .extend(redis::cmd("KEYS").arg("*").query::<Vec<String>>(&mut connection).unwrap());
        }
    }
    for key in ["crowd-lock-line", "own-lock-hold", "shared-fence", "doctor:portalock-master"] {
        assert!(written.iter().any(|other| other == key), "{key} was never written");
    }
}

/// Words with which a script creates the key `key`, if the channel `there` has a subscriber.
#[cfg(feature = "simulation")]
fn writing_runs(script: &str) -> &'static [&'static str] {
    match script {
        "call" => &["1 key there seats-0000000000000000 lock none come wait 4 9 1 0 0 0"],
        "call_strays" => &["1 key there seats-0000000000000000 1"],
        "draw_by_clock" => &["1 key 60000"],
        "draw_ticket" => &["1 key"],
        "note" => &["1 key there noted 600 500"],
        "offer_turn" => &["1 key there turn 60 4"],
        "offers" => &["1 key stem draw 0 2 0"],
        "period" => &["1 key 60000 {}"],
        "reserve" => &[
            "5 key other portalock-master portalock-master record new 01 {} exclusive 60000 0 ab sure 0 0 0",
            "5 key other portalock-master portalock-master record new 01 {} exclusive 1000 60000 ab sure 0 0 0",
        ],
        "restore_token" => &["1 key 4000000000000000 60000"],
        "anchor" | "exact_ping" | "remove_field" | "writers_ping" => &[],
        _ => panic!("say here whether {script} creates a key that should expire"),
    }
}

#[cfg(feature = "simulation")]
#[test]
fn a_script_may_be_refused_at_any_command() {
    needs!(Users);
    const COMMANDS: &str = "exists expire get hdel hexists hgetall hlen hset incr pexpire pexpireat pttl publish pubsub set time ttl";
    let server = Server::start();
    let [mut admin, mut user, mut subscriber] = [(); 3].map(|()| server.connection());
    let mut subscriber = subscriber.as_pubsub();
    subscriber.subscribe("there").unwrap();
    server.run_acl(&["ACL", "SETUSER", "user", "on", ">secret", "~*", "&*", "+@all"]);
    redis::cmd("AUTH").arg("user").arg("secret").exec(&mut user).unwrap();
    for (name, script) in portalock::simulation::SCRIPTS.iter() {
        for words in writing_runs(name) {
            let mut run_with = |rule: &str| {
                server.run::<()>(&["ACL", "SETUSER", "user", "+@all", rule]);
                redis::cmd("EVAL").arg(script).arg(Vec::from_iter(words.split(' '))).exec(&mut user)
            };
            for command in COMMANDS.split(' ') {
                // The manual says that such a user draws tickets, and that their counter stays.
                if command == "expire" && script.contains("draw_ticket") {
                    continue;
                }
                let (rule, case) = (format!("-{command}"), format!("{name} without {command}"));
                server.run::<()>(&["FLUSHALL"]);
                let is_refused = run_with(&rule).is_err();
                assert_eq!(leaked(&mut admin), [""; 0], "{case}");
                if *name == "note" && is_refused {
                    assert!(!server.run::<bool>(&["EXISTS", "key"]), "{case}: nobody was told");
                }
                run_with("+@all").unwrap();
                assert!(server.run::<i64>(&["PTTL", "key"]) > 0, "after {case}");
                let _ = run_with(&rule);
                assert_eq!(leaked(&mut admin), [""; 0], "{case}, on a key that is there");
            }
        }
    }
}

#[test]
fn the_command_of_the_manual_removes_only_leaked_keys() {
    let server = Server::with(&[]);
    for key in [" a 'b\\-lock-line", "{jobs}~lock-line", "jobs-fence", "clock-line"] {
        server.run::<()>(&["SET", key, "1"]);
    }
    server.run::<()>(&["SET", "busy-lock-line", "1", "EX", "600"]);
    let mut blocks = include_str!("../../../docs/operations.md").split("```");
    let block = blocks.find(|block| block.starts_with("sh\nredis-cli --scan")).unwrap();
    let script =
        block["sh".len()..].replace("redis-cli", &format!("redis-cli -p {}", server.port()));
    assert!(Command::new("sh").args(["-c", &script]).output().unwrap().status.success());
    let mut left: Vec<String> = server.run(&["KEYS", "*"]);
    left.sort();
    assert_eq!(left, ["busy-lock-line", "clock-line", "jobs-fence"]);
}
