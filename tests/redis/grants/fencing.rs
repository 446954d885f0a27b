//! Fencing tokens: each exclusive grant has one, and it is higher than all before it.

use portalock::{Mode, Status, Wait};

use crate::support::Server;
use crate::{LONG, client, fenced_lock, lone_lock, soon};

#[test]
fn fencing_tokens_rise_over_clients_and_hand_overs() {
    let server = Server::start();
    let mut last = 0;
    for _ in 0..5 {
        let client = client(&server.url());
        let (one, two) = (fenced_lock(&client, "fenced"), fenced_lock(&client, "fenced"));
        one.acquire(Wait::Default).unwrap();
        let first = one.fencing_token().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| two.acquire(Wait::Default).unwrap());
            assert!(crate::support::wait_until(soon(), || server.members("fenced") == 2));
            one.release().unwrap();
        });
        let second = two.fencing_token().unwrap();
        assert!(last < first && first < second, "{last} {first} {second}");
        assert_eq!(one.fencing_token(), None);
        two.release().unwrap();
        last = second;
    }
    assert!(server.run::<u64>(&["GET", "fenced-fence"]) >= last);
}

/// portalocker 4.2 and newer use the same key.
#[test]
fn fencing_tokens_continue_an_existing_counter() {
    let server = Server::start();
    let ahead_of_the_clock = 1_u64 << 60;
    server.run::<()>(&["SET", "fenced-fence", &ahead_of_the_clock.to_string()]);
    let lock = fenced_lock(&client(&server.url_without_fallback()), "fenced");
    lock.acquire(Wait::Default).unwrap();
    assert_eq!(lock.fencing_token(), Some(ahead_of_the_clock + 1));
}

#[test]
fn an_acquire_of_a_free_lock_draws_one_token() {
    let server = Server::start();
    let lock = fenced_lock(&client(&server.url_without_fallback()), "fenced");
    lock.acquire(Wait::Default).unwrap();
    assert_eq!(server.command_counts().get("incr"), Some(&1));
}

#[test]
fn readers_and_unfenced_locks_draw_no_token() {
    let server = Server::start();
    let client = client(&server.url());
    let fenced = fenced_lock(&client, "fenced");
    fenced.acquire_mode(Mode::Shared, Wait::Default).unwrap();
    assert_eq!(fenced.fencing_token(), None);
    let plain = crate::lock(&client, "plain");
    plain.acquire(Wait::Default).unwrap();
    assert_eq!(plain.fencing_token(), None);
    assert_eq!(server.command_counts().get("incr"), None);
}

#[test]
fn an_invalid_counter_fails_the_acquire_and_frees_the_lock() {
    let server = Server::start();
    for (command, value) in
        [("SET", "no number"), ("LPUSH", "no number either"), ("SET", "9223372036854775807")]
    {
        server.run::<()>(&["DEL", "fenced-fence"]);
        server.run::<()>(&[command, "fenced-fence", value]);
        let lock = fenced_lock(&client(&server.url()), "fenced");
        let error = lock.acquire(Wait::For(LONG)).unwrap_err();
        assert_eq!(error.status(), Status::Fence, "{error}");
        assert!(!lock.is_held());
        assert!(crate::support::wait_until(soon(), || server.members("fenced") == 0));
        lone_lock(&server.url(), "fenced").acquire(Wait::For(LONG)).unwrap();
    }
}
