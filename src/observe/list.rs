//! The list of all locks that are in use.

use std::collections::BTreeMap;
use std::time::Duration;

use super::answers::Answers;
use super::ask::{AT_ONCE, Observer, accepted, count_in};
use super::catalog::{Catalog, lock_channels};
use super::gaps::Gap;
use super::holders::ASK_AGAIN;
use super::member::{Holder, Member};
use super::pause::Pause;
use super::period::Period;
use super::ping::Reach;
use super::snapshot::Snapshot;
use crate::api::Client;
use crate::base::error::{Error, Result, Status};
use crate::base::glob;
use crate::base::options::{MAX_SPAN, check_length};
use crate::protocol::shape::{Role, Shape, slots_under};
use crate::protocol::{Mode, Names, State};
use crate::redis::resp::rule;

/// How long members have to answer the second and last ping.
const LAST_CHANCE: Duration = Duration::from_secs(1);

/// A lock or a semaphore that has a holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockInUse {
    /// Its name, without the prefix of the client.
    pub name: String,
    /// Its holders, starting with the one that has held it longest.
    pub holders: Vec<Holder>,
    /// For each of the holders, the hold period that it has started.
    pub periods: Vec<Option<Period>>,
    /// For each of the holders, whether it is [away](Member::away).
    pub away: Vec<bool>,
    /// If it is a semaphore, the holders of an ordinary lock with the same name. They have no
    /// permit.
    pub lock_holders: Vec<Member>,
    /// How many clients wait for it.
    pub waiters: u64,
    /// How many of its holders and waiters are unresponsive (silent). Each of them may hold the
    /// lock.
    pub silent: u64,
    /// How many permits it has, if it is a semaphore. Each holder then has one of them.
    pub permits: Option<u32>,
    /// The name of the semaphore, if this is one of the locks from which a semaphore is built.
    pub part_of: Option<String>,
}

impl LockInUse {
    /// Returns the holders, each with its hold period and whether it is away. The other fields of
    /// [`Member`] are not set.
    pub fn members(&self) -> impl Iterator<Item = Member> {
        let all = self.holders.iter().zip(&self.periods).zip(&self.away);
        all.map(|((holder, period), away)| Member {
            period: *period,
            away: *away,
            ..holder.clone().into()
        })
    }

    fn new(name: &str, shape: Shape, snapshot: Snapshot, in_line: u64) -> Self {
        let waiters =
            snapshot.members.iter().filter(|one| one.holder.state == State::Waiting).count();
        let permits = shape.size().map(|_| shape.slots());
        let held = snapshot.members.into_iter().filter(Member::holds);
        let (mut holders, lock_holders): (Vec<_>, _) =
            held.partition(|one| permits.is_none() || one.slot.is_some());
        holders.sort_by_key(|member| member.holder.since_ms.unwrap_or(u64::MAX));
        Self {
            name: name.to_owned(),
            periods: holders.iter().map(|member| member.period).collect(),
            away: holders.iter().map(|member| member.away).collect(),
            holders: holders.into_iter().map(|member| member.holder).collect(),
            lock_holders,
            waiters: in_line + waiters as u64,
            silent: snapshot.silent,
            permits,
            part_of: None,
        }
    }

    fn is_used(&self) -> bool {
        self.holders.len() + self.lock_holders.len() > 0 || self.waiters + self.silent > 0
    }
}

/// What is known of an ordinary lock.
#[derive(Default)]
struct AskedLock {
    answers: Answers,
    /// How many waiters are in the line. They are counted but not pinged.
    in_line: u64,
    pause: Option<Pause>,
}

/// The inner locks that were found under one name, each with its channel: the slots, and the locks
/// whose names announce the number of slots ("size locks").
#[derive(Default)]
struct InnerLocks {
    sizes: Vec<(Shape, String)>,
    slots: BTreeMap<u32, String>,
}

impl InnerLocks {
    /// Finds out whether the name `plain` stands for a lock, a semaphore, or a job whose
    /// concurrency is limited. Channel names alone do not prove that, because an ordinary lock can
    /// be named like a size lock or a slot. So the holders are checked too: a real size lock is
    /// never held by a writer, and slot 0 of such a job has the same holder as the lock `plain`.
    fn shape(&self, plain: &str, asked: &BTreeMap<String, AskedLock>) -> Shape {
        let holder = |channel: &str| Some(asked.get(channel)?.answers.first_holder()?.1.holder);
        let is_read =
            |channel: &str| holder(channel).is_none_or(|one| one.mode != Some(Mode::Exclusive));
        let sizes = self.sizes.iter().filter(|(_, channel)| is_read(channel));
        let of_first_place = self.slots.get(&0).and_then(|slot| holder(slot)).zip(holder(plain));
        let is_place = of_first_place.is_some_and(|(one, other)| one.may_be(&other));
        Shape::in_use(
            Shape::greatest(sizes.map(|(shape, _)| *shape)),
            u32::from(is_place),
            is_place,
        )
    }

    /// Whether the semaphore has holders, as their shared size lock shows, and they may have taken
    /// other slots since the channels were listed. A listed slot that is free shows that. All slots
    /// have to be asked then.
    fn has_moved(&self, asked: &BTreeMap<String, AskedLock>) -> bool {
        let of = |channel| asked.get(channel).map(|lock| &lock.answers);
        let is_free = |slot: &Answers| slot.first_holder().is_none() && slot.silent() == 0;
        self.sizes.iter().filter_map(|(_, size)| of(size)).any(|size| size.channel.asked > 0)
            && (self.slots.is_empty() || self.slots.values().filter_map(of).any(is_free))
    }

    fn channels(&self, shape: Shape) -> impl Iterator<Item = &String> {
        let sizes = self.sizes.iter().filter(move |(size, _)| size.slots() <= shape.slots());
        self.slots.range(..shape.slots()).map(|(_, slot)| slot).chain(sizes.map(|(_, size)| size))
    }
}

/// The locks in use.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Listing {
    /// The locks, in the order of their names.
    pub locks: Vec<LockInUse>,
    /// Whether the list may be incomplete, because a database has too many keys to search (more
    /// than about 100,000). Locks that stay taken only through a hold period or a reservation can
    /// then be missing. A pattern without wildcards needs no search.
    pub is_truncated: bool,
    /// For the command: the pauses by name.
    #[doc(hidden)]
    pub pauses: BTreeMap<String, Pause>,
}

impl Client {
    /// Returns the locks in use whose names match the pattern, sorted by name. In a cluster, the
    /// call asks all masters. The pattern is a Redis glob pattern, with `*`, `?`, `[a-z]` and `\`.
    /// Locks outside the client's prefix, or outside the channels that the Redis user may access,
    /// are left out. The call sends nothing to other programs' channels, and changes nothing on the
    /// server.
    ///
    /// A semaphore is listed under its own name, in addition to the locks from which it is built.
    /// `timeout` limits each wait for a server, so a long list can take longer.
    ///
    /// # Errors
    /// * `Invalid`: the pattern is empty, or longer than [`MAX_TEXT_BYTES`](crate::MAX_TEXT_BYTES).
    /// * `Denied`: the user may not list channels.
    /// * `Server`: a server cannot show hold periods and reservations at the moment, for example
    ///   because it is loading its data.
    /// * Any other status says why a server cannot be used.
    pub fn list(&self, pattern: &str, timeout: Duration) -> Result<Vec<LockInUse>> {
        Ok(self.listing(pattern, timeout)?.locks)
    }

    /// Like [`list`](Self::list), and also says whether the list was cut short.
    ///
    /// # Errors
    /// Those of `list`.
    pub fn listing(&self, pattern: &str, timeout: Duration) -> Result<Listing> {
        self.list_all(pattern, timeout, false)
    }

    pub(super) fn list_all(
        &self,
        pattern: &str,
        timeout: Duration,
        with_pauses: bool,
    ) -> Result<Listing> {
        self.check_process()?;
        if pattern.is_empty() {
            return Err(Error::new(Status::Invalid, "the pattern is empty; * matches all locks"));
        }
        check_length("the pattern", pattern)?;
        let timeout = timeout.min(MAX_SPAN);
        let list = |observer: &mut Observer| self.list_at(observer, pattern, timeout, with_pauses);
        let mut all = Listing::default();
        let mut denied = None;
        for master in self.find_masters()? {
            let (of_master, denied_there) = self.observe_all(&master, timeout, list)?;
            all.locks.extend(of_master.locks);
            all.pauses.extend(of_master.pauses);
            all.is_truncated |= of_master.is_truncated;
            denied = denied.or(denied_there);
        }
        // Other applications may share the server, and a user who sees some locks expects no more.
        if let Some(names) = denied.filter(|_| pattern != "*" || all.locks.is_empty()) {
            Gap::Channels(names).warn();
        }
        all.locks.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(all)
    }

    /// Returns the locks of one master, and one that is left out because its channels are denied.
    fn list_at(
        &self,
        observer: &mut Observer,
        pattern: &str,
        timeout: Duration,
        with_pauses: bool,
    ) -> Result<(Listing, Option<Names>)> {
        observer.warn_of_gaps();
        let prefix = self.pool.prefix();
        let fits = |channel: &str| {
            glob::matches(pattern.as_bytes(), self.pool.name_in(channel).as_bytes())
        };
        let (mut wanted, mut wholes) = (Vec::new(), BTreeMap::<String, InnerLocks>::new());
        let exact = glob::only_match(pattern).and_then(|name| self.names_of(&name).ok());
        let Catalog { channels, is_truncated } =
            lock_channels(observer, self.target().cluster().is_some(), exact, timeout)?;
        for channel in channels {
            let Some(Ok(names)) = channel.strip_prefix(prefix).map(|name| self.names_of(name))
            else {
                continue;
            };
            let mut is_wanted = fits(&channel);
            if let Some((role, whole)) =
                Role::of(&names).filter(|(_, whole)| whole.channel().len() > prefix.len())
            {
                let inner = wholes.entry(whole.channel().to_owned()).or_default();
                match role {
                    Role::Size(shape) => inner.sizes.push((shape, channel)),
                    Role::Slot(slot) => _ = inner.slots.insert(slot, channel),
                    Role::Plain | Role::Lobby => continue,
                }
                is_wanted |= fits(whole.channel());
            }
            if is_wanted {
                wanted.push(names);
            }
        }
        let mut asked = observer.ask_all(&wanted, timeout, with_pauses)?;
        let denied = wanted.drain(..).find(|names| !asked.contains_key(names.channel()));
        for (plain, inner) in wholes.iter_mut().filter(|(plain, _)| fits(plain)) {
            if inner.has_moved(&asked) {
                let (names, shape) =
                    (self.names_of(self.pool.name_in(plain))?, inner.shape(plain, &asked));
                let slots = slots_under(&names, shape.slots()).unwrap_or_default();
                inner.slots.extend((0..).zip(slots.iter().map(|slot| slot.channel().to_owned())));
                wanted.extend(slots);
            }
        }
        asked.extend(observer.ask_all(&wanted, timeout, with_pauses)?);
        Ok((Listing { is_truncated, ..self.join(&asked, &wholes, fits)? }, denied))
    }

    /// Combines the answers into one item for each ordinary lock and each semaphore whose channel
    /// `fits` accepts.
    fn join(
        &self,
        asked: &BTreeMap<String, AskedLock>,
        wholes: &BTreeMap<String, InnerLocks>,
        fits: impl Fn(&str) -> bool,
    ) -> Result<Listing> {
        let (mut locks, mut pauses) = (BTreeMap::new(), BTreeMap::new());
        let unused = AskedLock::default();
        let of = |channel: &String| asked.get(channel).unwrap_or(&unused);
        let entry = |channel: &String, shape, slots: &[(u32, &Answers)]| -> Result<_> {
            let snapshot = Snapshot::new(shape, &of(channel).answers, slots)?;
            Ok(LockInUse::new(self.pool.name_in(channel), shape, snapshot, of(channel).in_line))
        };
        for (channel, lock) in asked.iter().filter(|(channel, _)| fits(channel)) {
            locks.insert(channel, entry(channel, Shape::Lock, &[])?);
            pauses.insert(channel, lock.pause);
        }
        for (plain, inner) in wholes {
            let shape = inner.shape(plain, asked);
            for channel in inner.channels(shape) {
                locks
                    .entry(channel)
                    .and_modify(|part| part.part_of = Some(self.pool.name_in(plain).to_owned()));
            }
            if !fits(plain) || shape == Shape::Lock {
                continue;
            }
            let slots = inner
                .slots
                .range(..shape.slots())
                .map(|(slot, channel)| (*slot, &of(channel).answers));
            let whole = entry(plain, shape, &Vec::from_iter(slots))?;
            for channel in inner.channels(shape) {
                pauses.remove(channel);
                if !whole.is_used() {
                    // Hide the inner locks of a semaphore that nobody uses. The lock that its
                    // holders share as readers can still have a period after all slots are free,
                    // but that period blocks no permit.
                    locks.remove(channel);
                }
            }
            let all = inner.channels(shape).chain([plain]).filter_map(|channel| of(channel).pause);
            pauses.insert(plain, Pause::of_all(all));
            locks.insert(plain, whole);
        }
        let named = |(channel, pause): (&String, Option<Pause>)| {
            Some((self.pool.name_in(channel).to_owned(), pause?))
        };
        Ok(Listing {
            locks: locks.into_values().filter(LockInUse::is_used).collect(),
            pauses: pauses.into_iter().filter_map(named).collect(),
            is_truncated: false,
        })
    }
}

impl Observer<'_> {
    /// Pings the locks, and those with silent members once more: a member that was just leaving
    /// never answers.
    fn ask_all(
        &mut self,
        locks: &[Names],
        timeout: Duration,
        with_pauses: bool,
    ) -> Result<BTreeMap<String, AskedLock>> {
        let mut all = Vec::new();
        for batch in locks.chunks(AT_ONCE) {
            self.allow(timeout);
            all.extend(self.count_lines(batch, with_pauses)?);
        }
        if let Some((names, _)) = all.first() {
            self.server.observe(names);
        }
        for patience in [ASK_AGAIN, LAST_CHANCE] {
            let open = all.iter_mut().filter(|(_, lock)| !lock.answers.is_complete());
            let (pings, open): (Vec<_>, Vec<_>) =
                open.map(|(names, lock)| ((*names, Reach::Channel), lock)).unzip();
            self.allow(timeout);
            for (lock, answers) in
                open.into_iter().zip(self.ping_all(&pings, patience.min(timeout / 2))?)
            {
                lock.answers = answers;
            }
        }
        Ok(all.into_iter().map(|(names, lock)| (names.channel().to_owned(), lock)).collect())
    }

    /// Counts the waiters in each lock's line, and leaves out the locks whose channels the user may
    /// not use. With `with_pauses`, also asks for each lock's pause in the same round trip.
    fn count_lines<'a>(
        &mut self,
        locks: &'a [Names],
        with_pauses: bool,
    ) -> Result<Vec<(&'a Names, AskedLock)>> {
        for names in locks {
            self.ask_if_allowed(names);
            self.send(names, |commands| {
                commands.count_as_question(names.line());
                if with_pauses {
                    commands.ask_pause(names);
                }
            });
        }
        let mut allowed = Vec::new();
        for names in locks {
            let is_allowed = self.is_allowed()?;
            let line = self.reply()?;
            let pause = if with_pauses { Pause::of(self.pause_left()?) } else { None };
            if is_allowed {
                let rule = rule::in_topology(rule::COUNT, names.slot().is_some());
                let in_line = count_in(accepted(line, rule)?).unwrap_or(0);
                allowed.push((names, AskedLock { answers: Answers::default(), in_line, pause }));
            }
        }
        Ok(allowed)
    }
}
