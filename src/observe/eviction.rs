//! The operator's side of the eviction of one ordinary lock. `docs/internals/protocol.md` has the
//! messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::answers::{Answers, Statement};
use super::ask::{Observer, accepted};
use super::member::Holder;
use super::pause::Pause;
use super::ping::{Heard, Reach};
use super::reap::LONGEST_REAP;
use crate::base::error::{Error, Result, Status};
use crate::protocol::client_list::{self, ClientLine};
use crate::protocol::shape::Shape;
use crate::protocol::{HolderId, ListLimit, MemberId, Mode, Names, eviction};
use crate::redis::resp::{Answer, Commands, Frame, Reply, rule};

/// How long to wait for pongs before the holders that have answered are asked to leave.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The time between two checks for holders that have left.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The least time between two `CLIENT LIST`s. The rate limit allows only two in the first second,
/// so the second must not come before the witnesses have had time to connect.
const RELIST_AFTER: Duration = Duration::from_millis(200);
/// A holder that has opened no witness is asked again after this time. It may have got a new
/// password by then.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// How long an eviction waits for a holder to open its witness. After that, it ends the holder's
/// own connection instead, unless that connection is shared or the holder has a reservation.
/// `disconnect` has the details.
const NO_WITNESS: Duration = Duration::from_secs(3);

/// The result of [`evict`](crate::Client::evict).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Evicted {
    /// The holders that were notified of the loss, and those whose hold periods were ended.
    pub holders: Vec<Holder>,
    /// How many unresponsive holders and waiters were reaped (disconnected).
    pub reaped: usize,
    /// The [extended recovery pause](Pause::is_stored) that the call has ended.
    pub ended_pause: Option<Pause>,
    /// The ordinary recovery pause, as it was at the beginning of the call. An eviction does not
    /// end it.
    pub pause: Option<Pause>,
}

/// The eviction of the holders of one lock.
pub(super) struct Eviction<'a, 'b> {
    observer: &'a mut Observer<'b>,
    names: &'a Names,
    timeout: Duration,
    begun: Instant,
    /// The number of the first ping. Its pongs are accepted until the eviction ends, because every
    /// member that answers it as a holder has to be evicted, however late it answers.
    first: u32,
    /// The connections of the holders that were asked, by their ids.
    asked: BTreeSet<u128>,
    /// The asked holders that have neither confirmed nor left, by the ids of their connections.
    pending: BTreeMap<u128, Pending>,
    evicted: Evicted,
    lists: ListLimit<Instant>,
}

/// A holder that was asked to leave, and has not sent its receipt, the message that confirms the
/// eviction.
struct Pending {
    holder: Holder,
    is_shared: bool,
    is_reserved: bool,
    /// When this client last killed a witness of the holder, to prove its right to evict.
    witnessed_at: Option<Instant>,
}

impl Pending {
    fn is_witnessed(&self) -> bool {
        self.witnessed_at.is_some()
    }

    /// Whether to ask the holder to open a witness. If the holder does not confirm the eviction
    /// after its witness was killed, it is asked again: it may have closed the witness itself at
    /// that moment, and so not have noticed the kill. A holder on a shared connection is not asked
    /// again, because the request could end a later hold on that connection.
    fn owes_a_witness(&self, now: Instant) -> bool {
        self.witnessed_at.is_none_or(|at| at + ASK_EVERY <= now && !self.is_shared)
    }
}

impl<'a, 'b> Eviction<'a, 'b> {
    pub(super) fn begin(
        observer: &'a mut Observer<'b>,
        names: &'a Names,
        timeout: Duration,
    ) -> Self {
        let first = observer.ping(names, Reach::Channel);
        let (asked, pending, evicted, lists) = Default::default();
        let begun = observer.now();
        Self { observer, names, timeout, begun, first, asked, pending, evicted, lists }
    }

    /// Ends the holds. Does nothing if `is_meant` rejects the answers to the first ping.
    pub(super) fn run(mut self, is_meant: impl Fn(&Answers) -> bool) -> Result<Evicted> {
        self.listen(self.first, ANSWER_WITHIN.min(self.timeout / 4))?;
        self.before().check_entries()?;
        if !is_meant(self.before()) {
            return Ok(self.evicted);
        }
        let periods = self.end_periods()?;
        self.tell_holders()?;
        if !self.before().is_complete() && !self.has_ended_a_writer() {
            self.extend(Duration::ZERO);
            let reaped = self.observer.reap_shape(self.names, Shape::Lock, self.timeout);
            let reaped = reaped.map_err(|error| self.incomplete(error.status(), error.message()));
            self.evicted.reaped = reaped?.killed;
            let everybody = self.hear_everybody()?;
            self.extend(Duration::ZERO);
            self.tell_holders()?;
            if everybody.is_none() && !self.has_ended_a_writer() {
                let text = "a subscriber of the lock does not answer, and may hold it";
                return Err(self.incomplete(Status::Unclear, text));
            }
        }
        if !self.has_ended_a_writer() && self.may_return()? {
            let text = "a holder is disconnected and cannot be notified: it keeps the lock until \
                        it reconnects or its reservation expires";
            return Err(self.incomplete(Status::Unclear, text));
        }
        let absent: Vec<_> = periods.into_iter().filter(|holder| !self.is_told(holder)).collect();
        self.evicted.holders.extend(absent);
        Ok(self.evicted)
    }

    /// Ends the periods of `hold_at_least`, and returns the holders that have begun them.
    fn end_periods(&mut self) -> Result<Vec<Holder>> {
        let holders: Vec<_> = self.before().period_holders().collect();
        for mode in holders.iter().filter_map(|holder| holder.mode) {
            let mut commands = Commands::of(self.names);
            commands.end_period(self.names, mode);
            self.observer.server.send(commands);
            self.answer(rule::END_PERIOD).map_err(|error| {
                // Add the missing ACL rule, because the server's error for a command inside a
                // script does not say which it is.
                let text = format!(
                    "a hold period remains: {error} (removing it needs {})",
                    rule::END_PERIOD
                );
                Error::new(error.status(), text)
            })?;
            // Update our copy of the entries, from the first ping: the period is gone. It may have
            // been all that kept the server's key alive. If the key is gone too, also forget the
            // expired reservations that were in it, or their holders would still count as away.
            let key = self.names.reservation_key(mode).to_string();
            let is_left = self.ask(&["EXISTS", &key], "+exists")? != Reply::Number(0);
            self.observer.pings.retain_entries(self.first, |entry| {
                entry.pong.holds != Some(mode) || is_left && !entry.is_period()
            });
        }
        Ok(holders)
    }

    /// The answers to the first ping, which show the members from before the eviction.
    fn before(&self) -> &Answers {
        self.observer.pings.answers(self.first)
    }

    /// Whether an exclusive holder was evicted. Then there was no other hold, so silent members and
    /// holders that are away do not matter.
    fn has_ended_a_writer(&self) -> bool {
        self.evicted.holders.iter().any(|holder| holder.mode == Some(Mode::Exclusive))
    }

    /// Whether a holder that was away at the first ping may still have its hold.
    fn may_return(&mut self) -> Result<bool> {
        let away: Vec<_> = self.before().away().into_iter().map(Statement::holder).collect();
        if away.is_empty() {
            return Ok(false);
        }
        if away
            .iter()
            .any(|one| one.reap_after().is_none_or(|time| self.observer.now() - self.begun < time))
        {
            return Ok(true);
        }
        // The holders that were away have had all their time to return, so those that did will
        // answer a new ping. Look at the entries on the server too, because a holder may have
        // returned and lost its connection again.
        let Some(ping) = self.hear_everybody()? else { return Ok(true) };
        let latest = self.observer.pings.answers(ping);
        latest.check_entries()?;
        Ok(latest
            .holders()
            .chain(latest.away())
            .map(Statement::holder)
            .any(|one| !self.is_told(&one) && away.iter().any(|away| one.may_be(away))))
    }

    fn is_told(&self, holder: &Holder) -> bool {
        self.evicted.holders.iter().any(|one| one.id == holder.id)
    }

    /// Pings until all members answer, and returns the number of that ping; `None` if the time runs
    /// out. Members answer pings in order, so after that no late answer to the eviction's first
    /// ping can come.
    fn hear_everybody(&mut self) -> Result<Option<u32>> {
        self.extend(Duration::ZERO);
        let mut patience = ANSWER_WITHIN.min(self.timeout / 4);
        while patience * 2 < self.observer.time_left() {
            let ping = self.observer.ping(self.names, Reach::Channel);
            if self.listen(ping, patience)? {
                return Ok(Some(ping));
            }
            patience *= 2;
        }
        Ok(None)
    }

    /// Returns whether all members have answered a ping. Gives up if none has for the time
    /// `patience`.
    fn listen(&mut self, ping: u32, patience: Duration) -> Result<bool> {
        let mut until = self.observer.now() + patience;
        while !self.observer.pings.answers(ping).is_complete() {
            let Some(heard) = self.observer.next_of_pings(until)? else {
                return Ok(false);
            };
            self.note_receipt(&heard);
            if matches!(heard, Heard::Ping(number) if number == ping) {
                until = self.observer.now() + patience;
            }
        }
        Ok(true)
    }

    /// Ends the holds of all that have answered the first ping, also of those that answer
    /// meanwhile.
    fn tell_holders(&mut self) -> Result<()> {
        while self.note_holders()? {
            self.await_receipts().map_err(|error| match error.status() {
                Status::Unresponsive => self.unconfirmed(),
                _ => error,
            })?;
        }
        Ok(())
    }

    /// Subscribes to the channels on which holders confirm their eviction, for the holders that
    /// were not asked to leave yet. Returns whether there are any.
    fn note_holders(&mut self) -> Result<bool> {
        let before = self.observer.pings.answers(self.first);
        for answer in before.holders() {
            let (pong, holder) = (&answer.pong, answer.holder());
            let (MemberId::Hex(id), false) = (&pong.record.id, holder.foreign) else {
                let text = "the holder is a portalocker client, which cannot be notified; stop its process";
                return Err(self.incomplete(Status::Unsupported, text));
            };
            let connection = pong.record.shared_id.map_or(id.0, |shared| shared.0);
            if self.asked.insert(connection) {
                let is_shared = pong.record.shared_id.is_some();
                let is_reserved =
                    before.entries().any(|entry| entry.pong.record.id == pong.record.id);
                let pending = Pending { holder, is_shared, is_reserved, witnessed_at: None };
                self.pending.insert(connection, pending);
                let mut commands = Commands::of(self.names);
                commands.subscribe(&[eviction::receipt_channel(self.names, connection)]);
                self.observer.server.send(commands);
            }
        }
        Ok(!self.pending.is_empty())
    }

    /// Asks the holders to leave, and kills the witnesses that they open, until each holder has
    /// sent its receipt or has left.
    fn await_receipts(&mut self) -> Result<()> {
        let begun = self.observer.now();
        let (mut asks_at, mut lists_at) = (begun, begun);
        // One `CLIENT LIST`, after two thirds of the time, is exempt from the rate limit. Otherwise
        // a short timeout could end before any list shows the witness of a slow holder.
        let mut last_chance = Some(begun + self.observer.time_left() / 3 * 2);
        while !self.pending.is_empty() {
            if self.observer.time_left().is_zero() {
                return Err(self.unconfirmed());
            }
            if asks_at <= self.observer.now() {
                asks_at = self.observer.now() + ASK_EVERY;
                let mut commands = Commands::of(self.names);
                for id in self.unwitnessed() {
                    let presence = self.names.token_channel(id).to_string();
                    commands.ask_members(&presence, eviction::REQUEST.as_bytes());
                }
                self.observer.server.send(commands);
            }
            self.read_until(self.observer.now() + LOOK_EVERY)?;
            let now = self.observer.now();
            let may_list = last_chance.take_if(|at| *at <= now).is_some()
                || lists_at <= now && self.lists.allows(now);
            if may_list && !self.unwitnessed().is_empty() {
                let is_late = now - begun > NO_WITNESS;
                let list = self.end_witnesses()?;
                lists_at = now + RELIST_AFTER;
                self.forget_leavers()?;
                if is_late {
                    self.disconnect(&list)?;
                }
            } else {
                self.forget_leavers()?;
            }
        }
        Ok(())
    }

    fn unwitnessed(&self) -> Vec<u128> {
        let now = self.observer.now();
        self.pending.iter().filter(|(_, one)| one.owes_a_witness(now)).map(|(id, _)| *id).collect()
    }

    /// Ends the witnesses that are open, and returns the list of connections.
    fn end_witnesses(&mut self) -> Result<String> {
        let asked_at = self.observer.now();
        self.lists.note_request(asked_at);
        let list = self.ask(&["CLIENT", "LIST"], rule::LIST)?.text().unwrap_or_default();
        self.lists.note_reply(self.observer.now() - asked_at, self.observer.now());
        let name = |id| (eviction::witness_name(self.names, id), id);
        let witnesses: BTreeMap<_, _> = self.unwitnessed().into_iter().map(name).collect();
        let open = client_list::lines(&list)
            .filter_map(|one| Some((one.client, witnesses.get(one.name)?)));
        // Send all kills before reading a reply, because a witness stays open only briefly.
        let mut ended = Vec::new();
        for (client, id) in open {
            self.observer.ask(&["CLIENT", "KILL", "ID", &client.to_string()]);
            ended.push(*id);
        }
        for id in ended {
            if let (Reply::Number(1), Some(pending)) =
                (self.answer(rule::KILL)?, self.pending.get_mut(&id))
            {
                pending.witnessed_at = Some(self.observer.now());
            }
        }
        Ok(list)
    }

    /// Stops waiting for the holders that have left the lock channel. A holder that still has a
    /// reservation is not counted as having left, because it may return.
    fn forget_leavers(&mut self) -> Result<()> {
        // Find out from their presence channels which holders have left. A hold may end by itself
        // during the eviction. Its holder then sends no confirmation, and the eviction would wait
        // for one in vain.
        let ids: Vec<_> = self.pending.keys().copied().collect();
        let presence: Vec<_> = ids.iter().map(|id| self.names.token_channel(*id)).collect();
        if presence.is_empty() {
            return Ok(());
        }
        let mut commands = Commands::of(self.names);
        commands.which(&presence);
        self.observer.server.send(commands);
        let present = loop {
            if let Heard::Other(Frame::Answer(Answer::Followed(present))) = self.next()? {
                break present;
            }
        };
        let gone: Vec<_> =
            ids.iter().zip(present).filter(|(_, is)| !is).map(|(id, _)| id).collect();
        let mut reserved = Vec::new();
        if self.pending.iter().any(|(id, one)| one.is_reserved && gone.contains(&id)) {
            let ping = self.observer.ping(self.names, Reach::Channel);
            self.listen(ping, Duration::ZERO)?;
            reserved.extend(self.observer.close(ping).entries().map(Statement::holder));
        }
        self.pending.retain(|id, one| {
            let stays = !gone.contains(&id)
                || reserved.iter().any(|other| one.is_reserved && one.holder.may_be(other));
            // A holder that has left after its witness was killed counts as evicted. If it has no
            // grace, it is gone before its confirmation arrives.
            if !stays && one.is_witnessed() {
                self.evicted.holders.push(one.holder.clone());
            }
            stays
        });
        Ok(())
    }

    /// Disconnects the holders that open no witness, for example because their password has
    /// changed. That alone would free the lock while they still work. So this client stays on the
    /// lock channel as a silent member, which prevents every grant, for their session timeout plus
    /// grace. A shared connection is spared, because nothing would protect its other locks in this
    /// way.
    fn disconnect(&mut self, list: &str) -> Result<()> {
        let ends = |ClientLine { client, name, .. }| {
            let HolderId(id) = self.names.member_of(name)?;
            let one = self.pending.get(&id)?;
            let time = one.holder.reap_after().filter(|time| *time <= LONGEST_REAP)?;
            (!one.is_witnessed() && !one.is_shared && !one.is_reserved)
                .then_some((client, id, time))
        };
        let holders: Vec<_> = client_list::lines(list).filter_map(ends).collect();
        let Some(longest) = holders.iter().map(|(.., time)| *time).max() else { return Ok(()) };
        self.extend(longest);
        let mut commands = Commands::of(self.names);
        commands.subscribe(&[self.names.channel().into()]);
        self.observer.server.send(commands);
        for (client, id, _) in holders {
            if let Reply::Number(1) =
                self.ask(&["CLIENT", "KILL", "ID", &client.to_string()], rule::KILL)?
            {
                self.evicted.holders.extend(self.pending.remove(&id).map(|one| one.holder));
            }
        }
        self.read_until(self.observer.now() + longest)?;
        let mut commands = Commands::of(self.names);
        commands.drop_response(self.names.channel().into());
        self.observer.server.send(commands);
        Ok(())
    }

    /// Moves the deadline to `wait` plus the whole timeout from now.
    fn extend(&mut self, wait: Duration) {
        self.observer.allow(wait + self.timeout);
    }

    /// Asks one question and waits for its reply. `rule` is the ACL rule that allows it.
    fn ask(&mut self, words: &[&str], rule: &str) -> Result<Reply> {
        self.observer.ask(words);
        self.answer(rule)
    }

    fn answer(&mut self, rule: &str) -> Result<Reply> {
        loop {
            if let Heard::Other(Frame::Answer(Answer::Reply(reply))) = self.next()? {
                return accepted(reply, rule);
            }
        }
    }

    fn next(&mut self) -> Result<Heard> {
        self.observer.next().inspect(|heard| self.note_receipt(heard))
    }

    fn read_until(&mut self, until: Instant) -> Result<()> {
        while let Some(heard) = self.observer.next_until(until)? {
            self.note_receipt(&heard);
        }
        Ok(())
    }

    fn note_receipt(&mut self, heard: &Heard) {
        if let Heard::Other(Frame::Message { channel, .. }) = heard {
            let receipt = |id: &u128| eviction::receipt_channel(self.names, *id).to_string();
            let id = self.pending.keys().copied().find(|id| receipt(id).as_bytes() == channel);
            let told = id.and_then(|id| self.pending.remove(&id));
            self.evicted.holders.extend(told.map(|one| one.holder));
        }
    }

    fn unconfirmed(&self) -> Error {
        let text = "a holder has not confirmed its eviction: it may be stalled, be disconnected, \
                    be unable to log in again, or lack +client|setname";
        self.incomplete(Status::Unclear, text)
    }

    /// The error of an eviction that is not complete. Some holds may have ended all the same.
    fn incomplete(&self, status: Status, text: &str) -> Error {
        let ids: Vec<_> = self.evicted.holders.iter().map(|holder| holder.id.as_str()).collect();
        let evicted = if ids.is_empty() { "no holder".to_owned() } else { ids.join(", ") };
        Error::new(status, format!("{text}; evicted so far: {evicted}"))
    }
}
