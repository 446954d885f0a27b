//! Waits for the lock, and shows the status of the wait on a terminal.

use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};

use portalock::{Client, Error, Lock, Status, Wait, WaitReason};
use rustix::process::Signal;

use super::deferral;
use super::deferral::Keeper;
use super::job::stop_by;
use super::live::Live;
use super::names::outer_names;
use super::notify::Standby;
use super::orphans;
use super::release::await_removals;
use super::silence::{self, Searches};
use super::spawn::outer_permits;
use crate::arguments::Run;
use crate::default_url::explain;
use crate::failure::Failure;
use crate::faults::Faults;
use crate::news::{Inbox, News};
use crate::obstacles::Wanted;
use crate::output::{quote, say, span};
use crate::signals::Notice;
use crate::threads;
use crate::{pause, voice};

/// How long the server has to answer a ping after a problem.
const PING_LIMIT: Duration = Duration::from_secs(2);

/// How long a run that has not got the lock may ask the server for the reason: a pause, and for a
/// person a period.
const LOOK_LIMIT: Duration = Duration::from_millis(500);
/// How long the server has to show that only a recovery pause blocks the lock.
const PAUSE_LOOK_LIMIT: Duration = Duration::from_secs(2);
/// How long an extended wait goes on after the end of the recovery pause, for the grant.
const AFTER_PAUSE: Duration = Duration::from_secs(1);
/// How long to wait for the server to confirm that this run has left the queue, before a signal
/// such as Ctrl-Z stops it.
const LEAVE_LIMIT: Duration = Duration::from_secs(1);

/// How the wait has ended.
pub enum WaitEnd {
    /// The lock is held.
    Held,
    /// The lock is not held. This is the exit status.
    GivenUp(u8),
}

/// Waits for the lock, for as long as the arguments allow.
///
/// # Errors
/// The server cannot be used, or refuses the lock.
pub fn wait_for_lock(
    client: &Client,
    lock: &Lock,
    inbox: &mut Inbox,
    standby: &Standby,
    arguments: &Run,
) -> Result<WaitEnd, Failure> {
    announce(arguments);
    tell_further_periods(arguments);
    silence::forget();
    lock.on_wait(|reason| match reason {
        WaitReason::Queued => deferral::hear_of_queue(),
        WaitReason::Pause(left) => deferral::hear(Keeper::Server, left),
        WaitReason::NewMaster(left) => deferral::hear(Keeper::Client, left),
        WaitReason::Silence { channel, description } => silence::tell(channel, description),
    });
    inbox.catch_terminal_stops(true);
    let end = acquire(client, lock, inbox, standby, arguments);
    inbox.catch_terminal_stops(false);
    end
}

fn acquire(
    client: &Client,
    lock: &Lock,
    inbox: &mut Inbox,
    standby: &Standby,
    arguments: &Run,
) -> Result<WaitEnd, Failure> {
    let begun = Instant::now();
    match lock.begin_acquire(None, patience(arguments, Duration::ZERO)) {
        Ok(true) => return Ok(WaitEnd::Held),
        Ok(false) => {}
        Err(error) => return given_up(error, client, arguments),
    }
    let live = Live::begin(client, lock, inbox, arguments);
    let waiting = Waiting {
        client,
        lock,
        arguments,
        standby,
        live,
        faults: Faults::new(),
        begun,
        was_reached: arguments.campaign,
        signal: None,
        stop: None,
        failure: None,
    };
    waiting.until_it_ends(inbox)
}

/// Ends a wait that has failed. If the lock is only taken, reports why and returns the conflict
/// exit code. Any other error is a failure.
fn given_up(error: Error, client: &Client, arguments: &Run) -> Result<WaitEnd, Failure> {
    if !matches!(error.status(), Status::Locked | Status::Timeout) {
        return Err(error.into());
    }
    tell_pause(client, arguments);
    // An acquire behind another waiter does not learn of a pause that a client has stored on the
    // server. So ask as an observer. Otherwise a cron job would be skipped during the pause without
    // any message.
    if !arguments.reconnect
        && deferral::left().is_none()
        && let Ok(Some((name, found))) = Wanted::of(arguments).pause(client, LOOK_LIMIT)
        && found.is_stored
    {
        say(&format!("{}: {}{}", quote(name), pause::reason(found.left), pause::REMEDY));
    }
    silence::search(client, &Wanted::of(arguments));
    if arguments.verbose {
        say(error.message());
    }
    let is_skipped = explains_once_per(arguments);
    // Ask as an observer, because the acquire does not learn the period of a holder that is still
    // connected.
    if (arguments.verbose || is_skipped)
        && let Ok(found) = Wanted::of(arguments).ask_for_obstacles(client, LOOK_LIMIT)
        && let Some(period) = found.period
    {
        say(&period.describe());
    }
    if is_skipped {
        say("the job is skipped");
    }
    Ok(WaitEnd::GivenUp(arguments.conflict_exit_code))
}

/// Whether a run with `--once-per` says what its period does. Under cron it stays silent, because
/// each line would be a mail.
fn explains_once_per(arguments: &Run) -> bool {
    arguments.once_per().is_some() && (arguments.verbose || stderr().is_terminal())
}

/// Warns that the further locks of a run with `--once-per` get its period too.
fn tell_further_periods(arguments: &Run) {
    let further: Vec<_> = arguments.names().skip(1).map(|name| quote(name)).collect();
    if let Some(period) = arguments.once_per()
        && explains_once_per(arguments)
        && !further.is_empty()
    {
        say(&format!(
            "--once-per also keeps {} for {}, so other jobs may be skipped or have to wait; to \
             hold a lock only while the job runs, take it in a nested portalock run",
            further.join(" and "),
            span(period)
        ));
    }
}

/// Reports the pause that delays the acquire, once for each pause.
fn tell_pause(client: &Client, arguments: &Run) {
    let Some((keeper, left)) = deferral::take_new() else { return };
    let names: Vec<_> = arguments.names().map(|name| quote(name)).collect();
    let reason = match keeper {
        Keeper::Client => pause::reason_of_client(left),
        Keeper::Server if arguments.reconnect => pause::reason(left) + client.pause_hint(),
        // Without `--reconnect`, the server delays the run only with a pause that a client has
        // stored there. `portalock evict` can end that.
        Keeper::Server => pause::reason(left) + pause::REMEDY,
    };
    say(&format!("{}: {reason}", names.join(" and ")));
}

fn patience(arguments: &Run, spent: Duration) -> Wait {
    match arguments.limit() {
        None => Wait::Forever,
        Some(Duration::ZERO) => Wait::Once,
        // Allow at least a millisecond, so that a run that was stopped beyond its time limit still
        // takes a free lock.
        Some(span) => Wait::For(span.saturating_sub(spent).max(Duration::from_millis(1))),
    }
}

fn announce(arguments: &Run) {
    let take = arguments.take.unwrap_or(1);
    if arguments.verbose {
        let what = match arguments.permits {
            Some(_) if take > 1 => &format!("{take} permits"),
            Some(_) => "a permit",
            None if arguments.shared => "shared",
            None => "exclusive",
        };
        say(&format!("acquiring {}, {what}", quote(&arguments.name)));
    }
    // Warn if an outer run holds a lock that this one would wait for without a limit. A semaphore
    // with enough permits for both runs needs no warning.
    let has_room = |permits: u32| permits.saturating_sub(take) as usize >= outer_permits();
    if arguments.limit().is_some() || arguments.permits.is_some_and(has_room) {
        return;
    }
    let outer = outer_names();
    if let Some(name) = arguments.names().find(|name| outer.contains(name)) {
        let name = quote(name);
        say(&format!(
            "this process already runs under {name}: it may deadlock waiting for itself; use -n or -w"
        ));
    }
}

struct Waiting<'a> {
    client: &'a Client,
    lock: &'a Lock,
    arguments: &'a Run,
    standby: &'a Standby,
    live: Live<'a>,
    faults: Faults,
    begun: Instant,
    /// Whether the server has answered since the start. If it never has, a wait without a limit
    /// gives up. With `--campaign` this starts as `true`, so that the run keeps waiting for the
    /// server.
    was_reached: bool,
    /// The signal that has ended the wait.
    signal: Option<Notice>,
    /// A signal such as Ctrl-Z, by which the process stops itself once it has left the queue. A
    /// stopped waiter in the queue would delay all others.
    stop: Option<Signal>,
    /// The error that has ended the wait.
    failure: Option<Error>,
}

impl Waiting<'_> {
    fn until_it_ends(mut self, inbox: &mut Inbox) -> Result<WaitEnd, Failure> {
        let mut searches = Searches::new();
        loop {
            searches.poll(self.client, self.arguments);
            self.tell_lasting_fault();
            let due = searches.next.min(self.faults.next);
            let until = self.live.next_drawing().map_or(due, |at| at.min(due));
            match inbox.next(Some(until)) {
                Some(News::Acquired(outcome)) => {
                    let outcome = self.stop_if_asked(outcome, inbox);
                    if let Some(outcome) = outcome.and_then(|it| self.extend_for_pause(it)) {
                        self.live.end();
                        return self.wait_end(outcome);
                    }
                }
                Some(News::Signal(notice)) => self.handle_signal(notice, inbox.asked_to_end_by()),
                Some(News::Trouble(error)) => self.ping_server(error, inbox),
                Some(News::Ping(trouble, answer)) => self.handle_ping(&trouble, answer),
                Some(News::Paused) => {
                    self.live.erase();
                    tell_pause(self.client, self.arguments);
                }
                Some(News::Members(members)) => self.live.take(members),
                Some(News::Lost(_) | News::Released(_)) => {}
                None => self.live.draw(),
            }
        }
    }

    /// Handles the outcome of an acquire. If it was cancelled for a signal such as Ctrl-Z, stops
    /// the process, and begins a new acquire when the process is continued. Returns the outcome of
    /// the wait, or `None` if the wait goes on.
    fn stop_if_asked(
        &mut self,
        outcome: Result<(), Error>,
        inbox: &mut Inbox,
    ) -> Option<Result<(), Error>> {
        let is_interrupted = match &outcome {
            Ok(()) => self.stop.is_some(),
            Err(error) => error.status() == Status::Cancelled,
        };
        if !is_interrupted || self.signal.is_some() || self.failure.is_some() {
            return Some(outcome);
        }
        // The server may have granted the lock just before the cancellation.
        let _ = self.lock.release();
        self.live.erase();
        await_removals(self.lock);
        // Flush before stopping, because a stopped process sends nothing. With RESP2, the command
        // that leaves the queue may still wait for an earlier reply.
        let _ = self.client.flush(LEAVE_LIMIT);
        voice::settle();
        self.handle_pending_signals(inbox);
        while let (Some(signal), None) = (self.stop.take(), self.signal) {
            stop_by(signal);
            self.handle_pending_signals(inbox);
        }
        if self.signal.is_some() {
            return Some(outcome);
        }
        if self.arguments.campaign {
            // The password may have changed while the process was stopped. Let the acquire wait for
            // the new password file, and not fail at once.
            self.lock.note_lost_term();
        }
        self.begin_again(patience(self.arguments, self.begun.elapsed()))
    }

    /// Waits again if a recovery pause has outlasted the wait that `--once-per` implies. Otherwise
    /// no host would run the job. Returns the outcome of the wait, or `None` if the wait goes on.
    fn extend_for_pause(&self, outcome: Result<(), Error>) -> Option<Result<(), Error>> {
        match outcome.as_ref().err().and_then(|error| self.extension_after(error)) {
            Some(span) => self.begin_again(Wait::For(span)),
            None => Some(outcome),
        }
    }

    /// How much longer to wait after this error. `None` unless only a recovery pause blocks the lock.
    fn extension_after(&self, error: &Error) -> Option<Duration> {
        let (usual, longest) = (self.arguments.limit()?, self.arguments.limit_in_pause()?);
        let has_timed_out = matches!(error.status(), Status::Server | Status::Timeout)
            && self.signal.is_none()
            && self.failure.is_none();
        let pause = deferral::left_with(AFTER_PAUSE)
            .filter(|_| has_timed_out && !deferral::was_taken_before())?;
        // During a pause, the acquire reports neither holders nor periods. A run that outlasted one
        // of them would repeat the job. So ask as an observer, and again after each usual wait.
        let found = Wanted::of(self.arguments).ask_for_obstacles(self.client, PAUSE_LOOK_LIMIT);
        let left = longest.checked_sub(self.begun.elapsed())?;
        let span = usual.min(pause).min(left).max(Duration::from_millis(1));
        found.is_ok_and(|found| !found.may_be_taken).then_some(span)
    }

    /// Begins another acquire. Returns its outcome if it ends at once.
    fn begin_again(&self, wait: Wait) -> Option<Result<(), Error>> {
        self.lock.begin_acquire(None, wait).map(|is_held| is_held.then_some(())).transpose()
    }

    /// Handles the queued signals, and reports a pause, which the library would not report again.
    /// Other events belong to the acquire that has ended, and are dropped.
    fn handle_pending_signals(&mut self, inbox: &mut Inbox) {
        while let Some(news) = inbox.next(Some(Instant::now())) {
            match news {
                News::Signal(notice) => self.handle_signal(notice, inbox.asked_to_end_by()),
                News::Paused => tell_pause(self.client, self.arguments),
                _ => {}
            }
        }
    }

    fn wait_end(self, outcome: Result<(), Error>) -> Result<WaitEnd, Failure> {
        if let Some(signal) = self.signal {
            // The server may have granted the lock just before the cancellation.
            let _ = self.lock.release();
            return Ok(WaitEnd::GivenUp(signal.code()));
        }
        let Err(error) = outcome else {
            return Ok(WaitEnd::Held);
        };
        given_up(self.failure.unwrap_or(error), self.client, self.arguments)
    }

    fn handle_signal(&mut self, notice: Notice, end: Option<Notice>) {
        match notice.signal {
            _ if end.is_some() => {
                self.signal = end;
                self.lock.cancel();
            }
            Signal::HUP => self.standby.confirm_reload(),
            Signal::TSTP | Signal::TTIN | Signal::TTOU => {
                self.stop = Some(notice.signal);
                self.lock.cancel();
            }
            Signal::CONT => {
                self.stop = None;
                self.live.draw();
            }
            Signal::WINCH => self.live.draw(),
            Signal::CHILD => _ = orphans::reap(),
            _ => {}
        }
    }

    /// Pings the server after a problem. If the host has several addresses and one of them does not
    /// answer, the ping succeeds, and there is nothing to report.
    ///
    /// A thread of its own does this, because a silent server must not delay signals or the grant
    /// of the lock.
    fn ping_server(&mut self, trouble: Error, inbox: &Inbox) {
        let Some(left) = self.left() else {
            return;
        };
        let (client, outbox) = (self.client.clone(), inbox.outbox());
        let asked = threads::start("ping", move || {
            let answer = client.ping(left.min(PING_LIMIT)).map(drop);
            // Nobody receives the result if the wait has ended meanwhile, which does no harm.
            outbox.send(News::Ping(trouble, answer));
        });
        // If no thread could be started, there is no ping. Count the server as reached, so that the
        // run goes on waiting.
        self.was_reached |= asked.is_err();
    }

    /// Decides whether to go on waiting for the lock after the connection problem `error`. `answer`
    /// is the result of a test `PING` to the server. If that has failed too, a server that was
    /// reached before may come back, so the wait goes on. If the server was never reached, the wait
    /// goes on only if the user has set a time limit.
    fn handle_ping(&mut self, error: &Error, answer: Result<(), Error>) {
        let Err(trouble) = answer else {
            self.was_reached = true;
            // The server answers, but refuses a command.
            if error.status() == Status::Server {
                self.say_trouble(error);
            }
            return;
        };
        // The acquire may have reached the server meanwhile.
        self.was_reached |= self.client.stats().is_ok_and(|stats| stats.connections > 0);
        if !self.was_reached && self.arguments.limit().is_none() {
            self.failure = Some(trouble);
            self.lock.cancel();
            return;
        }
        self.say_trouble(error);
    }

    fn say_trouble(&mut self, error: &Error) {
        if self.left().is_some() {
            self.live.erase();
            say(&format!("{}; portalock keeps trying", explain(error)));
            self.faults.note_told();
        }
    }

    /// Reports a fault that the ping does not show. For example, the master answers, but too few
    /// sentinels name it.
    fn tell_lasting_fault(&mut self) {
        if let Some(message) =
            self.faults.check(self.lock.outage().filter(|_| deferral::left().is_none()))
            && self.left().is_some()
        {
            self.live.erase();
            say(&message);
        }
    }

    /// The rest of the time limit; `None` if it is over.
    fn left(&self) -> Option<Duration> {
        let Some(limit) = self.arguments.limit() else {
            return Some(Duration::MAX);
        };
        limit.checked_sub(self.begun.elapsed()).filter(|left| !left.is_zero())
    }
}
