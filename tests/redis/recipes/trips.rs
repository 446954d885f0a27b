//! Which commands of a recipe share a round trip. The network keeps a client from taking one more,
//! so no time is measured.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use portalock::{LockOptions, Mode, Wait};

use super::{held, waiting};
use crate::support::network::Network;
use crate::support::proxy::Direction;
use crate::support::{Server, wait_until};
use crate::{LONG, client};

/// No health check and no repeated ping comes between the steps.
fn patient() -> LockOptions {
    let mut options = LockOptions::new();
    options.session_timeout(LONG * 8).unwrap().unavailable_timeout(LONG * 2).unwrap();
    options
}

/// Asserts that `is_done` becomes true by the round trip that sends all these texts. No reply
/// arrives between the first of them and the last, and no command after the last.
fn ends_with_one_trip(
    network: &Network,
    texts: &[&'static str],
    begin: impl FnOnce(),
    is_done: impl Fn() -> bool,
) {
    let (all, unsent) = (texts.len(), Arc::new(Mutex::new(texts.to_vec())));
    let is_over = Arc::new(AtomicBool::new(false));
    let (of_hook, was_over) = (unsent.clone(), is_over.clone());
    network.on_data(move |direction, data| {
        let left = || of_hook.lock().unwrap().len();
        let may_pass = || match direction {
            Direction::ToServer => left() > 0,
            Direction::ToClient => left() == all || left() == 0,
        };
        wait_until(LONG * 2, || may_pass() || was_over.load(SeqCst));
        if direction == Direction::ToServer {
            of_hook.lock().unwrap().retain(|text| !data.contains(text));
        }
    });
    begin();
    let was_done = wait_until(LONG, is_done);
    is_over.store(true, SeqCst);
    let unsent = unsent.lock().unwrap().clone();
    assert!(was_done && unsent.is_empty(), "done: {was_done}, not sent: {unsent:?}");
}

#[test]
fn a_set_that_has_waited_takes_its_other_names_in_one_round_trip() {
    needs!(Resp3);
    let server = Server::with(&[]);
    let network = Network::to(&server.tcp_url(), &[server.port()]);
    let (own, names) = (client(&network.url), ["a", "b", "c"].map(|name| (name, Mode::Exclusive)));
    // With open connections it asks for all names at once.
    held(own.lock_set(names, patient())).release_wait(LONG).unwrap();
    let holder = held(client(&server.url()).lock("a", patient()));
    let has_let_go = Arc::new(AtomicBool::new(false));
    let of_hook = has_let_go.clone();
    network.on_data(move |_, data| {
        of_hook.fetch_or(super::leaves(data, "b"), SeqCst);
    });
    let set = waiting(own.lock_set(names, patient()));
    assert!(wait_until(LONG, || has_let_go.load(SeqCst) && server.members("c") == 0));
    let joins = ["\nSUBSCRIBE\r\n$1\r\nb\r\n", "\nSUBSCRIBE\r\n$1\r\nc\r\n"];
    ends_with_one_trip(&network, &joins, || holder.release().unwrap(), || set.is_held());
}

/// The round trip before it finds the slot.
#[test]
fn a_permit_joins_its_slot_and_counts_the_sizes_in_one_round_trip() {
    needs!(Resp3);
    let server = Server::with(&[]);
    let _other = held(client(&server.url()).semaphore("gpu", 2, patient()));
    for fencing in [false, true] {
        let network = Network::to(&server.tcp_url(), &[server.port()]);
        let options = patient().fencing(fencing).clone();
        let permit = held(client(&network.url).semaphore("gpu", 2, options));
        permit.release_wait(LONG).unwrap();
        let start = || permit.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
        let texts = ["\nSUBSCRIBE\r\n$12\r\ngpu-permit-1\r\n", "\r\ngpu-permits-256\r\n"];
        ends_with_one_trip(&network, &texts, start, || permit.is_held());
        permit.release_wait(LONG).unwrap();
    }
}
