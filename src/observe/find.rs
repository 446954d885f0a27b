//! Finds the shape of a name: whether it stands for a lock, a semaphore, or the places of a job
//! whose concurrency is limited. That means asking the server about every part that the name could
//! have, so callers that know the shape skip this search.

use super::ask::{Observer, if_allowed};
use super::gaps::Gap;
use super::pause::PauseKeys;
use crate::base::error::Result;
use crate::protocol::shape::{MAX_PERMITS, Role, Shape};
use crate::protocol::{Mode, Names};
use crate::redis::resp::Reason;

/// What a search has found.
pub(super) struct Found {
    pub(super) shape: Shape,
    /// The shapes that clients announce by holding a [size lock](Role::Size), whose name has the
    /// number of permits. There are several if the holders disagree about that number.
    pub(super) sizes: Vec<Shape>,
    pub(super) pause_keys: PauseKeys,
}

/// The inner locks of a name that are in use.
#[derive(Default)]
pub(super) struct InUse(Vec<Role>);

impl InUse {
    fn sizes(&self) -> impl Iterator<Item = Shape> {
        self.0
            .iter()
            .filter_map(|role| if let Role::Size(shape) = role { Some(*shape) } else { None })
    }

    /// The number of slots up to the last one in use.
    fn slots(&self) -> u32 {
        let end = |role: &Role| if let Role::Slot(slot) = role { slot + 1 } else { 0 };
        self.0.iter().map(end).max().unwrap_or(0)
    }

    fn has(&self, role: Role) -> bool {
        self.0.contains(&role)
    }

    /// The smallest shape that includes all these locks.
    pub(super) fn shape(&self) -> Shape {
        Shape::in_use(Shape::greatest(self.sizes()), self.slots(), self.has(Role::Plain))
    }
}

/// The inner locks that a name has with this shape, or with `None` in any shape: the slots, and the
/// [locks that announce their number](Role::Size). Empty if no semaphore can have the name.
pub(super) fn inner_locks(plain: &Names, shape: Option<Shape>) -> Vec<(Role, Names)> {
    let sizes: Vec<_> = match shape {
        Some(shape) => shape.size().into_iter().collect(),
        None => Shape::all_with_size().map(Role::Size).collect(),
    };
    let slots = (0..shape.map_or(MAX_PERMITS, Shape::slots)).map(Role::Slot);
    let lock = |role: Role| Some((role, role.under(plain).ok()?));
    sizes.into_iter().chain(slots).filter_map(lock).collect()
}

impl Observer<'_> {
    /// Finds the shape of a name by subscribers, by the entries of holders that are away, and by
    /// pauses.
    pub(super) fn find(&mut self, plain: &Names) -> Result<Found> {
        let inner = inner_locks(plain, None);
        self.ask_subscribed(plain, &inner);
        self.ask_pause_keys(plain, &inner);
        let subscribed = self.subscribed(&inner)?;
        let pause_keys = self.pause_keys(plain, inner.clone())?;
        // Subscribers of a slot do not prove a semaphore, because an ordinary lock can be named
        // like a slot. The proof is the size lock, which all holders of a semaphore hold as
        // readers. Slots count without it in two cases: a job that is limited to one run has no
        // size lock, and during a pause that lock may have no reader.
        let is_single_place = subscribed.shape() == Shape::Places(1) && !pause_keys.has_sizes();
        let counts = |role: &Role| match role {
            Role::Plain => is_single_place,
            Role::Slot(_) => is_single_place || pause_keys.may_pause(0),
            _ => true,
        };
        let mut in_use = InUse(subscribed.0.into_iter().filter(counts).collect());
        if pause_keys.of_slots != Some(0) {
            let seen = Shape::greatest(in_use.sizes()).map_or(0, Shape::slots);
            in_use.0.extend(self.with_entries(plain, &inner, seen)?);
        }
        Ok(Found { shape: in_use.shape(), sizes: in_use.sizes().collect(), pause_keys })
    }

    /// Asks which of the locks have subscribers. [`subscribed`](Self::subscribed) returns the
    /// reply.
    pub(super) fn ask_subscribed(&mut self, plain: &Names, inner: &[(Role, Names)]) {
        let locks = inner.iter().map(|(_, names)| names).chain([plain]);
        self.ask_followed(plain, &Vec::from_iter(locks.map(|names| names.channel().into())));
    }

    pub(super) fn subscribed(&mut self, inner: &[(Role, Names)]) -> Result<InUse> {
        let roles = inner.iter().map(|(role, _)| *role).chain([Role::Plain]).zip(self.followed()?);
        Ok(InUse(roles.filter_map(|(role, is_followed)| is_followed.then_some(role)).collect()))
    }

    /// Returns the inner locks that have a reservation or a period, and lie beyond the `seen` slots
    /// that subscribers have shown. Holders that are away subscribe to nothing, and they may use
    /// more permits than the connected holders do.
    fn with_entries(
        &mut self,
        plain: &Names,
        inner: &[(Role, Names)],
        seen: u32,
    ) -> Result<Vec<Role>> {
        let key = |role, names: &Names| {
            let mode = if let Role::Size(_) = role { Mode::Shared } else { Mode::Exclusive };
            (role, names.reservation_key(mode).to_string())
        };
        let is_unseen = |(role, _): &&(Role, Names)| match role {
            Role::Size(shape) => shape.slots() > seen,
            Role::Slot(slot) => *slot >= seen,
            Role::Plain | Role::Lobby => false,
        };
        let mut keys: Vec<_> =
            inner.iter().filter(is_unseen).map(|(role, names)| key(*role, names)).collect();
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let all: Vec<_> = keys.iter().map(|(_, key)| key.clone()).collect();
        self.send(plain, |commands| commands.ask_existing(&all));
        self.ask(&["HGETALL", &keys[0].1]);
        match (self.existing()?, self.has_holder(plain)?) {
            (Some(0), _) | (_, None) => return Ok(Vec::new()),
            (Some(_), _) => {}
            // The user may not run `EXISTS`, so each possible key needs its own `HGETALL`, even for
            // an ordinary lock. To send fewer, ask only for the slots, which are enough to find the
            // holders.
            (None, _) => keys.retain(|(role, _)| matches!(role, Role::Slot(_))),
        }
        keys.push(key(Role::Plain, plain));
        for (_, key) in &keys {
            self.ask(&["HGETALL", key]);
        }
        let mut found = Vec::new();
        for (role, _) in keys {
            if self.has_holder(plain)? == Some(true) {
                found.push(role);
            }
        }
        Ok(found)
    }

    /// Reads the reply to `HGETALL`, and returns whether it has a reservation or a period. `None`
    /// if the user may not ask.
    fn has_holder(&mut self, plain: &Names) -> Result<Option<bool>> {
        let reply = self.reply()?;
        if let Some(Reason::Forbidden(lacks)) = reply.reason() {
            self.note_gap(Gap::Entries(plain.clone(), lacks));
        }
        Ok(if_allowed(reply)?.map(|list| list.entries().any(|entry| !entry.is_pause())))
    }
}
