//! The pause of a lock at a new master, as an observer sees it.

use std::time::Duration;

use super::ask::{Observer, accepted};
use crate::base::error::{Error, Result};
use crate::protocol::shape::Role;
use crate::protocol::{Mode, Names};
use crate::redis::resp::{PauseLeft, rule};

/// The time in which a server that has started or become master grants a lock to nobody new, so that holders with
/// [`reconnect`](crate::LockOptions::reconnect) can return. An observer sees it once an acquire has met it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pause {
    /// Its latest end, in milliseconds since the Unix epoch by the server's clock.
    pub ends_ms: u64,
    /// The time until then, when the server answered.
    pub left: Duration,
    /// Whether a member has stored it, for a holder with longer times. Then it also keeps out acquires without `reconnect`,
    /// and [`evict`](crate::Client::evict) ends it.
    pub is_stored: bool,
}

impl Pause {
    /// `None` if nothing is left.
    pub(super) fn of(found: PauseLeft) -> Option<Self> {
        let left = Some(found.longest()).filter(|left| !left.is_zero())?;
        let ends_ms = found.now_ms.saturating_add(left.as_millis() as u64);
        Some(Self { ends_ms, left, is_stored: !found.stored.is_zero() })
    }

    /// The pause of several locks together.
    pub(super) fn of_all(all: impl IntoIterator<Item = Self>) -> Option<Self> {
        all.into_iter().reduce(|one, other| {
            let later = if one.ends_ms < other.ends_ms { other } else { one };
            Self { is_stored: one.is_stored || other.is_stored, ..later }
        })
    }
}

/// What one round trip shows of the pauses under a name. A semaphore has too many locks to ask each of them every time.
pub(super) struct PauseKeys {
    plain: (Names, PauseLeft),
    inner: Vec<(Role, Names)>,
    /// How many keys the sizes have that only a pause makes. `None` if the server does not say.
    of_sizes: Option<usize>,
    /// How many slots have a key, which is that of a holder or of a pause.
    pub(super) of_slots: Option<usize>,
}

impl PauseKeys {
    pub(super) fn has_sizes(&self) -> bool {
        self.of_sizes > Some(0)
    }

    /// Whether there are more keys than the holders of so many slots explain.
    pub(super) fn may_pause(&self, held: usize) -> bool {
        self.has_sizes() || self.of_slots > Some(held)
    }

    /// The pause that is known without further questions.
    pub(super) fn of_plain(self) -> Pauses {
        Pauses(vec![self.plain])
    }
}

/// The keys of the sizes that only a pause makes, and the keys of the slots.
fn keys_of(inner: &[(Role, Names)]) -> [Vec<String>; 2] {
    let (mut of_sizes, mut of_slots) = (Vec::new(), Vec::new());
    for (role, names) in inner {
        let writer = names.reservation_key(Mode::Exclusive).to_string();
        match role {
            Role::Size(_) => of_sizes.extend([names.pause_key().to_string(), writer]),
            _ => of_slots.push(writer),
        }
    }
    [of_sizes, of_slots]
}

/// What is left of the pauses of some locks.
pub(super) struct Pauses(Vec<(Names, PauseLeft)>);

impl Pauses {
    /// All of them together.
    pub(super) fn longest(&self) -> Option<Pause> {
        Pause::of_all(self.0.iter().filter_map(|(_, left)| Pause::of(*left)))
    }

    /// What the members' own times need. Nobody can end that.
    pub(super) fn ordinary(&self) -> Option<Pause> {
        let own = |left: &PauseLeft| Pause::of(PauseLeft { stored: Duration::ZERO, ..*left });
        Pause::of_all(self.0.iter().filter_map(|(_, left)| own(left)))
    }
}

impl Observer<'_> {
    /// Asks for the pause of the plain lock, and counts the keys of the inner ones. [`pause_keys`](Self::pause_keys) returns the replies.
    pub(super) fn ask_pause_keys(&mut self, plain: &Names, inner: &[(Role, Names)]) {
        self.send(plain, |commands| commands.ask_pause(plain));
        for keys in keys_of(inner).iter().filter(|keys| !keys.is_empty()) {
            self.send(plain, |commands| commands.ask_existing(keys));
        }
    }

    pub(super) fn pause_keys(
        &mut self,
        plain: &Names,
        inner: Vec<(Role, Names)>,
    ) -> Result<PauseKeys> {
        let plain = (plain.clone(), self.pause_left()?);
        let mut count = |keys: Vec<String>| match keys[..] {
            [] => Ok(Some(0)),
            _ => self.reply().map(|count| count.text()?.parse().ok()),
        };
        let [sizes, slots] = keys_of(&inner);
        Ok(PauseKeys { plain, of_sizes: count(sizes)?, of_slots: count(slots)?, inner })
    }

    pub(super) fn find_pause_keys(
        &mut self,
        plain: &Names,
        inner: Vec<(Role, Names)>,
    ) -> Result<PauseKeys> {
        self.ask_pause_keys(plain, &inner);
        self.pause_keys(plain, inner)
    }

    /// Returns the pauses under a name of which so many slots are held.
    pub(super) fn pauses(&mut self, keys: PauseKeys, held: usize) -> Result<Pauses> {
        if !keys.may_pause(held) {
            return Ok(keys.of_plain());
        }
        let mut pauses =
            self.pauses_of(keys.inner.into_iter().map(|(_, names)| names).collect())?;
        pauses.0.push(keys.plain);
        Ok(pauses)
    }

    pub(super) fn pauses_of(&mut self, locks: Vec<Names>) -> Result<Pauses> {
        for names in &locks {
            self.send(names, |commands| commands.ask_pause(names));
        }
        let read = |names| Ok((names, self.pause_left()?));
        locks.into_iter().map(read).collect::<Result<_>>().map(Pauses)
    }

    /// Waits for the replies to `ask_pause`.
    pub(super) fn pause_left(&mut self) -> Result<PauseLeft> {
        Ok(PauseLeft::read([self.reply()?, self.reply()?, self.reply()?]))
    }

    /// Ends the stored pauses, and returns what they were together.
    pub(super) fn end_stored(&mut self, pauses: &Pauses) -> Result<Option<Pause>> {
        let stored = || pauses.0.iter().filter(|(_, left)| !left.stored.is_zero());
        for (names, _) in stored() {
            self.send(names, |commands| commands.end_stored_pause(names));
        }
        for _ in stored() {
            accepted(self.reply()?, rule::END_PERIOD).map_err(|error| {
                Error::new(error.status(), format!("no hold is left, but a pause remains: {error}"))
            })?;
        }
        Ok(Pause::of_all(stored().filter_map(|(_, left)| Pause::of(*left))))
    }
}
