//! Lists the reservations and the periods of a lock.

use super::commands::Commands;
use super::expect::Expect;
use crate::protocol::{Mode, Names};

impl Commands {
    /// Lists the entries, with one answer for each mode.
    pub(crate) fn list_reservations(&mut self, names: &Names) {
        for mode in [Mode::Exclusive, Mode::Shared] {
            self.push(Expect::Entries, &["HGETALL".into(), names.reservation_key(mode).into()]);
        }
    }
}
