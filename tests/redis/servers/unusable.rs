//! Servers that cannot be used. Each kind has its own status, every call ends in bounded time, and
//! no message repeats a password.

use std::net::Shutdown;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Error, LockOptions, Status};

use crate::support::Server;
use crate::support::fake::{Fake, PASSWORD, answer, swallow};
use crate::support::locks::await_stall;
use crate::support::nowhere::{UNKNOWN_HOST, closed_port};
use crate::support::timing::at_most;
use crate::{LONG, failure, ms, wait};

/// The timeout of each call in milliseconds, and how much longer it may take.
const SPAN: u64 = 400;
/// Less than `SPAN`, so that a call that waits twice fails.
const SLACK: u64 = 350;

/// Checks that every call that needs the server fails with this status.
fn assert_unusable(url: &str, expected: Status) {
    let mut options = ClientOptions::new();
    options.connect_timeout(ms(200)).unwrap();
    let client = Client::new(url, options).unwrap();
    let lock = client.lock("jobs", LockOptions::new()).unwrap();
    let check = |what: &str, begun: Instant, error: Error| {
        let took = begun.elapsed();
        println!("{url}: {what}: {:?} after {took:?}: {error}", error.status());
        assert_eq!(error.status(), expected, "{what}: {error}");
        assert!(took < at_most(ms(SPAN + SLACK)), "{what}: {took:?}");
        let said = format!("{error} {error:?} {client:?} {lock:?}");
        assert!(!said.contains(PASSWORD), "{said}");
    };
    let begun = Instant::now();
    check("acquire", begun, failure(lock.acquire(wait(SPAN))));
    let begun = Instant::now();
    check("ping", begun, failure(client.ping(ms(SPAN))));
    let begun = Instant::now();
    check("holders", begun, failure(client.holders("jobs", ms(SPAN))));
    assert!(!lock.is_held());
}

#[test]
fn a_missing_socket_is_unreachable() {
    assert_unusable(&format!("unix:///nowhere/redis.sock?pass={PASSWORD}"), Status::Unreachable);
}

#[test]
fn a_socket_without_a_listener_refuses() {
    let dir = tempfile::TempDir::new().unwrap();
    let path = dir.path().join("left.sock");
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    assert_unusable(&format!("unix://{}?pass={PASSWORD}", path.display()), Status::Refused);
}

#[test]
fn a_port_without_a_listener_refuses() {
    assert_unusable(&format!("redis://:{PASSWORD}@127.0.0.1:{}", closed_port()), Status::Refused);
    assert_unusable(&format!("redis://:{PASSWORD}@localhost:{}", closed_port()), Status::Refused);
}

#[test]
fn an_unknown_host_is_unreachable() {
    let client =
        Client::new(&format!("redis://:{PASSWORD}@{UNKNOWN_HOST}"), ClientOptions::new()).unwrap();
    let begun = Instant::now();
    let error = failure(client.ping(ms(SPAN)));
    assert!(begun.elapsed() < at_most(ms(SPAN + SLACK)), "{:?}", begun.elapsed());
    assert_eq!(error.status(), Status::Unreachable, "{error}");
    assert!(!format!("{error} {error:?}").contains(PASSWORD));
    let lock = client.lock("jobs", LockOptions::new()).unwrap();
    let begun = Instant::now();
    let error = failure(lock.acquire(wait(SPAN)));
    assert!(begun.elapsed() < at_most(ms(SPAN + SLACK)), "{:?}", begun.elapsed());
    assert_eq!(error.status(), Status::Unreachable, "{error}");
    assert!(!format!("{error} {error:?} {client:?} {lock:?}").contains(PASSWORD));
}

#[test]
fn a_wrong_or_missing_password_is_a_login_error() {
    let server = Server::with(&[("requirepass", "another")]);
    let port = server.port();
    assert_unusable(&format!("redis://:{PASSWORD}@127.0.0.1:{port}"), Status::Auth);
    assert_unusable(&format!("redis://127.0.0.1:{port}"), Status::Auth);
    assert_unusable(&format!("{}?pass={PASSWORD}", server.url()), Status::Auth);
    assert_unusable(&server.url(), Status::Auth);
    let message = |url: String| failure(crate::client(&url).ping(LONG)).to_string();
    for query in ["", "?protocol=resp2"] {
        let missing = message(format!("redis://127.0.0.1:{port}{query}"));
        assert_eq!(missing, "the server needs a password, and the URL has none");
    }
    let only_user = message(format!("redis://ann@127.0.0.1:{port}"));
    assert!(only_user.contains("a user, but no password"), "{only_user}");
    // The URL's password is for the master, and the server here stands in for a sentinel.
    let of_sentinel = message(format!("redis-sentinel://:another@127.0.0.1:{port}/main"));
    assert!(of_sentinel.contains("URL takes it as sentinel_password"), "{of_sentinel}");
}

#[test]
fn a_needless_password_appears_in_no_error() {
    // Depending on its version, the server accepts or refuses the password in `HELLO`.
    let server = Server::start();
    let url = format!("redis://:{PASSWORD}@127.0.0.1:{}", server.port());
    let client = crate::client(&url);
    if let Err(error) = client.ping(ms(SPAN)) {
        assert_eq!(error.status(), Status::Auth, "{error}");
        assert!(!format!("{error} {error:?}").contains(PASSWORD));
    }
}

#[test]
fn an_unknown_user_is_a_login_error() {
    let server = Server::with(&[("requirepass", PASSWORD)]);
    let url = format!("redis://nobody:{PASSWORD}@127.0.0.1:{}", server.port());
    assert_unusable(&url, Status::Auth);
}

#[test]
fn a_user_without_the_channel_or_subscribe_is_denied() {
    needs!(ChannelRules);
    let server = Server::start();
    let rule = format!(">{PASSWORD}");
    let url = |user: &str| format!("redis://{user}:{PASSWORD}@127.0.0.1:{}", server.port());
    // All rights except that for the channel.
    server.run_acl(&["ACL", "SETUSER", "elsewhere", "on", &rule, "+@all", "resetchannels"]);
    assert_unusable_lock(&url("elsewhere"), Status::Denied);
    // The right for the channel, but not to subscribe.
    server.run_acl(&["ACL", "SETUSER", "mute", "on", &rule, "+@all", "-subscribe", "&*"]);
    assert_unusable_lock(&url("mute"), Status::Denied);
}

/// Like [`assert_unusable`], for a server that answers a ping.
fn assert_unusable_lock(url: &str, expected: Status) {
    let client = crate::client(url);
    client.ping(Duration::from_secs(5)).unwrap();
    let lock = client.lock("jobs", LockOptions::new()).unwrap();
    let begun = Instant::now();
    let error = failure(lock.acquire(wait(SPAN)));
    println!("{:?} after {:?}: {error}", error.status(), begun.elapsed());
    assert_eq!(error.status(), expected, "{error}");
    assert!(begun.elapsed() < at_most(ms(SPAN + SLACK)), "{:?}", begun.elapsed());
    assert!(!format!("{error} {error:?} {client:?} {lock:?}").contains(PASSWORD));
}

#[test]
fn an_http_server_is_not_redis() {
    let http = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n\r\nno\r\n";
    assert_unusable(&Fake::answering(http).url(), Status::NotRedis);
}

#[test]
fn an_http_server_that_closes_is_not_redis() {
    let http = Fake::talking(|stream| {
        answer(&stream, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n");
        let _ = stream.shutdown(Shutdown::Write);
        swallow(stream);
    });
    assert_unusable(&http.url(), Status::NotRedis);
}

#[test]
fn servers_that_send_a_greeting_are_not_redis() {
    assert_unusable(&Fake::greeting(b"SSH-2.0-OpenSSH_9.2p1 Debian-2\r\n").url(), Status::NotRedis);
    assert_unusable(&Fake::greeting(b"220 mail.example ESMTP\r\n").url(), Status::NotRedis);
    assert_unusable(&Fake::greeting(b"+OK POP3 ready\r\n").url(), Status::NotRedis);
    assert_unusable(&Fake::greeting(b"+OK\r\n").url(), Status::NotRedis);
    assert_unusable(&Fake::greeting(b"* OK IMAP4rev1 ready\r\n").url(), Status::NotRedis);
    assert_unusable(
        &Fake::greeting(b"\x00\x00\x00\x0a5.7.1\x00\xff\xff\xff").url(),
        Status::NotRedis,
    );
    assert_unusable(&Fake::greeting(b"\x15\x03\x03\x00\x02\x02\x46").url(), Status::NotRedis); // TLS: alert
}

#[test]
fn a_server_that_never_answers_is_unresponsive() {
    assert_unusable(&Fake::silent().url(), Status::Unresponsive);
}

#[test]
fn a_server_that_closes_at_once_is_reported() {
    assert_unusable(&Fake::talking(drop).url(), Status::Disconnected);
}

#[test]
fn a_short_last_attempt_does_not_hide_the_cause() {
    let begun = Instant::now();
    let fake = Fake::talking(move |stream| {
        if begun.elapsed() > ms(SPAN * 7 / 10) {
            swallow(stream);
        }
    });
    let lock = crate::lone_lock(&fake.url(), "jobs");
    let error = failure(lock.acquire(wait(SPAN)));
    assert_eq!(error.status(), Status::Disconnected, "{error}");
}

#[test]
fn a_reply_that_breaks_off_is_reported() {
    assert_unusable(&Fake::greeting(b"%7\r\n$6\r\nserv").url(), Status::Unresponsive);
    let cut = Fake::talking(|stream| _ = answer(&stream, "%7\r\n$6\r\nserv"));
    assert_unusable(&cut.url(), Status::Disconnected);
}

#[test]
fn a_server_at_its_client_limit_is_reported() {
    let server = Server::start();
    let _admin = server.connection();
    let mut admin = server.connection();
    let () = redis::cmd("CONFIG").arg("SET").arg("maxclients").arg(2).query(&mut admin).unwrap();
    assert_unusable(&server.url(), Status::Server);
    let () = redis::cmd("CONFIG").arg("SET").arg("maxclients").arg(100).query(&mut admin).unwrap();
}

#[test]
fn an_acquire_uses_a_server_that_starts_later() {
    let mut server = Server::start();
    server.kill();
    let own = crate::client(&server.url());
    let lock = crate::lock(&own, "jobs");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| lock.acquire(wait(15_000)));
        await_stall(&own);
        server.restart();
        waiting.join().unwrap().unwrap();
    });
    assert!(lock.is_held());
}
