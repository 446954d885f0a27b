//! Measures whether the connections that a client already has keep up with its login queue.

/// How many requests have entered the queue, how many were given a connection that had just served
/// another one, and how many have left the queue with nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueFlow {
    pub(super) entered: u64,
    pub(super) served: u64,
    pub(super) gave_up: u64,
}

impl QueueFlow {
    pub(super) fn since(self, before: Self) -> Self {
        Self {
            entered: self.entered - before.entered,
            served: self.served - before.served,
            gave_up: self.gave_up - before.gave_up,
        }
    }

    /// Whether releases serve more requests than arrive.
    pub(super) fn catches_up(self) -> bool {
        self.served > self.entered
    }

    /// Whether releases serve clearly fewer requests than arrive, or many give up. Only a flow of
    /// many requests shows that reliably.
    pub(super) fn falls_behind(self) -> bool {
        self.served * 8 <= self.entered * 7 || self.many_give_up()
    }

    pub(super) fn many_give_up(self) -> bool {
        self.gave_up * 8 > self.served
    }

    /// Whether releases serve at most half of the requests.
    pub(super) fn is_starved(self) -> bool {
        self.served * 2 <= self.entered
    }
}
