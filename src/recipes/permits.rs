//! A semaphore as an observer sees it: who holds its permits, and who waits.

use std::time::Duration;

use super::pauses::Signs;
use super::question::{accepted, ask_followed, followed, send};
use super::semaphore_names::{MAX_PERMITS, SemaphoreNames, check_number};
use super::survey::{Answers, count_all, ping_all};
use crate::api::{Client, Holder, Member, Pause, holders};
use crate::base::error::{Error, Result, Status};
use crate::protocol::{Mode, Names, State};
use crate::resp::{Dialogue, Said};

/// How long holders have for the first ping. The time doubles with each further one.
const PATIENCE: Duration = Duration::from_millis(250);

/// The result of [`permits`](Client::permits).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Permits {
    /// How many permits the semaphore has. Only its holders know that, so it is `None` without one. If they differ, it is
    /// the greatest number.
    pub total: Option<u32>,
    /// The holders in the order of their [slots](Member::slot), and then the waiters in theirs.
    pub members: Vec<Member>,
    /// The pause of a new master, as [`pause`](Client::pause) returns it.
    pub pause: Option<Pause>,
}

impl Permits {
    /// Returns how many permits are held.
    pub fn in_use(&self) -> usize {
        self.members.iter().filter(|member| member.slot.is_some()).count()
    }
}

impl Client {
    /// Returns who holds the permits of a semaphore, and who waits for one. If none is held, the members are those of
    /// the plain lock with this name. So the call also suits a name whose kind is not known. Changes nothing.
    ///
    /// # Errors
    /// As [`holders`](Self::holders).
    pub fn permits(&self, name: &str, timeout: Duration) -> Result<Permits> {
        let semaphore = SemaphoreNames::new(self, name)?;
        self.converse(semaphore.gate.slot(), timeout, |dialogue| {
            dialogue.observe(&semaphore.gate);
            let (in_use, signs) = in_use(dialogue, &semaphore)?;
            let Some(InUse { total, slots, is_of_places, .. }) = in_use else {
                let pause = signs.follow(dialogue, &semaphore, 0)?.longest();
                let members = holders::members(dialogue, &semaphore.gate)?;
                return Ok(Permits { total: None, members, pause });
            };
            let mut members = holders_of(dialogue, &slots)?;
            let pause = signs.follow(dialogue, &semaphore, members.len())?.longest();
            let queue = holders::members(dialogue, &semaphore.gate)?;
            match is_of_places {
                true => add_lock(&mut members, queue),
                false => members.extend(queue.into_iter().map(waiting)),
            }
            Ok(Permits { total, members, pause })
        })
    }

    /// Returns who holds the first so many [places](Self::places) with this name, in the order of their slots. It costs the
    /// server much less than [`permits`](Self::permits). Changes nothing. The client keeps the connection for the next call,
    /// and up to `pool_size` of them after concurrent calls.
    ///
    /// # Errors
    /// As [`holders`](Self::holders).
    pub fn holders_of_places(
        &self,
        name: &str,
        places: u32,
        timeout: Duration,
    ) -> Result<Vec<Member>> {
        let semaphore = SemaphoreNames::new(self, name)?;
        check_number(places)?;
        let mut locks = semaphore.slots(places)?;
        locks.push(semaphore.gate.clone());
        self.converse_keeping(
            Some(&self.pool.kept_dialogues),
            semaphore.gate.slot(),
            timeout,
            |dialogue| {
                dialogue.observe(&semaphore.gate);
                // A question that is repeated is mostly about periods. A new connection has no time to spare for that guess.
                let counted =
                    dialogue.is_logged_in().then(|| count_all(dialogue, &locks)).transpose()?;
                let mut members = match counted.filter(|all| all.iter().all(Answers::is_complete)) {
                    Some(all) => holders_in(&all)?,
                    None => holders_of(dialogue, &locks)?,
                };
                let of_lock = members.pop_if(|member| member.slot == Some(places));
                add_lock(&mut members, of_lock);
                Ok(members)
            },
        )
    }
}

/// A semaphore that has holders, or waiters in a pause.
pub(super) struct InUse {
    /// `None` if slots are only reserved or waited for, and nothing says of how many.
    pub(super) total: Option<u32>,
    /// The lock that all holders read, if there is one.
    pub(super) size: Option<Names>,
    /// Whether the gate belongs to slot 0.
    pub(super) is_of_places: bool,
    /// The slots up to the last one that may be held.
    pub(super) slots: Vec<Names>,
}

/// Finds out whether the name is that of a semaphore with holders. The questions for a pause share its first round trip.
pub(super) fn in_use(
    dialogue: &mut Dialogue,
    semaphore: &SemaphoreNames,
) -> Result<(Option<InUse>, Signs)> {
    Signs::ask(dialogue, semaphore);
    // Otherwise no semaphore can have this name.
    let (Ok(sizes), Ok(mut slots)) = (semaphore.all_sizes(), semaphore.slots(MAX_PERMITS)) else {
        return Ok((None, Signs::read(dialogue)?));
    };
    ask_followed(dialogue, &sizes);
    let signs = Signs::read(dialogue)?;
    let read = followed(dialogue)?;
    let mut size = read.iter().rposition(|is_read| *is_read);
    let mut are_alike = read.iter().filter(|is_read| **is_read).count() <= 1;
    let mut last_slot = size.map(|at| at / 2);
    // Holders that are away may have more permits than those that are there.
    let seen = last_slot.map_or(0, |last| last + 1);
    if seen < slots.len() && is_reserved(dialogue, &sizes[seen * 2..], &slots[seen..])? {
        let mut reserved = |locks: &[Names], from: usize| -> Result<Vec<usize>> {
            let all = ping_all(dialogue, &Vec::from_iter(&locks[from..]), Duration::ZERO)?;
            all.iter().try_for_each(Answers::check_entries)?;
            let found = (from..).zip(&all).filter(|(_, one)| one.reserved().next().is_some());
            Ok(found.map(|(at, _)| at).collect())
        };
        let greater = reserved(&sizes, seen * 2)?;
        are_alike &= greater.len() + usize::from(size.is_some()) <= 1;
        size = greater.last().copied().or(size);
        last_slot = size.map(|at| at / 2).max(reserved(&slots, seen)?.pop());
        // The gate of a semaphore has no entries. So this is a job with one place, which counts as the plain lock.
        let gate = std::slice::from_ref(&semaphore.gate);
        if (size, last_slot) == (None, Some(0)) && is_reserved(dialogue, &[], gate)? {
            return Ok((None, signs));
        }
    }
    // In a pause only the slots show that the holder of the gate waits for a permit.
    if last_slot.is_none() && signs.may_pause(0) {
        ask_followed(dialogue, &slots);
        last_slot = followed(dialogue)?.iter().rposition(|is_wanted| *is_wanted);
    }
    let in_use = last_slot.map(|last| {
        slots.truncate(last + 1);
        let (total, is_of_places) =
            (size.map(|at| at as u32 / 2 + 1), size.is_some_and(|at| at % 2 == 1));
        let size = size.filter(|_| are_alike && !is_of_places).map(|at| sizes[at].clone());
        InUse { total, size, is_of_places, slots }
    });
    Ok((in_use, signs))
}

/// Whether a holder that is away has one of these locks. A user who may not ask cannot see such holders.
fn is_reserved(dialogue: &mut Dialogue, sizes: &[Names], slots: &[Names]) -> Result<bool> {
    let sizes = sizes.iter().map(|size| size.reservation_key(Mode::Shared).to_string());
    let slots = slots.iter().map(|slot| slot.reservation_key(Mode::Exclusive).to_string());
    let keys: Vec<_> = sizes.chain(slots).collect();
    let words = ["EXISTS"].into_iter().chain(keys.iter().map(String::as_str));
    send(dialogue, &Vec::from_iter(words));
    match accepted(dialogue.answer()?, "+exists") {
        Err(error) if matches!(error.status(), Status::Denied | Status::Unsupported) => Ok(false),
        said => Ok(matches!(said?, Said::Number(1..))),
    }
}

/// Pings the slots until the holder of each is known.
fn holders_of(dialogue: &mut Dialogue, slots: &[Names]) -> Result<Vec<Member>> {
    let mut patience = PATIENCE;
    loop {
        let all = ping_all(dialogue, &Vec::from_iter(slots), patience)?;
        let holders = holders_in(&all)?;
        let is_unclear = |one: &Answers| one.unknown() > 0 && one.holders().next().is_none();
        let Some(slot) = all.iter().position(is_unclear) else {
            return Ok(holders);
        };
        if dialogue.time_left() <= patience {
            let text = format!("a client of slot {slot} does not answer, and may hold a permit");
            return Err(Error::new(Status::Unclear, text));
        }
        patience *= 2;
    }
}

fn holders_in(slots: &[Answers]) -> Result<Vec<Member>> {
    slots.iter().try_for_each(Answers::check_holders)?;
    Ok((0..).zip(slots).filter_map(|(slot, one)| holder_of(slot, one)).collect())
}

fn holder_of(slot: u32, answers: &Answers) -> Option<Member> {
    let member = |seen, away| Member { slot: Some(slot), ..answers.describe(seen, away) };
    let present = answers.holders().next().map(|seen| member(seen, false));
    present.or_else(|| answers.away().next().map(|seen| member(seen, true)))
}

/// Adds the members of the plain lock to the holders of places. Its holder has slot 0, and mostly shows there already.
fn add_lock(members: &mut Vec<Member>, of_lock: impl IntoIterator<Item = Member>) {
    for member in of_lock {
        if member.holder.state != State::Held {
            members.push(member);
        } else if members.first().is_none_or(|first| first.slot != Some(0)) {
            members.insert(0, Member { slot: Some(0), ..member });
        }
    }
}

/// The holder of the gate is the first waiter for a permit.
fn waiting(member: Member) -> Member {
    let state = match member.holder.state {
        State::Held => State::Waiting,
        state => state,
    };
    Member { holder: Holder { state, mode: None, ..member.holder }, ..member }
}
