//! Lists the reservations and the periods of a lock.

use redis::Value;

use super::answer::{Expect, ListedEntry, Reply};
use super::commands::Commands;
use crate::protocol::{Mode, Names};

impl Commands {
    /// Lists the entries, with one answer for each mode.
    pub(crate) fn list_reservations(&mut self, names: &Names) {
        for mode in [Mode::Exclusive, Mode::Shared] {
            self.push(Expect::Entries, &["HGETALL".into(), names.reservation_key(mode).into()]);
        }
    }
}

pub(crate) fn entries(reply: &Value) -> Vec<ListedEntry> {
    Reply::of(reply).entries().collect()
}

impl Reply {
    /// Reads the hash with a lock's reservations, periods and pause. Each value has three words: an id of the master's time in
    /// office, the expiry in milliseconds, and the holder's description in the form of a pong. A pause lacks the last one.
    pub(crate) fn entries(self) -> impl Iterator<Item = ListedEntry> {
        self.pairs().into_iter().filter_map(|(_, value)| {
            let text = value.text()?;
            let mut parts = text.splitn(3, ' ').skip(1);
            let expiry_ms = parts.next()?.parse().unwrap_or(0);
            Some(ListedEntry { pong: parts.next().unwrap_or_default().to_owned(), expiry_ms })
        })
    }
}
