//! The operator's side of an eviction. `docs/internals/protocol.md` has the messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::pauses::Pauses;
use super::permits::{InUse, in_use};
use super::question::{accepted, connections, send};
use super::semaphore_names::SemaphoreNames;
use super::survey::{Answers, Survey, count_all, ping_all};
use crate::api::holders::LONGEST_REAP;
use crate::api::{Client, Holder, Pause, Reaped};
use crate::base::error::{Error, Result, Status};
use crate::base::options::MAX_SPAN;
use crate::protocol::{HolderId, MemberId, Mode, Names, eviction, wire};
use crate::resp::{Answer, Commands, Dialogue, Frame, Said, rule};

/// How long members have to answer before the others are told.
const PATIENCE: Duration = Duration::from_millis(500);
/// The pause between two looks for witnesses.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The time after which a holder without a witness is asked again. It may have a new password by then.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The time after which a holder without a witness is taken to be unable to open one.
const NO_WITNESS: Duration = Duration::from_secs(3);

impl Client {
    /// Ends the holds of a lock, and returns their holders. Each is told of a loss with the reason `Evicted`, and has
    /// its grace before the next grant. Its other locks stay. `Ok` means that no hold from before the call is left,
    /// and no period of [`hold_at_least`](crate::LockOptions::hold_at_least). The name for all holders of a semaphore
    /// also ends the periods of its slots.
    ///
    /// Then it ends a [stored pause](Pause::is_stored), although the holder for which that was stored may still run. For a
    /// semaphore without holders, its own name ends all of them. The ordinary pause of a new master stays.
    ///
    /// The call takes longer than `timeout` in two cases. Members that do not answer are [reaped](Self::reap_silent).
    /// A holder that cannot log in any more is disconnected, and the call keeps others out while it stops.
    ///
    /// # Errors
    /// * `Invalid`: the name is that of a semaphore with holders. The message names its slots.
    /// * `Denied`: the user may not list or end connections. No hold has ended.
    /// * `Unsupported`: a holder is portalocker, which cannot be told.
    /// * `Unclear`: a holder has not confirmed its eviction within `timeout`, a holder is away, or silent members stay.
    /// * Any other status says why the server cannot be used.
    pub fn evict(&self, name: &str, timeout: Duration) -> Result<Evicted> {
        let (semaphore, timeout) = (SemaphoreNames::new(self, name)?, timeout.min(MAX_SPAN));
        let names = &semaphore.gate;
        let (mut evicted, slots) = self.converse(names.slot(), timeout, |dialogue| {
            dialogue.observe(names);
            // No connection has this id. So a user without the right learns it before any holder is asked.
            send(dialogue, &["CLIENT", "KILL", "ID", &i64::MAX.to_string()]);
            accepted(dialogue.answer()?, rule::KILL)?;
            let (in_use, signs) = in_use(dialogue, &semaphore)?;
            let slots = match (&in_use, SemaphoreNames::of_size(self, names.channel())) {
                (Some(in_use), _) => in_use.slots.clone(),
                (None, Some((whole, size))) => whole.slots(size)?,
                (None, None) => Vec::new(),
            };
            let pauses = match in_use.is_some() || slots.is_empty() {
                true => signs.follow(dialogue, &semaphore, 0)?,
                false => Pauses::ask(dialogue, slots.iter().chain([names]).cloned().collect())?,
            };
            // In a pause, waiters for a permit hold the gate, or read the size.
            let only_waiters =
                pauses.longest().is_some() && !slots.is_empty() && !may_be_held(dialogue, &slots)?;
            let (mut evicted, slots) = match in_use {
                Some(_) if only_waiters => Default::default(),
                Some(in_use) => return Err(self.name_slots(&semaphore, &in_use)),
                None if only_waiters && !has_writer(dialogue, names)? => Default::default(),
                None => {
                    let slots = slots_with_periods(dialogue, slots)?;
                    let eviction = Eviction::begin(dialogue, names, timeout);
                    (eviction.run(|| self.reap_silent(name, timeout))?, slots)
                }
            };
            dialogue.set_deadline(Instant::now() + timeout);
            (evicted.ended_pause, evicted.pause) =
                (pauses.end_stored(dialogue)?, pauses.ordinary());
            Ok((evicted, slots))
        })?;
        // It is not enough to end the period: a permit that was released keeps its slot apart from its size.
        let known = evicted.holders.clone();
        for slot in slots {
            let Evicted { holders, reaped, .. } =
                self.evict(self.pool.name_in(slot.channel()), timeout)?;
            let is_new = |one: &Holder| !known.iter().any(|other| may_be_same(one, other));
            evicted.holders.extend(holders.into_iter().filter(is_new));
            evicted.reaped += reaped;
        }
        self.end_twin_period(&semaphore, &known, timeout)?;
        Ok(evicted)
    }

    /// A job's first place is both the plain lock and slot 0, and each has a period. After the eviction of one of them,
    /// this ends the period that the same holder has at the other.
    fn end_twin_period(
        &self,
        semaphore: &SemaphoreNames,
        evicted: &[Holder],
        timeout: Duration,
    ) -> Result<()> {
        let twin = match SemaphoreNames::of_first_slot(self, semaphore.gate.channel()) {
            _ if evicted.is_empty() => None,
            Some(whole) => Some(whole.gate),
            None => semaphore.slots(1).ok().and_then(|mut slots| slots.pop()),
        };
        let Some(twin) = twin else { return Ok(()) };
        self.converse(twin.slot(), timeout, |dialogue| {
            dialogue.observe(&twin);
            let answers = match count_all(dialogue, std::slice::from_ref(&twin)) {
                // This user could not have made the other lock.
                Err(error) if error.status() == Status::Denied => return Ok(()),
                answers => answers?,
            };
            let has_period = answers.iter().flat_map(Answers::reserved).any(|(pong, _, holder)| {
                wire::is_period(pong) && evicted.iter().any(|one| may_be_same(one, &holder))
            });
            if has_period {
                let reap = || self.reap_silent(self.pool.name_in(twin.channel()), timeout);
                Eviction::begin(dialogue, &twin, timeout).run(reap)?;
            }
            Ok(())
        })
    }

    /// The error for the bare name of a semaphore. Its lock is only the queue.
    fn name_slots(&self, semaphore: &SemaphoreNames, in_use: &InUse) -> Error {
        let quoted = |names: &Names| format!("{:?}", self.pool.name_in(names.channel()));
        let slots = match &in_use.slots[..] {
            [first, _, .., last] => format!("{} to {}", quoted(first), quoted(last)),
            few => few.iter().map(quoted).collect::<Vec<_>>().join(" or "),
        };
        let all = in_use.size.as_ref().map(|size| format!(", or all holders as {}", quoted(size)));
        let (name, all) = (semaphore.name, all.unwrap_or_default());
        let text = format!("{name:?} is a semaphore: evict a slot, {slots}{all}");
        Error::new(Status::Invalid, text)
    }
}

/// Keeps the slots that have a period.
fn slots_with_periods(dialogue: &mut Dialogue, slots: Vec<Names>) -> Result<Vec<Names>> {
    let all = ping_all(dialogue, &Vec::from_iter(&slots), Duration::ZERO)?;
    all.iter().try_for_each(Answers::check_entries)?;
    let has_period = |one: &Answers| one.reserved().any(|(pong, ..)| wire::is_period(pong));
    Ok(slots
        .into_iter()
        .zip(all)
        .filter(|(_, one)| has_period(one))
        .map(|(slot, _)| slot)
        .collect())
}

/// Whether one of the slots has a holder, a period, or a silent member.
fn may_be_held(dialogue: &mut Dialogue, slots: &[Names]) -> Result<bool> {
    let all = ping_all(dialogue, &Vec::from_iter(slots), PATIENCE)?;
    all.iter().try_for_each(Answers::check_entries)?;
    Ok(all
        .iter()
        .any(|one| one.silent() > 0 || one.holders().chain(one.reserved()).next().is_some()))
}

/// Whether a writer holds the lock. Then it is a plain one that only has the name of a semaphore's size.
fn has_writer(dialogue: &mut Dialogue, names: &Names) -> Result<bool> {
    let all = ping_all(dialogue, &[names], PATIENCE)?;
    let mut holders = all.iter().flat_map(|one| one.holders().chain(one.reserved()));
    Ok(holders.any(|(.., holder)| holder.mode == Some(Mode::Exclusive)))
}

/// The result of [`evict`](Client::evict).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Evicted {
    /// The holders that were told, and those whose periods were ended.
    pub holders: Vec<Holder>,
    /// How many silent members were reaped.
    pub reaped: usize,
    /// The stored pause that was ended.
    pub ended_pause: Option<Pause>,
    /// The ordinary pause of a new master, which stays, as it was at the beginning of the call.
    pub pause: Option<Pause>,
}

/// Whether these may be one holder. It has another id after a return, and in each of its locks.
fn may_be_same(one: &Holder, other: &Holder) -> bool {
    (&one.host, one.pid, &one.label) == (&other.host, other.pid, &other.label)
}

/// The eviction of the holders of one lock.
struct Eviction<'a, 'b> {
    dialogue: &'a mut Dialogue<'b>,
    names: &'a Names,
    timeout: Duration,
    begun: Instant,
    survey: Survey<'a>,
    /// The ping at the beginning. It stays open: whoever answers it as a holder, however late, has to go.
    first: u32,
    /// The connections of the holders that were asked, by their ids.
    asked: BTreeSet<u128>,
    /// Those that still hold.
    pending: BTreeMap<u128, Pending>,
    evicted: Evicted,
}

/// A holder that was asked, and has not sent its receipt.
struct Pending {
    holder: Holder,
    is_shared: bool,
    is_reserved: bool,
    /// Whether its witness was ended.
    is_witnessed: bool,
}

impl<'a, 'b> Eviction<'a, 'b> {
    fn begin(dialogue: &'a mut Dialogue<'b>, names: &'a Names, timeout: Duration) -> Self {
        let mut survey = Survey::default();
        let first = survey.ping(dialogue, names);
        let (asked, pending, evicted) = Default::default();
        let begun = Instant::now();
        Self { dialogue, names, timeout, begun, survey, first, asked, pending, evicted }
    }

    fn run(mut self, reap: impl FnOnce() -> Result<Reaped>) -> Result<Evicted> {
        self.listen(self.first, PATIENCE.min(self.timeout / 4))?;
        self.before().check_entries()?;
        let periods = self.end_periods()?;
        self.tell_holders()?;
        if !self.before().is_complete() && !self.has_ended_a_writer() {
            let reaped = reap().map_err(|error| self.incomplete(error.status(), error.message()));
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
            let text =
                "a holder is away and cannot be told: it returns, or its reservation expires";
            return Err(self.incomplete(Status::Unclear, text));
        }
        let absent: Vec<_> = periods.into_iter().filter(|holder| !self.is_told(holder)).collect();
        self.evicted.holders.extend(absent);
        Ok(self.evicted)
    }

    /// Ends the periods of `hold_at_least`, and returns the holders that have begun them.
    fn end_periods(&mut self) -> Result<Vec<Holder>> {
        let periods = self.before().reserved().filter(|(pong, ..)| wire::is_period(pong));
        let holders: Vec<_> = periods.map(|(.., holder)| holder).collect();
        for mode in holders.iter().filter_map(|holder| holder.mode) {
            let mut commands = Commands::of(self.names);
            commands.end_period(self.names, mode);
            self.dialogue.send(commands);
            self.answer(rule::END_PERIOD).map_err(|error| {
                // A refusal inside a script names no rule.
                let text = format!("a period stays: {error} (it takes {})", rule::END_PERIOD);
                Error::new(error.status(), text)
            })?;
            // The key of a period may have kept reservations beyond their time.
            let key = self.names.reservation_key(mode).to_string();
            let is_left = self.ask(&["EXISTS", &key], "+exists")? != Said::Number(0);
            self.survey.retain_reserved(self.first, |(pong, _, holder)| {
                holder.mode != Some(mode) || is_left && !wire::is_period(pong)
            });
        }
        Ok(holders)
    }

    /// The members from before the call.
    fn before(&self) -> &Answers {
        self.survey.answers(self.first)
    }

    /// Then there was no other hold.
    fn has_ended_a_writer(&self) -> bool {
        self.evicted.holders.iter().any(|holder| holder.mode == Some(Mode::Exclusive))
    }

    /// Whether a holder that was away at the beginning may go on.
    fn may_return(&mut self) -> Result<bool> {
        let away: Vec<_> = self.before().away().map(|(.., holder)| holder).collect();
        if away.is_empty() {
            return Ok(false);
        }
        if away.iter().any(|one| one.reap_after().is_none_or(|time| self.begun.elapsed() < time)) {
            return Ok(true);
        }
        // Only a ping after that time shows all that have returned. They may be away again.
        let Some(ping) = self.hear_everybody()? else { return Ok(true) };
        let latest = self.survey.answers(ping);
        latest.check_entries()?;
        Ok(latest.holders().chain(latest.away()).any(|(.., one)| {
            !self.is_told(&one) && away.iter().any(|away| may_be_same(&one, away))
        }))
    }

    fn is_told(&self, holder: &Holder) -> bool {
        self.evicted.holders.iter().any(|one| one.id == holder.id)
    }

    /// Pings until all members answer, and returns that ping. Members answer in order, so by then the first ping has
    /// all answers that it will get.
    fn hear_everybody(&mut self) -> Result<Option<u32>> {
        self.extend(Duration::ZERO);
        let mut patience = PATIENCE.min(self.timeout / 4);
        while patience * 2 < self.dialogue.time_left() {
            let ping = self.survey.ping(self.dialogue, self.names);
            if self.listen(ping, patience)? {
                return Ok(Some(ping));
            }
            patience *= 2;
        }
        Ok(None)
    }

    /// Returns whether all members have answered a ping. Gives up if none has for the time `patience`.
    fn listen(&mut self, ping: u32, patience: Duration) -> Result<bool> {
        let mut until = Instant::now() + patience;
        while !self.survey.answers(ping).is_complete() {
            let Some(frame) = self.survey.next_frame(self.dialogue, until)? else {
                return Ok(false);
            };
            if self.read(&frame) == Some(ping) {
                until = Instant::now() + patience;
            }
        }
        Ok(true)
    }

    /// Ends the holds of all that have answered the first ping, also of those that answer meanwhile.
    fn tell_holders(&mut self) -> Result<()> {
        while self.note_holders()? {
            self.await_receipts().map_err(|error| match error.status() {
                Status::Unresponsive => self.unconfirmed(),
                _ => error,
            })?;
        }
        Ok(())
    }

    /// Subscribes to the receipts of the holders that were not asked yet. Returns whether there are any.
    fn note_holders(&mut self) -> Result<bool> {
        let before = self.survey.answers(self.first);
        for (_, pong, holder) in before.holders() {
            let (MemberId::Hex(id), false) = (&pong.record.id, holder.foreign) else {
                let text =
                    "the holder is a client of portalocker, which cannot be told; end its process";
                return Err(self.incomplete(Status::Unsupported, text));
            };
            let connection = pong.record.shared_id.map_or(id.0, |shared| shared.0);
            if self.asked.insert(connection) {
                let is_shared = pong.record.shared_id.is_some();
                let is_reserved = before.reserved().any(|(.., one)| one.id == holder.id);
                let pending = Pending { holder, is_shared, is_reserved, is_witnessed: false };
                self.pending.insert(connection, pending);
                let mut commands = Commands::of(self.names);
                commands.subscribe(&[eviction::receipt_channel(self.names, connection)]);
                self.dialogue.send(commands);
            }
        }
        Ok(!self.pending.is_empty())
    }

    /// Asks the holders, and ends their witnesses until each has sent its receipt or has left.
    fn await_receipts(&mut self) -> Result<()> {
        let begun = Instant::now();
        let mut asks_at = begun;
        while !self.pending.is_empty() {
            if self.dialogue.is_over() {
                return Err(self.unconfirmed());
            }
            if asks_at <= Instant::now() {
                asks_at = Instant::now() + ASK_EVERY;
                let mut commands = Commands::of(self.names);
                for id in self.unwitnessed() {
                    let presence = self.names.token_channel(id).to_string();
                    commands.ask_members(&presence, eviction::REQUEST.as_bytes());
                }
                self.dialogue.send(commands);
            }
            self.read_until(Instant::now() + LOOK_EVERY)?;
            if !self.unwitnessed().is_empty() {
                let is_late = begun.elapsed() > NO_WITNESS;
                let list = self.end_witnesses()?;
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
        self.pending.iter().filter(|(_, one)| !one.is_witnessed).map(|(id, _)| *id).collect()
    }

    /// Ends the witnesses that are open, and returns the list of connections.
    fn end_witnesses(&mut self) -> Result<String> {
        let list = self.ask(&["CLIENT", "LIST"], rule::LIST)?.text().unwrap_or_default();
        let name = |id| (eviction::witness_name(self.names, id), id);
        let witnesses: BTreeMap<_, _> = self.unwitnessed().into_iter().map(name).collect();
        let open =
            connections(&list).filter_map(|(client, name)| Some((client, witnesses.get(name)?)));
        // All at once, because a witness stays open only briefly.
        let mut ended = Vec::new();
        for (client, id) in open {
            send(self.dialogue, &["CLIENT", "KILL", "ID", client]);
            ended.push(*id);
        }
        for id in ended {
            if let (Said::Number(1), Some(pending)) =
                (self.answer(rule::KILL)?, self.pending.get_mut(&id))
            {
                pending.is_witnessed = true;
            }
        }
        Ok(list)
    }

    /// Stops waiting for the holders that have left. One whose reservation stays may only be away.
    fn forget_leavers(&mut self) -> Result<()> {
        // A hold that ends while its witness is open sends no receipt.
        let ids: Vec<_> = self.pending.keys().copied().collect();
        let presence: Vec<_> = ids.iter().map(|id| self.names.token_channel(*id)).collect();
        if presence.is_empty() {
            return Ok(());
        }
        let mut commands = Commands::of(self.names);
        commands.which(&presence);
        self.dialogue.send(commands);
        let present = loop {
            if let Frame::Answer(Answer::Followed(present)) = self.next()? {
                break present;
            }
        };
        let gone: Vec<_> =
            ids.iter().zip(present).filter(|(_, is)| !is).map(|(id, _)| id).collect();
        let mut reserved = Vec::new();
        if self.pending.iter().any(|(id, one)| one.is_reserved && gone.contains(&id)) {
            let ping = self.survey.ping(self.dialogue, self.names);
            self.listen(ping, Duration::ZERO)?;
            reserved.extend(self.survey.close(self.dialogue, ping).reserved().map(|(.., one)| one));
        }
        self.pending.retain(|id, one| {
            let stays = !gone.contains(&id)
                || reserved.iter().any(|other| one.is_reserved && may_be_same(&one.holder, other));
            // Without a grace, an evicted holder leaves before its receipt arrives.
            if !stays && one.is_witnessed {
                self.evicted.holders.push(one.holder.clone());
            }
            stays
        });
        Ok(())
    }

    /// Ends the connections of holders that open no witness, as after a change of their password. That would free the
    /// lock at once. So this client follows the lock channel in silence, which prevents every grant, until they have
    /// had their time to stop. A shared connection stays, because its other locks would get no such time.
    fn disconnect(&mut self, list: &str) -> Result<()> {
        let ends = |(client, name)| {
            let HolderId(id) = self.names.member_of(name)?;
            let one = self.pending.get(&id)?;
            let time = one.holder.reap_after().filter(|time| *time <= LONGEST_REAP)?;
            (!one.is_witnessed && !one.is_shared && !one.is_reserved).then_some((client, id, time))
        };
        let holders: Vec<_> = connections(list).filter_map(ends).collect();
        let Some(longest) = holders.iter().map(|(.., time)| *time).max() else { return Ok(()) };
        self.extend(longest);
        let mut commands = Commands::of(self.names);
        commands.subscribe(&[self.names.channel().into()]);
        self.dialogue.send(commands);
        for (client, id, _) in holders {
            if let Said::Number(1) = self.ask(&["CLIENT", "KILL", "ID", client], rule::KILL)? {
                self.evicted.holders.extend(self.pending.remove(&id).map(|one| one.holder));
            }
        }
        self.read_until(Instant::now() + longest)?;
        let mut commands = Commands::of(self.names);
        commands.drop_response(self.names.channel().into());
        self.dialogue.send(commands);
        Ok(())
    }

    /// Gives the next step the whole timeout, after a wait of this length.
    fn extend(&mut self, wait: Duration) {
        self.dialogue.set_deadline(Instant::now() + wait + self.timeout);
    }

    /// Asks one question and waits for its reply. `rule` is the ACL rule that allows it.
    fn ask(&mut self, words: &[&str], rule: &str) -> Result<Said> {
        send(self.dialogue, words);
        self.answer(rule)
    }

    fn answer(&mut self, rule: &str) -> Result<Said> {
        loop {
            if let Frame::Answer(Answer::Said(said)) = self.next()? {
                return accepted(said, rule);
            }
        }
    }

    fn next(&mut self) -> Result<Frame> {
        let frame = self.dialogue.next()?.ok_or_else(|| self.dialogue.silence())?;
        self.read(&frame);
        Ok(frame)
    }

    fn read_until(&mut self, until: Instant) -> Result<()> {
        while let Some(frame) = self.dialogue.next_until(until)? {
            self.read(&frame);
        }
        Ok(())
    }

    /// Notes receipts and pongs. Returns the number of the ping that the frame answers, if there is one.
    fn read(&mut self, frame: &Frame) -> Option<u32> {
        if let Frame::Message { channel, .. } = frame {
            let receipt = |id: &u128| eviction::receipt_channel(self.names, *id).to_string();
            let id = self.pending.keys().copied().find(|id| receipt(id).as_bytes() == channel);
            let told = id.and_then(|id| self.pending.remove(&id));
            self.evicted.holders.extend(told.map(|one| one.holder));
        }
        self.survey.read(frame)
    }

    fn unconfirmed(&self) -> Error {
        let text = "a holder has not confirmed its eviction: it may stand still, be away, be unable to log in again, or lack +client|setname";
        self.incomplete(Status::Unclear, text)
    }

    /// The error of an eviction that is not complete. Some holds may have ended all the same.
    fn incomplete(&self, status: Status, text: &str) -> Error {
        let ids: Vec<_> = self.evicted.holders.iter().map(|holder| holder.id.as_str()).collect();
        let evicted = if ids.is_empty() { "no holder".to_owned() } else { ids.join(", ") };
        Error::new(status, format!("{text}; evicted so far: {evicted}"))
    }
}
