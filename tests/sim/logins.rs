//! The login queue of a process, and a server for which logins are costly.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use portalock::simulation::{
    Admission, Input, Join, LastUse, LoginOutcome, LoginQueue, QueueAnswer, Queueing, Rank, Wanted,
};

use crate::agenda::{Event, Moment, span};
use crate::driver::Driver;
use crate::judge::MARGIN;
use crate::network::Packet;
use crate::world::World;

/// It wakes actors, and hands over connections, both by their numbers.
pub type Logins = LoginQueue<usize, usize>;

/// An acquire's entry in the login queue, with the answer that it has not used yet.
pub struct QueueEntry {
    rank: Rank,
    answer: Option<QueueAnswer<usize>>,
}

/// The unfinished login of a connection.
pub struct PendingLogin {
    admission: Admission,
    opened: Instant,
    has_handshake: bool,
}

/// A server that needs time for each packet, and works on one after the other.
#[derive(Clone, Copy)]
pub struct Costs {
    /// For the first data of a connection.
    pub login: Moment,
    pub other: Moment,
}

/// The packets that such a server has not finished yet.
#[derive(Default)]
pub struct ServerBacklog {
    packets: VecDeque<(usize, Packet)>,
    free_at: Moment,
}

impl World {
    /// Calls the login queue of a process, and wakes the acquires that it names.
    fn with_logins<R>(&mut self, host: usize, call: impl FnOnce(&mut Logins, Instant) -> R) -> R {
        let now = self.instant(host);
        let logins = self.hosts[host].logins.get_or_insert_with(|| Logins::new(now));
        let result = call(logins, now);
        for actor in logins.take_woken() {
            let _ = self.change(actor, |machine, _| machine.wake_in_login_queue());
            self.wake(actor);
        }
        result
    }

    /// Asks the queue on behalf of an acquire that has an entry. Returns the answer to its join if
    /// it has to wait.
    pub fn poll_login_queue(&mut self, actor: usize, join: &Join) -> Option<Input> {
        let entry = self.actors[actor].entry.as_ref().filter(|entry| entry.answer.is_none());
        let rank = entry?.rank;
        let wanted = Wanted { lock: self.setup.actors[actor].lock as u64, mode: join.mode };
        let answer = self.with_logins(self.host_of(actor), |logins, now| {
            if join.queueing == Queueing::Urgent {
                logins.admit_urgent(rank, now);
            }
            logins.ask(rank, wanted, &actor, now)
        });
        if let QueueAnswer::Wait(until) = answer {
            self.must_not_queue_too_long(actor, join);
            self.actors[actor].has_queued = Some(self.actors[actor].serial);
            return Some(Input::InLoginQueue(until));
        }
        self.actors[actor].entry = Some(QueueEntry { rank, answer: Some(answer) });
        None
    }

    /// An acquire asks for the last time one step after its timeout.
    fn must_not_queue_too_long(&mut self, actor: usize, join: &Join) {
        let limit = join.deadline.map(|deadline| deadline + span(self.setup.step + MARGIN));
        let is_late = limit.is_some_and(|limit| limit < self.time(actor).instant);
        if is_late && self.hosts[self.host_of(actor)].paused_for == 0 {
            self.judge.violates(format!("actor {actor} is still in the login queue"));
        }
    }

    pub fn tell_login_queue_of_grant(&mut self, actor: usize) {
        let (host, lock) = (self.host_of(actor), self.setup.actors[actor].lock as u64);
        let now = self.instant(host);
        if let Some(logins) = &mut self.hosts[host].logins {
            logins.note_grant(lock, self.actors[actor].attempt.hold, now);
        }
    }

    pub fn take_given_line(&mut self, actor: usize) -> Option<usize> {
        let entry = self.actors[actor].entry.as_mut()?;
        let Some(QueueAnswer::Reuse(line)) = entry.answer else { return None };
        entry.answer = None;
        Some(line)
    }

    /// Opens a connection for an acquire, or returns the answer to its join if it has to wait.
    pub fn dial_if_admitted(&mut self, actor: usize, join: &Join) -> Result<usize, Input> {
        let (host, rank) = (self.host_of(actor), (join.attempt.hold, join.attempt.hold));
        self.actors[actor].entry.get_or_insert(QueueEntry { rank, answer: None });
        if let Some(wait) = self.poll_login_queue(actor, join) {
            return Err(wait);
        }
        let answer = self.actors[actor].entry.take().and_then(|entry| entry.answer);
        let Some(QueueAnswer::LogIn(admission)) = answer else {
            panic!("{answer:?} is no admission")
        };
        let (line, opened) = (self.dial(host, None), self.instant(host));
        let login = PendingLogin { admission, opened, has_handshake: false };
        let place = self.line(host, line).expect("the connection is new");
        place.login = Some(login);
        if join.queueing != Queueing::No {
            place.session.finish_login();
        }
        Ok(line)
    }

    /// Removes an acquire's entry, and passes on what it has not used.
    pub fn drop_queue_entry(&mut self, actor: usize) {
        let Some(QueueEntry { rank, answer }) = self.actors[actor].entry.take() else { return };
        let unused = self.with_logins(self.host_of(actor), |logins, now| match answer {
            Some(QueueAnswer::Reuse(line)) => Some(line),
            Some(QueueAnswer::LogIn(login)) => {
                logins.end_login(login, LoginOutcome::Unused, now);
                None
            }
            _ => logins.leave(rank, now),
        });
        if let Some(line) = unused {
            self.give_back(actor, line, LastUse::InVain);
        }
    }

    /// Gives a connection to the next acquire in the queue. Returns it if nobody waits.
    pub fn offer_line(&mut self, host: usize, line: usize, last_use: LastUse) -> Option<usize> {
        self.with_logins(host, |logins, _| logins.offer(line, last_use))
    }

    /// Tells the queue how far the login of a connection has come.
    pub fn report_login(&mut self, host: usize, line: usize) {
        let (now, has_proxy) = (self.instant(host), self.setup.has_local_proxy);
        let Some(place) = &mut self.hosts[host].lines[line] else { return };
        let Some(login) = &mut place.login else { return };
        let Some(outcome) = place.session.login_outcome(now - login.opened) else {
            if let Some(took) = self.network[place.conn].handshake
                && !std::mem::replace(&mut login.has_handshake, true)
            {
                let round_trip = if has_proxy { Duration::ZERO } else { span(took) };
                self.with_logins(host, |logins, now| logins.note_handshake(round_trip, now));
            }
            return;
        };
        let admission = login.admission;
        place.login = None;
        self.with_logins(host, |logins, now| logins.end_login(admission, outcome, now));
    }

    /// Lets the server work on a packet that has arrived.
    pub fn enter_server(&mut self, conn: usize, packet: Packet) {
        let Some(costs) = self.setup.costs.filter(|_| self.node.knows(conn)) else {
            return self.reach_server(conn, packet);
        };
        let is_login = !std::mem::replace(&mut self.network[conn].has_spoken, true);
        let backlog = &mut self.server_backlog;
        backlog.free_at =
            backlog.free_at.max(self.now) + if is_login { costs.login } else { costs.other };
        backlog.packets.push_back((conn, packet));
        self.agenda.put(backlog.free_at, Event::Served);
    }

    pub fn finish_packet(&mut self) {
        let (conn, packet) = self.server_backlog.packets.pop_front().expect("each has one event");
        self.reach_server(conn, packet);
    }
}
