//! The times by which a member holds a lock, and how it announces them (section 5).

use std::time::Duration;

/// When a member gives up a lock that the server does not confirm. The hold ends at a deadline, and
/// no waiter reaps the member before the grace is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HoldTimeouts {
    /// The time from the latest confirmation to the deadline.
    pub timeout: Duration,
    /// The time that the program has after the deadline.
    pub grace: Duration,
    /// The time between two health checks.
    pub every: Duration,
}

impl HoldTimeouts {
    /// Returns a session with four health checks in each timeout.
    pub fn session(timeout: Duration, grace: Duration) -> Self {
        Self { timeout, grace, every: timeout / 4 }
    }

    /// Returns these timeouts with the session timeout shortened by `span`.
    #[must_use]
    pub fn shorter_by(mut self, span: Duration) -> Self {
        self.timeout = self.timeout.saturating_sub(span);
        self
    }

    /// Returns how long the member may be silent before a waiter may reap it.
    pub fn reap_after(self) -> Duration {
        self.timeout + self.grace
    }

    /// Writes [`reap_after`](Self::reap_after) into an id, rounded up. The id is a part of the
    /// connection's name, so a waiter can read the time even if the member has never answered.
    pub fn announce_in(self, id: u128) -> u128 {
        self.write(id, 0, DIGITS)
    }

    /// Writes the announced time into an id, like [`announce_in`](Self::announce_in), and marks the
    /// member as one that never has a reservation. The id's time is a number and a power of ten,
    /// and the mark is that the number has one digit less than would fit. [`reserved_in`]
    /// recognises that.
    pub fn announce_unreserved_in(self, id: u128) -> u128 {
        self.write(id, 1, FEW_DIGITS)
    }

    fn write(self, id: u128, mut exponent: u32, most: u128) -> u128 {
        let mut digits = self.reap_after().as_nanos().div_ceil(1_000_000 * 10_u128.pow(exponent));
        while digits > most && u128::from(exponent) < EXPONENT {
            digits = digits.div_ceil(10);
            exponent += 1;
        }
        let field = MARK << 16 | u128::from(exponent) << 13 | digits.min(DIGITS);
        id & !(FIELD << FIELD_AT) | field << FIELD_AT
    }
}

/// A member's announced time takes 20 bits of its id: a hex digit that marks such ids (`MARK`), a
/// decimal exponent, and the digits of the time in milliseconds.
const FIELD: u128 = 0xf_ffff;
const FIELD_AT: u32 = 44;
/// The hex digit which shows that an id contains an announced time. Other ids are plain UUIDs. They
/// cannot be confused with it, because a UUID has its variant digit in this place, which is 8 to b.
const MARK: u128 = 0xe;
const EXPONENT: u128 = 0x7;
const DIGITS: u128 = 0x1fff;
/// An id stores its announced time as digits × 10^exponent milliseconds. Normally the exponent is
/// the lowest that fits, so with an exponent above 0 the digits exceed this value. That leaves one
/// form unused: an exponent above 0 with digits up to this value. `announce_unreserved_in` writes
/// that form to show that the member has no reservation.
const FEW_DIGITS: u128 = DIGITS / 10;

/// Returns the silence that the member or shared connection with this id announces.
pub fn announced_in(id: u128) -> Option<Duration> {
    announced_by(id >> FIELD_AT & FIELD)
}

/// Like [`announced_in`], but `None` if the id says that its member has no reservation. Ids of
/// earlier versions never say so.
pub fn reserved_in(id: u128) -> Option<Duration> {
    let field = id >> FIELD_AT & FIELD;
    let reserves = field >> 13 & EXPONENT == 0 || field & DIGITS > FEW_DIGITS;
    if reserves { announced_by(field) } else { None }
}

/// Decodes a member's announced time from `field`, the hex digits 17 to 21 of its id. `None` if
/// those digits announce nothing. Among members with a reservation, a greater `field` means a
/// longer time, so their fields can be compared without decoding.
pub fn announced_by(field: u128) -> Option<Duration> {
    let millis = (field & DIGITS) as u64 * 10_u64.pow((field >> 13 & EXPONENT) as u32);
    (field >> 16 == MARK).then(|| Duration::from_millis(millis))
}

/// Returns by how much two clocks can differ after `span`, if one is 1 % fast and the other 1 %
/// slow.
pub fn drift_in(span: Duration) -> Duration {
    span / 48
}

#[cfg(test)]
mod tests {
    use super::*;

    const UUID: u128 = 0x019b_5555_1234_7abc_bfff_ffff_ffff_ffff;

    fn announced(timeout: Duration) -> Duration {
        announced_in(HoldTimeouts::session(timeout, Duration::ZERO).announce_in(UUID)).unwrap()
    }

    #[test]
    fn usual_times_are_announced_exactly() {
        for time in [100, 4_500, 8_191, 20_000, 60_500, 3_600_000].map(Duration::from_millis) {
            assert_eq!(announced(time), time);
        }
    }

    #[test]
    fn no_time_is_rounded_down() {
        let two_years = Duration::from_secs(2 * 366 * 24 * 3600);
        let longer =
            |time: &Duration| (*time < two_years).then(|| time.mul_f64(1.37).min(two_years));
        for time in std::iter::successors(Some(Duration::from_millis(1)), longer) {
            let most = time + time / 500 + Duration::from_millis(1);
            assert!((time..=most).contains(&announced(time)), "{time:?}");
        }
    }

    #[test]
    fn a_uuid_announces_nothing_and_keeps_its_time_in_an_announcement() {
        assert_eq!(announced_in(UUID), None);
        let id = HoldTimeouts::session(Duration::from_secs(4), Duration::ZERO).announce_in(UUID);
        assert_eq!(id >> 64, UUID >> 64);
    }

    #[test]
    fn an_id_says_whether_its_member_can_have_a_reservation() {
        for millis in (1..30_000).chain([81_910, 81_911, 3_600_000, 8_190_000_000]) {
            let time = Duration::from_millis(millis);
            let timeouts = HoldTimeouts::session(time, Duration::ZERO);
            let (with, without) =
                (timeouts.announce_in(UUID), timeouts.announce_unreserved_in(UUID));
            assert_eq!([reserved_in(with), reserved_in(without)], [announced_in(with), None]);
            let most = time + (time / 80).max(Duration::from_millis(9));
            assert!((time..=most).contains(&announced_in(without).unwrap()), "{millis}");
        }
    }
}
