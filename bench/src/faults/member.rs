//! A process that waits for a lock, and holds it until it learns of a loss.
use std::sync::OnceLock;
use std::sync::mpsc::channel;
use std::thread::sleep;
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Wait};

use crate::work::{now, options_of};

/// The lock on a key that expires. It has the default times of portalock.
pub const KEY: &str = "a key with a TTL of 4.5 s";
/// The session timeout plus the grace.
const LEASE: Duration = Duration::from_millis(4500);
/// The time between two health checks.
const RENEWAL: Duration = Duration::from_secs(1);
/// The holder of the key gives up this long before its lease ends.
const GRACE: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(100);
const SOCKET_TIMEOUT: Duration = Duration::from_millis(400);

static GRANTED: OnceLock<u64> = OnceLock::new();
static TOLD: OnceLock<u64> = OnceLock::new();

/// Answers each line on the standard input with `[time of the grant, time of the loss]`. Each may
/// be null.
pub fn run(who: &str, url: &str) {
    std::thread::spawn(|| {
        for _ in std::io::stdin().lines().map_while(Result::ok) {
            println!("{}", serde_json::json!([GRANTED.get(), TOLD.get()]));
        }
    });
    if who == KEY { hold_key(url) } else { hold_portalock(who, url) }
}

fn hold_portalock(who: &str, url: &str) {
    let client = Client::new(url, ClientOptions::new()).unwrap();
    let lock = client.lock("job", options_of(who)).unwrap();
    lock.on_lost(Some(Box::new(|_| {
        TOLD.get_or_init(now);
    })));
    lock.acquire(Wait::Forever).unwrap();
    GRANTED.get_or_init(now);
    sleep(Duration::MAX);
}

fn hold_key(url: &str) {
    let client = redis::Client::open(url).unwrap();
    let mut kept = None;
    // Returns `None` if the connection fails. The next call opens another one.
    let mut ask = |command: &redis::Cmd| -> Option<bool> {
        let connect = || client.get_connection_with_timeout(SOCKET_TIMEOUT).ok();
        let mut connection = kept.take().or_else(connect)?;
        connection.set_read_timeout(Some(SOCKET_TIMEOUT)).ok()?;
        let answer = command.query(&mut connection).ok()?;
        kept = Some(connection);
        Some(answer)
    };
    let (owner, lease) = (std::process::id(), LEASE.as_millis() as u64);
    while ask(redis::cmd("SET").arg(("job", owner, "NX", "PX", lease))) != Some(true) {
        sleep(RETRY);
    }
    GRANTED.get_or_init(now);
    // A thread of its own tells the holder, even while a renewal waits for its answer. As with the
    // callback of portalock, a stopped process is told only when it runs again.
    let (renewals, heard) = channel::<Instant>();
    let mut renewed = Instant::now();
    std::thread::spawn(move || {
        let mut latest = renewed;
        while let Ok(next) = heard.recv_timeout((LEASE - GRACE).saturating_sub(latest.elapsed())) {
            latest = next;
        }
        TOLD.get_or_init(now);
    });
    let renew =
        "return redis.call('get',KEYS[1])==ARGV[1] and redis.call('pexpire',KEYS[1],ARGV[2])";
    loop {
        sleep(RENEWAL.saturating_sub(renewed.elapsed()).max(RETRY));
        if renewed.elapsed() >= LEASE - GRACE {
            break;
        }
        let sent = Instant::now();
        match ask(redis::cmd("EVAL").arg((renew, 1, "job", owner, lease))) {
            Some(true) if renewals.send(sent).is_ok() => renewed = sent,
            Some(_) => break,
            None => {}
        }
    }
    drop(renewals);
    sleep(Duration::MAX);
}
