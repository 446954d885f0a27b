//! Fencing tokens that follow the server's clock, and counters that expire.

use std::time::Duration;

use portalock::{Lock, LockOptions, Status};

use crate::support::locks::{client, fenced_lock};
use crate::support::{Server, wait_until};
use crate::{LONG, ms, status};

fn timed(server: &Server, name: &str, expiry: Duration) -> Lock {
    let mut options = LockOptions::new();
    options.fencing(true).fencing_expiry(expiry).unwrap();
    client(&server.tcp_url()).lock(name, options).unwrap()
}

fn token(lock: &Lock) -> u64 {
    lock.acquire(portalock::Wait::For(LONG)).unwrap();
    let token = lock.fencing_token().unwrap();
    lock.release_wait(LONG).unwrap();
    token
}

#[test]
fn tokens_continue_an_old_counter_and_rise_across_a_restart() {
    let mut server = Server::with(&[]);
    let url = server.url();
    let fenced = || token(&fenced_lock(&client(&url), "job"));
    // That is how portalocker and earlier releases draw a token.
    let counted = |server: &Server| server.run::<u64>(&["INCR", "job-fence"]);
    let mut tokens = vec![counted(&server), fenced(), counted(&server), fenced()];
    server.restart();
    let mut by_other_name = LockOptions::new();
    by_other_name.fencing_clock(true);
    tokens.extend([fenced(), token(&client(&url).lock("job", by_other_name).unwrap())]);
    assert!(tokens.is_sorted_by(|before, after| before < after), "{tokens:?}");
    assert_eq!(server.run::<i64>(&["TTL", "job-fence"]), -1);
}

#[test]
fn a_counter_expires_only_when_the_clock_has_passed_it() {
    let server = Server::with(&[]);
    let (order, ahead) = (timed(&server, "order", ms(50)), timed(&server, "ahead", ms(50)));
    let high = (1_u64 << 62) + 1;
    // A fallback to RESP2 costs tokens, so it has to happen before the counter is set.
    token(&ahead);
    server.run::<()>(&["SET", "ahead-fence", &high.to_string()]);
    assert_eq!(token(&ahead), high + 1);
    let first = token(&order);
    assert!(wait_until(LONG, || server.run::<Vec<String>>(&["KEYS", "*"]) == ["ahead-fence"]));
    assert!(token(&order) > first);
    assert_eq!(token(&ahead), high + 2);
}

#[test]
fn a_bad_counter_or_an_expiry_without_fencing_is_refused() {
    let server = Server::with(&[]);
    for value in ["text", &i64::MAX.to_string()] {
        server.run::<()>(&["SET", "job-fence", value]);
        assert_eq!(status(timed(&server, "job", ms(50)).try_acquire()), Status::Fence);
        assert_eq!(server.run::<String>(&["GET", "job-fence"]), value);
    }
    let mut options = LockOptions::new();
    options.fencing_expiry(ms(50)).unwrap();
    assert_eq!(status(client(&server.url()).lock("job", options)), Status::Invalid);
}
