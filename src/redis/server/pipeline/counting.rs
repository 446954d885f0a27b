//! Waiters count the members regularly, to notice a crash. One command makes these counts for all
//! waiters of a connection.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::batch::Lane;
use super::send_queue::WINDOW;
use crate::protocol::{Audience, Mode, Name};
use crate::redis::resp::hello::Product;
use crate::redis::resp::{Answer, Commands, Expect, Owner, counted_writers};

/// The least time between two count commands, in which more waiters can gather. Waiters that were
/// counted together are due together again, so each is delayed only once.
const SPACING: Duration = Duration::from_millis(10);

/// One waiter's request for a count.
pub(crate) struct CountRequest {
    pub(crate) owner: Owner,
    pub(crate) audience: Audience,
    /// The server is not asked for its role again if it was asked within this time.
    pub(crate) role_age: Duration,
}

/// The counts of one connection that are not answered yet.
pub(crate) struct Counting {
    due: VecDeque<CountRequest>,
    sent: VecDeque<Vec<CountRequest>>,
    /// The earliest time at which the connection may send its next command that counts members for
    /// its waiters.
    next: Instant,
    commands: u64,
}

impl Counting {
    pub(super) fn new(now: Instant) -> Self {
        Self { due: VecDeque::new(), sent: VecDeque::new(), next: now, commands: 0 }
    }

    pub(crate) fn add(&mut self, count: CountRequest) {
        self.due.push_back(count);
    }

    /// When the next count command has to be sent. `None` if no waiter has asked for one.
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        (!self.due.is_empty()).then_some(self.next)
    }

    /// Returns one command that counts the members of each lock for which a waiter has asked.
    /// `None` if none has asked, or if the previous such command was too recent.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<(Lane, Commands)> {
        if now < self.next {
            return None;
        }
        let mut commands = Commands::of(&self.due.front()?.owner.names);
        let mut bytes = 0;
        let fits = |count: &&CountRequest| {
            bytes += count.owner.names.channel().len();
            // Keep the command within `WINDOW`, the limit for bytes in flight, because health
            // checks have to wait until all of it is sent. The factor 2 is for readers, whose count
            // names two channels.
            2 * bytes <= WINDOW
        };
        let number = self.due.iter().take_while(fits).count();
        let counts: Vec<_> = self.due.drain(..number).collect();
        let mut channels: Vec<Name<'_>> = Vec::with_capacity(number);
        for CountRequest { owner: Owner { names, .. }, audience, .. } in &counts {
            channels.push(names.channel().into());
            channels
                .extend((*audience == Audience::Writers).then(|| names.mode_channel(Mode::Shared)));
        }
        commands.count_all(Expect::Counts, &channels);
        commands.need_master = true;
        commands.role_age = counts.iter().map(|count| count.role_age).min()?;
        self.next = now + SPACING;
        self.sent.push_back(counts);
        self.commands += 1;
        Some((Lane::Counts(self.commands), commands))
    }

    /// Returns the waiters of the oldest command, which the server has refused.
    pub(super) fn refused(&mut self) -> Vec<Owner> {
        self.sent.pop_front().into_iter().flatten().map(|count| count.owner).collect()
    }

    /// Divides the reply to the oldest command among its waiters. `None` if the reply has too many
    /// or too few numbers.
    pub(super) fn divide(
        &mut self,
        numbers: &[u64],
        product: Product,
    ) -> Option<Vec<(Owner, Answer)>> {
        let mut numbers = numbers.iter().copied();
        let answer = |CountRequest { owner, audience, .. }| {
            let members = numbers.next()?;
            Some(match audience {
                Audience::All => (owner, Answer::Counted(members)),
                Audience::Writers => (owner, counted_writers(members, numbers.next()?, product)),
            })
        };
        let answers = self.sent.pop_front()?.into_iter().map(answer).collect();
        numbers.next().is_none().then_some(answers)?
    }
}
