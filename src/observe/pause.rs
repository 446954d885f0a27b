//! The pause of a lock at a new master, as an observer sees it.

use std::time::Duration;

use super::ask::{Observer, accepted};
use crate::base::error::{Error, Result};
use crate::protocol::shape::Role;
use crate::protocol::{Mode, Names};
use crate::redis::resp::{PauseLeft, rule};

/// A recovery pause: the time for which acquires with [`reconnect`](crate::LockOptions::reconnect)
/// wait after a restart or failover, so that earlier holders can reconnect. A query shows a
/// recovery pause only once it has delayed an acquire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pause {
    /// The latest time at which the recovery pause ends, in milliseconds since the Unix epoch by
    /// the server's clock.
    pub ends_ms: u64,
    /// The time that was left until `ends_ms` when the server answered.
    pub left: Duration,
    /// Whether this is an extended recovery pause: a client has stored an extension on the server,
    /// to protect an earlier holder with a longer session timeout or grace period. An extended
    /// recovery pause also delays acquires without `reconnect`, and [`evict`](crate::Client::evict)
    /// ends the extension.
    pub is_stored: bool,
}

impl Pause {
    /// `None` if the pause is over.
    pub(super) fn of(found: PauseLeft) -> Option<Self> {
        let left = Some(found.longest()).filter(|left| !left.is_zero())?;
        let ends_ms = found.now_ms.saturating_add(left.as_millis() as u64);
        Some(Self { ends_ms, left, is_stored: !found.stored.is_zero() })
    }

    /// Combines the pauses of several locks: the result ends with the last one, and is stored if
    /// any is.
    pub(super) fn of_all(all: impl IntoIterator<Item = Self>) -> Option<Self> {
        all.into_iter().reduce(|one, other| {
            let later = if one.ends_ms < other.ends_ms { other } else { one };
            Self { is_stored: one.is_stored || other.is_stored, ..later }
        })
    }
}

/// The pause of the lock with the name itself, and counts of keys that show whether a semaphore's
/// inner locks may have a pause too. Counting takes one round trip. A semaphore has too many inner
/// locks to ask each for its pause every time.
pub(super) struct PauseKeys {
    plain: (Names, PauseLeft),
    inner: Vec<(Role, Names)>,
    /// How many keys exist at the semaphore's [size locks](Role::Size) that can store a pause:
    /// pause keys, and the keys for a writer's reservation. Size locks never have a writer, so any
    /// such key means a pause. `None` if the server refuses to count.
    of_sizes: Option<usize>,
    /// How many slots have a writer key, which contains a holder's entry or a stored pause. `None`
    /// if the server refuses to count.
    pub(super) of_slots: Option<usize>,
}

impl PauseKeys {
    pub(super) fn has_sizes(&self) -> bool {
        self.of_sizes > Some(0)
    }

    /// Whether a part of the semaphore may be in a new master's pause. A slot stores its holder's
    /// entry and its pause in the same key. So the keys of the slots suggest a pause only if there
    /// are more of them than `held`, the number of held slots.
    pub(super) fn may_pause(&self, held: usize) -> bool {
        self.has_sizes() || self.of_slots > Some(held)
    }

    /// Returns only the pause of the lock with the name itself, which is already known. The pauses
    /// of a semaphore's inner locks are left out, because they would take another question to the
    /// server.
    pub(super) fn of_plain(self) -> Pauses {
        Pauses(vec![self.plain])
    }
}

/// Returns the keys whose existence can show that a semaphore's inner locks are in a pause. The
/// first list has the keys of the size locks, and the second those of the slots.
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
    /// The pauses combined into one, which ends with the last of them.
    pub(super) fn longest(&self) -> Option<Pause> {
        Pause::of_all(self.0.iter().filter_map(|(_, left)| Pause::of(*left)))
    }

    /// The combined pause without the extensions that clients have stored on the server. `evict`
    /// ends only those extensions, so this is what remains after it.
    pub(super) fn ordinary(&self) -> Option<Pause> {
        let own = |left: &PauseLeft| Pause::of(PauseLeft { stored: Duration::ZERO, ..*left });
        Pause::of_all(self.0.iter().filter_map(|(_, left)| own(left)))
    }
}

impl Observer<'_> {
    /// Asks for the pause of the plain lock, and counts the keys of the inner ones.
    /// [`pause_keys`](Self::pause_keys) returns the replies.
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

    /// Returns the pause of the ordinary lock with this name. Also asks for the pauses of the parts
    /// of a semaphore with that name, but only if `keys` has counted more keys there than the
    /// `held` slots account for.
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

    /// Ends the stored pauses, and returns them combined into one.
    pub(super) fn end_stored(&mut self, pauses: &Pauses) -> Result<Option<Pause>> {
        let stored = || pauses.0.iter().filter(|(_, left)| !left.stored.is_zero());
        for (names, _) in stored() {
            self.send(names, |commands| commands.end_stored_pause(names));
        }
        for _ in stored() {
            accepted(self.reply()?, rule::END_PERIOD).map_err(|error| {
                Error::new(
                    error.status(),
                    format!("no holder is left, but a recovery pause remains: {error}"),
                )
            })?;
        }
        Ok(Pause::of_all(stored().filter_map(|(_, left)| Pause::of(*left))))
    }
}
