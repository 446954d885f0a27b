//! `portalock run`: waits for a lock, runs a command, and releases the lock.

mod afterwards;
mod deadline;
mod guard;
mod job;
mod live;
mod notify;
mod orphans;
mod processes;
mod release;
mod spawn;
mod tree;
mod waiting;
mod watch;

use std::sync::Arc;
use std::time::Instant;

use portalock::{Client, Lock, LockOptions, Mode, Status};
use rustix::process::Signal;

use crate::arguments::{OnLost, Run};
use crate::exit;
use crate::failure::{Failure, Outcome};
use crate::news::{Inbox, News};
use crate::output::{quote, say, span};
use crate::signals::Notice;
use crate::voice;

pub use guard::Guard;
use guard::Order;
use job::stop_here;
use release::release_lock;
use waiting::WaitEnd;
use watch::Watch;

/// Runs the command under the lock, and returns the exit status.
pub fn run(client: &Client, guard: Guard, arguments: &Run) -> Outcome {
    if let Some(why) = arguments.refusal() {
        return Err(Failure::new(exit::USAGE, why));
    }
    if arguments.campaign && arguments.on_lost == OnLost::Ignore {
        let why =
            "--campaign has to end the command after a loss, so it cannot have --on-lost=ignore";
        return Err(Failure::new(exit::USAGE, why));
    }
    let lock = Arc::new(lock_of(client, arguments)?);
    let mut inbox = Inbox::open(client)?;
    match run_once(client, &guard, &lock, &mut inbox, arguments)? {
        End::Status(code) => Ok(code),
        End::Lost if !arguments.campaign || inbox.was_asked_to_end() => Ok(exit::LOST),
        End::Lost => {
            drop(guard);
            Err(afterwards::campaign_again())
        }
    }
}

/// How a run ends. The status of the command can be that of a loss too.
enum End {
    Status(u8),
    Lost,
}

fn run_once(
    client: &Client,
    guard: &Guard,
    lock: &Arc<Lock>,
    inbox: &mut Inbox,
    arguments: &Run,
) -> Result<End, Failure> {
    let begun = Instant::now();
    let standby = guard.manager.standby("waiting for", arguments);
    if let WaitEnd::GivenUp(code) = waiting::wait_for_lock(client, lock, inbox, arguments)? {
        return Ok(End::Status(code));
    }
    drop(standby);
    guard.manager.start_job(arguments);
    let granted = Instant::now();
    if arguments.verbose {
        say(&format!("{} acquired after {}", quote(&arguments.name), span(begun.elapsed())));
    }
    voice::settle();
    if let Some(code) = is_over(lock, inbox) {
        let loss = release_lock(lock, inbox, arguments);
        if code == exit::LOST {
            let why = loss.unwrap_or_else(|| "the lock was lost".to_owned());
            say(&format!("{}: {why}; the command did not start", quote(&arguments.name)));
            return Ok(End::Lost);
        }
        return Ok(End::Status(code));
    }
    let outcome = Watch::start(guard, lock, arguments).map(|watch| watch.until_it_ends(inbox));
    if let (Ok((code, _)), Some(span)) = (&outcome, arguments.hold_at_least)
        && is_confirmed(lock, inbox)
    {
        // What the command has left in the background is not under the lock.
        guard.socket.order(Order::RunUntil(None));
        let _standby = guard.manager.standby("keeps", arguments);
        afterwards::keep_until(granted + span, &arguments.name, inbox);
        release_lock(lock, inbox, arguments);
        return Ok(End::Status(*code));
    }
    let loss = release_lock(lock, inbox, arguments);
    let (code, is_told) = outcome?;
    let Some(loss) = loss else {
        return Ok(End::Status(code));
    };
    if !is_told {
        say(&format!("{}: {loss}", quote(&arguments.name)));
    }
    Ok(if arguments.on_lost == OnLost::Ignore { End::Status(code) } else { End::Lost })
}

/// Returns the exit status if the run has to end before the command starts: a signal has come since the end of the
/// wait, or the lock is already lost.
fn is_over(lock: &Lock, inbox: &mut Inbox) -> Option<u8> {
    while let Some(news) = inbox.next(Some(Instant::now())) {
        match news {
            News::Signal(notice) if notice.is_end() => return Some(notice.code()),
            News::Signal(Notice { signal: Signal::TSTP, .. }) => stop_here(),
            _ => {}
        }
    }
    // This process may have been stopped since the grant, and other clients then end its connection.
    lock.check().is_err().then_some(exit::LOST)
}

/// Whether the lock has been held until now. A slow server is asked until the hold is lost, or a signal ends the run.
fn is_confirmed(lock: &Lock, inbox: &mut Inbox) -> bool {
    loop {
        match lock.check() {
            Err(error) if error.status() == Status::Timeout && !inbox.was_asked_to_end() => {
                while inbox.next(Some(Instant::now())).is_some() {}
            }
            outcome => return outcome.is_ok(),
        }
    }
}

/// The lock object of the run: a semaphore, a lock set, or one lock.
fn lock_of(client: &Client, arguments: &Run) -> Result<Lock, Failure> {
    let (name, mut options) = (&arguments.name, options(arguments)?);
    let mode = if arguments.shared { Mode::Shared } else { Mode::Exclusive };
    Ok(match arguments.permits {
        Some(permits) => client.semaphore(name, permits, options)?,
        None if arguments.is_plain() => client.lock(name, options.mode(mode).clone())?,
        None => {
            let writes = arguments.with.iter().map(|name| (name, Mode::Exclusive));
            let reads = arguments.with_shared.iter().map(|name| (name, Mode::Shared));
            client.lock_set(writes.chain(reads).chain([(name, mode)]), options)?
        }
    })
}

fn options(arguments: &Run) -> Result<LockOptions, Failure> {
    let mut options = LockOptions::new();
    options.fencing(arguments.fence_env).fencing_clock(arguments.fence_clock);
    options.fencing_expiry(arguments.fence_expiry.unwrap_or_default())?;
    options.reconnect(arguments.reconnect);
    options.session_timeout(arguments.session_timeout)?;
    options.grace(deadline::announced(arguments.grace))?;
    if let Some(label) = &arguments.label {
        options.label(label)?;
    }
    Ok(options)
}
