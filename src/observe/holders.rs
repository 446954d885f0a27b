//! The client's methods that ask who holds one name, and who waits for it.

use std::time::Duration;

use super::answers::Answers;
use super::ask::Observer;
use super::find::{Found, inner_locks};
use super::member::{Holder, Member};
use super::pause::Pause;
use super::ping::Reach;
use super::snapshot::Snapshot;
use crate::api::Client;
use crate::base::error::{Error, Result, Status};
use crate::base::options::check_permits;
use crate::protocol::Names;
use crate::protocol::shape::{Shape, slots_under};

/// How long to wait for an answer before the second ping. The time doubles with each ping, because
/// the answers of many members, or over a long distance, take time.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(250);

/// The result of [`permits`](Client::permits).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Permits {
    /// How many permits the semaphore has. Only its holders know that, so this is `None` if there
    /// is no holder. If the holders use different numbers, it is the greatest of them.
    pub total: Option<u32>,
    /// The holders and waiters. The permit holders come first, in the order of their
    /// [slots](Member::slot), then the holders of an ordinary lock with the same name, and then the
    /// waiters in queue order.
    pub members: Vec<Member>,
    /// The recovery pause, as [`pause`](Client::pause) returns it.
    pub pause: Option<Pause>,
}

impl Permits {
    /// Returns how many permits are held.
    pub fn in_use(&self) -> usize {
        self.members.iter().filter(|member| member.slot.is_some()).count()
    }
}

/// Who holds a name and who waits for it, as far as the clients have answered.
#[derive(Clone, Debug)]
pub struct View {
    /// What the name stands for.
    pub shape: Shape,
    /// The members that have answered, or have an entry on the server.
    pub known: Permits,
    /// The error with the status `Unclear`, if some clients have not answered.
    pub unclear: Option<Error>,
}

impl View {
    /// Returns the members, if all have answered.
    pub fn complete(self) -> Result<Permits> {
        self.unclear.map_or(Ok(self.known), Err)
    }
}

impl Client {
    /// Returns the holders of a lock, followed by its waiters in queue order. The call changes
    /// nothing on the server. The client keeps the connection for the next query, and keeps up to
    /// `pool_size` such connections after concurrent calls.
    ///
    /// If several acquires on one shared connection want the lock, those that wait behind the first
    /// are left out.
    ///
    /// # Errors
    /// * `Unclear`: some holders or waiters do not answer within `timeout`, so the lock may be
    ///   held.
    /// * `Server`: no holder answers, and the server cannot show hold periods and reservations at
    ///   the moment, for example because it is loading its data.
    /// * Any other status says why the server cannot be used.
    pub fn holders(&self, name: &str, timeout: Duration) -> Result<Vec<Holder>> {
        Ok(self.members(name, timeout)?.into_iter().map(|member| member.holder).collect())
    }

    /// Like [`holders`](Self::holders), but returns each holder and waiter as a [`Member`], which
    /// adds its database and its hold period.
    ///
    /// # Errors
    /// As [`holders`](Self::holders).
    pub fn members(&self, name: &str, timeout: Duration) -> Result<Vec<Member>> {
        let plain = self.names_of(name)?;
        let ask = |observer: &mut Observer| observer.warn_of_gaps().snapshot(&plain, Shape::Lock);
        self.observe(&plain, timeout, ask)?.complete()
    }

    /// Returns who holds the permits of a semaphore, and who waits for one. If no permit is held,
    /// the call returns the holders and waiters of the ordinary lock with this name, so you can
    /// also use it without knowing whether a name belongs to a lock or a semaphore. It changes
    /// nothing on the server.
    ///
    /// # Errors
    /// As [`holders`](Self::holders).
    pub fn permits(&self, name: &str, timeout: Duration) -> Result<Permits> {
        self.view_with_warnings(name, None, timeout)?.complete()
    }

    /// Like [`permits`](Self::permits), but returns the known members even if some clients do not
    /// answer. With a `shape` it skips the search for the name's shape.
    pub(super) fn view_with_warnings(
        &self,
        name: &str,
        shape: Option<Shape>,
        timeout: Duration,
    ) -> Result<View> {
        let plain = self.names_of(name)?;
        self.observe(&plain, timeout, |observer| observer.warn_of_gaps().view(&plain, shape))
    }

    /// For the doctor: like [`view_with_warnings`](Self::view_with_warnings), without warnings.
    pub(crate) fn view_quietly(&self, name: &str, timeout: Duration) -> Result<View> {
        let plain = self.names_of(name)?;
        self.observe(&plain, timeout, |observer| observer.view(&plain, None))
    }

    /// Returns who holds the first `places` [places](Self::places) with this name, in the order of
    /// their slots. It costs the server much less than [`permits`](Self::permits). Changes nothing.
    ///
    /// # Errors
    /// As [`holders`](Self::holders).
    pub fn holders_of_places(
        &self,
        name: &str,
        places: u32,
        timeout: Duration,
    ) -> Result<Vec<Member>> {
        let plain = self.names_of(name)?;
        check_permits(places)?;
        let slots = slots_under(&plain, places).map_err(Error::invalid)?;
        let snapshot = self.observe(&plain, timeout, |observer| {
            let locks = Vec::from_iter([&plain].into_iter().chain(&slots));
            // First only count the members and read the entries, and then ping just the locks that
            // have members. Most of the job's slots are free or have only a period, so nobody would
            // answer a ping there.
            let counts = Vec::from_iter(locks.iter().map(|names| (*names, Reach::Server)));
            let mut all = observer.ping_all(&counts, Duration::ZERO)?;
            let pings = Vec::from_iter(locks.iter().map(|names| (*names, Reach::Channel)));
            observer.hear(&pings, &mut all)?;
            let snapshot = snapshot_of(Shape::Places(places), &all)?;
            match snapshot.unclear {
                Some(error) if all.iter().any(Answers::hides_holder) => Err(error),
                _ => Ok(snapshot),
            }
        })?;
        let holders = snapshot.members.into_iter().filter(Member::holds);
        let in_slot = |holder: Member| Member { slot: holder.slot.or(Some(0)), ..holder };
        Ok(holders.take(places as usize).map(in_slot).collect())
    }

    /// Returns the recovery pause of a lock or a semaphore. The server records a recovery pause
    /// only once it has delayed an acquire. Until then, or if the user lacks the permission to ask,
    /// the result is `None`. The call pings no holder or waiter, and changes nothing on the server.
    ///
    /// # Errors
    /// The name is invalid, or the server cannot be used.
    pub fn pause(&self, name: &str, timeout: Duration) -> Result<Option<Pause>> {
        self.find_pause(name, None, timeout)
    }

    /// Like [`pause`](Self::pause). With a `shape` it asks only the inner locks of that shape.
    pub(super) fn find_pause(
        &self,
        name: &str,
        shape: Option<Shape>,
        timeout: Duration,
    ) -> Result<Option<Pause>> {
        let plain = self.names_of(name)?;
        self.observe(&plain, timeout, |observer| {
            let keys = observer.find_pause_keys(&plain, inner_locks(&plain, shape))?;
            Ok(observer.pauses(keys, 0)?.longest())
        })
    }
}

impl Observer<'_> {
    pub(crate) fn view(&mut self, plain: &Names, shape: Option<Shape>) -> Result<View> {
        let Found { shape, sizes, pause_keys } = match shape {
            Some(shape) => {
                let pause_keys = self.find_pause_keys(plain, inner_locks(plain, Some(shape)))?;
                Found { shape, sizes: Vec::new(), pause_keys }
            }
            None => self.find(plain)?,
        };
        let Snapshot { members, unclear, .. } = self.snapshot(plain, shape)?;
        let held = members.iter().filter(|member| member.holds()).count();
        // Asking a semaphore's inner locks for their pauses takes another round trip. If clients
        // were silent, the wait for them has used up the timeout. Then report only the pause of the
        // lock with the name itself, which is known.
        let pauses =
            if unclear.is_some() { pause_keys.of_plain() } else { self.pauses(pause_keys, held)? };
        let total = Shape::greatest(sizes).map(Shape::slots);
        Ok(View { shape, known: Permits { total, members, pause: pauses.longest() }, unclear })
    }

    /// Asks all locks of a name, until all holders and waiters are known or the time is up.
    pub(super) fn snapshot(&mut self, plain: &Names, shape: Shape) -> Result<Snapshot> {
        let slots = slots_under(plain, shape.slots()).map_err(Error::invalid)?;
        let locks = pings_of(plain, &slots);
        let mut all: Vec<_> = locks.iter().map(|_| Answers::default()).collect();
        self.hear(&locks, &mut all)?;
        snapshot_of(shape, &all)
    }

    /// Pings the locks whose answers in `all` are incomplete. With `Reach::Line` all clients have
    /// to answer, and otherwise the holder is enough. The ping is repeated until the deadline,
    /// because a client that was just leaving never answers.
    fn hear(&mut self, locks: &[(&Names, Reach)], all: &mut [Answers]) -> Result<()> {
        let mut open: Vec<_> = (0..locks.len()).filter(|at| !all[*at].is_complete()).collect();
        let mut patience = ASK_AGAIN;
        while !open.is_empty() {
            let is_first = patience == ASK_AGAIN;
            let latest =
                match self.ping_all(&Vec::from_iter(open.iter().map(|at| locks[*at])), patience) {
                    Err(error) if !is_first && error.status() == Status::Unresponsive => break,
                    latest => latest?,
                };
            let is_over = self.time_left().is_zero();
            for (at, answers) in open.iter().zip(latest) {
                // If the deadline has cut this ping short, it may have fewer answers than the
                // previous ping. Then keep the previous answers.
                if is_first || !is_over || answers.silent() <= all[*at].silent() {
                    all[*at] = answers;
                }
            }
            open.retain(|at| match locks[*at] {
                _ if is_over => false,
                (_, Reach::Line) => all[*at].unknown() > 0,
                _ => all[*at].hides_holder(),
            });
            patience *= 2;
        }
        Ok(())
    }
}

/// The locks to ping: `plain`, which is the lock with the name itself, and then its slots. Only
/// `plain` is asked for the waiters in its line, because waiters at the slots are not shown.
pub(super) fn pings_of<'a>(plain: &'a Names, slots: &'a [Names]) -> Vec<(&'a Names, Reach)> {
    [(plain, Reach::Line)]
        .into_iter()
        .chain(slots.iter().map(|slot| (slot, Reach::Channel)))
        .collect()
}

/// Works out who holds and who waits. `all` has the answers from the lock with the name itself, and
/// then those from each slot, in the order of [`pings_of`].
pub(super) fn snapshot_of(shape: Shape, all: &[Answers]) -> Result<Snapshot> {
    Snapshot::new(shape, &all[0], &Vec::from_iter((0..).zip(&all[1..])))
}
