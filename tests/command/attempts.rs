//! No run skips its job because of an attempt that has never held the lock.

use std::io::Write;
use std::time::Duration;

use crate::portalock;
use crate::process::{LONG, Running};
use crate::support::{Server, relay, wait_until};

/// A lock, a reader, a semaphore and a set. Each waits at the lock `job`.
const KINDS: [&str; 4] = ["job", "--shared job", "--permits 1 job", "--with other job"];

fn start(server: &Server, words: &str) -> Running {
    portalock(server).args(&Vec::from_iter(words.split(' '))).start()
}

#[test]
fn a_single_attempt_behind_a_waiter_waits_for_the_end_of_a_pause() {
    for kind in KINDS {
        let server = Server::start();
        // From afar, the waiter's answer comes before the verdict on a claim that has to be repeated.
        let far = relay::listen("127.0.0.1", server.port(), |near, far| {
            relay::forward(&far, &near, |bytes, to| to.write_all(bytes));
            relay::forward(&near, &far, |bytes, to| {
                std::thread::sleep(Duration::from_millis(30));
                to.write_all(bytes)
            });
        });
        let run = |port: u16, words: &str| {
            let url = format!("redis://127.0.0.1:{port}?fixed_server=yes");
            start(
                &server,
                &format!("--url {url} run --reconnect --session-timeout 1h {words} true"),
            )
        };
        let waiter = run(server.port(), kind.trim_start_matches("--shared "));
        waiter.await_err("pauses");
        assert!(wait_until(LONG, || server.members("job") == 1));
        let mut single = run(far, &format!("-n -E 0 {kind}"));
        single.await_err("pauses");
        assert!(!wait_until(Duration::from_millis(1_500), || single.is_over()), "{kind}");
    }
}
