//! Measures whether the connections that a client already has keep up with its login queue.

/// Counts what has become of the requests in the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueFlow {
    pub(super) entered: u64,
    /// Those that were given a connection that had just served another request.
    pub(super) served: u64,
    /// Those that were given a connection whose request had given up before the server answered.
    pub(super) after_vain_use: u64,
    /// Those that have left the queue with nothing.
    pub(super) gave_up: u64,
}

impl QueueFlow {
    pub(super) fn since(self, before: Self) -> Self {
        Self {
            entered: self.entered - before.entered,
            served: self.served - before.served,
            after_vain_use: self.after_vain_use - before.after_vain_use,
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

    /// Whether requests often get their connection too late to finish.
    pub(super) fn wastes_connections(self) -> bool {
        self.after_vain_use * 32 > self.served
    }

    /// Whether enough connections come back to show how fast they are. With long holds, few do.
    pub(super) fn has_turnover(self) -> bool {
        self.served * 16 >= self.entered
    }

    /// Whether at most half of the requests get a connection.
    pub(super) fn is_starved(self) -> bool {
        self.handed_over() * 2 <= self.entered
    }

    /// Whether at most a quarter of the requests get a connection.
    pub(super) fn is_badly_starved(self) -> bool {
        self.handed_over() * 4 <= self.entered
    }

    /// Connections that were used in vain count too. Their requests have lacked time, and at an
    /// overloaded server each further connection makes all of them slower.
    fn handed_over(self) -> u64 {
        self.served + self.after_vain_use
    }
}
