//! Finds the connections of subscribers that do not answer.

use std::fmt;
use std::time::Duration;

use super::answers::Answers;
use super::ask::Observer;
use super::find::inner_locks;
use super::ping::Reach;
use crate::api::Client;
use crate::base::error::{Error, Result, Status};
use crate::base::random::unique_id;
use crate::protocol::client_list::{self, ClientList};
use crate::protocol::shape::{Shape, slots_under};
use crate::protocol::{Names, SharedConnectionId, Suspect};
use crate::redis::resp::{Answer, Refusal, rule};

/// The most connections that a message names as possible owners of unknown subscriptions to a lock
/// channel.
const MAX_SHOWN: usize = 5;
/// How many presence channels are counted before the replies are read. A thousand locks times a
/// fleet's shared connections would exceed the limit for unwritten commands.
const COUNTED_AT_ONCE: usize = 4_000;

/// Other programs that are subscribed to a lock's pub/sub channel, such as a `redis-cli subscribe`.
/// They answer no ping, and their connections are not named like those of holders and waiters. Each
/// of them still counts as a possible holder, so no client can get the lock as long as they are
/// subscribed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnknownSubscribers {
    /// The number of unknown subscribers. It does not include holders and waiters that answer, or
    /// unresponsive ones that [`reap_silent`](crate::Client::reap_silent) can disconnect.
    pub count: u64,
    /// Connections that may be these unknown subscribers. Each is subscribed to some channel, but
    /// the server does not say to which.
    pub candidates: Vec<Candidate>,
    /// The server's error if it refuses to list its connections. `candidates` is then empty.
    pub refusal: Option<String>,
}

/// A connection that may belong to one of a lock's [`UnknownSubscribers`]. It has nothing to do
/// with leader election.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Candidate {
    /// The server's id of the connection, for `CLIENT KILL ID`.
    pub client: u64,
    /// Its address, as the server shows it.
    pub address: String,
    /// Its name; empty if it has none.
    pub name: String,
}

impl fmt::Display for UnknownSubscribers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (who, answer) = match self.count {
            1 => ("1 subscriber".to_owned(), "does not answer and is not a known client"),
            count => (format!("{count} subscribers"), "do not answer and are not known clients"),
        };
        write!(f, "{who} of the lock's channel {answer}")?;
        if let Some(refusal) = &self.refusal {
            return write!(f, "; {refusal}");
        }
        let one = |one: &Candidate| match one.name.as_str() {
            "" => format!("{} (id {}, no name)", one.address, one.client),
            name => format!("{} (id {}, name {name:?})", one.address, one.client),
        };
        let shown: Vec<_> = self.candidates.iter().take(MAX_SHOWN).map(one).collect();
        match self.candidates.len() {
            0 => Ok(()),
            all if all > MAX_SHOWN => {
                write!(f, "; it may be one of {all} connections, such as {}", shown.join(", "))
            }
            all if all as u64 <= self.count => write!(f, ": {}", shown.join(", ")),
            _ => write!(f, "; it may be one of these: {}", shown.join(", ")),
        }
    }
}

/// The subscribers that do not answer pings at the locks of one name. The command and the doctor
/// show them.
#[derive(Clone, Debug, Default)]
pub struct Silence {
    /// The connections of holders and waiters that do not answer.
    pub members: Vec<Candidate>,
    /// The longest session timeout plus grace that one of them announces.
    pub announced: Option<Duration>,
    /// The silent subscribers that do not have the name of a member.
    pub unknown: UnknownSubscribers,
}

impl Silence {
    /// One line for each silent member, and one for the unknown subscribers.
    pub fn remarks(&self) -> impl Iterator<Item = String> {
        let silent =
            |one: &Candidate| format!("no answer from {} (id {})", one.address, one.client);
        let unknown = (self.unknown.count > 0).then(|| self.unknown.to_string());
        self.members.iter().map(silent).chain(unknown)
    }
}

impl Client {
    /// Finds subscribers of a lock's pub/sub channel that answer no ping, and whose connections are
    /// not named like those of holders and waiters, for example a `redis-cli subscribe`. The call
    /// changes nothing on the server. It takes one round trip if all subscribers answer, and
    /// otherwise up to about four fifths of `timeout`.
    ///
    /// # Errors
    /// The status says why the server cannot be used.
    pub fn unknown_subscribers(&self, name: &str, timeout: Duration) -> Result<UnknownSubscribers> {
        Ok(self.find_silence(name, Some(Shape::Lock), timeout)?.unknown)
    }

    /// Like [`unknown_subscribers`](Self::unknown_subscribers) for all locks under a name, and also
    /// finds the silent members. With a `shape` it skips the search for the name's shape.
    pub(crate) fn find_silence(
        &self,
        name: &str,
        shape: Option<Shape>,
        timeout: Duration,
    ) -> Result<Silence> {
        let plain = self.names_of(name)?;
        self.observe_once(&plain, timeout, |observer| {
            // Name this connection, so that it is not listed as a candidate for an unknown
            // subscriber.
            let name = Names::library_connection_name(SharedConnectionId(unique_id()));
            observer.send(&plain, |commands| commands.try_set_name(name));
            let shape = shape.map_or_else(|| observer.subscribed_shape(&plain), Ok)?;
            let slots = slots_under(&plain, shape.slots()).map_err(Error::invalid)?;
            observer.silence(&Vec::from_iter([&plain].into_iter().chain(&slots)))
        })
    }
}

/// One list of the subscribed connections.
pub(super) struct Connections {
    /// The members of each lock that was asked for.
    pub(super) members: Vec<Vec<Suspect>>,
    list: String,
}

impl Connections {
    pub(super) fn select(&self, keep: impl Fn(&client_list::ClientLine) -> bool) -> Vec<Candidate> {
        let candidate = |client_list::ClientLine { client, address, name, .. }| Candidate {
            client,
            address: address.to_owned(),
            name: name.to_owned(),
        };
        client_list::lines(&self.list).filter(keep).map(candidate).collect()
    }

    /// Finds the silent members and the unknown subscribers, by comparing the list with the answers
    /// of each lock.
    fn silence(&self, all: &[Answers]) -> Silence {
        let (mut silent, mut count) = (Vec::<&Suspect>::new(), 0);
        for (members, answers) in self.members.iter().zip(all) {
            let missed: Vec<_> = members.iter().filter(|one| answers.misses(one)).collect();
            count = count.max(answers.channel.missing().saturating_sub(missed.len() as u64));
            silent.extend(missed);
        }
        let candidates =
            self.select(|one| count > 0 && one.is_subscribed && !Names::may_be_member(one.name));
        let unknown = UnknownSubscribers { count, candidates, refusal: None };
        let members = self.select(|line| silent.iter().any(|one| one.client == line.client));
        let announced = silent.iter().filter_map(|one| one.announced()).max();
        Silence { members, announced, unknown }
    }
}

impl Observer<'_> {
    fn subscribed_shape(&mut self, plain: &Names) -> Result<Shape> {
        let inner = inner_locks(plain, None);
        self.ask_subscribed(plain, &inner);
        Ok(self.subscribed(&inner)?.shape())
    }

    fn silence(&mut self, locks: &[&Names]) -> Result<Silence> {
        let (first, silent) = self.find_silent(locks, 0.3)?;
        // One ping is enough if every silent client is named like a member, and the list of
        // connections shows no more silent members than pongs were missing. If it shows more, one
        // of them has joined after the ping, and only seems silent.
        let is_explained = first.unknown.count == 0 && first.members.len() as u64 <= silent;
        if is_explained || first.unknown.refusal.is_some() {
            return Ok(first);
        }
        // Ask again, so that clients that came or left meanwhile do not count as silent.
        let (mut second, _) = self.find_silent(locks, 0.5)?;
        second.members.retain(|one| first.members.contains(one));
        second.unknown.candidates.retain(|one| first.unknown.candidates.contains(one));
        Ok(second)
    }

    /// Pings, waits for this share of the time that is left, and lists the connections. Also
    /// returns the greatest number of missing answers at any one lock.
    fn find_silent(&mut self, locks: &[&Names], share: f32) -> Result<(Silence, u64)> {
        let pings = Vec::from_iter(locks.iter().map(|names| (*names, Reach::Line)));
        let all = self.ping_all(&pings, self.time_left().mul_f32(share))?;
        let (locks, all): (Vec<&Names>, Vec<_>) =
            locks.iter().copied().zip(all).filter(|(_, answers)| !answers.is_complete()).unzip();
        let Some(silent) = all.iter().map(Answers::silent).max() else {
            return Ok(Default::default());
        };
        match self.connections(&locks) {
            Err(error) if error.status() == Status::Denied => {
                let count = all.iter().map(|answers| answers.channel.missing()).max().unwrap_or(0);
                let refusal = Some(error.message().to_owned());
                let unknown = UnknownSubscribers { count, candidates: Vec::new(), refusal };
                Ok((Silence { unknown, ..Silence::default() }, silent))
            }
            connections => Ok((connections?.silence(&all), silent)),
        }
    }

    /// Lists the members of one or more locks by the names of their connections. The name of a
    /// shared connection does not show its locks, so its presence channel at each lock is checked.
    pub(super) fn connections(&mut self, locks: &[&Names]) -> Result<Connections> {
        let mut commands = self.server.commands(locks[0])?;
        commands.list_clients();
        self.server.send(commands);
        let list = self.client_list()?;
        let named = ClientList::read(&list);
        let time = self.time_left();
        let mut members = Vec::new();
        let mut unread = Vec::new();
        let mut counted = 0;
        for names in locks {
            if counted > COUNTED_AT_ONCE {
                self.keep_present(&mut unread)?;
                members.append(&mut unread);
                counted = 0;
                self.allow(time);
            }
            let suspects: Vec<_> = named.candidates(names).iter().map(|one| one.suspect).collect();
            let shared = suspects.iter().filter(|one| one.is_shared()).filter_map(Suspect::id);
            let presence: Vec<_> = shared.map(|id| names.token_channel(id)).collect();
            if !presence.is_empty() {
                self.ask_followed(names, &presence);
            }
            counted += presence.len();
            unread.push(suspects);
        }
        self.keep_present(&mut unread)?;
        members.append(&mut unread);
        Ok(Connections { members, list })
    }

    /// Reads the counts of the presence channels, and removes the shared connections without one.
    fn keep_present(&mut self, members: &mut [Vec<Suspect>]) -> Result<()> {
        for suspects in members.iter_mut().filter(|all| all.iter().any(Suspect::is_shared)) {
            let mut present = self.followed()?.into_iter();
            suspects.retain(|one| !one.is_shared() || present.next() == Some(true));
            suspects.shrink_to_fit();
        }
        Ok(())
    }

    /// Waits for a list of connections.
    pub(super) fn client_list(&mut self) -> Result<String> {
        let list = self.answer(|answer| match answer {
            Answer::Clients(list) => Some(list),
            Answer::NoListById => Some(Ok(String::new())),
            _ => None,
        })?;
        list.map_err(|words| denied("list connections", &words, rule::LIST))
    }
}

pub(super) fn denied(what: &str, words: &str, rule: &str) -> Error {
    let refusal = Refusal::new(words);
    if refusal.reason.is_not_ready() {
        return refusal.error("");
    }
    let text = format!("the server does not let this user {what}: {words}");
    Error::new(Status::Denied, text).lacking(rule)
}
