//! A started acquire as a future. The library's own threads do the waiting, so it needs no runtime.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use super::lockable::Lockable;
use crate::base::error::Result;
use crate::base::mutex::lock;
use crate::base::options::Wait;
use crate::lock::state::{HoldId, cancelled_error};
use crate::protocol::Mode;

/// Starts an acquire, and returns a future for its result. Dropping the future cancels the acquire
/// at once, but does not release a lock that was granted already.
pub(crate) fn start_async(
    core: Arc<dyn Lockable>,
    mode: Mode,
    wait: Wait,
) -> Result<(HoldId, impl Future<Output = Result<()>>)> {
    let generation = core.handle().generation;
    let state = Arc::new(Mutex::new(State::Waiting(Waker::noop().clone())));
    let sender = Sender(state.clone());
    let done = Box::new(move |outcome: &Result<()>| sender.send(outcome.clone()));
    let hold = core.clone().start(mode, wait, Some(done))?;
    let cancel = CancelOnDrop { core, hold };
    let end = poll_fn(move |context| {
        let _lives_as_long = &cancel;
        generation.check()?;
        let mut waker = context.waker().clone();
        let mut state = lock(&state);
        match &mut *state {
            State::Ended(outcome) => Poll::Ready(outcome.clone()),
            State::Waiting(stored) => {
                std::mem::swap(stored, &mut waker);
                Poll::Pending
            }
        }
    });
    Ok((hold, end))
}

/// A waker is code of the program, and dropping one can drop a task that closes this lock. So no
/// waker is cloned, woken or dropped under the mutex around this state.
enum State {
    Waiting(Waker),
    Ended(Result<()>),
}

/// Passes the result of the acquire to the future. Later results are ignored.
struct Sender(Arc<Mutex<State>>);

impl Sender {
    fn send(&self, outcome: Result<()>) {
        let mut state = lock(&self.0);
        let State::Waiting(waker) = &mut *state else { return };
        let waker = std::mem::replace(waker, Waker::noop().clone());
        *state = State::Ended(outcome);
        drop(state);
        waker.wake();
    }
}

impl Drop for Sender {
    /// A lock that is closed drops its callbacks without calling them. The future would then wait
    /// forever.
    fn drop(&mut self) {
        self.send(Err(cancelled_error()));
    }
}

struct CancelOnDrop {
    core: Arc<dyn Lockable>,
    hold: HoldId,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if self.core.handle().generation.is_ours() {
            self.core.cancel(Some(self.hold));
        }
    }
}
