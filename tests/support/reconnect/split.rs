//! A network that splits, with the master on the smaller side.

use std::thread;
use std::time::{Duration, Instant};

use portalock::Mode;

use super::LONG;
use super::holds::{PATIENT, kinds};
use super::lag::await_reservations;
use crate::support::cut_off::{GRACE, Kind};
use crate::support::netns::Cable;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};

pub struct Split<'a> {
    pub cable: &'a Cable,
    pub url: String,
    /// The beginning of lock names that belong to the master.
    pub stem: &'a str,
    /// The master is at the near end, and its replica at the far end.
    pub master: &'a Server,
    pub replica: &'a Server,
    /// Counts the members of a lock at the master.
    pub members: &'a dyn Fn(&str) -> u64,
}

struct Pair {
    name: String,
    holder: Worker,
    /// 0 for a reader.
    token: u64,
    waiter: Worker,
}

impl Split<'_> {
    /// Holders that are cut off with the master are told before the next grant. Holders on the
    /// other side move on to the new master, and the waiters that they leave behind get no grant
    /// from the old one.
    pub fn check(&self) {
        let (near, far) = (self.cable.at_near(), self.cable.at_far());
        let mut cut_off = self.pairs("cut-off", near, far);
        let mut moving = self.pairs("moving", far, near);
        await_reservations(self.master, self.replica);

        self.cable.cut();
        thread::scope(|scope| {
            for Pair { name, holder, waiter, .. } in &mut cut_off {
                let told = scope.spawn(move || time_of("lost", holder));
                scope.spawn(move || {
                    let granted = time_of("got x", waiter);
                    assert!(told.join().unwrap() + GRACE / 2 < granted, "two hold {name}");
                });
            }
        });
        for pair in &mut cut_off {
            pair.holder.expect("r", "Lost");
            assert!(pair.waiter.token() > pair.token, "{}", pair.name);
        }
        // Only now does the old master have nothing that keeps its waiters out.
        let expired = || self.master.run::<Vec<String>>(&["KEYS", "*moving*lock-hold*"]).is_empty();
        assert!(wait_until(LONG, expired), "the old master keeps its reservations");
        thread::sleep(GRACE);
        self.cable.mend();
        for Pair { name, holder, token, waiter } in &mut moving {
            assert!(waiter.is_silent(Duration::ZERO), "two hold {name}");
            holder.expect("held", "true");
            assert!(*token == 0 || holder.token() == *token, "{name}");
            holder.expect("r", "released");
        }
        for pair in &mut moving {
            pair.waiter.await_line("got x", LONG);
            assert!(pair.waiter.token() > pair.token, "{}", pair.name);
        }
    }

    fn pairs(&self, word: &str, holders: [&str; 4], waiters: [&str; 4]) -> Vec<Pair> {
        let session = format!("session_ms={}", PATIENT.as_millis());
        let pair = |(kind, name): (Kind, String)| {
            let shared = format!("shared={}", u8::from(kind.shares_connection));
            let options = ["reconnect=1", "fencing=1", &session, &shared];
            let [mut holder, mut waiter] = [holders, waiters]
                .map(|end| Worker::spawn_under(&end, &self.url, &name, &options, &[]));
            kind.hold(&mut holder);
            let token = if kind.mode == Mode::Exclusive { holder.token() } else { 0 };
            waiter.tell("x 120000");
            assert!(wait_until(LONG, || (self.members)(&name) == 2), "no waiter for {name}");
            Pair { name, holder, token, waiter }
        };
        kinds(&format!("{}-{word}", self.stem)).into_iter().map(pair).collect()
    }
}

fn time_of(line: &str, worker: &Worker) -> Instant {
    worker.await_line(line, LONG);
    Instant::now()
}
