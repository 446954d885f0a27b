//! Finds what keeps `portalock run` waiting: the members, periods and pauses of the locks that it
//! wants.

use std::time::{Duration, Instant};

use portalock::{Client, Error, Holder, Member, Mode, Pause, Period, Shape, State, Status};

use crate::arguments::Run;
use crate::member;
use crate::output::quote;

/// The locks that a run wants.
pub struct Wanted {
    locks: Vec<(String, Mode)>,
    shape: Shape,
}

/// When dropped, closes the connections that the client keeps for an observer's questions.
/// Otherwise a thousand waiting runs would keep a thousand idle connections.
struct CloseOnDrop<'a>(&'a Client);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.end_questions();
    }
}

/// The members and the period that an observer has found at the wanted locks.
pub struct Obstacles {
    /// The members of all locks.
    pub members: Vec<Member>,
    /// The period that decides how long the run waits. For a semaphore this is the period that ends
    /// first, because one free permit is enough. Otherwise it is the period that ends last.
    pub period: Option<Blocking>,
    /// Whether one of the locks has a holder or a period that conflicts with the run, or was left
    /// out.
    pub may_be_taken: bool,
}

/// A period that keeps the run out.
pub struct Blocking {
    name: String,
    holder: Holder,
    pub period: Period,
}

impl Wanted {
    /// Reads the locks from the arguments. A name that is given both as shared and as exclusive
    /// counts as exclusive.
    pub fn of(arguments: &Run) -> Self {
        let with_mode = |name: &String| {
            let writes =
                arguments.with.contains(name) || *name == arguments.name && !arguments.shared;
            (name.clone(), if writes { Mode::Exclusive } else { Mode::Shared })
        };
        let locks = arguments.names().map(with_mode).collect();
        Self { locks, shape: arguments.permits.map_or(Shape::Lock, Shape::Semaphore) }
    }

    pub fn count(&self) -> usize {
        self.locks.len()
    }

    /// Asks for the pause that ends last, within `patience`, and returns it with the name of its
    /// lock.
    pub fn pause(
        &self,
        client: &Client,
        patience: Duration,
    ) -> Result<Option<(&str, Pause)>, Error> {
        let _close = CloseOnDrop(client);
        let until = Instant::now() + patience;
        let mut pauses = Vec::new();
        for (name, _) in &self.locks {
            let found = client.pause_of(
                name,
                Some(self.shape),
                until.saturating_duration_since(Instant::now()),
            )?;
            pauses.extend(found.map(|pause| (name.as_str(), pause)));
        }
        Ok(pauses.into_iter().max_by_key(|(_, pause)| pause.ends_ms))
    }

    /// Returns the first lock whose members do not all answer within `patience`. Once that time is
    /// over, the remaining locks are not checked.
    pub fn silence(&self, client: &Client, patience: Duration) -> Option<(&str, Error)> {
        let _close = CloseOnDrop(client);
        let until = Instant::now() + patience;
        self.locks.iter().take_while(|_| Instant::now() < until).find_map(|(name, _)| {
            let error = client.members_of(name, self.shape, patience).err()?;
            (error.status() == Status::Unclear).then_some((name.as_str(), error))
        })
    }

    /// Asks for the members and periods of the locks, within `patience` and without joining. In a
    /// lock set, a lock whose question fails is left out.
    pub fn ask_for_obstacles(
        &self,
        client: &Client,
        patience: Duration,
    ) -> Result<Obstacles, Error> {
        let _close = CloseOnDrop(client);
        let until = Instant::now() + patience;
        let (mut members, mut periods) = (Vec::new(), Vec::new());
        let mut not_held = 0;
        for (name, wants) in &self.locks {
            let Some(left) = until.checked_duration_since(Instant::now()) else { break };
            let found = client.members_of(name, self.shape, left);
            let found = match found {
                Err(_) if self.count() > 1 => continue,
                found => found?,
            };
            let excludes =
                |one: &&Member| *wants == Mode::Exclusive || one.holder.mode != Some(Mode::Shared);
            periods.extend(found.iter().filter(excludes).filter_map(|one| {
                Some(Blocking {
                    name: name.clone(),
                    period: one.period?,
                    holder: one.holder.clone(),
                })
            }));
            let is_held = found.iter().filter(excludes).any(|one| one.holder.state == State::Held);
            not_held += usize::from(!is_held);
            members.extend(found);
        }
        periods.sort_by_key(|one| one.period.ends_ms);
        let period =
            if self.shape != Shape::Lock { periods.into_iter().next() } else { periods.pop() };
        let may_be_taken = not_held < self.count() || period.is_some();
        Ok(Obstacles { members, period, may_be_taken })
    }
}

impl Blocking {
    /// The line that `--verbose` prints about this period.
    pub fn describe(&self) -> String {
        let (name, who) = (quote(&self.name), member::who(&self.holder));
        format!("{name} is in the hold period of {who}, which ends {}", member::end_of(self.period))
    }
}
