//! Dragonfly, Garnet, KeyDB and Kvrocks. A proxy in front of a real server imitates where they
//! differ.

use portalock::{Severity, Status, Wait};

use crate::support::locks::problems;
use crate::support::proxy::Proxy;
use crate::support::worker::Worker;
use crate::support::{Server, stop};
use crate::{LONG, client, failure, lone_lock, status};

/// A text, and what the proxy makes of it.
type Change = (String, String);

/// Starts a proxy that changes commands and replies, and returns its URL.
fn imitate(server: &Server, commands: Vec<Change>, replies: Vec<Change>) -> String {
    let proxy = Proxy::editing(server.port(), move |piece| {
        for (old, new) in if piece.is_request() { &commands } else { &replies } {
            piece.replace(old, new);
        }
    });
    proxy.url()
}

fn word(old: &str, new: &str) -> Change {
    let bulk = |text: &str| format!("${}\r\n{text}\r\n", text.len());
    (bulk(old), bulk(new))
}

/// Gives the reply to `HELLO` the field by which this product is known.
fn named(product: &str) -> Change {
    word("proto", &format!("{product}_version"))
}

/// Another reader seems to join between the count of the members and that of the readers: both
/// are 2.
#[test]
fn readers_never_hold_beside_a_writer_if_counts_are_from_different_moments() {
    needs!(Hello);
    let server = Server::start();
    let readers = |count: u8| format!("jobs-{:032x}\r\n:{count}\r\n", 2);
    let writer = lone_lock(&server.url(), "jobs");
    let version = server.run::<Vec<redis::Value>>(&["HELLO", "2"]).swap_remove(3);
    let version: String = redis::from_redis_value(version).unwrap();
    let as_redis = [word("valkey", "redis"), word("redict", "redis")];
    for (hello, query) in [
        (named("dragonfly"), ""),
        (named("garnet"), ""),
        (named("garnet"), "?protocol=resp2"),
        // Kvrocks has both of these signs.
        (word("id", "no"), "?protocol=resp2"),
        (word(&version, "4.0.0"), ""),
    ] {
        let product = hello.1.clone();
        let replies = [&as_redis[..], &[hello, (readers(1), readers(2))]].concat();
        let url = imitate(&server, vec![], replies) + query;
        let reader = lone_lock(&url, "jobs");
        writer.acquire(Wait::For(LONG)).unwrap();
        assert_eq!(status(reader.try_acquire_shared()), Status::Locked, "{product}");
        writer.release_wait(LONG).unwrap();
        reader.try_acquire_shared().unwrap();
        lone_lock(&url, "jobs").try_acquire_shared().unwrap();
    }
}

#[test]
fn silent_members_are_reaped_without_the_filter_that_dragonfly_refuses() {
    needs!(Hello);
    let server = Server::start();
    let url = imitate(&server, vec![word("TYPE", "REFUSED")], vec![named("dragonfly")]);
    let _holders = ["waited", "reaped"].map(|name| {
        let mut holder = Worker::spawn(&server.url(), name);
        holder.expect("x 5000", "got x");
        stop(holder.pid());
        holder
    });
    std::thread::scope(|scope| {
        scope.spawn(|| lone_lock(&url, "waited").acquire(Wait::For(LONG)).unwrap());
        assert_eq!(client(&url).reap_silent("reaped", LONG / 3).unwrap().killed, 1);
    });
}

#[test]
fn the_doctor_knows_an_untested_server_without_info() {
    needs!(Hello);
    let server = Server::with(&[("rename-command", "INFO hidden")]);
    for (product, severity) in [("dragonfly", Severity::Warning), ("garnet", Severity::Danger)] {
        let found = problems(&imitate(&server, vec![], vec![named(product)]), None);
        let finding = found.iter().find(|finding| finding.subject == "server").unwrap();
        assert!(finding.severity == severity && finding.found.contains(product), "{finding:?}");
    }
}

#[test]
fn the_doctor_knows_keydb_by_its_section_of_info() {
    let server = Server::start();
    let url = imitate(
        &server,
        vec![word("keydb", "cluster")],
        vec![("# Cluster\r\n".to_owned(), "# KeyDB\r\n\r\n".to_owned())],
    );
    let found = problems(&url, None);
    let finding = found.iter().find(|finding| finding.subject == "server").unwrap();
    assert!(finding.found.starts_with("keydb"), "{finding:?}");
}

/// KeyDB never answers a command that arrives together with a large `SCAN` before it.
#[test]
fn a_list_sends_no_command_behind_a_scan() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    let proxy = Proxy::editing(server.port(), |piece| {
        let scan = piece.text().find("\r\nSCAN\r\n").filter(|_| piece.is_request());
        let next = scan.and_then(|at| Some(at + piece.text()[at..].find("\r\n*8\r\n")? + 2));
        piece.bytes.truncate(next.unwrap_or(usize::MAX));
    });
    assert_eq!(client(&proxy.url()).list("*", LONG).unwrap().len(), 1);
}

/// Kvrocks refuses the filter in `CLIENT LIST`. Dragonfly refuses it in both commands, but there
/// the library leaves it out.
#[test]
fn the_doctor_reports_a_refusal_of_the_form_that_the_library_sends() {
    needs!(Hello);
    let server = Server::start();
    let refused = |commands, replies| {
        let found = problems(&imitate(&server, commands, replies), None).into_iter();
        let found = found.filter(|finding| finding.subject.starts_with("+client"));
        Vec::from_iter(found.map(|finding| (finding.subject, finding.severity)))
    };
    let [list, kill] =
        ["+client|list", "+client|kill"].map(|rule| (rule.to_owned(), Severity::Warning));
    assert_eq!(refused(vec![refuse_filter_after("LIST")], vec![]), [list]);
    assert_eq!(refused(vec![refuse_filter_after(&i64::MAX.to_string())], vec![]), [kill]);
    assert_eq!(refused(vec![word("TYPE", "REFUSED")], vec![named("dragonfly")]), []);
}

/// Makes a syntax error of a `TYPE` that follows this word.
fn refuse_filter_after(word: &str) -> Change {
    (format!("{word}\r\n$4\r\nTYPE"), format!("{word}\r\n$4\r\nNOPE"))
}

/// Kvrocks ends each connection that matches any filter of `CLIENT KILL`, and has no dry run.
#[test]
fn the_doctor_ends_no_holder_on_a_server_that_ignores_the_id_beside_a_type() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    let ignore_id = (
        format!("$2\r\nID\r\n$19\r\n{}\r\n$4\r\nTYPE", i64::MAX),
        "$6\r\nSKIPME\r\n$3\r\nyes\r\n$4\r\nTYPE".to_owned(),
    );
    let changes = vec![refuse_filter_after("LIST"), word("ACL", "UNKNOWN"), ignore_id];
    let found = problems(&imitate(&server, changes, vec![]), None);
    assert!(found.iter().any(|finding| finding.subject == "+client|list"), "{found:?}");
    holder.verify(LONG).unwrap();
}

#[test]
fn locks_never_hold_at_an_active_replica() {
    needs!(Hello);
    let server = Server::start();
    let url = imitate(&server, vec![], vec![word("master", "active-replica")]);
    for query in ["", "?protocol=resp2"] {
        let error = failure(lone_lock(&format!("{url}{query}"), "jobs").acquire(Wait::Once));
        assert!(error.message().contains("has the role active-replica"), "{error}");
    }
}

/// Garnet confirms subscriptions with arrays, also in RESP3.
#[test]
fn a_server_that_confirms_with_arrays_is_used_with_resp2() {
    needs!(Resp3);
    let server = Server::start();
    let as_array = |kind: &str| {
        let rest = format!("3\r\n${}\r\n{kind}\r\n", kind.len());
        (format!(">{rest}"), format!("*{rest}"))
    };
    let replies = vec![as_array("subscribe"), as_array("unsubscribe")];
    let url = imitate(&server, vec![word("ACL", "UNKNOWN")], replies);
    let holder = lone_lock(&url, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(status(lone_lock(&url, "jobs").try_acquire()), Status::Locked);
    assert_eq!(client(&url).holders("jobs", LONG).unwrap().len(), 1);
    holder.release_wait(LONG).unwrap();
    assert!(problems(&url, None).iter().any(|finding| finding.found.starts_with("RESP2")));
}

#[test]
fn each_page_of_a_long_search_for_keys_has_the_whole_timeout() {
    let server = Server::start();
    // The search takes twenty replies, and so twice the timeout.
    let proxy = Proxy::editing(server.port(), |piece| {
        if piece.is_reply() && piece.has("*2\r\n$1\r\n0\r\n*0") {
            piece.replace("$1\r\n0\r\n", "$1\r\n1\r\n");
            std::thread::sleep(crate::ms(300));
        }
    });
    assert!(client(&proxy.url()).list("*", crate::ms(3_000)).unwrap().is_empty());
}

/// Kvrocks sends messages as arrays, also in RESP3.
#[test]
fn the_error_for_a_message_in_the_form_of_resp2_names_the_cure() {
    needs!(Resp3);
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    let as_array = (">3\r\n$7\r\nmessage".to_owned(), "*3\r\n$7\r\nmessage".to_owned());
    let url = imitate(&server, vec![], vec![named("kvrocks"), as_array]);
    let error = failure(lone_lock(&url, "jobs").acquire(Wait::For(LONG)));
    assert!(error.message().contains("add protocol=resp2"), "{error}");
    let cured = lone_lock(&format!("{url}?protocol=resp2"), "jobs");
    assert_eq!(status(cured.try_acquire()), Status::Locked);
}

/// Garnet has its scripts turned off by default. A dry run does not show that.
#[test]
fn the_doctor_reports_an_unknown_error_of_a_trivial_script() {
    let server = Server::start();
    let eval = |script: &str| format!("*3\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n", script.len());
    let of_scripts = |error: &str, mut changes: Vec<Change>| {
        for script in ["return 1", "#!lua flags=no-writes\nreturn 1"] {
            changes.push((eval(script), eval(&format!("return redis.error_reply('{error}')"))));
        }
        let found = problems(&imitate(&server, changes, vec![]), None);
        found.into_iter().find(|finding| finding.subject == "+eval")
    };
    let disabled = "ERR This instance has Lua scripting support disabled";
    for changes in [vec![], vec![word("ACL", "UNKNOWN")]] {
        let finding = of_scripts(disabled, changes).unwrap();
        assert_eq!(finding.severity, Severity::Warning);
        assert!(finding.found.contains(disabled), "{finding:?}");
    }
    assert_eq!(of_scripts("LOADING not yet", vec![]), None);
}

/// During `CLIENT PAUSE WRITE`, the server does not answer a script that might write.
#[test]
fn after_a_dry_run_the_doctor_tries_no_script_that_might_write() {
    needs!(DryRun);
    let server = Server::start();
    let plain = word("return 1", "return redis.error_reply('ERR this script might write')");
    let found = problems(&imitate(&server, vec![plain], vec![]), None);
    assert!(found.iter().all(|finding| finding.subject != "+eval"), "{found:?}");
}
