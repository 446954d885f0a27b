//! The time at which an acquire began, with the precision of a member id.

use std::time::Duration;

use uuid::Builder;

use crate::connection::session::HoldKind;
use crate::protocol::HolderId;

/// The number of bits for fractions of a millisecond, as in RFC 9562, section 6.2, method 3.
const FRACTION: u32 = 12;

/// A point in time, in units of 1/4096 of a millisecond since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Arrival(pub(crate) u64);

impl Arrival {
    /// The lowest id for this time.
    pub(crate) fn first_id(self) -> HolderId {
        let (millis, part) = (self.0 >> FRACTION, self.0 & ((1 << FRACTION) - 1));
        HolderId(u128::from(millis) << 80 | u128::from(part) << 64)
    }

    /// Converts a time since 1970.
    pub fn of(since: Duration) -> Self {
        let part = (u64::from(since.subsec_nanos() % 1_000_000) << FRACTION) / 1_000_000;
        let whole = u64::try_from(since.as_millis()).unwrap_or(u64::MAX) << FRACTION;
        Self(whole | part)
    }

    /// The id of a member: a UUIDv7 for this time. It also encodes the hold's timeouts, and whether
    /// it can have a reservation.
    pub(crate) fn id(self, random: u64, kind: HoldKind) -> HolderId {
        HolderId(kind.announce_in(self.uuid(random)))
    }

    fn uuid(self, random: u64) -> u128 {
        let (millis, part) = (self.0 >> FRACTION, self.0 & ((1 << FRACTION) - 1));
        let mut rest = [0; 10];
        rest[..2].copy_from_slice(&(part as u16).to_be_bytes());
        rest[2..].copy_from_slice(&random.to_be_bytes());
        // Puts the version and the variant into their places.
        Builder::from_unix_timestamp_millis(millis, &rest).into_uuid().as_u128()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn an_id_is_a_uuid_with_its_time() {
        let since = Duration::new(1_700_000_000, 123_456_789);
        let arrival = Arrival::of(since);
        let uuid = Uuid::from_u128(arrival.uuid(u64::MAX));
        assert_eq!(uuid.get_version_num(), 7);
        assert_eq!(uuid.get_variant(), uuid::Variant::RFC4122);
        assert_eq!(uuid.get_timestamp().unwrap().to_unix(), (1_700_000_000, 123_000_000));
        assert_ne!(arrival.uuid(1), arrival.uuid(2));
        let later = Arrival::of(since + Duration::from_nanos(300));
        assert!(arrival < later && arrival.uuid(u64::MAX) < later.uuid(0));
        assert!(Arrival::of(Duration::from_nanos(999_999)) < Arrival::of(Duration::from_millis(1)));
    }
}
