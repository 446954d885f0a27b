//! Which master the sentinels name, and which sentinel to ask when.
//!
//! The client follows one sentinel, and turns to the next if that fails, is cut off, or is behind. A search fails when this has
//! happened to all of them. With reservations each sentinel has a poller, and the [`SentinelVotes`] counts their votes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::io::{JudgedReport, Poller, Request, Route, SPACING, SentinelReply};
use super::pollers::Pollers;
use super::report::MasterReport;
use crate::base::error::{Error, Result, Status};
use crate::base::options::MAX_SPAN;
use crate::protocol::{Mutant, Mutation};
use crate::redis::reservations::{Quorum, SentinelVotes, VOTE_EVERY, VOUCHES_FOR};
use crate::redis::transport::{Address, Found, Location};

/// How long an answer stays valid for new connections. Longer than the time between two questions.
const FRESH: Duration = Duration::from_secs(2);
/// The time until the next question after a failure. So long a failed search also counts for later callers.
const RETRY: Duration = Duration::from_millis(200);
/// The same if nothing depends on the answer. Below [`MAJORITY_WITHIN`], so that the next caller gets its votes in time.
const IDLE_RETRY: Duration = Duration::from_millis(750);
/// How long a caller waits for a majority.
const MAJORITY_WITHIN: Duration = Duration::from_secs(1);
/// How long a master is trusted without news, if the sentinels do not tell their own limit.
const DEFAULT_TRUST: Duration = Duration::from_secs(10);
/// How much later than after its limit for silence a sentinel notices that it is cut off: the time between two pings.
const NOTICES_LATE: Duration = Duration::from_secs(1);
/// For how long caches may give the old address of a name that a new process has taken. Kubernetes keeps answers for 30 s.
const DNS_SETTLES: Duration = Duration::from_secs(60);

/// What the sentinels of a URL have said.
#[derive(Default)]
pub struct SentinelRoutes {
    /// The name of the master, and the text for it and its sentinels in messages.
    name: String,
    label: String,
    count: usize,
    /// Whether a sentinel is believed that does not see a majority of the others.
    accepts_minority: bool,
    /// The index of the sentinel that the client follows, and the epoch below which a report is outdated.
    followed: usize,
    epoch: u64,
    master: Option<Master>,
    /// The useless replies since the last good one, by the index of their sentinel.
    misses: BTreeMap<usize, SentinelReply>,
    /// Why the latest search has failed, and when it has ended.
    failure: Option<Error>,
    searched: Option<Instant>,
    /// Whether the latest failed search has ended all connections.
    is_cut_off: bool,
    /// When a caller has last asked or waited for the master.
    requested: Option<Instant>,
    /// How many reports of the followed sentinel wait for DNS.
    unresolved: usize,
    /// The votes, for reservations.
    pub votes: SentinelVotes,
    has_reservations: bool,
    pub(super) pollers: Pollers,
    mutation: Mutation,
}

struct Master {
    report: MasterReport,
    found: Found<Address>,
    /// When the latest question was asked that any sentinel has answered with this master.
    confirmed: Instant,
    /// When a sentinel has first reported the present process under the name of an earlier one.
    replaced: Option<Instant>,
    /// What DNS has last said about the other host names that sentinels report.
    aliases: BTreeMap<String, Found<Address>>,
}

/// What follows from one reply.
#[derive(Default)]
pub(super) struct Verdict {
    /// Each has to be passed to [`SentinelRoutes::count`].
    pub(super) reports: Vec<JudgedReport>,
    pub(super) has_failed: bool,
    pub(super) cut_off: Option<Error>,
}

impl SentinelRoutes {
    /// For a URL with `count` sentinels of the master `name`. `label` stands for them in messages.
    pub fn new(
        name: String,
        label: String,
        count: usize,
        accepts_minority: bool,
        mutation: Mutation,
    ) -> Self {
        let votes = SentinelVotes::new(count, accepts_minority, mutation);
        let pollers = Pollers::new(count);
        Self { name, label, count, accepts_minority, votes, pollers, mutation, ..Self::default() }
    }

    /// The master for a request. `None` if it has to wait for a poller.
    pub(super) fn route(&mut self, request: &mut Request, now: Instant) -> Result<Option<Route>> {
        self.requested = Some(now);
        let route = match (&self.failure, &self.master) {
            (Some(error), _) => {
                // The next caller may have new certificates.
                let is_recent = error.status() != Status::Tls
                    && self.searched.is_some_and(|at| now < at + RETRY);
                if request.has_news || is_recent {
                    return Err(error.clone());
                }
                None
            }
            // The name of its successor has not been looked up yet.
            (None, Some(master)) if master.report.epoch != self.epoch => None,
            (None, Some(master)) if request.has_news || now < master.confirmed + FRESH => {
                Some(if master.found.is_fresh(request.since) {
                    Route::Resolved(master.found.addresses.clone())
                } else {
                    Route::To(master.report.master.clone())
                })
            }
            (None, _) => None,
        };
        if route.is_some() && (!request.need.reserves || self.has_majority(request, now)?) {
            return Ok(route);
        }
        self.pollers.has_caller = self.unresolved == 0;
        self.start_pollers(now);
        Ok(None)
    }

    /// Fails if the request has waited for a majority for too long.
    fn has_majority(&mut self, request: &mut Request, now: Instant) -> Result<bool> {
        self.has_reservations = true;
        self.pollers.needs_votes |= self.counts_majority();
        let is_vouched_for = self.is_vouched_for(now);
        if is_vouched_for || now < *request.majority_by.get_or_insert(now + MAJORITY_WITHIN) {
            return Ok(is_vouched_for);
        }
        let mut text =
            format!("no majority of the sentinels names {} as {}", self.whereabouts(), self.label);
        if self.votes.is_majority_unlisted() {
            text += "; max_pause needs one, so list all sentinels in the URL";
        } else if let unheard @ 1.. = self.votes.unheard() {
            text += &format!(
                "; {unheard} of the URL's addresses do not answer, and each counts: remove those that are out of use"
            );
        }
        Err(Error::new(Status::Unreachable, text))
    }

    /// Keeps asking from now on, also while no caller waits.
    pub fn watch(&mut self, now: Instant) {
        self.pollers.is_watched = true;
        self.start_pollers(now);
    }

    /// Asks only for callers from now on.
    pub fn close(&mut self, now: Instant) {
        self.pollers.is_closed = true;
        self.start_pollers(now);
    }

    fn start_pollers(&mut self, now: Instant) {
        self.pollers.start(self.searched.map_or(now, |searched| searched + SPACING), now);
    }

    pub(super) fn next_question(&mut self, poller: Poller) -> Option<(usize, Instant)> {
        let due = self.pollers.next_due(poller)?;
        Some(match poller {
            Poller::Any => (self.followed, due),
            Poller::Of(index) => (index, due),
        })
    }

    pub(super) fn judge(
        &mut self,
        poller: Poller,
        index: usize,
        reply: SentinelReply,
        now: Instant,
    ) -> Verdict {
        let mut verdict = Verdict::default();
        let pause = match reply {
            SentinelReply::Master(report)
                if self.believes(&report) && report.epoch >= self.epoch =>
            {
                self.misses.clear();
                // The poller of the followed sentinel may hang in the system's resolver.
                let is_overdue = self.searched.is_some_and(|at| at + FRESH <= now);
                let is_followed = index == self.followed
                    || report.epoch > self.epoch
                    || self.failure.is_some()
                    || is_overdue;
                if is_followed {
                    verdict.cut_off = self.unresolved_successor(&report);
                    self.follow(index, &report, now);
                }
                verdict.reports.push(JudgedReport { report, poller, is_followed });
                // The sentinels do not all hear of a failover at once.
                if poller == Poller::Any || self.is_vouched_for(now) { VOTE_EVERY } else { RETRY }
            }
            SentinelReply::Interrupted => {
                self.turn_from(index);
                Duration::ZERO
            }
            reply => {
                if let (SentinelReply::Master(report), Poller::Of(_)) = (&reply, poller) {
                    verdict.reports.push(JudgedReport {
                        report: report.clone(),
                        poller,
                        is_followed: false,
                    });
                }
                self.turn_from(index);
                self.misses.insert(index, reply);
                if self.misses.len() == self.count {
                    self.end_search(&mut verdict, now);
                }
                if poller == Poller::Any && !verdict.has_failed {
                    Duration::ZERO
                } else {
                    self.retry(now)
                }
            }
        };
        self.pollers.schedule(poller, now + pause);
        verdict
    }

    /// The time until the next question after a useless reply. It is longer while no caller waits and no connection is left.
    fn retry(&self, now: Instant) -> Duration {
        let has_ended_connections = self.is_cut_off || self.lapse().is_some_and(|at| at <= now);
        let has_caller = self.requested.is_some_and(|at| now < at + FRESH);
        if self.failure.is_some() && has_ended_connections && !has_caller {
            IDLE_RETRY
        } else {
            RETRY
        }
    }

    fn believes(&self, report: &MasterReport) -> bool {
        report.backed || self.accepts_minority
    }

    /// Why all connections have to end, if a sentinel repeats the name of a new master that DNS has not found yet. Other
    /// clients may be getting locks there.
    fn unresolved_successor(&self, report: &MasterReport) -> Option<Error> {
        let old = &self.master.as_ref()?.report;
        (old.epoch < self.epoch && old.master != report.master).then(|| {
            let text = format!("the sentinels name another master now, {}", report.master);
            Error::new(Status::Unreachable, text)
        })
    }

    fn follow(&mut self, index: usize, report: &MasterReport, now: Instant) {
        (self.followed, self.epoch, self.searched) = (index, report.epoch, Some(now));
        self.failure = None;
        self.unresolved += 1;
    }

    fn turn_from(&mut self, index: usize) {
        if index == self.followed {
            self.followed = (index + 1) % self.count;
        }
    }

    fn end_search(&mut self, verdict: &mut Verdict, now: Instant) {
        let (mut outdated, mut errors, mut is_cut_off, mut is_unknown) =
            (Vec::new(), Vec::new(), false, false);
        for (index, reply) in std::mem::take(&mut self.misses) {
            match reply {
                SentinelReply::Master(report) if self.believes(&report) => {
                    outdated.push((index, report))
                }
                SentinelReply::Master(_) => is_cut_off = true,
                SentinelReply::Failed(error) => errors.push(error),
                SentinelReply::Unknown | SentinelReply::Interrupted => is_unknown = true,
            }
        }
        // No sentinel knows of the later epochs, so the sentinels were set up anew.
        if let Some((index, report)) = outdated.into_iter().max_by_key(|(_, report)| report.epoch) {
            self.follow(index, &report, now);
            return verdict.reports.push(JudgedReport {
                report,
                poller: Poller::Any,
                is_followed: true,
            });
        }
        let (name, label) = (&self.name, &self.label);
        let unreachable = |text: String| Error::new(Status::Unreachable, text);
        // Lasting faults, such as a refused login, say more than an unreachable sentinel.
        let error = match errors.into_iter().max_by_key(|error| !error.is_of_server_alone()) {
            _ if is_cut_off => unreachable(format!(
                "the sentinels that answer do not see a majority of the others, and cannot tell where \
                 master {name:?} is"
            )),
            Some(error) if !is_unknown && error.is_of_server_alone() => {
                unreachable(format!("no sentinel of {label} can be asked: {error}"))
            }
            Some(error) if !is_unknown => {
                Error::new(error.status(), format!("asking for {label}: {error}"))
            }
            _ => unreachable(format!("the sentinels know no master {name:?}")),
        };
        (verdict.has_failed, verdict.cut_off) = (true, is_cut_off.then(|| error.clone()));
        (self.failure, self.searched) = (Some(error), Some(now));
        self.is_cut_off = is_cut_off;
    }

    pub(super) fn trouble(&self) -> Option<&Error> {
        self.misses.values().rev().find_map(|reply| match reply {
            SentinelReply::Failed(error) => Some(error),
            _ => None,
        })
    }

    /// The known addresses, if a report is about the same process as before. It then confirms the open connections
    /// without DNS. A new process may have the old name at a new address.
    pub(super) fn addresses_for(&self, judged: &JudgedReport) -> Option<Found<Address>> {
        let (master, report) = (self.master.as_ref()?, &judged.report);
        if !master.report.agrees_with(report) {
            // The followed sentinel has reached this process at a literal address. Another's name for it leads there
            // too, until DNS says otherwise.
            let is_alias = !judged.is_followed
                && !master.report.master.needs_lookup()
                && master.report.is_of_same_process(report);
            let found = master.aliases.get(&report.master.to_string()).unwrap_or(&master.found);
            return is_alias.then(|| found.clone());
        }
        if master.replaced.is_some_and(|at| master.found.asked < at + DNS_SETTLES) {
            return None;
        }
        let is_same_process =
            master.report.is_of_same_process(report) || self.mutation.is(Mutant::ConfirmAnyProcess);
        (is_same_process && !self.mutation.is(Mutant::ConfirmOnlyByDns))
            .then(|| master.found.clone())
    }

    /// Returns `true` if the master has other addresses now.
    pub(super) fn note_addresses(&mut self, location: &Location, found: &Found<Address>) -> bool {
        let Some(master) = &mut self.master else { return false };
        if master.report.master == *location {
            return master.found.update(found);
        }
        master.aliases.entry(location.to_string()).or_insert_with(|| found.clone()).update(found);
        false
    }

    /// Counts a report, with the addresses of its master. Returns whether the client has taken its master from it, and fails
    /// if it would have.
    pub(super) fn count(
        &mut self,
        judged: JudgedReport,
        found: Result<Found<Address>>,
    ) -> Result<bool> {
        let JudgedReport { report, poller, is_followed } = judged;
        self.unresolved -= usize::from(is_followed);
        // A later report may have come during the look-up.
        let is_current = self.believes(&report) && report.epoch == self.epoch;
        let is_overtaken = self.master.as_ref().is_some_and(|master| {
            master.report.epoch == report.epoch && master.report.asked > report.asked
        });
        let names_master = is_followed && is_current && !is_overtaken;
        let found = match found {
            Ok(found) => found,
            Err(error) if names_master => return Err(error),
            Err(_) => return Ok(false),
        };
        let vote = report.vote(&found.addresses);
        if let Poller::Of(index) = poller {
            self.votes.record(index, vote.clone());
        }
        if names_master {
            self.votes.believe(vote);
        }
        match &mut self.master {
            Some(master) if is_current && master.report.agrees_with(&report) => {
                master.confirmed = master.confirmed.max(report.asked);
                if names_master {
                    if master.report.run_id.is_some() && master.report.run_id != report.run_id {
                        master.replaced = Some(report.asked);
                    }
                    master.report = report;
                }
            }
            _ if names_master => {
                let (confirmed, aliases) = (report.asked, BTreeMap::new());
                self.master = Some(Master { confirmed, replaced: None, report, found, aliases })
            }
            _ => {}
        }
        Ok(names_master)
    }
}

/// What is known of the master.
impl SentinelRoutes {
    pub(super) fn is_master(&self, location: &Location) -> bool {
        self.master.as_ref().is_some_and(|master| {
            master.report.master == *location && master.report.epoch == self.epoch
        })
    }

    /// Whether the sentinels have named the master so recently that a new connection would go there without a question.
    pub(crate) fn has_fresh_master(&self, now: Instant) -> bool {
        let is_fresh =
            |master: &Master| master.report.epoch == self.epoch && now < master.confirmed + FRESH;
        self.failure.is_none() && self.master.as_ref().is_some_and(is_fresh)
    }

    /// Whether this address belongs to the master, as far as it is known.
    pub fn leads_to_master(&self, address: &Address) -> bool {
        self.master.as_ref().is_none_or(|master| master.found.has(address))
    }

    /// The location of the master. `?` if it is not known.
    pub fn whereabouts(&self) -> String {
        self.master.as_ref().map_or("?".to_owned(), |master| master.report.master.to_string())
    }

    /// Until when the master is trusted without news from the sentinels. `None` means without a limit.
    pub fn lapse(&self) -> Option<Instant> {
        if self.accepts_minority {
            return None;
        }
        self.master.as_ref()?.confirmed.checked_add(self.trust())
    }

    /// Until when the master may renew reservations without news from the sentinels. `None` means without a limit, or that
    /// the client has no reservations.
    pub fn vouched_until(&self, now: Instant) -> Option<Instant> {
        if !self.has_reservations {
            return None;
        }
        self.quorum(now).map_or(Some(now), |quorum| quorum.until)
    }

    /// What a majority says of the master, by its host name or by any of its addresses.
    pub(crate) fn quorum(&self, now: Instant) -> Option<Quorum> {
        let Master { report, found, .. } = self.master.as_ref()?;
        let addresses =
            if self.mutation.is(Mutant::VotesBySpelling) { &[] } else { &found.addresses[..] };
        self.votes.quorum(&report.spellings(addresses), now)
    }

    /// The same for a connection to this address. `None` unless that leads to the master.
    pub(crate) fn quorum_at(&self, address: &Address, now: Instant) -> Option<Quorum> {
        self.quorum(now).filter(|_| self.leads_to_master(address))
    }

    pub(super) fn is_vouched_for(&self, now: Instant) -> bool {
        self.has_reservations && self.vouched_until(now).is_none_or(|end| now < end)
    }

    /// Whether reservations need a majority of the sentinels. If not, the client believes one that sees a majority.
    pub(crate) fn counts_majority(&self) -> bool {
        self.votes.majority().is_some()
    }

    /// Whether the client has reservations, and its URL names too few sentinels for the majority that it asks for.
    pub(in crate::routing) fn has_too_few(&self) -> bool {
        self.has_reservations && !self.pollers.needs_votes && !self.accepts_minority
    }

    /// For how long after a failover a client that believes one sentinel may still renew a reservation at the old master.
    pub(in crate::routing) fn overlap_by_one(&self) -> Duration {
        self.trust() + NOTICES_LATE + VOUCHES_FOR
    }

    /// After how much silence the sentinels replace the master, if they tell.
    pub(crate) fn down_after(&self) -> Option<Duration> {
        self.master.as_ref()?.report.down_after.map(|span| span.min(MAX_SPAN))
    }

    fn trust(&self) -> Duration {
        self.down_after().unwrap_or(DEFAULT_TRUST).max(FRESH)
    }
}
