//! Remembers where a host name led at the last look-up, and which addresses did not answer. An open connection does not
//! notice when its host name leads elsewhere.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::base::mutex::lock;
use crate::transport::Address;

/// How long a look-up stays valid for open connections.
const FRESH: Duration = Duration::from_secs(2);
/// How many addresses that did not answer are remembered.
const MISSES: usize = 16;

#[derive(Default)]
pub(super) struct Addresses {
    /// The addresses that the last look-up found, and when it began.
    found: Mutex<Option<(Instant, Vec<Address>)>>,
    /// The addresses to which no connection could be established, the latest last.
    missed: Mutex<Vec<Address>>,
}

impl Addresses {
    pub(super) fn found(&self, asked: Instant, addresses: &[Address]) {
        let mut found = lock(&self.found);
        // Another thread may have asked later and received its answer earlier.
        if found.as_ref().is_none_or(|(before, _)| *before <= asked) {
            *found = Some((asked, addresses.to_vec()));
        }
    }

    /// Whether the last look-up found this address. `None` if that was too long ago.
    pub(super) fn lead_to(&self, address: &Address) -> Option<bool> {
        let found = lock(&self.found);
        let (_, known) = found.as_ref().filter(|(asked, _)| asked.elapsed() < FRESH)?;
        Some(known.iter().any(|known| known.is_same(address)))
    }

    /// Notes that no connection to this address could be established.
    pub(super) fn missed(&self, address: &Address) {
        let mut missed = lock(&self.missed);
        missed.retain(|other| !other.is_same(address));
        missed.push(address.clone());
        let surplus = missed.len().saturating_sub(MISSES);
        missed.drain(..surplus);
    }

    /// Moves the addresses that did not answer to the end, the latest last.
    pub(super) fn sort(&self, addresses: &mut [Address]) {
        let missed = lock(&self.missed);
        addresses.sort_by_key(|address| missed.iter().position(|other| other.is_same(address)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_did_not_answer_are_tried_last() {
        let known = Addresses::default();
        let mut addresses: Vec<_> = (1..=3)
            .map(|port| Address::Tcp { at: ([127, 0, 0, 1], port).into(), host: "h".into() })
            .collect();
        let mut ports = || -> Vec<u16> {
            known.sort(&mut addresses);
            let port = |address: &Address| match address {
                Address::Tcp { at, .. } => at.port(),
                _ => 0,
            };
            let ports = addresses.iter().map(port).collect();
            known.missed(&addresses[0]);
            ports
        };
        let tried: Vec<_> = (0..5).map(|_| ports()[0]).collect();
        assert_eq!(tried, [1, 2, 3, 1, 2]);
        assert_eq!(ports(), [3, 1, 2]);
    }
}
