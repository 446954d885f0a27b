//! A timeout for a reply that does not count a stall of this process against the server.
//! `docs/internals/timing.md` says where it applies.

use std::time::{Duration, Instant};

use super::mutant::Mutant;

/// A reply that has been awaited since `since`, and that may take `limit`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AwaitedReply {
    pub(crate) since: Instant,
    pub(crate) limit: Duration,
}

impl AwaitedReply {
    /// When the timer first fires. This is well before half of the limit, so that a thread which
    /// merely wakes up a little late does not extend the timeout.
    fn checkpoint(self) -> Instant {
        self.since + self.limit / 3
    }
}

/// The wait for a reply begins before its command is written, and the process may stall in between.
/// So the timer first fires at a checkpoint, and the server always gets half of the limit after the
/// process has got there. Without a stall, the timeout ends exactly at the limit.
#[derive(Debug)]
pub(crate) struct ReplyTimer {
    /// When the process last passed a checkpoint.
    passed_at: Option<Instant>,
}

impl ReplyTimer {
    pub(crate) const fn new() -> Self {
        Self { passed_at: None }
    }

    /// Returns when the timeout ends. `None` until the process has passed this reply's checkpoint.
    fn end(&self, reply: AwaitedReply) -> Option<Instant> {
        let usual_end = reply.since + reply.limit;
        if Mutant::BlameServerForStall.is_on() {
            return Some(usual_end);
        }
        let passed_at = self.passed_at.filter(|at| *at >= reply.checkpoint())?;
        Some(usual_end.max(passed_at + reply.limit / 2))
    }

    /// Returns the reply's checkpoint, unless the process has passed it.
    pub(crate) fn checkpoint_ahead(&self, reply: AwaitedReply) -> Option<Instant> {
        self.end(reply).is_none().then(|| reply.checkpoint())
    }

    /// Returns when [`poll`](Self::poll) has to be called next.
    pub(crate) fn next_timer(&self, reply: AwaitedReply) -> Instant {
        self.end(reply).unwrap_or_else(|| reply.checkpoint())
    }

    /// Notes that the process is running. Returns `true` if the reply is too late.
    pub(crate) fn poll(&mut self, reply: AwaitedReply, now: Instant) -> bool {
        if self.checkpoint_ahead(reply).is_some_and(|at| now >= at) {
            self.passed_at = Some(now);
        }
        self.end(reply).is_some_and(|end| now >= end)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Returns when a reply is given up, if the process does not run before `woken`.
    fn given_up_at(timer: &mut ReplyTimer, since: u64, woken: u64) -> Duration {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        let reply = AwaitedReply { since: *START + ms(since), limit: ms(3_000) };
        loop {
            let now = timer.next_timer(reply).max(*START + ms(woken));
            if timer.poll(reply, now) {
                return now - *START;
            }
        }
    }

    #[test]
    fn a_late_wake_up_does_not_extend_the_timeout() {
        for woken in [0, 1_000, 1_500] {
            assert_eq!(given_up_at(&mut ReplyTimer::new(), 0, woken), ms(3_000));
        }
    }

    #[test]
    fn after_a_stall_the_server_gets_half_of_the_limit() {
        for woken in [2_000, 2_999, 60_000] {
            assert_eq!(given_up_at(&mut ReplyTimer::new(), 0, woken), ms(woken + 1_500));
        }
    }

    #[test]
    fn each_reply_has_its_own_checkpoint() {
        let mut timer = ReplyTimer::new();
        given_up_at(&mut timer, 0, 0);
        assert_eq!(given_up_at(&mut timer, 1_100, 9_000), ms(10_500));
    }
}
