//! Finds the master of a slot in a cluster, and remembers what the nodes said.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use super::shared_questions::SharedQuestions;
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::resp::{Commands, Said, refusal};
use crate::server::{Dialogue, Redirect, Redirects, Server};
use crate::transport::{Address, Location};

/// The number of slots.
pub(super) const SLOTS: u16 = 16_384;
/// How long connecting to one node, and its answers, may take.
pub(super) const PATIENCE: Duration = Duration::from_millis(500);
/// How long the answer of a node stays valid for new connections.
const FRESH: Duration = Duration::from_secs(1);
/// How long the failure of one acquire also counts for others.
const FAILURE_TTL: Duration = Duration::from_millis(100);

/// How many slots keep the age of a node.
const ANCHORS: usize = 4;

/// The nodes that the URL names, and the answers of the cluster.
pub(crate) struct Cluster {
    seeds: Vec<Server>,
    heard: Mutex<Heard>,
    redirects: Arc<Redirects>,
    /// By the revision of the login, so that nobody gets the refusal of an earlier password.
    surveys: SharedQuestions<u32, Map>,
    /// Known from the first lock with reservations on.
    pub(super) node_timeout: OnceLock<Duration>,
}

#[derive(Default)]
struct Heard {
    /// The seed to ask first: the one that answered last.
    first: usize,
    map: Option<Map>,
    /// The last failure and its time. `None` after an answer.
    doubt: Option<(Instant, Error)>,
    /// The error of the node that was asked last.
    trouble: Option<Error>,
}

/// The master of each slot.
#[derive(Clone)]
struct Map {
    asked: Instant,
    /// Whether nothing has gone wrong since the answer.
    trusted: bool,
    ranges: Arc<[Range]>,
}

#[derive(Clone)]
pub(super) struct Range {
    pub(super) first: u16,
    pub(super) last: u16,
    pub(super) master: Location,
    /// The master's node id.
    pub(super) id: String,
}

/// The answers of one node about the whole cluster.
pub(super) struct ClusterReport {
    pub(super) stands: bool,
    /// Each range with the ids and locations of its replicas.
    pub(super) ranges: Vec<(Range, Vec<(String, Location)>)>,
}

impl Cluster {
    pub(super) fn new(seeds: Vec<Server>) -> Self {
        Self {
            seeds,
            heard: Mutex::default(),
            redirects: Arc::default(),
            surveys: SharedQuestions::default(),
            node_timeout: OnceLock::new(),
        }
    }

    /// The nodes that the URL names.
    pub(crate) fn seeds(&self) -> &[Server] {
        &self.seeds
    }

    /// The addresses of the master of a slot, or of any master, if they are known without a question and a look-up.
    pub(super) fn ready_addresses(&self, slot: Option<u16>) -> Option<Result<Vec<Address>>> {
        let is_ready = |server: &Location| !server.needs_lookup();
        let found = self.known(slot, is_ready)?;
        Some(found.and_then(|server| server.addresses()))
    }

    /// The addresses of the master of a slot, or of any master. Asks the nodes if the master is not known.
    pub(super) fn addresses(&self, slot: Option<u16>) -> Result<Vec<Address>> {
        let known = self.known(slot, |_| true);
        known.unwrap_or_else(|| self.survey()?.master_of(slot))?.addresses()
    }

    /// Passes the master of a slot to `then`, and does not block. `login` is the revision of the login.
    pub(super) fn find_master(
        self: &Arc<Self>,
        slot: Option<u16>,
        login: u32,
        then: impl FnOnce(Result<Location>) + Send + 'static,
    ) {
        if let Some(known) = self.known(slot, |_| true) {
            return then(known);
        }
        let cluster = self.clone();
        let pick = move |map: Result<Map>| then(map.and_then(|map| map.master_of(slot)));
        self.surveys.share(login, move || cluster.survey(), pick);
    }

    /// The slots that have had the same master as this one in the last answer.
    pub(crate) fn slots_beside(&self, slot: u16) -> Vec<RangeInclusive<u16>> {
        let heard = lock(&self.heard);
        let ranges = || heard.map.iter().flat_map(|map| map.ranges.iter());
        let slots = |range: &Range| range.first..=range.last;
        match ranges().find(|range| slots(range).contains(&slot)) {
            Some(own) => ranges().filter(|range| range.id == own.id).map(slots).collect(),
            None => vec![slot..=slot],
        }
    }

    /// The master of a slot, or any master, if it is known without a question and `is_wanted` accepts it. Redirects
    /// come first, and each is used once.
    fn known(
        &self,
        slot: Option<u16>,
        is_wanted: impl Fn(&Location) -> bool,
    ) -> Option<Result<Location>> {
        match slot.map_or(Redirect::Unknown, |slot| self.redirects.take(slot, &is_wanted)) {
            Redirect::To(location) => return Some(Ok(location)),
            Redirect::Unwanted => return None,
            Redirect::Unknown => {}
        }
        let heard = lock(&self.heard);
        if let Some((at, error)) = &heard.doubt
            && at.elapsed() < FAILURE_TTL
        {
            return Some(Err(error.clone()));
        }
        let map = heard.map.as_ref().filter(|map| map.trusted && map.asked.elapsed() < FRESH)?;
        Some(map.master_of(slot)).filter(|master| master.as_ref().map_or(true, is_wanted))
    }

    /// Asks the nodes in turn, until one answers that the cluster is up.
    fn survey(&self) -> Result<Map> {
        let candidates = self.candidates();
        let mut failure: Option<Error> = None;
        lock(&self.heard).trouble = None;
        for (at, server) in candidates {
            match ask(&server) {
                Ok(map) => {
                    let mut heard = lock(&self.heard);
                    heard.first = at.unwrap_or(heard.first);
                    (heard.doubt, heard.trouble) = (None, None);
                    heard.map = Some(map.clone());
                    return Ok(map);
                }
                Err(error) => {
                    lock(&self.heard).trouble = Some(error.clone());
                    // Lasting faults, such as a refused login, say more than an unreachable node.
                    if failure.as_ref().is_none_or(Error::is_of_server_alone) {
                        failure = Some(error);
                    }
                }
            }
        }
        let error = match failure {
            Some(error) if !error.is_of_server_alone() => error,
            Some(error) => {
                let text = format!("no node of {self} can name the master for the lock: {error}");
                Error::new(Status::Unreachable, text)
            }
            None => Error::new(Status::Unreachable, format!("{self} has no nodes")),
        };
        // The next acquire may have new credentials.
        if !matches!(error.status(), Status::Auth | Status::Tls) {
            lock(&self.heard).doubt = Some((Instant::now(), error.clone()));
        }
        Err(error)
    }

    /// One of the nodes that the URL names.
    pub(super) fn seed(&self) -> &Server {
        &self.seeds[0]
    }

    /// The error of the node that was asked last, if it failed.
    pub(super) fn trouble(&self) -> Option<Error> {
        lock(&self.heard).trouble.clone()
    }

    /// The nodes to ask: first the seeds with their indexes, then the other known masters.
    pub(super) fn candidates(&self) -> Vec<(Option<usize>, Server)> {
        let heard = lock(&self.heard);
        let count = self.seeds.len();
        let seeds = (heard.first..heard.first + count).map(|at| at % count);
        let mut all: Vec<_> = seeds.map(|at| (Some(at), self.seeds[at].clone())).collect();
        let ranges = heard.map.iter().flat_map(|map| map.ranges.iter());
        for master in ranges.map(|range| &range.master) {
            let server = self.seeds[0].elsewhere(master.clone());
            let name = server.to_string();
            if all.iter().all(|(_, known)| known.to_string() != name) {
                all.push((None, server));
            }
        }
        all
    }

    /// Marks the known layout as outdated after a failure. The next question goes to another seed, because the last one
    /// may be isolated.
    pub(crate) fn distrust(&self) {
        let mut heard = lock(&self.heard);
        if let Some(map) = heard.map.as_mut().filter(|map| map.trusted) {
            map.trusted = false;
            heard.first = (heard.first + 1) % self.seeds.len();
        }
    }

    /// Whether this address belongs to the master of the slot, according to the last answer.
    pub(super) fn leads_to(&self, slot: Option<u16>, address: &Address) -> bool {
        let heard = lock(&self.heard);
        let Some(map) = heard.map.as_ref().filter(|map| map.trusted) else {
            return false;
        };
        map.master_of(slot).is_ok_and(|master| master.is_reached_by(address))
    }

    /// Whether this address belongs to any master. `None` if no valid answer is known.
    pub(super) fn leads_to_master(&self, address: &Address) -> Option<bool> {
        let heard = lock(&self.heard);
        let map = heard.map.as_ref().filter(|map| map.trusted)?;
        Some(map.ranges.iter().any(|range| range.master.is_reached_by(address)))
    }

    /// The slots whose master's keys keep the age of a node for all its other slots. All clients choose the same ones, and
    /// a change of the layout leaves most of them: the roundest numbers. Earlier versions use the last slot.
    pub(super) fn anchors(&self, address: &Address) -> Vec<u16> {
        let heard = lock(&self.heard);
        let ranges = heard.map.iter().flat_map(|map| map.ranges.iter());
        let own: Vec<_> = ranges.filter(|range| range.master.is_reached_by(address)).collect();
        let mut anchors: Vec<_> = own.iter().map(|range| range.last).max().into_iter().collect();
        for step in (0..=SLOTS.ilog2()).rev().map(|bits| 1 << bits) {
            let round = |range: &&Range| {
                (range.first.next_multiple_of(step)..=range.last).step_by(step.into())
            };
            for slot in own.iter().flat_map(round) {
                if anchors.len() == ANCHORS {
                    return anchors;
                }
                if !anchors.contains(&slot) {
                    anchors.push(slot);
                }
            }
        }
        anchors
    }

    /// Where connections note redirects of the nodes.
    pub(super) fn redirects(&self) -> &Arc<Redirects> {
        &self.redirects
    }
}

impl Map {
    fn master_of(&self, slot: Option<u16>) -> Result<Location> {
        let serves =
            |range: &&Range| slot.is_none_or(|slot| range.first <= slot && slot <= range.last);
        let nobody = || {
            let slot = slot.unwrap_or_default();
            Error::new(Status::Unreachable, format!("no node of the cluster serves slot {slot}"))
        };
        self.ranges.iter().find(serves).map(|range| range.master.clone()).ok_or_else(nobody)
    }
}

/// Asks one node.
fn ask(server: &Server) -> Result<Map> {
    Dialogue::hold(server, PATIENCE, |mut dialogue| converse(&mut dialogue, server))
}

fn converse(dialogue: &mut Dialogue, server: &Server) -> Result<Map> {
    let asked = Instant::now();
    let told = hear(dialogue)?;
    if !told.stands {
        let text = format!("{server} reports that the cluster is down, or a part of it");
        return Err(Error::new(Status::Unreachable, text));
    }
    let ranges = told.ranges.into_iter().map(|(range, _)| range).collect();
    Ok(Map { asked, trusted: true, ranges })
}

/// Asks a node for its state and its view of the slots.
pub(super) fn hear(dialogue: &mut Dialogue) -> Result<ClusterReport> {
    let server = dialogue.server();
    let mut commands = Commands::default();
    commands.question(&["CLUSTER", "INFO"]);
    commands.question(&["CLUSTER", "SLOTS"]);
    dialogue.send(commands);
    let info = dialogue.answer()?;
    let slots = dialogue.answer()?;
    let stands = match &info {
        Said::Text(text) => text.contains("cluster_state:ok"),
        Said::Refused { code, words } => return Err(refused(server, code, words)),
        _ => return Err(nonsense(server)),
    };
    let ranges = match &slots {
        Said::Items(ranges) => ranges.iter().map(|range| read_range(range, server)).collect(),
        Said::Refused { code, words } => return Err(refused(server, code, words)),
        _ => None,
    };
    let ranges = ranges.ok_or_else(|| nonsense(server))?;
    Ok(ClusterReport { stands, ranges })
}

/// Reads `[first, last, [host, port, id, …], replicas…]`. A node that does not know its own host leaves it out. Then it
/// is the host that was asked.
fn read_range(range: &Said, asked: &Server) -> Option<(Range, Vec<(String, Location)>)> {
    let Said::Items(parts) = range else { return None };
    let [Said::Number(first), Said::Number(last), master, replicas @ ..] = parts.as_slice() else {
        return None;
    };
    let slot = |number: i64| u16::try_from(number).ok().filter(|slot| *slot < SLOTS);
    let (id, master) = read_server(master, asked)?;
    let range = Range { first: slot(*first)?, last: slot(*last)?, master, id };
    let replicas = replicas.iter().filter_map(|replica| read_server(replica, asked));
    (range.first <= range.last).then(|| (range, replicas.collect()))
}

fn read_server(node: &Said, asked: &Server) -> Option<(String, Location)> {
    let Said::Items(node) = node else { return None };
    let [host, Said::Number(port), Said::Text(id), ..] = node.as_slice() else { return None };
    let host = match host {
        Said::Text(host) if is_host(host) => host.clone(),
        _ => asked.location.host()?.to_owned(),
    };
    Some((id.clone(), Location::Tcp(host, u16::try_from(*port).ok()?)))
}

/// Whether a node names a host. Nodes that do not know one send an empty text or `?`.
pub(super) fn is_host(host: &str) -> bool {
    !host.is_empty() && host != "?"
}

fn refused(server: &Server, code: &str, words: &str) -> Error {
    let said = refusal::join(code, words);
    match refusal::status_of(code, words) {
        Status::Denied => {
            let rules = "(missing rules: +cluster|slots +cluster|info)";
            Error::new(Status::Denied, format!("{server} says: {said} {rules}"))
        }
        _ if words.contains("cluster support disabled") => {
            let text = format!("{server} is not a cluster node: {said}");
            Error::new(Status::Unsupported, text)
        }
        status => Error::new(status, format!("{server} says: {said}")),
    }
}

fn nonsense(server: &Server) -> Error {
    Error::new(Status::NotRedis, format!("{server} is not a cluster node"))
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the cluster of {}", Server::list(&self.seeds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::Access;

    #[test]
    fn ranges_with_wrong_slots_are_refused() {
        let asked = Server::named(Location::Tcp("h".to_owned(), 7), Access::default());
        let text = |text: &str| Said::Text(text.to_owned());
        let read = |first, last| {
            let master = Said::Items(vec![text(""), Said::Number(8), text("a1")]);
            read_range(&Said::Items(vec![Said::Number(first), Said::Number(last), master]), &asked)
        };
        let (range, _) = read(5, 5).unwrap();
        assert_eq!((range.id.as_str(), range.master.to_string().as_str()), ("a1", "h:8"));
        for (first, last) in [(6, 5), (0, 16_384), (-1, 5)] {
            assert!(read(first, last).is_none(), "{first} to {last}");
        }
    }
}
