//! What a holder has heard of writers. Their pings show that they have come, but not that they are
//! still there.

use std::time::{Duration, Instant};

use crate::protocol::{Asker, Mode, Ping, announced_in, is_liveness_check, longest_check_gap};

/// What a connection knows of writers that wait for a lock that it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriterSign {
    /// Assume that a writer waits, without asking the server, which could not count it. Either a
    /// writer has queued on this same connection, or a foreign member has pinged lately, and those
    /// leave the lock channel between their attempts.
    Waits,
    /// A writer has pinged at this time. Only the server can tell whether it has left since.
    Pinged(Instant),
    /// Like `Pinged`, but only a writer in the line has pinged lately. Any writers on the lock
    /// channel hang, and must not be counted.
    PingedFromLine(Instant),
}

/// What the pings that one membership has received say of writers.
#[derive(Default)]
pub(super) struct WriterSigns {
    latest_writer: Option<Instant>,
    /// When all writers on the lock channel count as dead, unless one pings again. The server goes
    /// on counting a writer that hangs.
    writers_expire: Option<Instant>,
    /// When all writers in the line count as dead, unless another liveness check comes.
    line_expires: Option<Instant>,
    /// A foreign member does not name its mode, and leaves the lock channel between two attempts.
    /// So it counts as a waiting writer until this time.
    foreign_expires: Option<Instant>,
}

impl WriterSigns {
    /// Notes a ping. A writer counts as waiting for twice `unavailable` after its ping, because the
    /// first waiter pings once in that time. If the writer's id announces that it may be silent for
    /// longer, that longer time applies.
    ///
    /// A writer's brief ping does not count. It comes from a try, which the server may still count
    /// after it has returned, so that a reader would give way to nobody. Or it comes from a
    /// visitor, which is behind the writers on the lock channel.
    ///
    /// A writer in the line sends no pings but its liveness checks. They have to count, or readers
    /// would keep that writer out for ever once all writers with seats hang. A check counts until
    /// the next one is due, and for `unavailable` more in case that is late.
    pub(super) fn note(&mut self, ping: &Ping, unavailable: Duration, now: Instant) {
        let silence = unavailable * 2;
        match ping.asker {
            Asker::Member { id, shared_id, wants: Mode::Exclusive, .. } if !ping.is_brief => {
                let announced = announced_in(shared_id.map_or(id.0, |shared_id| shared_id.0));
                let expires = now + silence.max(announced.unwrap_or_default());
                self.writers_expire = self.writers_expire.max(Some(expires));
                self.latest_writer = Some(now);
            }
            Asker::Observer if is_liveness_check(ping) => {
                self.line_expires = Some(now + longest_check_gap(unavailable) + unavailable);
                self.latest_writer = Some(now);
            }
            Asker::Foreign => self.foreign_expires = Some(now + silence),
            _ => {}
        }
    }

    pub(super) fn at(&self, now: Instant) -> Option<WriterSign> {
        if Some(now) < self.foreign_expires {
            Some(WriterSign::Waits)
        } else if Some(now) < self.writers_expire {
            self.latest_writer.map(WriterSign::Pinged)
        } else if Some(now) < self.line_expires {
            self.latest_writer.map(WriterSign::PingedFromLine)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{Audience, Names, ReplyTo, Ticket};

    #[test]
    fn a_liveness_check_counts_until_the_next_one_is_overdue() {
        let unavailable = Duration::from_secs(1);
        let mut signs = WriterSigns::default();
        let mut now = Instant::now();
        for ticket in [Ticket(77), Ticket(77).block(1)] {
            let reply_to = ReplyTo::Token(Names::ticket_token(ticket));
            signs.note(&Ping::new(reply_to, Asker::Observer, Audience::All), unavailable, now);
            let next_check = now + longest_check_gap(unavailable);
            assert_eq!(signs.at(next_check), Some(WriterSign::PingedFromLine(now)));
            now = next_check + unavailable;
            assert_eq!(signs.at(now), None);
        }
    }
}
