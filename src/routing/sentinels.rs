//! Finds the master through its sentinels, and remembers what they said.

use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::master_report::{self, MasterReport};
use super::shared_ballot::SharedBallot;
use super::shared_questions::SharedQuestions;
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::base::options::MAX_SPAN;
use crate::protocol::Mutation;
use crate::reservations::{Ballot, VOUCHES_FOR};
use crate::server::{Dialogue, Server};
use crate::transport::{Address, Location, Validity};

/// How long connecting to one sentinel, and its answers, may take.
pub(super) const PATIENCE: Duration = Duration::from_millis(500);
/// How long an answer stays valid for new connections. Longer than the time between two questions.
const FRESH: Duration = Duration::from_secs(2);
/// How long the failure of one acquire also counts for others.
const FAILURE_TTL: Duration = Duration::from_millis(200);
/// How long a master is trusted without news from the sentinels. First the value for sentinels that do not tell their
/// own limit, then the least value.
const TRUST_TTL: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(2));

/// How much later than after its limit for silence a sentinel notices that it is cut off: the time between two pings.
const NOTICES_LATE: Duration = Duration::from_secs(1);

/// The sentinels, and the name of the master.
pub(crate) struct Sentinels {
    name: String,
    sentinels: Vec<Server>,
    /// Whether a sentinel is believed that does not see a majority of the others.
    accepts_minority: bool,
    /// The sentinel to ask first: the one that answered last.
    first: Mutex<usize>,
    known: Mutex<Option<Known>>,
    /// The last failure and its time. `None` after an answer.
    doubt: Mutex<Option<(Instant, Error)>>,
    /// The error of the sentinel that was asked last.
    trouble: Mutex<Option<Error>>,
    /// Whether the sentinels allow subscriptions.
    pub(super) subscribes: AtomicBool,
    /// Has the answers of all sentinels, for reservations.
    pub(crate) ballot: Arc<SharedBallot>,
    /// For each sentinel, whether a thread asks it. Empty before the first lock with reservations.
    pub(super) canvassed: Mutex<Vec<bool>>,
    pub(super) surveys: SharedQuestions<(), Vec<Address>>,
}

/// The known master.
#[derive(Clone)]
struct Known {
    report: MasterReport,
    addresses: Vec<Address>,
}

/// Why the master is not known.
pub(crate) struct LookupFailure {
    pub(crate) error: Error,
    /// A sentinel does not see a majority of the others, and no other sentinel names the master.
    pub(crate) is_cut_off: bool,
}

/// The answer of a sentinel, with the connection to it.
type SentinelReply<'a> = (MasterReport, Dialogue<'a>);

impl Sentinels {
    pub(super) fn new(name: String, sentinels: Vec<Server>, accepts_minority: bool) -> Self {
        let ballot = Ballot::new(sentinels.len(), accepts_minority, Mutation::default());
        let (first, known, doubt) = (Mutex::new(0), Mutex::new(None), Mutex::new(None));
        let (trouble, subscribes) = (Mutex::new(None), AtomicBool::new(true));
        Self {
            name,
            sentinels,
            accepts_minority,
            first,
            known,
            doubt,
            trouble,
            subscribes,
            ballot: Arc::new(SharedBallot::new(ballot)),
            canvassed: Mutex::default(),
            surveys: SharedQuestions::default(),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn sentinels(&self) -> &[Server] {
        &self.sentinels
    }

    /// The addresses of the master, or the failure, if that is recent. So many waiting clients do not all ask the
    /// sentinels.
    pub(super) fn fresh_addresses(&self) -> Option<Result<Vec<Address>>> {
        let doubt = lock(&self.doubt);
        if let Some((at, error)) = doubt.as_ref() {
            // The next acquire may have new certificates.
            if error.status() == Status::Tls {
                return None;
            }
            return (at.elapsed() < FAILURE_TTL).then(|| Err(error.clone()));
        }
        let known = lock(&self.known);
        let known = known.as_ref().filter(|known| known.report.asked.elapsed() < FRESH)?;
        Some(Ok(known.addresses.clone()))
    }

    /// The addresses of the master. Asks the sentinels, unless an answer is recent.
    pub(super) fn addresses(&self) -> Result<Vec<Address>> {
        if let Some(addresses) = self.fresh_addresses() {
            return addresses;
        }
        self.survey().map(|(_, addresses)| addresses).map_err(|doubt| doubt.error)
    }

    /// Asks the sentinels in turn, until one names the master.
    pub(super) fn survey(
        &self,
    ) -> std::result::Result<(Dialogue<'_>, Vec<Address>), LookupFailure> {
        let known_epoch = lock(&self.known).as_ref().map_or(0, |known| known.report.epoch);
        let first = *lock(&self.first);
        let count = self.sentinels.len();
        let mut outdated: Option<(usize, SentinelReply<'_>)> = None;
        let mut doubts = Doubts::default();
        *lock(&self.trouble) = None;
        for at in (first..first + count).map(|at| at % count) {
            match self.ask(at) {
                Ok(Some((report, _))) if !self.believes(&report) => doubts.cut_off = true,
                Ok(Some(told)) if told.0.epoch >= known_epoch => return self.adopt(at, told),
                Ok(Some(told)) => {
                    if outdated.as_ref().is_none_or(|(_, (best, _))| best.epoch < told.0.epoch) {
                        outdated = Some((at, told));
                    }
                }
                Ok(None) => doubts.unknown = true,
                Err(error) => {
                    *lock(&self.trouble) = Some(error.clone());
                    doubts.take(error);
                }
            }
        }
        match outdated {
            // No sentinel knows of the later epochs, so the sentinels were set up anew.
            Some((at, told)) => self.adopt(at, told),
            None => {
                let doubt = doubts.sum_up(&self.name, self);
                *lock(&self.doubt) = Some((Instant::now(), doubt.error.clone()));
                Err(doubt)
            }
        }
    }

    /// The error of the sentinel that was asked last, if it failed.
    pub(super) fn trouble(&self) -> Option<Error> {
        lock(&self.trouble).clone()
    }

    /// Whether an answer is not older than the known one, and is believed.
    pub(super) fn is_current(&self, report: &MasterReport) -> bool {
        let is_old =
            lock(&self.known).as_ref().is_some_and(|known| known.report.epoch > report.epoch);
        !is_old && self.believes(report)
    }

    /// Whether this address belongs to the master, as far as it is known.
    pub(crate) fn leads_to_master(&self, address: &Address) -> bool {
        lock(&self.known)
            .as_ref()
            .is_none_or(|known| known.addresses.iter().any(|known| known.is_same(address)))
    }

    /// The location of the master, for log messages. `?` if it is not known.
    pub(crate) fn whereabouts(&self) -> String {
        let at = |known: &Known| Location::Tcp(known.report.host.clone(), known.report.port);
        lock(&self.known).as_ref().map_or("?".to_owned(), |known| at(known).to_string())
    }

    /// Until when the master is trusted without news from the sentinels. `None` means without a limit.
    pub(crate) fn lapse(&self) -> Option<Instant> {
        self.asked()?.checked_add(self.trust())
    }

    /// Until when the master may renew reservations without news from the sentinels. `None` means without a limit, or that
    /// the client has no reservations.
    pub(crate) fn vouched_until(&self) -> Option<Instant> {
        if lock(&self.canvassed).is_empty() {
            return None;
        }
        let (now, master) = (Instant::now(), self.whereabouts());
        self.ballot.get().quorum(&master, now).map_or(Some(now), |quorum| quorum.until)
    }

    /// Whether reservations need a majority of the sentinels. If not, the client believes one that sees a majority.
    pub(crate) fn counts_majority(&self) -> bool {
        self.ballot.get().majority().is_some()
    }

    /// For how long after a failover a client that believes one sentinel may still renew a reservation at the old master.
    pub(super) fn overlap_by_one(&self) -> Duration {
        self.trust().min(MAX_SPAN) + NOTICES_LATE + VOUCHES_FOR
    }

    /// After how much silence the sentinels replace the master, if they tell.
    pub(super) fn down_after(&self) -> Option<Duration> {
        lock(&self.known).as_ref()?.report.down_after.map(|span| span.min(MAX_SPAN))
    }

    /// Whether an answer tells of a failover that the client does not know of.
    pub(super) fn is_news(&self, report: &MasterReport) -> bool {
        lock(&self.known).as_ref().is_some_and(|known| known.report.epoch < report.epoch)
            && self.believes(report)
    }

    /// Whether the URL asks for a majority.
    pub(super) fn wants_majority(&self) -> bool {
        !self.accepts_minority
    }

    fn asked(&self) -> Option<Instant> {
        lock(&self.known)
            .as_ref()
            .filter(|_| !self.accepts_minority)
            .map(|known| known.report.asked)
    }

    fn trust(&self) -> Duration {
        self.down_after().unwrap_or(TRUST_TTL.0).max(TRUST_TTL.1)
    }

    fn believes(&self, report: &MasterReport) -> bool {
        report.backed || self.accepts_minority
    }

    fn ask(&self, at: usize) -> Result<Option<SentinelReply<'_>>> {
        Dialogue::hold(&self.sentinels[at], PATIENCE, |mut dialogue| {
            let report = master_report::ask(&mut dialogue, &self.name)?;
            Ok(report.map(|report| (report, dialogue)))
        })
    }

    /// Asks each sentinel for its state until the given time, for `portalock doctor`.
    pub(crate) fn examine(&self, until: Instant) -> Vec<SentinelReport> {
        let look_at = |at: usize| {
            if until <= Instant::now() {
                let text = "there was no time left to ask it";
                return (SentinelState::Away(Error::new(Status::Unresponsive, text)), None);
            }
            match self.ask(at) {
                Ok(Some((MasterReport { backed, sentinels, .. }, dialogue))) => {
                    let state = match backed {
                        true => SentinelState::Backed { sentinels },
                        false => SentinelState::CutOff { sentinels },
                    };
                    (state, dialogue.validity())
                }
                Ok(None) => (SentinelState::Unknown, None),
                Err(error) => (SentinelState::Away(error), None),
            }
        };
        let one = |(at, server): (usize, &Server)| {
            let (state, validity) = look_at(at);
            SentinelReport { name: server.to_string(), state, validity }
        };
        self.sentinels.iter().enumerate().map(one).collect()
    }

    fn adopt<'a>(
        &'a self,
        at: usize,
        (report, dialogue): SentinelReply<'a>,
    ) -> std::result::Result<(Dialogue<'a>, Vec<Address>), LookupFailure> {
        *lock(&self.first) = at;
        match self.note(report) {
            Ok(addresses) => Ok((dialogue, addresses)),
            Err(error) => Err(LookupFailure { error, is_cut_off: false }),
        }
    }

    /// Remembers the master.
    pub(super) fn note(&self, report: MasterReport) -> Result<Vec<Address>> {
        let server = Location::Tcp(report.host.clone(), report.port);
        let addresses = server.addresses()?;
        *lock(&self.doubt) = None;
        *lock(&self.trouble) = None;
        let mut known = lock(&self.known);
        // Another thread may have received a later answer while this one looked up the name.
        if known.as_ref().is_none_or(|known| known.report.asked <= report.asked) {
            self.ballot.get().believe(report.vote(String::new(), &addresses));
            *known = Some(Known { report, addresses: addresses.clone() });
        }
        Ok(addresses)
    }
}

/// The state of one sentinel.
pub(crate) struct SentinelReport {
    /// The sentinel's location.
    pub(crate) name: String,
    /// The sentinel's answer.
    pub(crate) state: SentinelState,
    /// How long its certificate stays valid. `None` without TLS or without an answer.
    pub(crate) validity: Option<Validity>,
}

/// What a sentinel reports about itself.
pub(crate) enum SentinelState {
    /// It knows the master and sees a majority of all sentinels.
    Backed { sentinels: Option<u64> },
    /// It knows the master and sees too few other sentinels.
    CutOff { sentinels: Option<u64> },
    /// It does not know the master.
    Unknown,
    /// It does not answer.
    Away(Error),
}

impl SentinelState {
    /// The number of sentinels, if it is known.
    pub(crate) fn sentinels(&self) -> Option<u64> {
        match self {
            Self::Backed { sentinels } | Self::CutOff { sentinels } => *sentinels,
            Self::Unknown | Self::Away(_) => None,
        }
    }
}

/// The reasons why no sentinel has named the master.
#[derive(Default)]
struct Doubts {
    cut_off: bool,
    unknown: bool,
    error: Option<Error>,
}

impl Doubts {
    /// Keeps lasting faults, such as a refused login: they say more than an unreachable sentinel.
    fn take(&mut self, error: Error) {
        let is_passing = Error::is_of_server_alone;
        if self.error.as_ref().is_none_or(|before| is_passing(before) || !is_passing(&error)) {
            self.error = Some(error);
        }
    }

    fn sum_up(self, name: &str, of: &Sentinels) -> LookupFailure {
        let unreachable = |text: String| Error::new(Status::Unreachable, text);
        let error = match self.error {
            _ if self.cut_off => unreachable(format!(
                "the sentinels that answer do not see a majority of the others, and cannot tell where \
                 master {name:?} is"
            )),
            _ if self.unknown => unreachable(format!("the sentinels know no master {name:?}")),
            Some(error) if error.is_of_server_alone() => {
                unreachable(format!("no sentinel of {of} can be asked: {error}"))
            }
            Some(error) => Error::new(error.status(), format!("asking for {of}: {error}")),
            None => unreachable(format!("no sentinel of {of} can be asked")),
        };
        LookupFailure { error, is_cut_off: self.cut_off }
    }
}

impl fmt::Display for Sentinels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "master {} of the sentinels {}", self.name, Server::list(&self.sentinels))
    }
}
