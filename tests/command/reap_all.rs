//! `reap --all` serves programs that may not run `CLIENT KILL`. It has the user of the manual.

use std::time::Duration;

use portalock::{Lock, Wait};

use crate::acl::{apply_rule, login};
use crate::portalock;
use crate::process::{LONG, Program, Running};
use crate::support::cluster::Cluster;
use crate::support::locks::{client, lock, lone_lock, sharing_client};
use crate::support::proxy::Proxy;
use crate::support::sentinel::Estate;
use crate::support::{Server, stop, wait_until};

fn command(url: &str, words: &str) -> Program {
    let program = Program::new(env!("CARGO_BIN_EXE_portalock")).args(&["--url", url]);
    program.args(&Vec::from_iter(words.split(' ')))
}

fn add_users(servers: &[Server]) {
    apply_rule(servers, "reaper on");
    for server in servers {
        let rule = "ACL SETUSER app on >secret ~* &* +@all -@dangerous +role";
        server.run_acl(&Vec::from_iter(rule.split(' ')));
    }
}

fn start_watch(url: &str) -> Running {
    command(&login(url, "reaper"), "reap --all --watch --timeout 1").start()
}

fn stalled_holder(url: &str, name: &str, session: &str) -> Running {
    let words = format!("run -w 60 --session-timeout {session} --grace 0.5 {name} -c");
    let holder = command(url, &words).arg("echo holds; exec sleep 600").start();
    holder.await_out("holds");
    stop(holder.pid());
    holder
}

fn waiter(url: &str, name: &str) -> Lock {
    let waiter = lone_lock(&login(url, "app"), name);
    waiter.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
    waiter
}

fn assert_reaps(watch: &Running, url: &str, name: &str) {
    let _holder = stalled_holder(url, name, "2");
    let waiter = waiter(url, name);
    watch.await_out(&format!("at \"{name}\"\n"));
    assert!(wait_until(LONG, || waiter.is_held()));
}

#[test]
fn two_watches_reap_only_the_holder_whose_time_is_over_and_that_has_a_waiter() {
    needs!(ChannelRules);
    let servers = [Server::start()];
    add_users(&servers);
    let url = servers[0].tcp_url();
    let healthy = lone_lock(&url, "jobs-a-healthy");
    healthy.try_acquire().unwrap();
    let stalled =
        [("jobs-a-slow", "1h"), ("jobs-a-alone", "2"), ("jobs-b", "2"), ("jobs-a-x", "2")];
    let _holders = stalled.map(|(name, session)| stalled_holder(&url, name, session));
    let waiters =
        ["jobs-a-x", "jobs-a-slow", "jobs-b", "jobs-a-healthy"].map(|name| waiter(&url, name));
    let watches = [(); 2].map(|()| start_watch(&format!("{url}?prefix=jobs-a-")));
    let printed = || watches.each_ref().map(Running::out).concat();
    assert!(wait_until(LONG, || waiters[0].is_held()));

    // The rounds go on while the slow holder's time runs.
    let _later = stalled_holder(&url, "jobs-a-y", "2");
    let _waiter = waiter(&url, "jobs-a-y");
    assert!(wait_until(LONG, || printed().contains("at \"y\"")));
    assert_eq!(printed().lines().count(), 2, "{}", printed());
    assert_eq!(servers[0].members("jobs-a-alone"), 1);
    assert!(healthy.is_held() && !waiters[1..].iter().any(Lock::is_held));
}

#[test]
fn one_round_frees_the_thousand_locks_of_a_dead_host() {
    needs!(ChannelRules);
    let servers = [Server::start()];
    add_users(&servers);
    let url = servers[0].tcp_url();
    let proxy = Proxy::before(servers[0].port());
    let host = sharing_client(&proxy.url());
    let locks = Vec::from_iter((0..1_000).map(|number| lock(&host, &format!("jobs{number}"))));
    for lock in &locks {
        lock.acquire(Wait::Forever).unwrap();
    }
    proxy.hold();
    let waiter = waiter(&url, "jobs500");
    let ended = command(&login(&url, "reaper"), "reap --all").run();
    assert_eq!((ended.code(), ended.err.as_str()), (0, ""));
    assert!(ended.out.ends_with("at \"jobs0\" and 999 more\n"), "{ended:?}");
    assert!(ended.took > Duration::from_secs(5));
    assert!(wait_until(LONG, || waiter.is_held()));
    assert_eq!(client(&url).list("*", LONG).unwrap().len(), 1);
}

#[test]
fn a_watch_goes_on_after_a_restart() {
    needs!(ChannelRules);
    let mut servers = [Server::start()];
    add_users(&servers);
    let url = format!("{}/1", servers[0].tcp_url());
    let watch = start_watch(&url);
    assert_reaps(&watch, &url, "jobs-before");
    servers[0].restart();
    watch.await_err("keeps trying");
    add_users(&servers);
    assert_reaps(&watch, &url, "jobs-after");
}

#[test]
fn a_watch_follows_the_sentinels_to_a_new_master() {
    needs!(ChannelRules);
    let estate = Estate::start();
    add_users(&estate.servers);
    let watch = start_watch(&estate.url());
    assert_reaps(&watch, &estate.url(), "jobs-before");
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    assert_reaps(&watch, &estate.url(), "jobs-after");
}

#[test]
fn a_watch_serves_all_masters_of_a_cluster() {
    needs!(ShardedPubsub);
    let cluster = Cluster::with(&[("cluster-node-timeout", "15000")]);
    add_users(&cluster.nodes);
    apply_rule(&cluster.nodes, "reaper ~");
    let watch = start_watch(&cluster.url());
    for home in [0, 2] {
        assert_reaps(&watch, &cluster.url(), &cluster.name_at(home, "jobs"));
    }
    assert_eq!(watch.err(), "");
}

#[test]
fn nobody_is_reaped_through_a_proxy_that_loses_messages() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "jobs");
    holder.try_acquire().unwrap();
    // Each message arrives as if from a channel that nobody listens to.
    let proxy = Proxy::editing(server.port(), |piece| {
        piece.replace("\nmessage\r\n$37\r\njobs", "\nmessage\r\n$37\r\nlost");
    });
    for words in ["reap jobs", "reap --all --timeout 1"] {
        let ended = command(&proxy.url(), words).run();
        assert_eq!(ended.code(), 2, "{ended:?}");
        assert!(ended.err.contains("do not come back"), "{ended:?}");
        holder.verify(LONG).unwrap();
    }
}

#[test]
fn a_holder_whose_pongs_are_lost_is_asked_again_long_before_its_time_is_over() {
    let server = Server::start();
    // The first loss puts the holder on trial.
    let mut losses = 0..4;
    let proxy = Proxy::editing(server.port(), move |piece| {
        if piece.is_request() && piece.has(r#""held""#) && losses.next().is_some() {
            piece.replace("$37\r\njobs", "$37\r\nlost");
        }
    });
    let holder = command(&proxy.url(), "run --session-timeout 1h jobs -c");
    let holder = holder.arg("echo holds; exec sleep 600").start();
    holder.await_out("holds");
    let ended = command(&server.url(), "reap --all").run();
    assert!(ended.code() == 0 && ended.took > Duration::from_secs(1), "{ended:?}");
    assert_eq!(server.members("jobs"), 1);
}

/// Subscribes as a member of portalocker does.
fn foreign_member(server: &Server, id: u8) -> redis::Connection {
    let mut member = server.connection();
    let name = format!("jobs-lock-{id:032x}");
    redis::cmd("CLIENT").arg(("SETNAME", name)).exec(&mut member).unwrap();
    redis::cmd("SUBSCRIBE").arg("jobs").exec(&mut member).unwrap();
    member.set_read_timeout(Some(LONG)).unwrap();
    member
}

/// Waits for the next ping, and returns its response channel.
fn next_ping(member: &mut redis::Connection) -> String {
    let message = redis::Msg::from_value(&member.recv_response().unwrap()).unwrap();
    let ping: serde_json::Value = serde_json::from_slice(message.get_payload_bytes()).unwrap();
    ping["response_channel"].as_str().unwrap().to_owned()
}

fn answer_as_reader(server: &Server, channel: &str, id: u8) {
    let pong = format!(r#"{{"holder_id":"{id:032x}","mode":"shared","protocol":1}}"#);
    server.run::<u64>(&["PUBLISH", channel, &pong]);
}

#[test]
fn a_pong_counts_although_its_ping_was_repeated_since() {
    let server = Server::start();
    let mut member = foreign_member(&server, 1);
    let reaper = command(&server.url(), "reap --all --timeout 1h").start();
    // The pings of the round and of the trial, and three repetitions.
    let pings = [(); 5].map(|()| next_ping(&mut member));
    answer_as_reader(&server, &pings[2], 1);
    assert_eq!(reaper.wait().code(), 0);
    assert_eq!(server.members("jobs"), 1);
}

#[test]
fn a_stall_of_the_server_is_not_taken_for_the_silence_of_a_member() {
    let server = Server::start();
    let mut member = foreign_member(&server, 1);
    let mut waiter = server.connection();
    redis::cmd("SUBSCRIBE").arg("jobs").exec(&mut waiter).unwrap();
    let reaper = command(&server.url(), "reap --all").start();
    // The pings of the round and of the trial, and the first repetition.
    let pings = [(); 3].map(|()| next_ping(&mut member));
    server.stop();
    std::thread::sleep(Duration::from_secs(5));
    server.cont();
    // If the stall counted, only one repetition and the last ping would follow.
    for _ in 0..3 {
        next_ping(&mut member);
    }
    answer_as_reader(&server, &pings[1], 1);
    assert_eq!(reaper.wait().code(), 0);
}

#[test]
fn a_reader_of_portalocker_is_no_waiter_for_a_silent_one() {
    let server = Server::start();
    let _silent = foreign_member(&server, 1);
    let mut reader = foreign_member(&server, 2);
    let _reaper = command(&server.url(), "reap --all --timeout 1").start();
    // The last of these comes 8 s after the start of the trial.
    for _ in 0..7 {
        answer_as_reader(&server, &next_ping(&mut reader), 2);
    }
    assert_eq!(server.members("jobs"), 2);
}

#[test]
fn a_user_without_the_right_is_refused_and_told_of_the_remedy() {
    needs!(ChannelRules);
    let servers = [Server::start()];
    add_users(&servers);
    let url = login(&servers[0].tcp_url(), "app");
    assert_eq!(command(&url, "reap --all --watch").code(), 77);
    assert!(command(&url, "doctor --json").run().out.contains("reap --all --watch"));
    let _holder = stalled_holder(&url, "jobs", "2");
    command(&url, "run jobs true").start().await_err("reap --all --watch");
}

#[test]
fn a_name_excludes_the_options_for_all_locks() {
    let server = Server::start();
    for words in [&[][..], &["--watch"], &["--watch", "jobs"], &["--all", "jobs"]] {
        assert_eq!(portalock(&server).arg("reap").args(words).code(), 64, "{words:?}");
    }
}

#[test]
fn a_watch_warns_once_of_the_locks_outside_its_rule() {
    needs!(ChannelRules);
    let servers = [Server::start()];
    add_users(&servers);
    let url = servers[0].tcp_url();
    let outside = ["report", "ticket"].map(|name| lone_lock(&url, name));
    for lock in &outside {
        lock.try_acquire().unwrap();
    }
    let watch = start_watch(&url);

    // A reap takes several rounds.
    assert_reaps(&watch, &url, "jobs-inside");
    let said = watch.err();
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(said.contains("\"report\"") && said.contains("(missing rule: &report*)"), "{said}");
    assert_eq!(command(&login(&url, "reaper"), "reap --all").code(), 0);
}

#[test]
fn a_round_lists_all_clients_only_if_the_server_cannot_select_the_subscribers() {
    for lacks_filter in [false, true] {
        let server = Server::start();
        let (pieces, seen) = std::sync::mpsc::channel();
        let proxy = Proxy::editing(server.port(), move |piece| {
            if lacks_filter && piece.is_request() {
                piece.replace("TYPE", "KIND");
            }
            _ = pieces.send(piece.text().into_owned());
        });
        let mut idle = server.connection();
        redis::cmd("CLIENT").arg(&["SETNAME", "idle-client"]).exec(&mut idle).unwrap();

        assert_eq!(command(&proxy.url(), "reap --all").code(), 0);
        assert_eq!(seen.try_iter().collect::<String>().contains("idle-client"), lacks_filter);
    }
}
