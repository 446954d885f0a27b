//! Credentials that change while a client lives.

use std::sync::mpsc::channel;

use portalock::{Client, ClientOptions, Status, Wait};

use crate::support::features::{Feature, has};
use crate::support::proxy::Proxy;
use crate::support::{Server, field, wait_until};
use crate::{LONG, client, failure, lock, lone_lock, sharing_client, status};

/// Gives a user this password alone, and the documented rules, which do not name `AUTH`.
fn set_user(server: &Server, user: &str, password: &str) {
    let file = include_str!("../../../rules/server.acl");
    let rules = file
        .lines()
        .find_map(|line| line.strip_prefix("ACL SETUSER portalock on >secret "))
        .unwrap();
    let command = format!("ACL SETUSER {user} on resetpass >{password} {rules} &portalock-*");
    server.run_acl(&command.split(' ').collect::<Vec<_>>());
}

fn with_users() -> Server {
    let server = Server::start();
    set_user(&server, "ann", "first");
    set_user(&server, "bob", "second");
    server
}

fn url(server: &Server, login: &str) -> String {
    format!("redis://{login}@127.0.0.1:{}", server.port())
}

#[track_caller]
fn await_connections(server: &Server, user: &str, count: usize) {
    let found = || server.clients().iter().filter(|line| field(line, "user") == user).count();
    assert!(wait_until(LONG, || found() == count), "{:#?}", server.clients());
}

#[test]
fn holder_and_waiter_log_in_again_and_never_hold_together() {
    needs!(Users);
    for make in [client, sharing_client] {
        let server = with_users();
        let clients = [(); 2].map(|()| make(&url(&server, "ann:first")));
        let [holder, waiter] = clients.each_ref().map(|client| lock(client, "jobs"));
        holder.acquire(Wait::For(LONG)).unwrap();
        // This leaves an idle connection.
        lock(&clients[0], "jobs-2").acquire(Wait::For(LONG)).unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| waiter.acquire(Wait::For(LONG)));
            assert!(wait_until(LONG, || server.members("jobs") == 2));
            clients[0].set_credentials(None, "wrong").unwrap();
            assert_eq!(status(clients[0].ping(LONG)), Status::Auth);
            for client in &clients {
                client.set_credentials(Some("bob"), "second").unwrap();
            }
            // With RESP2 a subscriber cannot log in again.
            if has(Feature::Resp3) {
                await_connections(&server, "ann", 0);
                server.run::<()>(&["ACL", "DELUSER", "ann"]);
            }
            assert_eq!(clients[0].holders("jobs", LONG).unwrap().len(), 2);
            assert!(!waiting.is_finished());
            holder.release_wait(LONG).unwrap();
            waiting.join().unwrap().unwrap();
        });
    }
}

/// From 7.2 on, Redis drops that refusal if it has other output for the connection.
#[test]
fn a_hold_goes_on_if_the_refusal_of_a_new_password_does_not_come() {
    needs!(Users);
    let hidden = Server::without_resp3(&[]);
    set_user(&hidden, "ann", "first");
    for (server, protocol) in [(&with_users(), "3"), (&with_users(), "2"), (&hidden, "3")] {
        let (sender, dropped) = channel();
        let proxy = Proxy::editing(server.port(), move |piece| {
            let text = piece.text().into_owned();
            if let Some((before, refusal)) = text.split_once("-WRONGPASS") {
                _ = sender.send(());
                piece.bytes = [before, refusal.split_once("\r\n").unwrap().1].concat().into_bytes();
            }
        });
        let port = proxy.port();
        for make in [client, sharing_client] {
            let client = make(&format!("redis://ann:first@127.0.0.1:{port}?protocol={protocol}"));
            let holder = lock(&client, "jobs");
            holder.acquire(Wait::For(LONG)).unwrap();
            client.set_credentials(None, "wrong").unwrap();
            dropped.recv_timeout(LONG).unwrap();
            holder.verify(LONG).unwrap();
            assert_eq!(status(lone_lock(&server.url(), "jobs").try_acquire()), Status::Locked);
            holder.release_wait(LONG).unwrap();
        }
    }
}

#[test]
fn with_resp2_only_the_held_lock_keeps_the_old_login() {
    needs!(Users);
    for make in [client, sharing_client] {
        let server = with_users();
        let client = make(&(url(&server, "ann:first") + "?protocol=resp2"));
        let [old, new] = ["jobs", "jobs-2"].map(|name| lock(&client, name));
        old.acquire(Wait::For(LONG)).unwrap();
        client.set_credentials(Some("bob"), "second").unwrap();
        new.acquire(Wait::For(LONG)).unwrap();
        await_connections(&server, "ann", 1);
        old.release_wait(LONG).unwrap();
        await_connections(&server, "ann", 0);
        new.release_wait(LONG).unwrap();
    }
}

#[test]
fn a_password_file_counts_only_when_the_server_accepts_it() {
    needs!(Users);
    let server = with_users();
    let file = server.dir().join("password");
    let with_file = |login| format!("{}?password_file={}", url(&server, login), file.display());
    let refusal = |login| failure(Client::new(&with_file(login), ClientOptions::new())).to_string();
    assert!(refusal("ann").contains(file.to_str().unwrap()));
    std::fs::write(&file, "\u{feff}first\r\n").unwrap();
    assert!(refusal("ann:first").contains("set twice"));
    let client = client(&with_file("ann"));
    for half in ["", "ne"] {
        std::fs::write(&file, half).unwrap();
        // A refusal makes the client read the file.
        set_user(&server, "ann", "next");
        assert_eq!(status(client.ping(LONG)), Status::Auth);
        set_user(&server, "ann", "first");
        client.ping(LONG).unwrap();
    }
    set_user(&server, "ann", "next");
    std::fs::write(&file, "next\n").unwrap();
    lock(&client, "jobs").acquire(Wait::Once).unwrap();
}

#[test]
fn a_url_in_place_of_a_password_file_is_not_shown() {
    for path in ["redis%3A%2F%2F%3Ahunter2%40host", "ann%3Ahunter2%40host"] {
        let url = format!("unix:///nonexistent?password_file={path}");
        let refusal = failure(Client::new(&url, ClientOptions::new())).to_string();
        assert!(refusal.contains("like a URL") && !refusal.contains("hunter2"), "{refusal}");
    }
}

#[test]
fn a_password_file_that_blocks_does_not_stop_the_health_checks() {
    needs!(Users);
    let server = with_users();
    let [file, pipe] = ["password", "pipe"].map(|name| server.dir().join(name));
    std::fs::write(&file, "first").unwrap();
    let client = client(&format!("{}?password_file={}", url(&server, "ann"), file.display()));
    let holder = lock(&client, "jobs");
    holder.acquire(Wait::For(LONG)).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    std::fs::rename(pipe, &file).unwrap();
    let checks = || server.command_counts().get("publish").copied().unwrap_or(0);
    let before = checks();
    assert!(wait_until(LONG, || checks() >= before + 3));
    holder.release_wait(LONG).unwrap();
    // A writer lets the thread go on, which other tests of this process would count.
    let _writer = std::fs::File::options().read(true).write(true).open(&file).unwrap();
    std::fs::remove_file(&file).unwrap();
}

#[test]
fn a_client_in_memory_takes_any_credentials() {
    let client = client("memory://rotation?prefix=staging:");
    let holder = lock(&client, "jobs");
    holder.acquire(Wait::Once).unwrap();
    client.set_credentials(Some("bob"), "second").unwrap();
    assert_eq!(status(lock(&client, "jobs").acquire(Wait::Once)), Status::Locked);
    holder.release_wait(LONG).unwrap();
}

#[test]
fn a_waiter_whose_user_is_deleted_waits_a_while_for_new_credentials() {
    needs!(Users, ErrorStats);
    for (patience, is_renewed) in [(LONG, true), (crate::ms(1_000), false)] {
        let server = with_users();
        let holder = lock(&client(&server.url()), "jobs");
        holder.acquire(Wait::For(LONG)).unwrap();
        let mut options = ClientOptions::new();
        options.connect_timeout(patience).unwrap();
        let client = Client::new(&url(&server, "ann:first"), options).unwrap();
        // A fallback to RESP2 would make the waiter join twice.
        lock(&client, "jobs-first").acquire(Wait::For(LONG)).unwrap();
        let waiter = lock(&client, "jobs");
        let waiting = std::thread::spawn(move || waiter.acquire(Wait::Forever));
        assert!(wait_until(LONG, || client.stats().unwrap().waiting == 1
            && server.members("jobs") == 2));
        // Each probe passes both members. After three, the waiter has read the holder's answer to
        // its own ping.
        for _ in 0..3 {
            assert_eq!(client.holders("jobs", LONG).unwrap().len(), 2);
        }
        server.run::<()>(&["ACL", "DELUSER", "ann"]);
        assert!(wait_until(LONG, || server
            .run::<String>(&["INFO", "errorstats"])
            .contains("WRONGPASS")));
        if is_renewed {
            client.set_credentials(Some("bob"), "second").unwrap();
        }
        holder.release().unwrap();
        assert!(wait_until(LONG, || waiting.is_finished()));
        let failed = waiting.join().unwrap().err().map(|error| error.status());
        assert_eq!(failed, (!is_renewed).then_some(Status::Auth));
    }
}

#[test]
fn a_changed_password_file_reaches_all_nodes_of_a_cluster() {
    needs!(ShardedPubsub);
    let cluster = crate::support::cluster::Cluster::start();
    let file = cluster.nodes[0].dir().join("password");
    let rotate = |password: &str| {
        for node in &cluster.nodes {
            node.run_acl(&[
                "ACL",
                "SETUSER",
                "ann",
                "on",
                "resetpass",
                &format!(">{password}"),
                "~*",
                "&*",
                "+@all",
            ]);
        }
        std::fs::write(&file, password).unwrap();
    };
    rotate("first");
    let client =
        client(&format!("{}?username=ann&password_file={}", cluster.url(), file.display()));
    let locks = [0, 1, 2].map(|node| lock(&client, &cluster.name_at(node, "jobs")));
    for (lock, password) in locks.iter().zip(["second", "third", "fourth"]) {
        rotate(password);
        lock.acquire(Wait::For(LONG)).unwrap();
    }
    for lock in &locks {
        lock.release_wait(LONG).unwrap();
    }
}
