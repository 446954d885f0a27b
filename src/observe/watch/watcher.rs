//! A watcher of a leader on one connection. All watchers of a lock follow one channel. One of them
//! pings the lock and reports there, so the leader's work does not grow with their number. If its
//! reports stop, another one takes over.

use std::time::{Duration, Instant};

use super::report::Report;
use crate::base::error::Result;
use crate::base::random::unique_id;
use crate::observe::answers::Answers;
use crate::observe::ask::Observer;
use crate::observe::ping::{Heard, Reach};
use crate::protocol::{HolderId, Mode, Names};
use crate::redis::resp::{Answer, Commands, Frame, Reply};
use crate::redis::server::BlockingConnection;

/// The number in the name of the channel on which the watchers of a lock tell each other who leads.
/// The channels for pongs are named by numbers too, but never get this one, so the names cannot
/// collide.
const WATCHERS: u128 = u128::MAX;
/// The time between two pings.
pub(super) const EVERY: Duration = Duration::from_millis(250);
/// How many pings stay open for late answers.
const OPEN_PINGS: usize = 16;
/// After how many unanswered pings a leader with a reservation counts as away.
const AWAY_AFTER: usize = 3;
/// If no report comes for this time, another watcher starts to ping. Each watcher waits a random
/// part of [`SPREAD`] longer, so that they do not all start at once.
const TAKE_OVER: Duration = Duration::from_millis(500);
const SPREAD: Duration = Duration::from_millis(300);
/// How long the server may be silent.
pub(super) const SERVER_LIMIT: Duration = Duration::from_secs(4);

/// The id of a watcher.
#[derive(Clone, Copy)]
pub(super) struct WatcherId(HolderId);

impl WatcherId {
    pub(super) fn draw() -> Self {
        // `delay` takes its random number from the first 32 bits of the id, where `unique_id` has
        // the time. Reverse the bytes, so that the random half comes first. Otherwise all watchers
        // would get the same delay.
        Self(HolderId(unique_id().swap_bytes()))
    }

    /// How much longer this watcher waits before it replaces the one that pings the lock, once that
    /// one's reports stop: a random part of [`SPREAD`]. Short delays are rare, so that few watchers
    /// start to ping at the same time.
    pub(super) fn delay(self) -> Duration {
        let share = f64::from((self.0.0 >> 96) as u32) / f64::from(u32::MAX);
        SPREAD.mul_f64(share.powf(0.2))
    }
}

/// What a watcher learns.
pub(super) enum WatcherEvent {
    Report(Report),
    /// The connection that [`Watcher::look_for`] was given last has left the lock channel.
    Gone(u128),
    /// The server has ended the subscription.
    Unsubscribed,
}

pub(super) struct Watcher<'a> {
    observer: Observer<'a>,
    names: &'a Names,
    id: WatcherId,
    /// The channel of the reports.
    channel: String,
    /// When this watcher pings next, unless another one reports first.
    asks_at: Instant,
    /// Whether this watcher is the one that pings and reports.
    is_reporter: bool,
    /// Since when the server has been silent although a ping was sent. `None` if it has sent
    /// something since the latest ping.
    owed_since: Option<Instant>,
    /// The id of the writer's reservation at the latest ping.
    reservation: Option<HolderId>,
    /// The connection of a silent leader, while `look_for` waits for the server to say whether it
    /// is still on the lock channel.
    sought: Option<u128>,
}

impl<'a> Watcher<'a> {
    /// Joins the other watchers.
    pub(super) fn begin(
        blocking: &'a mut BlockingConnection<'_>,
        names: &'a Names,
        id: WatcherId,
    ) -> Result<Self> {
        let mut observer = Observer::of(blocking, names, unique_id());
        observer.warn_of_gaps();
        let channel = names.token_channel(WATCHERS).to_string();
        let mut commands = Commands::of(names);
        commands.subscribe(&[(&channel).into()]);
        commands.count_as_question((&channel).into());
        observer.server.send(commands);
        let is_alone = observer.count()? == Some(1);
        let wait = if is_alone { Duration::ZERO } else { TAKE_OVER + id.delay() };
        Ok(Self {
            observer,
            names,
            id,
            channel,
            asks_at: Instant::now() + wait,
            is_reporter: false,
            owed_since: None,
            reservation: None,
            sought: None,
        })
    }

    /// Handles one frame, or pings. Returns within a second.
    pub(super) fn step(&mut self) -> Result<Option<WatcherEvent>> {
        self.observer.allow(SERVER_LIMIT);
        let Some(heard) = self.observer.next_until(self.asks_at)? else {
            return self.ping().map(|()| None);
        };
        self.owed_since = None;
        if let Heard::Ping(ping) = heard {
            return Ok(self.conclude(ping).map(WatcherEvent::Report));
        }
        let Heard::Other(frame) = heard else { return Ok(None) };
        Ok(match frame {
            Frame::Message { channel, payload } if channel == self.channel.as_bytes() => {
                self.read_report(&String::from_utf8_lossy(&payload)).map(WatcherEvent::Report)
            }
            Frame::Answer(Answer::Reply(entries)) => {
                let id = |(id, _): (Reply, Reply)| HolderId::parse(&id.text()?);
                self.reservation = entries.pairs().into_iter().find_map(id);
                None
            }
            Frame::Answer(Answer::Followed(is_there)) => {
                let sought = self.sought.take();
                if is_there == [false] { sought.map(WatcherEvent::Gone) } else { None }
            }
            Frame::Unsubscribed { .. } => Some(WatcherEvent::Unsubscribed),
            _ => None,
        })
    }

    /// Asks the server whether a silent leader is still on the lock channel. `connection` is the id
    /// in its name.
    pub(super) fn look_for(&mut self, connection: u128) {
        if self.sought.is_none() {
            self.sought = Some(connection);
            let mut commands = Commands::of(self.names);
            commands.which(&[self.names.token_channel(connection)]);
            self.observer.server.send(commands);
        }
    }

    /// Reports what is known from the latest ping that still lacks answers, and pings again.
    fn ping(&mut self) -> Result<()> {
        if self.owed_since.get_or_insert_with(Instant::now).elapsed() > SERVER_LIMIT {
            return Err(self.observer.server.silence());
        }
        let open = self.observer.pings.open().map(|ping| self.observer.pings.answers(ping));
        let unanswered: Vec<_> = open.filter(|answers| answers.is_delivered()).collect();
        if let Some(answers) = unanswered.last() {
            self.publish(
                &self
                    .report_of(answers, unanswered.len() < AWAY_AFTER)
                    .unwrap_or_else(Report::silence),
            );
        }
        self.asks_at = Instant::now() + EVERY;
        self.is_reporter = true;
        let mut commands = Commands::of(self.names);
        commands.question(&["HGETALL", &self.names.reservation_key(Mode::Exclusive).to_string()]);
        self.observer.server.send(commands);
        self.observer.ping(self.names, Reach::Channel);
        let outdated = self.observer.pings.open().rev().nth(OPEN_PINGS);
        if let Some(outdated) = outdated {
            self.close_through(outdated);
        }
        Ok(())
    }

    /// Reports as soon as a holder has answered this ping, or all members have. If the server
    /// cannot list the periods and reservations, that proves nothing, and counts as silence.
    /// Returns a report that is only for this watcher.
    fn conclude(&mut self, ping: u32) -> Option<Report> {
        let answers = self.observer.pings.answers(ping);
        let report = match self.report_of(answers, false) {
            _ if !answers.is_complete() && answers.holders().next().is_none() => return None,
            // Wait for the server's lists of entries, because they have the holder's period.
            _ if !answers.is_delivered() => return None,
            Some(report) => report,
            // This user has been warned that it cannot see a period. Other watchers have not, so
            // they have to ask for themselves.
            None if self.observer.lacks_entries => {
                self.is_reporter = false;
                self.close_through(ping);
                return Some(Report::Nobody);
            }
            None if answers.check_entries().is_ok() => Report::nobody(),
            None => return None,
        };
        self.publish(&report);
        // Close the earlier pings too. A late answer to one of them would be reported after this
        // newer state.
        self.close_through(ping);
        None
    }

    /// The report of a holder that has answered, or else of one that is away. `may_answer` says
    /// that it is too early to count a silent holder as away.
    fn report_of(&self, answers: &Answers, may_answer: bool) -> Option<String> {
        let (statement, leader) = answers.first_holder()?;
        Some(Report::of(&statement.payload, self.reservation, &leader, may_answer))
    }

    fn close_through(&mut self, last: u32) {
        for ping in self.observer.pings.open().filter(|ping| *ping <= last).collect::<Vec<_>>() {
            self.observer.close(ping);
        }
    }

    fn publish(&mut self, report: &str) {
        if self.is_reporter {
            let mut commands = Commands::of(self.names);
            commands.ask_members(&self.channel, format!("{} {report}", self.id.0).as_bytes());
            self.observer.server.send(commands);
        }
    }

    /// Reads another watcher's report, and leaves the pinging to that watcher. If both are pinging,
    /// only the one with the higher id stops.
    fn read_report(&mut self, message: &str) -> Option<Report> {
        let (sender, report) = message.split_once(' ')?;
        if HolderId::parse(sender)? < self.id.0 || !self.is_reporter {
            self.asks_at = Instant::now() + TAKE_OVER + self.id.delay();
            self.is_reporter = false;
            self.close_through(u32::MAX);
        }
        Some(Report::read(report))
    }
}
