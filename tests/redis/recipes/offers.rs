//! What semaphores cost and store while all permits are held.

use portalock::{LockOptions, Status, Wait};

use crate::support::offers::{NAME, check_offers, full_queue, serve_all};
use crate::support::{Server, wait_until};
use crate::{LONG, client, status};

const KEY: &str = "jobs-permits-0-lock-line";

#[test]
fn waiters_get_offers_with_resp2_too() {
    let server = Server::without_resp3(&[]);
    check_offers(&server.url(), &server);
}

#[test]
fn no_waiter_is_stranded_if_the_queue_is_lost_or_damaged() {
    for damage in [&["DEL", KEY][..], &["SET", KEY, "1 9 5 x"], &["RPUSH", KEY, "x"]] {
        let server = Server::start();
        let queue = full_queue(&server.url(), &server);
        // Between two commands, a waiter could create the key again.
        let mut steps = redis::pipe();
        steps.atomic().del(KEY).cmd(damage[0]).arg(&damage[1..]);
        steps.exec(&mut server.connection()).unwrap();
        serve_all(queue);
    }
}

#[test]
fn free_permits_write_no_key() {
    let server = Server::start();
    for take in [1, 3] {
        let permit = client(&server.url())
            .semaphore(NAME, 4, LockOptions::new().take(take).unwrap().clone())
            .unwrap();
        permit.acquire(Wait::For(LONG)).unwrap();
        permit.release_wait(LONG).unwrap();
    }
    assert_eq!(server.run::<u64>(&["DBSIZE"]), 0);
}

#[test]
fn a_repeated_refusal_takes_few_commands_and_hides_no_free_permit() {
    for (is_of_places, has_periods) in [(false, false), (true, false), (false, true)] {
        let server = Server::start();
        let (own, mut options) = (client(&server.url()), LockOptions::new());
        options.session_timeout(LONG * 4).unwrap().unavailable_timeout(LONG).unwrap();
        let mut for_all = options.clone();
        for_all
            .take(32)
            .unwrap()
            .hold_at_least(LONG * 4 * u32::from(has_periods))
            .unwrap()
            .linger(false);
        let holder = client(&server.url()).semaphore(NAME, 32, for_all).unwrap();
        holder.acquire(Wait::For(LONG)).unwrap();
        if has_periods {
            holder.release_wait(LONG).unwrap();
        }
        let attempt = || {
            let permit = if is_of_places {
                own.places(NAME, 32, options.clone())
            } else {
                own.semaphore(NAME, 32, options.clone())
            };
            permit.unwrap().try_acquire()
        };
        let commands = || server.command_counts().values().sum::<u64>();
        let cost = |times| {
            let before = commands();
            for _ in 0..times {
                assert_eq!(status(attempt()), Status::Locked);
            }
            (commands() - before) / times
        };
        assert!(cost(1) > 100, "the first attempt asks all slots");
        // The server may still work on its leaves.
        cost(1);
        assert!(cost(10) <= 20);
        drop(holder);
        assert!(wait_until(LONG, || server.members("jobs-permit-1") == 0));
        server.run::<()>(&["DEL", "jobs-permit-1-lock-hold"]);
        attempt().unwrap();
    }
}

#[test]
fn all_waiters_of_a_lost_queue_draw_again() {
    let server = Server::start();
    let queue = full_queue(&server.url(), &server);
    server.run::<()>(&["DEL", KEY]);
    let drawn = || {
        let stored: String = server.run::<Option<_>>(&["GET", KEY])?;
        let numbers: Vec<usize> = stored.split(' ').take(3).flat_map(str::parse).collect();
        Some(numbers[2] + 1 - numbers[0])
    };
    // The first one waits at the slots by now, and needs no ticket.
    assert!(wait_until(LONG, || drawn() >= Some(queue.1.len() - 1)));
    serve_all(queue);
}
