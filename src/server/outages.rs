//! Remembers the addresses at which no login succeeds, because the server is down or full. Each lock tries again by itself, up
//! to twenty times a second. A few of these tries are enough to see the server come back. Thousands would burden a full server,
//! and keep the keep-alive thread from its other locks.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::transport::Address;

/// How many tries of a client go to such an address in each `WINDOW`.
const TRIES: u32 = 4;
const WINDOW: Duration = Duration::from_millis(50);
/// For how long a failure or a login counts. Longer than the pause between two attempts of an acquire.
const MEMORY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Outages(Mutex<Vec<Outage>>);

struct Outage {
    address: Address,
    error: Error,
    failed: Instant,
    /// The latest login. If only some tries fail, as behind a load balancer, each one has a chance.
    logged_in: Option<Instant>,
    /// The beginning of the current window, and the tries in it.
    window: Instant,
    tries: u32,
}

impl Outages {
    /// Notes why a connection has ended before its login.
    pub(crate) fn note_failure(&self, address: &Address, error: &Error, now: Instant) {
        use Status::{Disconnected, Refused, Server, Unreachable};
        if !matches!(error.status(), Refused | Unreachable | Disconnected | Server) {
            return;
        }
        let (mut outages, error) = (lock(&self.0), error.clone());
        outages.retain(|outage| now < outage.failed + MEMORY);
        match outages.iter_mut().find(|outage| outage.address == *address) {
            Some(outage) => (outage.error, outage.failed) = (error, now),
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

    pub(crate) fn note_login(&self, address: &Address, now: Instant) {
        if let Some(outage) = lock(&self.0).iter_mut().find(|outage| outage.address == *address) {
            outage.logged_in = Some(now);
        }
    }

    /// Counts a try. If enough others are trying, it fails as the latest of them has.
    pub(crate) fn admit(&self, address: &Address, now: Instant) -> Result<()> {
        let mut outages = lock(&self.0);
        outages.retain(|outage| now < outage.failed + MEMORY);
        let Some(outage) = outages.iter_mut().find(|outage| outage.address == *address) else {
            return Ok(());
        };
        if outage.logged_in.is_some_and(|at| now < at + MEMORY) {
            return Ok(());
        }
        if outage.window + WINDOW <= now {
            (outage.window, outage.tries) = (now, 0);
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
    fn tries_are_limited_only_while_their_address_refuses() {
        let (outages, now) = (Outages::default(), Instant::now());
        let [down, up] = ["down", "up"].map(|path| Address::Unix(path.into()));
        let admitted =
            |address, at| (0..100).filter(|_| outages.admit(address, at).is_ok()).count() as u32;
        let refusal = Error::new(Status::Refused, "nobody listens");
        outages.note_failure(&down, &refusal, now);
        outages.note_failure(&up, &Error::new(Status::Auth, "wrong password"), now);
        assert_eq!([admitted(&down, now), admitted(&up, now)], [TRIES, 100]);
        outages.note_failure(&down, &refusal, now);
        assert_eq!(outages.admit(&down, now).unwrap_err().status(), Status::Refused);
        assert_eq!(admitted(&down, now + WINDOW), TRIES);
        assert_eq!(admitted(&down, now + MEMORY), 100);

        outages.note_failure(&down, &refusal, now + MEMORY);
        outages.note_login(&down, now + MEMORY);
        outages.note_failure(&down, &refusal, now + MEMORY);
        assert_eq!(admitted(&down, now + MEMORY), 100);
    }
}
