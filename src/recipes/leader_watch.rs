//! Watches who leads. All watchers of a lock follow one channel. One of them pings the lock and reports there, so the
//! leader's work does not grow with their number. If its reports stop, another one takes over.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::survey::survey;
use crate::api::{Client, Holder};
use crate::base::error::{Error, Result, Status};
use crate::base::fork::Generation;
use crate::base::mutex::lock;
use crate::base::options::MAX_SPAN;
use crate::keepalive::spawn;
use crate::protocol::{HolderId, Names, wire};
use crate::resp::{Commands, Dialogue, Frame};

/// The token of the watchers' channel. No ping has it.
const WATCHERS: u128 = u128::MAX;
/// The time between two reports, and how long members have to answer.
const EVERY: Duration = Duration::from_millis(250);
const PATIENCE: Duration = Duration::from_millis(150);
/// The others take over after this silence, and a part of [`SPREAD`] that their ids decide.
const TAKE_OVER: Duration = Duration::from_millis(500);
const SPREAD: Duration = Duration::from_millis(300);
/// How long the server may be silent.
const SERVER_LIMIT: Duration = Duration::from_secs(4);
/// How long a leader that announces no time may be silent.
const LEADER_LIMIT: Duration = Duration::from_secs(1);
/// A report is the id of its sender, and then one of these or the leader's pong.
const NOBODY: &str = "nobody";
const SILENCE: &str = "silence";

/// Follows who leads an election. It has a connection and a thread until it is closed or dropped. All threads can use
/// it.
#[derive(Debug)]
pub struct LeaderWatch {
    shared: Arc<Shared>,
    generation: Generation,
}

#[derive(Debug, Default)]
struct Shared {
    view: Mutex<View>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct View {
    /// `None` until something is known.
    latest: Option<Result<Option<Holder>>>,
    is_new: bool,
    is_closed: bool,
}

impl Client {
    /// Begins to watch who holds the lock with this name, and returns at once. It takes no part in the election.
    ///
    /// # Errors
    /// As [`lock`](Self::lock).
    pub fn watch_leader(&self, name: &str) -> Result<LeaderWatch> {
        self.check_process()?;
        let shared = Arc::<Shared>::default();
        // The random half comes first.
        let id = HolderId(Uuid::now_v7().as_u128().swap_bytes());
        let (client, names) = (self.clone(), self.names_of(name)?);
        let watcher = Watcher { names, id, shared: shared.clone() };
        spawn("portalock-watch", move || watcher.run(&client)).map_err(|error| {
            Error::new(Status::Internal, format!("no thread for the watch: {error}"))
        })?;
        Ok(LeaderWatch { shared, generation: Generation::now() })
    }
}

impl LeaderWatch {
    /// Returns the leader, or `None` if nobody leads. The first call waits until that is known, and each later one
    /// until it has changed. A change is known within a second. Without a `timeout` it waits without a limit.
    ///
    /// # Errors
    /// * `Timeout`: there was no change in time.
    /// * `Cancelled`: the watch is closed.
    /// * Any other status says why the server cannot be used. If the error is retryable, it is returned once and the
    ///   watch goes on.
    pub fn next(&self, timeout: Option<Duration>) -> Result<Option<Holder>> {
        self.generation.check()?;
        let limit = timeout.map_or(Duration::MAX, |timeout| timeout.min(MAX_SPAN));
        let is_old = |view: &mut View| !view.is_new && !view.is_closed;
        let woken = self.shared.changed.wait_timeout_while(lock(&self.shared.view), limit, is_old);
        let (mut view, _) = woken.unwrap_or_else(PoisonError::into_inner);
        match view.latest.clone().filter(|_| view.is_new) {
            _ if view.is_closed => Err(Error::new(Status::Cancelled, "the watch is closed")),
            Some(latest) => {
                view.is_new = latest.as_ref().is_err_and(|error| !error.is_retryable());
                latest
            }
            None => Err(Error::new(Status::Timeout, "the leader has not changed in time")),
        }
    }

    /// Ends the watch, and all calls of [`next`](Self::next). Does not block.
    pub fn close(&self) {
        if self.generation.is_ours() {
            lock(&self.shared.view).is_closed = true;
            self.shared.changed.notify_all();
        }
    }
}

impl Drop for LeaderWatch {
    fn drop(&mut self) {
        self.close();
    }
}

struct Watcher {
    names: Names,
    id: HolderId,
    shared: Arc<Shared>,
}

/// The times of a watcher on one connection.
struct Turn {
    /// When it asks, unless another watcher reports before.
    asks_at: Instant,
    /// Whether the latest report is its own.
    is_reporter: bool,
    /// Until when the leader stays the same if it is silent.
    believed_until: Instant,
}

impl Watcher {
    fn run(&self, client: &Client) {
        while !self.is_closed() {
            let watch = |dialogue: &mut Dialogue| self.watch(dialogue);
            if let Err(error) = client.converse(self.names.slot(), SERVER_LIMIT, watch) {
                self.show(Err(error.clone()));
                if !error.is_retryable() {
                    return;
                }
                std::thread::sleep(EVERY + self.delay());
            }
        }
    }

    fn watch(&self, dialogue: &mut Dialogue) -> Result<()> {
        dialogue.observe(&self.names);
        let channel = self.names.token_channel(WATCHERS).to_string();
        let mut commands = Commands::of(&self.names);
        commands.subscribe(&[(&channel).into()]);
        commands.count_as_question((&channel).into());
        dialogue.send(commands);
        let mut watchers = dialogue.answer()?.pairs().into_iter().filter_map(|(_, n)| n.text());
        let wait =
            if watchers.any(|n| n == "1") { Duration::ZERO } else { TAKE_OVER + self.delay() };
        let now = Instant::now();
        let mut turn =
            Turn { asks_at: now + wait, is_reporter: false, believed_until: now + LEADER_LIMIT };
        while !self.is_closed() {
            dialogue.set_deadline(Instant::now() + SERVER_LIMIT);
            match dialogue.next_until(turn.asks_at)? {
                Some(Frame::Unsubscribed { .. }) => break,
                Some(frame) => self.read(frame, &channel, &mut turn),
                None => self.ask(dialogue, &channel, &mut turn)?,
            }
        }
        Ok(())
    }

    /// Pings the lock, and reports the result to all watchers.
    fn ask(&self, dialogue: &mut Dialogue, channel: &str, turn: &mut Turn) -> Result<()> {
        (turn.asks_at, turn.is_reporter) = (Instant::now() + EVERY, true);
        let read = |frame| self.read(frame, channel, turn);
        let answers = survey(dialogue, &[&self.names], PATIENCE, read)?.swap_remove(0);
        let seen = match answers.holders().chain(answers.away()).next() {
            Some((pong, ..)) => String::from_utf8_lossy(pong),
            None if answers.silent() > 0 => SILENCE.into(),
            None => NOBODY.into(),
        };
        if turn.is_reporter {
            let mut commands = Commands::of(&self.names);
            commands.publish_as_question(channel.into(), &format!("{} {seen}", self.id));
            dialogue.send(commands);
        }
        Ok(())
    }

    /// Reads a report. Of two watchers that report, the one with the lower id goes on.
    fn read(&self, frame: Frame, reports: &str, turn: &mut Turn) {
        let Frame::Message { channel, payload } = frame else { return };
        let text = String::from_utf8_lossy(&payload);
        let Some((sender, seen)) = text.split_once(' ').filter(|_| channel == reports.as_bytes())
        else {
            return;
        };
        let (Some(sender), now) = (HolderId::parse(sender), Instant::now()) else { return };
        if !turn.is_reporter || sender < self.id {
            (turn.asks_at, turn.is_reporter) = (now + TAKE_OVER + self.delay(), false);
        }
        match seen {
            SILENCE if now < turn.believed_until => {}
            SILENCE | NOBODY => self.show(Ok(None)),
            pong => {
                let leader = Holder::from(wire::read_pong(pong.as_bytes(), 0));
                turn.believed_until = now + leader.reap_after().unwrap_or(LEADER_LIMIT);
                self.show(Ok(Some(leader)));
            }
        }
    }

    /// Its part of [`SPREAD`]. Few watchers have a short one, so that few take over at the same time.
    fn delay(&self) -> Duration {
        let share = f64::from((self.id.0 >> 96) as u32) / f64::from(u32::MAX);
        SPREAD.mul_f64(share.powf(0.2))
    }

    fn show(&self, latest: Result<Option<Holder>>) {
        let mut view = lock(&self.shared.view);
        if view.latest.as_ref() != Some(&latest) {
            (view.latest, view.is_new) = (Some(latest), true);
            self.shared.changed.notify_all();
        }
    }

    fn is_closed(&self) -> bool {
        lock(&self.shared.view).is_closed
    }
}
