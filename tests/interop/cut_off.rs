//! portalocker does not read the time that a holder announces. Its `unavailable_timeout` has to be
//! longer.

use std::thread::sleep;
use std::time::Instant;

use portalock::Mode;

use crate::peers::Version::{V4_0_0, V4_4_2, V4_5_0};
use crate::support::Server;
use crate::support::cut_off::{GRACE, Held, PAUSE, Topology, pairs, side_by_side};
use crate::support::locks::lone_lock;
use crate::support::proxy::{BOTH_WAYS, SILENCES};
use crate::{LONG, ms};

#[test]
fn patient_portalockers_never_hold_beside_a_holder_that_is_cut_off() {
    let server = Server::start();
    side_by_side(&pairs(&[V4_0_0, V4_4_2, V4_5_0], &SILENCES), |(version, silence), name| {
        let mut theirs = version.spawn(&server, name);
        theirs.expect("set unavailable_timeout 5", "set");
        let network = Topology::of(&server).network();
        let ours = Held::new(lone_lock(&network.url, name), Mode::Exclusive);
        theirs.tell("x 60000");
        network.silence(BOTH_WAYS);
        sleep(PAUSE);
        network.mend();
        assert!(theirs.is_silent(ms(500)));
        ours.lock.verify(LONG).unwrap();
        network.silence(silence);
        ours.stops_before(GRACE, || {
            theirs.await_line("got x", LONG * 2);
            Instant::now()
        });
    });
}
