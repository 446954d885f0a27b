//! Many readers at once.

use portalock::protocol::Names;
use portalock::{Mode, Wait};

use super::{NAME, meter, share_of_waiting, start};
use crate::support::crowd::{Crowd, slowdown};
use crate::support::timing::at_most;
use crate::support::{Server, wait_until};
use crate::{LONG, ms};

fn start_readers(server: &Server, count: usize) -> Crowd {
    let mut readers = Crowd::at(&server.url(), NAME, count);
    // One thread checks all their connections, which can take seconds on a busy machine.
    let mut options = crate::support::crowd::options();
    options.session_timeout(at_most(ms(4_000)) * slowdown()).unwrap();
    readers.locks.fill_with(|| readers.client.lock(NAME, options.clone()).unwrap());
    readers.begin(Mode::Shared, Wait::Forever);
    readers
}

#[test]
fn a_thousand_readers_hold_together_and_a_writer_follows() {
    let server = Server::start();
    let mut meter = meter(&server);
    let begun = meter.begin();
    let readers = start_readers(&server, 1000);
    assert_eq!(readers.granted(1000), 1000);
    let each = meter.end(begun).each(1000);
    let took = readers.begun[0].elapsed();
    println!("all hold after {took:?}, with {:.1} commands each", each.commands);
    // Where a count is wrong, a reader has to ask all others.
    if !server.run::<String>(&["INFO", "server"]).contains("valkey_version:9.") {
        assert!(took < at_most(ms(15_000)) * slowdown(), "{took:?}");
        assert!(each.commands <= 60.0 + share_of_waiting(1000, readers.begun[0]), "{each:?}");
    }

    let writer = start(&server, 1);
    let seats = Names::new(NAME).unwrap().seats().to_string();
    assert!(wait_until(LONG, || server.members(NAME) == 1001 && server.members(&seats) == 1));
    let later = start_readers(&server, 100);
    assert!(wait_until(LONG, || server.members(NAME) == 1101));
    let event = later.client.next_event(Some(ms(200))).unwrap();
    assert!(event.is_none(), "a reader overtakes: {event:?}");
    for lock in &readers.locks {
        assert!(lock.is_held());
    }
    for lock in &readers.locks {
        lock.release().unwrap();
    }
    assert_eq!(writer.granted(1), 1);
    let event = later.client.next_event(Some(ms(200))).unwrap();
    assert!(event.is_none(), "a reader beside a writer: {event:?}");
    writer.locks[0].release().unwrap();
    assert_eq!(later.granted(100), 100);
}
