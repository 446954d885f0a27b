//! The way of a command to its socket: through the send queue of a shared connection, and with RESP2 through a wave.

use std::mem::take;
use std::sync::Arc;
use std::time::Instant;

use super::{Batch, RespStream};
use crate::protocol::{Mutant, Names};
use crate::redis::resp::{Commands, Expect, ExpectedOutcome, Owner, Side};
use crate::redis::server::batch::{Label, Lane, Priority, Unsent};
use crate::redis::server::script_cache::SentHash;
use crate::redis::transport::Transport;

impl<T: Transport> RespStream<T> {
    /// Queues commands of the connection itself, or of its only user. They never wait in the send queue.
    pub(crate) fn queue(&mut self, commands: &mut Commands, now: Instant, owner: Option<&Owner>) {
        self.queue_in(Lane::Connection, Priority::Vital, commands, now, owner);
    }

    /// Queues commands of a lock.
    pub(crate) fn queue_as(
        &mut self,
        priority: Priority,
        commands: &mut Commands,
        now: Instant,
        owner: &Owner,
    ) {
        if !commands.is_empty() {
            self.queue_in(Lane::of(&owner.names), priority, commands, now, Some(owner));
        }
    }

    /// Queues commands. Their replies go to `owner`, or else to the connection itself.
    pub(crate) fn queue_in(
        &mut self,
        mut lane: Lane,
        mut priority: Priority,
        commands: &mut Commands,
        now: Instant,
        owner: Option<&Owner>,
    ) {
        if commands.is_empty() {
            return;
        }
        let mutation = self.confirmation.mutation();
        if !self.is_shared() {
            (lane, priority) = (Lane::Connection, Priority::Vital);
        } else if mutation.is(Mutant::NoPriorities) && priority != Priority::Join {
            priority = Priority::Poll;
        }
        let (queued, next_pong) = (self.timeline.time(now), self.confirmation.next_pong());
        let label = Label { owner: owner.cloned(), priority, queued, next_pong };
        // Count each pong as owed before it waits in the queue. Otherwise a command that overtakes it could extend the deadline,
        // although a waiter may reap the connection for the missing pong.
        while let Some(reap_after) = commands.owed.pop() {
            self.confirmation.pong_sent(reap_after);
        }
        self.checks += commands.checks;
        if !self.send_queue.has_room() && !mutation.is(Mutant::SendWithoutWindow) {
            if priority != Priority::Vital {
                let commands = take(commands).without_expected();
                return self.send_queue.push(lane, Unsent { label, commands });
            }
            if !mutation.is(Mutant::OvertakeOwnCommands) {
                self.expedite(&lane, now);
            }
        }
        self.admit(&lane, label, commands, now);
    }

    /// Asks for the role, before all later commands of this lock.
    pub(crate) fn ask_role(&mut self, names: &Arc<Names>, now: Instant) {
        let mut none = Commands::default();
        none.need_master = true;
        self.queue_as(Priority::Urgent, &mut none, now, &Owner { names: names.clone(), serial: 0 });
    }

    /// Whether new commands are sent at once, without waiting in the send queue.
    pub(crate) fn has_room(&self) -> bool {
        self.send_queue.has_room()
    }

    /// Whether new commands of this lock are sent without waiting in the send queue, or with RESP2 for the lock's earlier
    /// commands.
    pub(crate) fn is_ready_for(&self, names: &Arc<Names>) -> bool {
        self.has_room()
            && self.second.as_ref().is_none_or(|second| !second.has_unsent_in(&Lane::of(names)))
    }

    /// Sends as much of the queue as the window has room for.
    pub(crate) fn fill_window(&mut self, now: Instant) {
        while let Some(lane) = self.send_queue.next_turn() {
            self.expedite(&lane, now);
        }
    }

    /// Sends what a lane has in the queue, even if the window is full.
    pub(crate) fn expedite(&mut self, lane: &Lane, now: Instant) {
        if self.send_queue.is_empty() {
            return;
        }
        for Unsent { label, mut commands } in self.send_queue.remove(lane) {
            self.admit(lane, label, &mut commands, now);
        }
    }

    /// Takes back what the owner with this serial number has queued with this priority. Returns `false` if that is too late.
    pub(crate) fn withdraw(&mut self, lane: &Lane, priority: Priority, serial: u64) -> bool {
        let is_meant = |label: &Label| {
            label.priority == priority
                && label.owner.as_ref().is_some_and(|owner| owner.serial == serial)
        };
        let window = self.second.as_mut().map_or(0, |second| second.withdraw(lane, is_meant));
        self.send_queue.vacate(window);
        self.send_queue.withdraw(lane, is_meant) || window > 0
    }

    /// Counts a batch against the window and sends it. With RESP2 the batch goes into a wave first.
    fn admit(&mut self, lane: &Lane, label: Label, commands: &mut Commands, now: Instant) {
        self.scripts.prepare(commands);
        let Some(second) = &mut self.second else {
            self.send_queue.occupy(label.window(commands));
            return self.transmit(label, commands, now);
        };
        let is_alone = self.confirmation.mutation().is(Mutant::NoWaves);
        let lane = if is_alone { &Lane::Connection } else { lane };
        if commands.follow_messages {
            // The list must not overtake pongs on the other transport: their senders would look silent.
            let mut barrier = Commands::default();
            barrier.alive_again();
            second.add(lane, Label { owner: None, priority: Priority::Vital, ..label }, &barrier);
        }
        if commands.checks > 0 {
            // With RESP2 a health check is published on the other transport, so it does not prove that the transport for channels
            // works. This `PING` does.
            commands.alive_again();
        }
        self.send_queue.occupy(label.window(commands));
        second.add(lane, label, commands);
    }

    /// With RESP2, sends the steps whose turn it is.
    pub(super) fn send_wave(&mut self, now: Instant) {
        while let Some(second) = &mut self.second
            && let Some(Unsent { label, commands }) = second.next_step(self.expected.is_empty())
        {
            self.transmit(label, &commands, now);
        }
    }

    /// Writes commands to the output, after a question for the role if they need one. The question is added only at this point:
    /// later commands rely on it too, so it must not wait in a queue while they overtake it.
    fn transmit(&mut self, label: Label, commands: &Commands, now: Instant) {
        if commands.need_master {
            let mut questions = self.commands_of(None);
            let names = label.owner.as_ref().map(|owner| &owner.names);
            self.role.ask(&mut questions, names, commands.role_age, now);
            self.append(Label { owner: None, priority: Priority::Vital, ..label }, &questions, now);
            self.keep(questions);
        }
        self.append(label, commands, now);
    }

    fn append(&mut self, label: Label, commands: &Commands, now: Instant) {
        let Some(last) = commands.asked.last() else { return };
        if last.expect == Expect::EchoTest {
            self.echo.note_sent();
        }
        if self.expected.is_empty() {
            self.owed_since = Some(now);
        }
        if self.is_shared() || self.node.is_some() {
            self.leaves.note_sent(commands);
        }
        let (sent, left) = (self.timeline.time(now), commands.asked.len());
        let (window, expected) = (label.window(commands), self.expect_replies(commands));
        let hashes = SentHash::all_in(commands);
        self.asked.push_back(Batch { label, sent, left, window, expected, hashes });
        self.expected.extend(commands.asked.iter().map(|asked| asked.expect));
        let framed = match &mut self.second {
            Some(second) if last.side == Side::Rest => &mut second.framed,
            _ => &mut self.main,
        };
        framed.out.extend_from_slice(&commands.bytes);
    }

    /// Appends the replies that are known in advance to `expected_bytes`. Returns their length and meaning, if all commands have
    /// one.
    fn expect_replies(&mut self, commands: &Commands) -> Option<(usize, ExpectedOutcome)> {
        if self.is_resp2() {
            return None;
        }
        let outcome = commands.expected.outcome_of(commands.asked.len())?;
        self.expected_bytes.extend_from_slice(&commands.expected.text);
        Some((commands.expected.text.len(), outcome))
    }
}
