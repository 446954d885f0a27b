//! The list of all locks that are in use.

use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, Instant};

use super::question::{accepted, connections, send};
use super::survey::{Answers, survey};
use crate::api::{Client, Holder};
use crate::base::error::{Error, Result, Status};
use crate::base::glob;
use crate::base::options::MAX_SPAN;
use crate::protocol::{HolderId, Names, State};
use crate::resp::{Commands, Dialogue, Said, rule};
use crate::topology::Role;

/// The channels of the line, the readers and the writers of all locks.
const BESIDE_LOCKS: &str = "*0000000000000000000000000000000[123]";

/// The search for reservations ends after this many steps of 10,000 keys, so that a large database costs little.
const SCANS: usize = 10;

/// How long members have for their answers. A member that has just left needs a second ping.
const PATIENCE: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];

/// A lock that has a holder or a waiter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockInUse {
    /// Its name, without the prefix of the client.
    pub name: String,
    /// Its holders, the one that has held it longest first.
    pub holders: Vec<Holder>,
    /// How many clients wait for it.
    pub waiters: u64,
    /// How many members do not answer. Each of them may hold the lock.
    pub silent: u64,
}

impl Client {
    /// Returns the locks in use whose names fit the pattern, in the order of their names. In a cluster it asks all
    /// masters. The pattern is one of Redis, with `*`, `?`, `[a-z]` and `\`. Locks outside the client's prefix or the
    /// user's channels are left out. It pings only channels that have the marks of a lock, and changes nothing.
    ///
    /// # Errors
    /// * `Invalid`: the pattern is empty.
    /// * `Denied`: the user may not list channels.
    /// * Any other status says why a server cannot be used within `timeout`.
    pub fn list(&self, pattern: &str, timeout: Duration) -> Result<Vec<LockInUse>> {
        self.check_process()?;
        if pattern.is_empty() {
            return Err(Error::new(Status::Invalid, "the pattern is empty; * fits all locks"));
        }
        let until = Instant::now() + timeout.min(MAX_SPAN);
        let mut locks = Vec::new();
        match self.target().cluster() {
            None => {
                locks = self.converse(None, timeout, |dialogue| self.list_at(dialogue, pattern))?
            }
            Some(cluster) => {
                let nodes = cluster.layout()?.members;
                for node in nodes.iter().filter(|node| matches!(node.role, Role::Master(_))) {
                    let left = until.saturating_duration_since(Instant::now());
                    let list = |mut dialogue: Dialogue| self.list_at(&mut dialogue, pattern);
                    locks.extend(Dialogue::hold(&node.server, left, list)?);
                }
            }
        }
        locks.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(locks)
    }

    fn list_at(&self, dialogue: &mut Dialogue, pattern: &str) -> Result<Vec<LockInUse>> {
        let found = self.find_locks(dialogue, pattern)?;
        let mut open = self.count_lines(dialogue, found)?;
        open.first().into_iter().for_each(|(names, _)| dialogue.observe(names));
        let mut locks = Vec::new();
        for patience in PATIENCE {
            let names: Vec<_> = open.iter().map(|(names, _)| names).collect();
            let all = survey(dialogue, &names, patience.min(dialogue.time_left() / 2), drop)?;
            for ((names, in_line), answers) in std::mem::take(&mut open).into_iter().zip(all) {
                match answers.silent() > 0 && patience == PATIENCE[0] {
                    true => open.push((names, in_line)),
                    false => locks.extend(self.describe(&names, in_line, &answers)),
                }
            }
        }
        Ok(locks)
    }

    /// Finds the channels that fit the pattern and are locks. Members of this library follow a channel beside the lock
    /// channel. Those of portalocker have the lock's name in that of their connection.
    fn find_locks(&self, dialogue: &mut Dialogue, pattern: &str) -> Result<Vec<Names>> {
        let prefix = self.pool.prefix();
        let pattern = prefix.chars().flat_map(|c| ['\\', c]).collect::<String>() + pattern;
        let (command, rule) = match self.target().cluster() {
            Some(_) => ("SHARDCHANNELS", "+pubsub|shardchannels"),
            None => ("CHANNELS", "+pubsub|channels"),
        };
        send(dialogue, &["PUBSUB", command, &pattern]);
        send(dialogue, &["PUBSUB", command, BESIDE_LOCKS]);
        send(dialogue, &["CLIENT", "LIST"]);
        let mut channels = || accepted(dialogue.answer()?, rule).map(texts);
        let (fitting, beside) = (channels()?, channels()?);
        // Without the right to this list, the locks that only portalocker uses are left out.
        let list = dialogue.answer()?.text().unwrap_or_default();
        let subscribed = list.lines().filter(|line| !line.contains(" sub=0 "));
        let foreign =
            subscribed.flat_map(connections).filter_map(|(_, name)| channel_of_member(name));
        let own = beside.iter().filter_map(|channel| Names::channel_of(channel.as_bytes()));
        let locks: HashSet<_> = own.chain(foreign.map(str::as_bytes)).collect();
        let mut found = reserved_channels(dialogue)?;
        found.retain(|channel| glob::matches(pattern.as_bytes(), channel.as_bytes()));
        found.extend(fitting.into_iter().filter(|channel| locks.contains(channel.as_bytes())));
        let names = |channel: &String| self.names_of(channel.strip_prefix(prefix)?).ok();
        Ok(found.iter().filter_map(names).collect())
    }

    /// Counts the line of each lock, and leaves out those whose channels the user may not use.
    fn count_lines(&self, dialogue: &mut Dialogue, locks: Vec<Names>) -> Result<Vec<(Names, u64)>> {
        for names in &locks {
            let mut commands = Commands::of(names);
            // Nobody follows this channel of the lock.
            commands.publish_as_question(names.token_channel(0), "");
            commands.count_as_question(names.line());
            dialogue.send(commands);
        }
        let mut allowed = Vec::new();
        for names in locks {
            let (published, line) = (dialogue.answer()?, dialogue.answer()?.pairs());
            if matches!(&published, Said::Refused { words, .. } if rule::is_about_names(words)) {
                continue;
            }
            let waiters = line.into_iter().find_map(|(_, count)| count.text()?.parse().ok());
            allowed.push((names, waiters.unwrap_or(0)));
        }
        Ok(allowed)
    }

    /// `None` if the lock is not in use any more.
    fn describe(&self, names: &Names, in_line: u64, answers: &Answers) -> Option<LockInUse> {
        let members = answers.members().chain(answers.away()).map(|(.., member)| member);
        let (mut holders, others): (Vec<_>, _) = members.partition(|one| one.state == State::Held);
        holders.sort_by_key(|holder| holder.since_ms.unwrap_or(u64::MAX));
        let waiters =
            in_line + others.iter().filter(|one| one.state == State::Waiting).count() as u64;
        let name = names.channel()[self.pool.prefix().len()..].to_owned();
        // The old connection of a holder that is away may still be there.
        let silent = answers.silent().saturating_sub(answers.away().count() as u64);
        (!holders.is_empty() || waiters + silent > 0).then_some(LockInUse {
            name,
            holders,
            waiters,
            silent,
        })
    }
}

/// The channels of the locks that have a reservation: a holder that is away follows no channel. Empty for a user who
/// may not run `SCAN`.
fn reserved_channels(dialogue: &mut Dialogue) -> Result<BTreeSet<String>> {
    let channel_of = |key: String| {
        let stem = key.strip_suffix("-shared").unwrap_or(&key).strip_suffix("lock-hold")?;
        String::from_utf8(Names::channel_of(format!("{stem}{:032x}", 0).as_bytes())?.to_vec()).ok()
    };
    let (mut channels, mut cursor) = (BTreeSet::new(), "0".to_owned());
    for _ in 0..SCANS {
        send(
            dialogue,
            &["SCAN", &cursor, "MATCH", "*lock-hold*", "COUNT", "10000", "TYPE", "hash"],
        );
        let Said::Items(items) = dialogue.answer()? else { break };
        let Ok([next, keys]) = <[Said; 2]>::try_from(items) else { break };
        channels.extend(texts(keys).into_iter().filter_map(channel_of));
        let Some(next) = next.text().filter(|next| next != "0") else { break };
        cursor = next;
    }
    Ok(channels)
}

fn texts(said: Said) -> Vec<String> {
    let Said::Items(items) = said else { return Vec::new() };
    items.into_iter().filter_map(Said::text).collect()
}

/// The lock channel in the name of a member's connection.
fn channel_of_member(name: &str) -> Option<&str> {
    let with_id = name.rsplit_once("-lock-").filter(|(_, id)| HolderId::parse(id).is_some());
    with_id.map(|(channel, _)| channel).or_else(|| name.strip_suffix("-lock"))
}
