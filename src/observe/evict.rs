//! `Client::evict`: ends the holds of a lock, the periods that its holders have at related locks of
//! a semaphore, and stored pauses.

use std::time::Duration;

use super::answers::Answers;
use super::ask::Observer;
use super::eviction::{ANSWER_WITHIN, Evicted, Eviction};
use super::find::{Found, inner_locks};
use super::holders::{pings_of, snapshot_of};
use super::member::{Holder, Member};
use super::pause::Pauses;
use super::ping::Reach;
use super::snapshot::Snapshot;
use crate::api::Client;
use crate::base::error::{Error, Result, Status};
use crate::base::options::MAX_SPAN;
use crate::protocol::shape::{Role, Shape, slots_under};
use crate::protocol::{Mode, Names};

impl Client {
    /// Evicts the holders of a lock, which takes the lock away from them, and returns those
    /// holders. Each is notified of a loss with the reason `Evicted`, has its grace period before
    /// another client gets the lock, and keeps its other locks. `Ok` means that no hold from before
    /// the call remains, and no hold period ([`hold_at_least`](crate::LockOptions::hold_at_least)).
    /// To evict all holders of a semaphore and end the hold periods of its slots, pass its name
    /// with the number of permits, such as `gpu-permits-4`.
    ///
    /// The call then ends an [extended recovery pause](crate::Pause::is_stored), even though the
    /// holder that the extension protects may still be running. If `name` is a semaphore without
    /// holders, the call does so for all the locks from which the semaphore is built. It does not
    /// end the ordinary recovery pause.
    ///
    /// The call takes longer than `timeout` in two cases: when it has to [reap](Self::reap_silent)
    /// unresponsive holders or waiters, and when a holder can no longer log in. In the second case,
    /// the call disconnects the holder, and keeps other clients out while that holder stops.
    ///
    /// # Errors
    /// * `Invalid`: the name is that of a semaphore with holders. The message names its slots.
    /// * `Denied`: the user may not list or kill connections. No hold has ended.
    /// * `Unsupported`: a holder uses Python's portalocker, which cannot be notified.
    /// * `Unclear`: a holder has not confirmed its eviction within `timeout`, a holder is away, or
    ///   unresponsive holders or waiters remain.
    /// * Any other status says why the server cannot be used.
    pub fn evict(&self, name: &str, timeout: Duration) -> Result<Evicted> {
        let (names, timeout) = (self.names_of(name)?, timeout.min(MAX_SPAN));
        let evicted = self.observe_once(&names, timeout, |observer| {
            observer.warn_of_gaps();
            // A user without the right has to get the error before any holder is disturbed.
            observer.check_right_to_kill()?;
            let plan = self.plan_eviction(observer, &names)?;
            let mut evicted = Evicted::default();
            if plan.may_be_held {
                evicted = observer.end_holds(&names, &plan.companions, timeout)?;
            }
            observer.allow(timeout);
            evicted.ended_pause = observer.end_stored(&plan.pauses)?;
            evicted.pause = plan.pauses.ordinary();
            Ok(evicted)
        })?;
        self.pool.counters().reaped(evicted.reaped as u64);
        Ok(evicted)
    }

    /// Finds out what has to be ended. The name can be that of an ordinary lock, of a semaphore, or
    /// of one of a semaphore's inner locks.
    fn plan_eviction(&self, observer: &mut Observer, names: &Names) -> Result<Plan> {
        let Found { shape, sizes, pause_keys } = observer.find(names)?;
        let mut plan = Plan {
            may_be_held: true,
            companions: Vec::new(),
            pauses: observer.pauses(pause_keys, 0)?,
        };
        if shape != Shape::Lock {
            plan.add_companions(Role::Plain, names);
        }
        if shape.size().is_some() {
            let snapshot = observer.glance(names, shape)?;
            if snapshot.may_hold_slot {
                return Err(self.name_slots(names, shape, &sizes));
            }
            plan.may_be_held = snapshot.silent > 0 || snapshot.members.iter().any(Member::holds);
        } else if let Some((role, whole)) = Role::of(names) {
            plan.add_companions(role, &whole);
            if let Role::Size(shape) = role {
                let inner = inner_locks(&whole, Some(shape)).into_iter().map(|(_, names)| names);
                let plain = shape.holds_plain_with(0).then(|| whole.clone());
                plan.pauses = observer.pauses_of(inner.chain(plain).collect())?;
                // The name is that of a semaphore's size lock, which all holders of a permit hold
                // as readers. During a new master's pause, these readers may all still be waiting
                // for a permit, and waiters must not be evicted. So evict then only if a slot may
                // be held, or if the lock has a writer: that shows an ordinary lock that is just
                // named like a size lock.
                let is_writer = |one: &Member| one.holder.mode == Some(Mode::Exclusive);
                plan.may_be_held = plan.pauses.longest().is_none()
                    || observer.glance(&whole, shape)?.may_hold_slot
                    || observer.glance(names, Shape::Lock)?.members.iter().any(is_writer);
            }
        }
        Ok(plan)
    }

    /// The error for evicting a semaphore by its own name, with the names to use instead. The lock
    /// with that name is only the gate, at which waiters queue.
    fn name_slots(&self, plain: &Names, shape: Shape, sizes: &[Shape]) -> Error {
        let quoted = |role: Role| format!("{:?}", self.pool.name_in(&role.channel_under(plain)));
        let (first, last) = (quoted(Role::Slot(0)), quoted(Role::Slot(shape.slots() - 1)));
        let slots = match shape.slots() {
            1 => first,
            2 => format!("{first} or {last}"),
            _ => format!("{first} to {last}"),
        };
        let all = match sizes {
            [size @ Shape::Semaphore(_)] => {
                format!(", or all holders as {}", quoted(Role::Size(*size)))
            }
            _ => String::new(),
        };
        let text = format!("{} is a semaphore: evict a slot, {slots}{all}", quoted(Role::Plain));
        Error::new(Status::Invalid, text)
    }
}

/// What an eviction has to end.
struct Plan {
    /// Whether the named lock may have a holder or a period. If not, only the stored pauses are
    /// ended.
    may_be_held: bool,
    companions: Vec<Companion>,
    pauses: Pauses,
}

/// Another lock that the evicted holders may hold, such as a slot of their semaphore. They release
/// it themselves, but a period outlasts a release. So the eviction has to end their period at this
/// lock too, or the lock would stay taken.
struct Companion {
    names: Names,
    /// Whether to end this lock's period whoever has begun it, and not only if that was one of the
    /// evicted holders. This is set for a semaphore's slots when the eviction is aimed at its size
    /// lock, and so at all holders. They hold the size lock as readers, and readers share one
    /// period, so the size lock does not name every holder that has left a period at a slot.
    is_for_all: bool,
}

impl Plan {
    fn add_companions(&mut self, role: Role, whole: &Names) {
        for other in role.companions() {
            let is_for_all = matches!((role, other), (Role::Size(_), Role::Slot(_)));
            self.companions.extend(other.under(whole).map(|names| Companion { names, is_for_all }));
        }
    }
}

impl Observer<'_> {
    /// Takes a snapshot with a single ping.
    fn glance(&mut self, plain: &Names, shape: Shape) -> Result<Snapshot> {
        let slots = slots_under(plain, shape.slots()).map_err(Error::invalid)?;
        snapshot_of(shape, &self.ping_all(&pings_of(plain, &slots), ANSWER_WITHIN)?)
    }

    fn end_holds(
        &mut self,
        names: &Names,
        companions: &[Companion],
        timeout: Duration,
    ) -> Result<Evicted> {
        // Read the periods before the eviction. Periods that begin later belong to the next
        // holders, and have to stay.
        let locks = [names].into_iter().chain(companions.iter().map(|one| &one.names));
        let counts = Vec::from_iter(locks.map(|names| (names, Reach::Server)));
        let before = self.ping_all(&counts, Duration::ZERO)?;
        before.iter().try_for_each(Answers::check_entries)?;
        let mut outcome = Eviction::begin(self, names, timeout).run(|_| true);
        let named = match &outcome {
            Ok(evicted) => evicted.holders.clone(),
            // The eviction is incomplete, but has ended the periods of the named lock. End the same
            // holders' periods at their other locks too. A later call could not find these holders,
            // because their periods at the named lock are gone.
            Err(error) if error.status() == Status::Unclear => before[0].period_holders().collect(),
            Err(_) => return outcome,
        };
        let is_named = |one: &Holder| named.iter().any(|other| one.may_be(other));
        for (companion, answers) in companions.iter().zip(&before[1..]) {
            let Some(holder) =
                answers.period_holders().find(|one| companion.is_for_all || is_named(one))
            else {
                continue;
            };
            // End the period only if it is still the same one. It may have run out while silent
            // members were reaped, and the next holder may have begun another.
            let lasts = |now: &Answers| {
                now.period_holders()
                    .any(|one| (&one.id, one.since_ms) == (&holder.id, holder.since_ms))
            };
            // The holder also has a period at this related lock of the semaphore, so evict it there
            // too. Removing the period from the server is not enough: the former holder stays
            // subscribed to the lock channel until the period ends.
            self.allow(timeout);
            let Evicted { holders, reaped, .. } =
                match Eviction::begin(self, &companion.names, timeout).run(lasts) {
                    Ok(ended) => ended,
                    failure => return outcome.and(failure),
                };
            if let Ok(evicted) = &mut outcome {
                evicted.holders.extend(
                    holders.into_iter().filter(|one| companion.is_for_all && !is_named(one)),
                );
                evicted.reaped += reaped;
            }
        }
        outcome
    }
}
