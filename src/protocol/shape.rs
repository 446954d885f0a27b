//! What a name stands for, and of which ordinary locks it consists. Acquires and observers both use
//! this file, so they agree.

use std::fmt;

use super::names::{NameError, Names};

/// The most permits that a semaphore can have.
pub const MAX_PERMITS: u32 = 256;

const SLOT_ENDING: &str = "-permit-";
const SIZE_ENDING: &str = "-permits-";
const PLACES_ENDING: &str = "-places-";

/// The kind of lock object behind a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A plain lock.
    Lock,
    /// A semaphore with this number of permits.
    Semaphore(u32),
    /// A job that may run this many times at once. Each run holds one of its places.
    Places(u32),
}

/// One of the ordinary locks under a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The lock with the name itself. A semaphore uses it as its gate, at which waiters queue.
    Plain,
    /// The lock of one permit or place. These locks alone limit the holders.
    Slot(u32),
    /// The lock that all holders of this shape hold as readers. Its name tells others the number of
    /// slots.
    Size(Shape),
    /// The lock that clients hold as readers while they look for a free slot. It gives them no
    /// permit.
    Lobby,
}

impl Shape {
    /// Returns all shapes that have a [size](Self::size), by rising numbers.
    pub fn all_with_size() -> impl Iterator<Item = Self> {
        let all = (1..=MAX_PERMITS).flat_map(|slots| [Self::Semaphore(slots), Self::Places(slots)]);
        all.filter(|shape| shape.size().is_some())
    }

    /// Returns the shape that stands for a name whose holders disagree: the one with the most
    /// slots.
    pub fn greatest(shapes: impl IntoIterator<Item = Self>) -> Option<Self> {
        shapes.into_iter().max_by_key(|shape| (shape.slots(), matches!(shape, Self::Places(_))))
    }

    /// Works out the shape from the inner locks that are in use. `size` is the greatest
    /// [`Role::Size`] among them, `slots` is the highest slot's number plus 1, and `has_plain` says
    /// whether the plain lock is among them.
    pub fn in_use(size: Option<Self>, slots: u32, has_plain: bool) -> Self {
        match size {
            Some(Self::Places(places)) => Self::Places(places.max(slots)),
            Some(shape) => Self::Semaphore(shape.slots().max(slots)),
            None if slots == 0 => Self::Lock,
            None if slots == 1 && has_plain => Self::Places(1),
            None => Self::Semaphore(slots),
        }
    }

    /// Returns the number of permits or places. A plain lock has none.
    pub fn slots(self) -> u32 {
        match self {
            Self::Lock => 0,
            Self::Semaphore(slots) | Self::Places(slots) => slots,
        }
    }

    /// Returns the lock whose name tells the number of slots. A job with a single place has none:
    /// users see it as a plain lock.
    pub fn size(self) -> Option<Role> {
        (!matches!(self, Self::Lock | Self::Places(1))).then_some(Role::Size(self))
    }

    /// Tells whether the holder of this slot also holds the plain lock.
    pub fn holds_plain_with(self, slot: u32) -> bool {
        matches!(self, Self::Places(_)) && slot == 0
    }
}

impl Role {
    /// Returns the other locks that a holder of this one may hold exclusively, and that then have
    /// periods of their own.
    pub fn companions(self) -> Vec<Self> {
        match self {
            Self::Plain => vec![Self::Slot(0)],
            Self::Slot(0) => vec![Self::Plain],
            Self::Slot(_) | Self::Lobby => Vec::new(),
            Self::Size(shape) => {
                let plain = shape.holds_plain_with(0).then_some(Self::Plain);
                (0..shape.slots()).map(Self::Slot).chain(plain).collect()
            }
        }
    }

    /// Returns the lock with this role under the name of `plain`. In a cluster all of them are in
    /// one hash slot, so that one command can count them.
    pub fn under(self, plain: &Names) -> Result<Names, InnerNameError> {
        if self == Self::Plain {
            return Ok(plain.clone());
        }
        let channel = self.channel_under(plain);
        let names = like(plain, &channel).map_err(|error| InnerNameError::Name(self, error))?;
        if names.slot() != plain.slot() {
            return Err(InnerNameError::Braces);
        }
        Ok(names)
    }

    /// Returns the channel of the lock that has this role under the name `plain`. Unlike
    /// [`under`](Self::under), it does not check that the result is a valid name in the same hash
    /// slot.
    pub fn channel_under(self, plain: &Names) -> String {
        let Some((ending, number)) = self.ending() else { return plain.channel().to_owned() };
        let [open, tag, close] = added_hash_tag(plain);
        [plain.channel(), ending, itoa::Buffer::new().format(number), open, tag, close].concat()
    }

    /// Returns the key with the writer's entries for this inner lock. No hash tag is added: in a
    /// cluster the channel has one.
    pub fn key_under(self, plain: &Names) -> String {
        self.channel_under(plain) + "-lock-hold"
    }

    fn ending(self) -> Option<(&'static str, u32)> {
        match self {
            Self::Plain => None,
            Self::Slot(slot) => Some((SLOT_ENDING, slot)),
            Self::Size(Shape::Places(places)) => Some((PLACES_ENDING, places)),
            Self::Size(shape) => Some((SIZE_ENDING, shape.slots())),
            Self::Lobby => Some((SIZE_ENDING, 0)),
        }
    }

    /// Reads the name of an inner lock, and returns its role and the plain lock.
    pub fn of(inner: &Names) -> Option<(Self, Names)> {
        let channel = inner.channel();
        let endings = [SLOT_ENDING, SIZE_ENDING, PLACES_ENDING];
        endings.iter().flat_map(|ending| channel.match_indices(ending)).find_map(|(at, ending)| {
            let role = match (ending, channel[at + ending.len()..].split('{').next()?.parse().ok()?)
            {
                (SLOT_ENDING, slot @ ..MAX_PERMITS) => Self::Slot(slot),
                (SIZE_ENDING, 0) => Self::Lobby,
                (SIZE_ENDING, size @ ..=MAX_PERMITS) => Shape::Semaphore(size).size()?,
                (PLACES_ENDING, size @ 1..=MAX_PERMITS) => Shape::Places(size).size()?,
                _ => return None,
            };
            let plain = like(inner, &channel[..at]).ok()?;
            (role.under(&plain).ok()?.channel() == channel).then_some((role, plain))
        })
    }
}

/// Returns the parts of the hash tag that ends the channel of an inner lock, and puts it in the hash
/// slot of `plain`. They are empty outside a cluster, and if the name has braces of its own.
fn added_hash_tag(plain: &Names) -> [&str; 3] {
    let name = plain.channel();
    if plain.slot().is_some() && !name.contains(['{', '}']) { ["{", name, "}"] } else { [""; 3] }
}

/// The channels of inner locks whose names differ only in a number. Each one consists of `before`,
/// the number, and `after`.
pub(crate) struct NumberedChannels {
    pub(crate) before: String,
    pub(crate) after: String,
}

impl NumberedChannels {
    /// Returns the channels of [`Role::Slot`].
    pub(crate) fn of_slots(plain: &Names) -> Self {
        Self::new(plain, SLOT_ENDING)
    }

    /// Returns the channels of [`Role::Size`] for semaphores.
    pub(crate) fn of_sizes(plain: &Names) -> Self {
        Self::new(plain, SIZE_ENDING)
    }

    fn new(plain: &Names, ending: &str) -> Self {
        Self { before: [plain.channel(), ending].concat(), after: added_hash_tag(plain).concat() }
    }
}

/// Returns the locks of the slots from 0 to `slots` - 1.
pub fn slots_under(plain: &Names, slots: u32) -> Result<Vec<Names>, InnerNameError> {
    (0..slots).map(|slot| Role::Slot(slot).under(plain)).collect()
}

/// Makes the names of the lock `channel`. They are for the same kind of server as `other`.
fn like(other: &Names, channel: &str) -> Result<Names, NameError> {
    let names =
        if other.slot().is_some() { Names::in_one_slot(channel) } else { Names::new(channel) };
    Ok(names?.routed(other.is_routed()))
}

/// The reason why a name is valid for a plain lock, but not for a semaphore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InnerNameError {
    /// The name of this inner lock is not valid.
    Name(Role, NameError),
    /// The inner locks would be in different hash slots.
    Braces,
}

impl fmt::Display for InnerNameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(role, error) => {
                let (ending, number) = role.ending().unwrap_or_default();
                write!(f, "with {ending}{number} appended, {error}")
            }
            Self::Braces => f.write_str(
                "in a cluster the name of a semaphore can have braces only as a hash tag",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Mode;

    #[test]
    fn inner_locks_have_the_names_of_earlier_releases() {
        let channel = |role: Role, plain: &Names| role.under(plain).unwrap().channel().to_owned();
        let gpu = Names::new("gpu").unwrap();
        assert_eq!(channel(Role::Slot(3), &gpu), "gpu-permit-3");
        assert_eq!(channel(Role::Size(Shape::Semaphore(4)), &gpu), "gpu-permits-4");
        assert_eq!(channel(Role::Size(Shape::Places(4)), &gpu), "gpu-places-4");
        assert_eq!(channel(Role::Lobby, &Names::in_one_slot("gpu").unwrap()), "gpu-permits-0{gpu}");
        assert_eq!(channel(Role::Slot(0), &Names::in_one_slot("{a}b").unwrap()), "{a}b-permit-0");
    }

    #[test]
    fn the_name_of_an_inner_lock_leads_back_to_its_whole() {
        let sizes = [Shape::Semaphore(1), Shape::Semaphore(256), Shape::Places(2)].map(Role::Size);
        for name in ["a", "a-permit-1", "a-permits-2", "{t}a", "ä b"] {
            for plain in [Names::new(name).unwrap(), Names::in_one_slot(name).unwrap()] {
                for role in [Role::Slot(0), Role::Slot(255), Role::Lobby].into_iter().chain(sizes) {
                    let inner = role.under(&plain).unwrap();
                    assert_eq!(
                        role.key_under(&plain),
                        inner.reservation_key(Mode::Exclusive).to_string()
                    );
                    assert_eq!(Role::of(&inner), Some((role, plain.clone())));
                }
            }
        }
        for name in ["a", "-permit-0", "a-permit-256", "a-permit-01", "a-places-1", "a-permits-257"]
        {
            assert_eq!(Role::of(&Names::new(name).unwrap()), None, "{name}");
        }
    }
}
