//! The commands for the period of `hold_at_least`.

use std::time::Duration;

use super::commands::{Commands, words};
use super::expect::Expect;
use super::writer::Word;
use crate::protocol::{HolderId, Mode, Names};
use crate::redis::reservations::{PERIOD, PERIOD_FIELD};

impl Commands {
    /// Keeps the lock taken for this time, for the hold with this number. `pong` is what observers
    /// learn of the holder.
    pub(crate) fn begin_period(
        &mut self,
        hold: u64,
        names: &Names,
        mode: Mode,
        span: Duration,
        pong: &[u8],
    ) {
        let (key, span) = (names.reservation_key(mode), span.as_nanos().div_ceil(1_000_000) as u64);
        self.eval(Expect::Period(hold), &PERIOD, words![key], words![span, pong]);
    }

    /// Makes the key that stores a period expire when its last entry ends. The holder's reservation
    /// is in the same key, and its renewals have prolonged the key. Without this, the lock would
    /// stay taken beyond the period after the reservation is removed.
    pub(crate) fn trim_period(&mut self, names: &Names, mode: Mode) {
        self.remove_field(Expect::BestEffort, names, mode, "", None);
    }

    /// Ends the period of this mode. The caller gets the reply, as for a
    /// [`question`](Self::question).
    pub(crate) fn end_period(&mut self, names: &Names, mode: Mode) {
        self.remove_field(Expect::Question, names, mode, PERIOD_FIELD, None);
    }

    /// Ends the period of a writer, if the member with this id has begun it. The reply is reported
    /// as `Answer::Unreserved`.
    pub(crate) fn remove_period(&mut self, names: &Names, holder: HolderId) {
        self.cancel_period(Expect::Unreserved(holder), names, &holder.to_string());
    }

    /// Like [`remove_period`](Self::remove_period), but the reply is ignored.
    pub(crate) fn try_remove_period(&mut self, names: &Names, holder: HolderId) {
        self.cancel_period(Expect::BestEffort, names, &holder.to_string());
    }

    pub(crate) fn cancel_period(&mut self, expect: Expect, names: &Names, holder: &str) {
        self.remove_field(expect, names, Mode::Exclusive, PERIOD_FIELD, Some(holder));
    }
}
