//! Views that cannot see every lock, or whose locks move while they look.

use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};

use portalock::{LockOptions, Wait};
use serde_json::Value;

use super::{Kind, NAME, State, cell};
use crate::portalock;
use crate::process::{Ended, LONG};
use crate::support::Server;
use crate::support::cluster::Cluster;
use crate::support::features::without_fallback;
use crate::support::locks::{client, lone_lock};
use crate::support::proxy::Proxy;

/// Runs the command as a user with these rules.
fn run_with(server: &Server, rules: &str, words: &str) -> Ended {
    server.run_acl(&["ACL SETUSER u reset resetchannels on >p", rules]);
    let url = without_fallback(format!("redis://u:p@127.0.0.1:{}", server.port()));
    portalock(server).args(&["--url", &url]).args(&Vec::from_iter(words.split(' '))).run()
}

#[test]
fn only_views_warn_of_denied_keys_and_keep_their_statuses() {
    needs!(Users);
    let server = Server::start();
    cell(Kind::Lock, State::Period, &server.url()).arrange();
    let run = |words: &str| run_with(&server, "+@all &*", words);
    for (verb, code) in [("holders", 0), ("leader", 1), ("wait -n", 0), ("evict", 1), ("list", 0)] {
        let ended = run(&format!("{verb} job"));
        let warnings = ended.err.matches("look free (missing rule: ~job*-lock-hold*)").count();
        assert_eq!((ended.code(), warnings), (code, 1), "{verb}: {ended:?}");
    }
    let holder = lone_lock(&server.url(), "busy");
    holder.try_acquire().unwrap();
    for words in ["run -v -w 1.5 busy true", "doctor --lock job", "reap --all"] {
        assert!(!run(words).err.contains("look free"), "{words}");
    }
}

#[test]
fn a_list_warns_of_denied_channels_only_with_a_pattern_or_if_all_are_denied() {
    needs!(ChannelRules);
    let server = Server::start();
    let holders = ["ours", "theirs"].map(|name| lone_lock(&server.url(), name));
    for holder in &holders {
        holder.try_acquire().unwrap();
    }
    for (channels, words, warnings) in [
        ("&ours*", "list", 0),
        ("&ours*", "list o*", 0),
        ("&ours*", "list *s", 1),
        ("&none", "list", 1),
    ] {
        let ended = run_with(&server, &format!("+@all ~* {channels}"), words);
        assert_eq!(
            (ended.code(), ended.err.matches("missing rule: &").count()),
            (0, warnings),
            "{ended:?}"
        );
    }
}

#[test]
fn a_plain_url_to_a_cluster_hides_no_lock_without_a_word() {
    needs!(ShardedPubsub);
    let cluster = Cluster::start();
    let node = &cluster.nodes[cluster.home_of("jobs")];
    let watcher_in = |page: &'static str| {
        page.lines().find_map(|line| line.strip_prefix("ACL SETUSER watcher ")).unwrap()
    };
    let released = watcher_in(include_str!("../../rules/server.acl"));
    let documented = watcher_in(include_str!("../../../docs/operations.md"));
    for (rules, words, code) in [
        ("+@all ~* &*", "list", 0),
        ("+@all ~* &*", "reap --all", 0),
        (released, "holders jobs", 0),
        (documented, "holders jobs", 64),
    ] {
        let ended = run_with(node, rules, words);
        assert_eq!(
            (ended.code(), ended.err.matches("redis-cluster://").count()),
            (code, 1),
            "{ended:?}"
        );
    }
}

#[test]
fn a_list_finds_a_permit_that_has_moved_to_another_slot_since_the_search() {
    let server = Server::start();
    let take = || {
        let permit = client(&server.url()).semaphore(NAME, 8, LockOptions::new()).unwrap();
        permit.acquire(Wait::For(LONG)).unwrap();
        permit
    };
    let [_stays, leaves] = [take(), take()];
    let pause = Arc::new(Mutex::new(()));
    let paused = pause.lock().unwrap();
    let (sender, searches) = channel();
    let of_proxy = pause.clone();
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && piece.has("SCAN") {
            let _ = sender.send(());
            drop(of_proxy.lock());
        }
    });
    let list =
        portalock(&server).args(&["--url", &proxy.url(), "list", "--json", "--timeout=30"]).start();
    searches.recv_timeout(LONG).unwrap();
    let _comes = take();
    leaves.release_wait(LONG).unwrap();
    drop(paused);
    let shown: Value = serde_json::from_str(&list.wait().out).unwrap();
    assert_eq!(shown[0]["holders"].as_array().unwrap().len(), 2, "{shown}");
}

#[test]
fn a_watcher_without_the_keys_tells_no_other_that_nobody_leads() {
    needs!(Users);
    let server = Server::start();
    cell(Kind::Lock, State::Period, &server.url()).arrange();
    server.run_acl(&["ACL SETUSER u on >p +@all &*"]);
    let watch = client(&server.tcp_url().replace("//", "//u:p@")).watch_leader(NAME).unwrap();
    while watch.next(Some(LONG)).unwrap().is_some() {}
    assert_eq!(portalock(&server).args(&["leader", NAME]).code(), 0);
}
