//! The list of all locks that are in use.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::{Duration, Instant};

use super::question::{accepted, connections, send, texts};
use super::reserved::reserved_channels;
use super::semaphore_names::{LOBBY, SemaphoreNames};
use super::survey::{AT_ONCE, Answers, ping_all};
use crate::api::{Client, Holder, Pause, Period};
use crate::base::error::{Error, Result, Status};
use crate::base::glob;
use crate::base::options::{MAX_SPAN, check_length};
use crate::protocol::{HolderId, Mode, Names, State};
use crate::resp::{Commands, Dialogue, Said, rule};
use crate::topology::Role;

/// The channels of the line, the readers and the writers of all locks.
const BESIDE_LOCKS: &str = "*0000000000000000000000000000000[123]";

/// How long members have for their answers. A member that has just left needs a second ping.
const PATIENCE: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];

/// A lock or a semaphore that has a holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockInUse {
    /// Its name, without the prefix of the client.
    pub name: String,
    /// Its holders, the one that has held it longest first.
    pub holders: Vec<Holder>,
    /// For each of the holders, the period that it has begun.
    pub periods: Vec<Option<Period>>,
    /// How many clients wait for it.
    pub waiters: u64,
    /// How many members do not answer. Each of them may hold the lock.
    pub silent: u64,
    /// How many permits it has, if it is a semaphore. Each holder then has one of them.
    pub permits: Option<u32>,
    /// The name of the semaphore, if it is one of its inner locks.
    pub part_of: Option<String>,
}

/// The channels of the locks at one server.
struct Found {
    /// Those that fit the pattern.
    fitting: BTreeSet<String>,
    /// The semaphores, whatever their names.
    semaphores: Vec<Semaphore>,
}

/// The channels of a semaphore.
struct Semaphore {
    gate: String,
    size: String,
    /// The slots that have members or reservations.
    slots: Vec<String>,
    permits: u32,
    /// Slot 0, if these are places. The gate then belongs to it.
    first_place: Option<String>,
    fits: bool,
}

/// The locks in use, by their channels.
type Locks = BTreeMap<String, LockInUse>;
/// The pauses, by the names of their locks. `None` if they are not asked for.
type Pauses = Option<BTreeMap<String, Pause>>;

impl Client {
    /// Returns the locks in use whose names fit the pattern, in the order of their names. In a cluster it asks all
    /// masters. The pattern is one of Redis, with `*`, `?`, `[a-z]` and `\`. Locks outside the client's prefix or the
    /// user's channels are left out. It pings only channels that have the marks of a lock, and changes nothing.
    ///
    /// A semaphore has an entry under its name, beside those of its inner locks. `timeout` limits each wait for a
    /// server, so a long list can take longer.
    ///
    /// # Errors
    /// * `Invalid`: the pattern is empty, or longer than [`MAX_TEXT_BYTES`](crate::MAX_TEXT_BYTES).
    /// * `Denied`: the user may not list channels.
    /// * `Server`: a server cannot show periods and reservations now, as while it loads its data.
    /// * Any other status says why a server cannot be used.
    pub fn list(&self, pattern: &str, timeout: Duration) -> Result<Vec<LockInUse>> {
        Ok(self.list_all(pattern, timeout, false)?.0)
    }

    /// For the command: the same, and the pauses by name, also of locks that are not in use. A semaphore has those of its
    /// inner locks.
    #[doc(hidden)]
    pub fn list_with_pauses(
        &self,
        pattern: &str,
        timeout: Duration,
    ) -> Result<(Vec<LockInUse>, BTreeMap<String, Pause>)> {
        self.list_all(pattern, timeout, true)
    }

    fn list_all(
        &self,
        pattern: &str,
        timeout: Duration,
        with_pauses: bool,
    ) -> Result<(Vec<LockInUse>, BTreeMap<String, Pause>)> {
        self.check_process()?;
        if pattern.is_empty() {
            return Err(Error::new(Status::Invalid, "the pattern is empty; * fits all locks"));
        }
        check_length("the pattern", pattern)?;
        let timeout = timeout.min(MAX_SPAN);
        let list = |dialogue: &mut Dialogue| self.list_at(dialogue, pattern, timeout, with_pauses);
        let (mut locks, mut pauses) = (Vec::new(), BTreeMap::new());
        let mut add = |(more, their): (Vec<_>, Pauses)| {
            locks.extend(more);
            pauses.extend(their.into_iter().flatten());
        };
        match self.target().cluster() {
            None => add(self.converse(None, timeout, list)?),
            Some(cluster) => {
                let nodes = cluster.layout()?.members;
                for node in nodes.iter().filter(|node| matches!(node.role, Role::Master(_))) {
                    add(Dialogue::hold(&node.server, timeout, |mut dialogue| list(&mut dialogue))?);
                }
            }
        }
        locks.sort_by(|one, other| one.name.cmp(&other.name));
        Ok((locks, pauses))
    }

    fn list_at(
        &self,
        dialogue: &mut Dialogue,
        pattern: &str,
        timeout: Duration,
        with_pauses: bool,
    ) -> Result<(Vec<LockInUse>, Pauses)> {
        let Found { fitting, semaphores } = self.find_locks(dialogue, pattern)?;
        let mut pauses = with_pauses.then(BTreeMap::new);
        let wanted = semaphores.iter().filter(|semaphore| semaphore.fits);
        let inner = wanted.flat_map(|it| it.slots.iter().chain([&it.gate, &it.size]));
        let channels = fitting.iter().chain(inner.filter(|channel| !fitting.contains(*channel)));
        let names =
            |channel: &String| self.names_of(channel.strip_prefix(self.pool.prefix())?).ok();
        let mut locks =
            self.ask(dialogue, channels.filter_map(names).collect(), &mut pauses, timeout)?;
        if let Some(pauses) = &mut pauses {
            semaphores.iter().filter(|it| it.fits).for_each(|it| self.join_pauses(it, pauses));
        }
        let wholes: Vec<_> = semaphores.iter().filter_map(|it| self.join(it, &mut locks)).collect();
        self.mark_single_places(&mut locks);
        locks.retain(|channel, _| fitting.contains(channel));
        locks.extend(wholes);
        Ok((locks.into_values().collect(), pauses))
    }

    /// Marks slot 0 as an inner lock if its holder also has the plain lock: that is a job with one place.
    fn mark_single_places(&self, locks: &mut Locks) {
        let process = |lock: &LockInUse| lock.holders.first().map(|it| (it.host.clone(), it.pid));
        let whole_of = |(channel, slot): (&String, &LockInUse)| {
            let whole = locks.get(SemaphoreNames::of_first_slot(self, channel)?.gate.channel())?;
            (process(whole)? == process(slot)?).then(|| (channel.clone(), whole.name.clone()))
        };
        for (channel, name) in Vec::from_iter(locks.iter().filter_map(whole_of)) {
            locks.entry(channel).and_modify(|slot| slot.part_of = Some(name));
        }
    }

    /// Moves the pauses of a semaphore's locks to its name.
    fn join_pauses(&self, semaphore: &Semaphore, pauses: &mut BTreeMap<String, Pause>) {
        let channels = semaphore.slots.iter().chain([&semaphore.size, &semaphore.gate]);
        let all = Pause::of_all(channels.filter_map(|it| pauses.remove(self.pool.name_in(it))));
        pauses.extend(all.map(|all| (self.pool.name_in(&semaphore.gate).to_owned(), all)));
    }

    /// Pings the locks, and those with silent members once more.
    fn ask(
        &self,
        dialogue: &mut Dialogue,
        locks: Vec<Names>,
        pauses: &mut Pauses,
        timeout: Duration,
    ) -> Result<Locks> {
        let mut open = Vec::new();
        for batch in locks.chunks(AT_ONCE) {
            dialogue.set_deadline(Instant::now() + timeout);
            for (names, in_line, pause) in count_lines(dialogue, batch, pauses.is_some())? {
                if let Some((pauses, pause)) = pauses.as_mut().zip(pause) {
                    pauses.insert(self.pool.name_in(names.channel()).to_owned(), pause);
                }
                open.push((names, in_line));
            }
        }
        open.first().into_iter().for_each(|(names, _)| dialogue.observe(names));
        let mut in_use = Locks::new();
        for patience in PATIENCE {
            let names: Vec<_> = open.iter().map(|(names, _)| *names).collect();
            dialogue.set_deadline(Instant::now() + timeout);
            let all = ping_all(dialogue, &names, patience.min(timeout / 2))?;
            for ((names, in_line), answers) in std::mem::take(&mut open).into_iter().zip(all) {
                answers.check_holders()?;
                if answers.silent() > 0 && patience == PATIENCE[0] {
                    open.push((names, in_line));
                } else if let Some(lock) = self.describe(names, in_line, &answers) {
                    in_use.insert(names.channel().to_owned(), lock);
                }
            }
        }
        Ok(in_use)
    }

    /// Marks the inner locks of a semaphore. Returns its own entry, if its name fits the pattern.
    fn join(&self, semaphore: &Semaphore, locks: &mut Locks) -> Option<(String, LockInUse)> {
        let Semaphore { gate, size, slots, permits, fits, first_place } = semaphore;
        // A plain lock can have such a name, too.
        let mut readers = locks.get(size).into_iter().flat_map(|size| &size.holders);
        if readers.any(|holder| holder.mode == Some(Mode::Exclusive)) {
            return None;
        }
        let name = self.pool.name_in(gate).to_owned();
        for channel in slots.iter().chain([size]) {
            if let Some(part) = locks.get_mut(channel) {
                part.part_of = Some(name.clone());
            }
        }
        // In a pause nobody may read the size, while the holder of the gate waits at the slots.
        let is_awaited = locks.contains_key(gate) && slots.iter().any(|it| locks.contains_key(it));
        if !fits || !locks.contains_key(size) && !is_awaited {
            return None;
        }
        let (slots, queue) = (slots.iter().filter_map(|slot| locks.get(slot)), locks.get(gate));
        let of_slot = |slot: &LockInUse| slot.holders.clone().into_iter().zip(slot.periods.clone());
        // The holder of the gate is the first waiter. Of places it has slot 0, and mostly shows there already.
        let is_vacant = |slot: &String| locks.get(slot).is_none_or(|it| it.holders.is_empty());
        let plain = queue.filter(|_| first_place.as_ref().is_some_and(is_vacant));
        let (holders, periods) = longest_first(slots.clone().chain(plain).flat_map(of_slot));
        let first_waiters =
            |gate: &LockInUse| if first_place.is_some() { 0 } else { gate.holders.len() as u64 };
        let whole = LockInUse {
            name,
            holders,
            periods,
            waiters: queue.map_or(0, |queue| queue.waiters + first_waiters(queue)),
            silent: slots
                .filter(|slot| slot.holders.is_empty())
                .chain(queue)
                .map(|it| it.silent.min(1))
                .sum(),
            permits: Some(*permits),
            part_of: None,
        };
        Some((gate.clone(), whole))
    }

    /// Finds the channels that fit the pattern and are locks. Members of this library follow a channel beside the lock
    /// channel. Those of portalocker have the lock's name in that of their connection.
    fn find_locks(&self, dialogue: &mut Dialogue, pattern: &str) -> Result<Found> {
        let prefix = self.pool.prefix();
        let pattern = prefix.chars().flat_map(|c| ['\\', c]).collect::<String>() + pattern;
        let (command, rule) = match self.target().cluster() {
            Some(_) => ("SHARDCHANNELS", "+pubsub|shardchannels"),
            None => ("CHANNELS", "+pubsub|channels"),
        };
        // The server stands still while it lists channels. So it lists one for each lock, and the pattern is matched here.
        send(dialogue, &["PUBSUB", command, BESIDE_LOCKS]);
        send(dialogue, &["CLIENT", "LIST"]);
        let beside = texts(accepted(dialogue.answer()?, rule)?);
        // Without the right to this list, the locks that only portalocker uses are left out.
        let list = dialogue.answer()?.text().unwrap_or_default();
        // Members of portalocker have no sharded channels, so they are no members in a cluster.
        let is_single = self.target().cluster().is_none();
        let subscribed = list.lines().filter(|line| is_single && !line.contains(" sub=0 "));
        let foreign =
            subscribed.flat_map(connections).filter_map(|(_, name)| channel_of_member(name));
        let own = beside.iter().filter_map(|channel| Names::channel_of(channel.as_bytes()));
        let own = own.filter_map(|channel| std::str::from_utf8(channel).ok());
        let reserved = reserved_channels(dialogue)?;
        let locks: HashSet<_> =
            own.chain(foreign).chain(reserved.iter().map(String::as_str)).collect();
        let fits = |channel: &str| glob::matches(pattern.as_bytes(), channel.as_bytes());
        let fitting = locks.iter().filter(|channel| fits(channel)).map(|it| (*it).to_owned());
        let mut found = Found { fitting: fitting.collect(), semaphores: Vec::new() };
        for size in &locks {
            match SemaphoreNames::of_size(self, size) {
                // Nobody holds anything by it.
                Some((_, LOBBY)) => drop(found.fitting.remove(*size)),
                Some((semaphore, permits)) => {
                    let slots = semaphore.slots(permits).unwrap_or_default();
                    let first = slots.first().filter(|_| semaphore.is_of_places(size, permits));
                    let first_place = first.map(|slot| slot.channel().to_owned());
                    let slots = slots.iter().map(Names::channel).filter(|it| locks.contains(it));
                    let (gate, size) = (semaphore.gate.channel().to_owned(), (*size).to_owned());
                    let (fits, slots) = (fits(&gate), slots.map(str::to_owned).collect());
                    found.semaphores.push(Semaphore {
                        gate,
                        size,
                        slots,
                        permits,
                        fits,
                        first_place,
                    });
                }
                None => {}
            }
        }
        // Of several sizes, the last one stands for the whole.
        found.semaphores.sort_by_key(|semaphore| semaphore.permits);
        Ok(found)
    }

    /// `None` if the lock is not in use any more.
    fn describe(&self, names: &Names, in_line: u64, answers: &Answers) -> Option<LockInUse> {
        let (held, others): (Vec<_>, _) =
            answers.members().partition(|(.., one)| one.state == State::Held);
        let present = held.into_iter().map(|seen| answers.describe(seen, false));
        let all = present.chain(answers.away().map(|seen| answers.describe(seen, true)));
        let (holders, periods) = longest_first(all.map(|member| (member.holder, member.period)));
        let waiters =
            in_line + others.iter().filter(|(.., one)| one.state == State::Waiting).count() as u64;
        let name = self.pool.name_in(names.channel()).to_owned();
        let silent = answers.unknown();
        (!holders.is_empty() || waiters + silent > 0).then_some(LockInUse {
            name,
            holders,
            periods,
            waiters,
            silent,
            permits: None,
            part_of: None,
        })
    }
}

fn longest_first(
    holders: impl Iterator<Item = (Holder, Option<Period>)>,
) -> (Vec<Holder>, Vec<Option<Period>>) {
    let mut holders: Vec<_> = holders.collect();
    holders.sort_by_key(|(holder, _)| holder.since_ms.unwrap_or(u64::MAX));
    holders.into_iter().unzip()
}

/// Counts the line of each lock, and leaves out those whose channels the user may not use. The questions for their pauses
/// share the round trip.
fn count_lines<'a>(
    dialogue: &mut Dialogue,
    locks: &'a [Names],
    with_pauses: bool,
) -> Result<Vec<(&'a Names, u64, Option<Pause>)>> {
    for names in locks {
        let mut commands = Commands::of(names);
        // Nobody follows this channel of the lock.
        commands.publish_as_question(names.token_channel(0), "");
        commands.count_as_question(names.line());
        if with_pauses {
            commands.ask_pause(names);
        }
        dialogue.send(commands);
    }
    let mut allowed = Vec::new();
    for names in locks {
        let (published, line) = (dialogue.answer()?, dialogue.answer()?.pairs());
        let pause = if with_pauses { Pause::of(dialogue.pause_left()?) } else { None };
        if matches!(&published, Said::Refused { words, .. } if rule::is_about_names(words)) {
            continue;
        }
        let waiters = line.into_iter().find_map(|(_, count)| count.text()?.parse().ok());
        allowed.push((names, waiters.unwrap_or(0), pause));
    }
    Ok(allowed)
}

/// The lock channel in the name of a member's connection.
fn channel_of_member(name: &str) -> Option<&str> {
    let with_id = name.rsplit_once("-lock-").filter(|(_, id)| HolderId::parse(id).is_some());
    with_id.map(|(channel, _)| channel).or_else(|| name.strip_suffix("-lock"))
}
