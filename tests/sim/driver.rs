//! Connects the library's machine of a lock object to simulated connections. All decisions are the
//! machine's.

use std::sync::Arc;
use std::time::{Duration, Instant};

use portalock::Result;
use portalock::simulation::{
    Action, AttemptId, ConnectionKind, Input, Job, Join, Machine, Notice, Now, OpResult, Session,
    SessionOp, Sharing, pause_error,
};

use crate::socket::Plug;

/// Only the library can make errors. Any that is worth a retry stands for a server that cannot be
/// asked.
pub fn passing_error() -> portalock::Error {
    pause_error(Duration::ZERO, false)
}

/// For a process whose threads stand for many processes.
pub const NO_SHARING: Sharing = Sharing { above: usize::MAX };

/// Chooses the connection of an acquire that has just begun. `machines` are those of its client.
pub fn choose_connection<'a>(
    sharing: Sharing,
    machines: impl Iterator<Item = &'a Machine<usize>>,
) -> ConnectionKind {
    sharing.choose(machines.map(Machine::locks_in_use).sum())
}

pub enum Progress {
    /// The job goes on when its machine has news, or at this time.
    Pending(Option<Instant>),
    Ended(Result<()>),
}

/// A world with lock objects and connections, both by their numbers.
pub trait Driver {
    fn machine(&mut self, actor: usize) -> &mut Machine<usize>;
    fn time(&self, actor: usize) -> Now;
    fn notice(&mut self, actor: usize, notice: Notice);
    fn join(&mut self, actor: usize, join: &Join) -> Input;
    /// Calls a connection, and passes its events to the machines.
    fn on_line<R>(
        &mut self,
        actor: usize,
        line: usize,
        call: impl FnOnce(Option<&mut Session<Plug>>) -> R,
    ) -> R;
    fn give_back(&mut self, _actor: usize, _line: usize) {}
    fn discard(&mut self, _actor: usize, _line: usize) {}

    /// In a world without a router the server has one address, which is known at once.
    fn resolve(&mut self, actor: usize) {
        let _ = self.change(actor, |machine, now| machine.resolved(Ok(1), now.instant));
    }
    fn stop_resolving(&mut self, actor: usize) {
        self.resolve(actor);
    }
    fn doubt(&mut self, _actor: usize, _line: Option<usize>) {}

    fn change<R>(&mut self, actor: usize, change: impl FnOnce(&mut Machine<usize>, Now) -> R) -> R {
        let now = self.time(actor);
        let result = change(self.machine(actor), now);
        while let Some(notice) = self.machine(actor).next_notice() {
            self.notice(actor, notice);
        }
        result
    }

    fn drive(&mut self, actor: usize, job: Job) -> Progress {
        let mut input = Input::Woken;
        loop {
            input = match self.change(actor, |machine, now| machine.step(job, input, now)) {
                Action::Wait(until) => return Progress::Pending(until),
                Action::End(outcome, spare) => {
                    if let Some(line) = spare {
                        self.give_back(actor, line);
                    }
                    return Progress::Ended(outcome);
                }
                Action::Join(join) => self.join(actor, &join),
                Action::Call(line, attempt, call) => self.call(actor, line, attempt, call),
                Action::Diagnose { error, connection, doubts_topology, .. } => {
                    if doubts_topology {
                        self.doubt(actor, connection);
                    }
                    Input::Diagnosed(error, None)
                }
                Action::Resolve => {
                    self.resolve(actor);
                    Input::Woken
                }
                Action::StopResolving => {
                    self.stop_resolving(actor);
                    Input::Woken
                }
                Action::GiveBack(line) => {
                    self.give_back(actor, line);
                    Input::Woken
                }
                Action::Discard(line) => {
                    self.discard(actor, line);
                    Input::Woken
                }
                Action::DoubtMaster(line) => {
                    self.doubt(actor, line);
                    Input::Woken
                }
            };
        }
    }

    fn call(&mut self, actor: usize, line: usize, attempt: AttemptId, call: SessionOp) -> Input {
        let (names, now) = (self.machine(actor).settings().names.clone(), self.time(actor).instant);
        let result = self.on_line(actor, line, |session| match session {
            Some(session) => session.call(&names, attempt, call, now),
            None => ended_session(now).call(&names, attempt, call, now),
        });
        if let OpResult::Stopped { stopped, .. } = result
            && stopped.was_pending()
        {
            self.give_back(actor, line);
        }
        Input::Called(result)
    }
}

/// Whether a session has something to do, in a world that asks at each step of its time.
pub fn is_due(session: &Session<Plug>, is_readable: bool, now: Instant) -> bool {
    is_readable || !session.is_logged_in() || session.next_timer().is_some_and(|at| at <= now)
}

/// Stands in for a connection that has ended, and that its world has dropped while a lock object
/// still refers to it.
fn ended_session(now: Instant) -> Session<Plug> {
    let plugs = (Plug(Default::default()), None);
    let mut session =
        Session::new(plugs, "redis://server", Arc::default(), Duration::ZERO, now).unwrap();
    session.close();
    session
}
