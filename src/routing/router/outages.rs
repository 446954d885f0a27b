//! Remembers the addresses at which no login succeeds, because the server is down or full. Each
//! lock tries again by itself, up to twenty times a second. A few of these tries are enough to see
//! the server come back. Thousands would burden a full server, and keep the keep-alive thread from
//! its other locks.

use std::time::{Duration, Instant};

use crate::base::error::{Error, Result, Status};
use crate::redis::transport::Address;

/// How many connections a client may try to open to a failing address in each `WINDOW`.
const TRIES: u32 = 4;
const WINDOW: Duration = Duration::from_millis(50);
/// For how long a failure or a successful login is remembered. This is longer than the delay
/// between two attempts of an acquire, or the failure would be forgotten before the next attempt.
const MEMORY: Duration = Duration::from_millis(500);
/// How many addresses that did not answer are remembered.
const MISSES: usize = 16;

/// Decides which address is tried first, and how often.
#[derive(Default)]
pub struct Outages {
    recent: Vec<Outage>,
    /// The addresses to which no connection could be established, the latest last.
    missed: Vec<Address>,
}

struct Outage {
    address: Address,
    error: Error,
    failed: Instant,
    /// When a login last succeeded here. For `MEMORY` after a success, tries are not limited. The
    /// address may be a load balancer at which only some connections fail, so any try could
    /// succeed.
    logged_in: Option<Instant>,
    /// The beginning of the current window, and the tries in it.
    window: Instant,
    tries: u32,
}

impl Outages {
    /// Notes that no server has answered at this address, or only a replica.
    pub fn note_miss(&mut self, address: &Address) {
        self.missed.retain(|other| !other.is_same(address));
        self.missed.push(address.clone());
        self.missed.drain(..self.missed.len().saturating_sub(MISSES));
    }

    /// Moves the addresses that did not answer to the end, the latest last.
    pub(super) fn sort(&self, addresses: &mut [Address]) {
        addresses
            .sort_by_key(|address| self.missed.iter().position(|other| other.is_same(address)));
    }

    /// Notes why a connection has ended before its login.
    pub fn note_failure(&mut self, address: &Address, error: &Error, now: Instant) {
        use Status::{Disconnected, Refused, Server, Unreachable};
        if !matches!(error.status(), Refused | Unreachable | Disconnected | Server) {
            return;
        }
        let (outages, error) = (&mut self.recent, error.clone());
        outages.retain(|outage| now < outage.failed + MEMORY);
        match outages.iter_mut().find(|outage| outage.address == *address) {
            Some(outage) => {
                outage.error = error;
                outage.failed = now;
            }
            None => outages.push(Outage {
                address: address.clone(),
                error,
                failed: now,
                logged_in: None,
                window: now,
                tries: 0,
            }),
        }
    }

    /// Notes that a login has succeeded.
    pub fn note_login(&mut self, address: &Address, now: Instant) {
        if let Some(outage) = self.recent.iter_mut().find(|outage| outage.address == *address) {
            outage.logged_in = Some(now);
        }
    }

    /// Counts a try to connect to this address. If the address is failing and has had its share of
    /// tries in this window, returns its latest error instead, and the caller does not connect.
    pub fn admit(&mut self, address: &Address, now: Instant) -> Result<()> {
        let outages = &mut self.recent;
        outages.retain(|outage| now < outage.failed + MEMORY);
        let Some(outage) = outages.iter_mut().find(|outage| outage.address == *address) else {
            return Ok(());
        };
        if outage.logged_in.is_some_and(|at| now < at + MEMORY) {
            return Ok(());
        }
        if outage.window + WINDOW <= now {
            outage.window = now;
            outage.tries = 0;
        }
        if outage.tries == TRIES {
            return Err(outage.error.clone());
        }
        outage.tries += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_did_not_answer_are_tried_last() {
        let mut outages = Outages::default();
        let all = ["a", "b", "c"].map(|path| Address::Unix(path.into()));
        let mut addresses = all.clone();
        for first in [0, 1, 2, 0, 1] {
            assert_eq!(addresses[0], all[first]);
            outages.note_miss(&addresses[0]);
            outages.sort(&mut addresses);
        }
        assert_eq!(addresses, [2, 0, 1].map(|index| all[index].clone()));
    }

    #[test]
    fn tries_are_limited_only_while_their_address_refuses() {
        let (outages, now) = (&mut Outages::default(), Instant::now());
        let [down, up] = ["down", "up"].map(|path| Address::Unix(path.into()));
        let admitted = |outages: &mut Outages, address, at| {
            (0..100).filter(|_| outages.admit(address, at).is_ok()).count() as u32
        };
        let refusal = Error::new(Status::Refused, "nobody listens");
        outages.note_failure(&down, &refusal, now);
        outages.note_failure(&up, &Error::new(Status::Auth, "wrong password"), now);
        assert_eq!([admitted(outages, &down, now), admitted(outages, &up, now)], [TRIES, 100]);
        outages.note_failure(&down, &refusal, now);
        assert_eq!(outages.admit(&down, now).unwrap_err().status(), Status::Refused);
        assert_eq!(admitted(outages, &down, now + WINDOW), TRIES);
        assert_eq!(admitted(outages, &down, now + MEMORY), 100);

        outages.note_failure(&down, &refusal, now + MEMORY);
        outages.note_login(&down, now + MEMORY);
        outages.note_failure(&down, &refusal, now + MEMORY);
        assert_eq!(admitted(outages, &down, now + MEMORY), 100);
    }
}
