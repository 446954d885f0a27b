//! A cell that is filled once, without a mutex that a fork could leave locked.

use super::mutex_order::{Held, IS_CHECKED};

/// Threads that race for the cell each make a value, and the losers drop theirs, under whatever
/// mutexes they hold. So a value's `Drop` must not lock, or change anything shared.
#[derive(Debug)]
pub(crate) struct OnceBox<T>(once_cell::race::OnceBox<T>);

/// A leaf in the [order of mutexes](super::mutex_order), so nothing may be locked under it.
struct DropOfLoser;

impl<T> OnceBox<T> {
    pub(crate) const fn new() -> Self {
        Self(once_cell::race::OnceBox::new())
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.0.get()
    }

    /// Returns the value, and first makes it if the cell is empty. Races are too rare for the tests
    /// to meet them, so there each cell gets a loser.
    pub(crate) fn get_or_init(&self, make: impl Fn() -> T) -> &T {
        self.0.get_or_init(|| {
            if IS_CHECKED {
                let loser = make();
                let _anywhere = Held::<DropOfLoser>::exemption();
                let _leaf = Held::<DropOfLoser>::new();
                drop(loser);
            }
            Box::new(make())
        })
    }
}

impl<T> Default for OnceBox<T> {
    fn default() -> Self {
        Self::new()
    }
}
