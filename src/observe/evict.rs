//! Ends the holds under a name: at the lock itself, at the other locks of the same holds, and their stored pauses.

use std::time::Duration;

use super::answers::Answers;
use super::ask::{Observer, accepted};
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
use crate::redis::resp::rule;

impl Client {
    /// Ends the holds of a lock, and returns their holders. Each is told of a loss with the reason `Evicted`, and has
    /// its grace before the next grant. Its other locks stay. `Ok` means that no hold from before the call is left,
    /// and no period of [`hold_at_least`](crate::LockOptions::hold_at_least). The name for all holders of a semaphore
    /// also ends the periods of its slots.
    ///
    /// Then it ends a [stored pause](crate::Pause::is_stored), although the holder for which that was stored may still run. For a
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
        let (names, timeout) = (self.names_of(name)?, timeout.min(MAX_SPAN));
        let evicted = self.observe_once(&names, timeout, |observer| {
            // No connection has this id. So a user without the right learns it before any holder is asked.
            observer.ask(&["CLIENT", "KILL", "ID", &i64::MAX.to_string()]);
            accepted(observer.reply()?, rule::KILL)?;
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

    /// Finds out what the name stands for: a whole, or one of its inner locks.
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
                // In a pause, waiters for a permit read the size too. A writer shows a plain lock that only has such a name.
                let is_writer = |one: &Member| one.holder.mode == Some(Mode::Exclusive);
                plan.may_be_held = plan.pauses.longest().is_none()
                    || observer.glance(&whole, shape)?.may_hold_slot
                    || observer.glance(names, Shape::Lock)?.members.iter().any(is_writer);
            }
        }
        Ok(plan)
    }

    /// The error for the bare name of a semaphore. Its lock is only the queue.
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
    /// Whether the named lock may have more than waiters.
    may_be_held: bool,
    companions: Vec<Companion>,
    pauses: Pauses,
}

/// Another lock of the same holds. A holder that is told lets go of it, but its period would stay.
struct Companion {
    names: Names,
    /// Whether its period ends whoever has begun it. Readers share one period, so a size does not name all its holders.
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
        // The periods are read first: later ones belong to the next holders.
        let locks = [names].into_iter().chain(companions.iter().map(|one| &one.names));
        let counts = Vec::from_iter(locks.map(|names| (names, Reach::Server)));
        let before = self.ping_all(&counts, Duration::ZERO)?;
        before.iter().try_for_each(Answers::check_entries)?;
        let mut outcome = Eviction::begin(self, names, timeout).run(|_| true);
        let named = match &outcome {
            Ok(evicted) => evicted.holders.clone(),
            // Its periods have ended all the same, and no later call could tell that the others belong to them.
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
            // The period may have run out during a reap, and the next holder may have begun.
            let lasts = |now: &Answers| {
                now.period_holders()
                    .any(|one| (&one.id, one.since_ms) == (&holder.id, holder.since_ms))
            };
            // It is not enough to remove the entry: a lock that lingers also stays subscribed.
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
