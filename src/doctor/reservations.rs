//! What the options `reconnect` and `fencing` need from the master of a lock.
//! `docs/reconnect.md` has the rules.

use std::time::Duration;

use super::ask::{config, memory, questions};
use super::eviction::{FIX, Policy};
use super::finding::Finding;
use super::replicas::Replicas;
use super::rights::Permission;
use super::seen::Reading;
use super::time_limit::TimeLimit;
use super::{failover, fixed_server, pause, scripts};
use crate::api::Client;
use crate::base::cancellation::UNCANCELLABLE;
use crate::base::error::Result;
use crate::base::options::LockOptions;
use crate::protocol::{Mode, Names};
use crate::redis::resp::rule;
use crate::redis::server::BlockingConnection;

/// Placeholders in the commands below: for the key of the writer's reservation, the key that says
/// since when the server is the master, and the fencing counter.
const HOLD: &str = "HOLD";
const MASTER: &str = "MASTER";
const FENCE: &str = "FENCE";

/// The commands that reservations and `fencing` need, each in a form that changes nothing.
/// The writes have invalid arguments or an empty field name; the server checks the permission
/// first.
const NEEDED: [&[&str]; 14] = [
    &["EVAL", "return 1", "0"],
    &["TIME"],
    &["INFO", "replication"],
    &["GET", MASTER],
    &["SET", MASTER, "", "wrong"],
    &["SET", FENCE, "", "wrong"],
    &["PEXPIREAT", FENCE, "later"],
    &["HEXISTS", HOLD, ""],
    &["HLEN", HOLD],
    &["HGETALL", HOLD],
    &["HSET", HOLD, "", "", "odd"],
    &["HDEL", HOLD, ""],
    &["PTTL", HOLD],
    &["PEXPIRE", HOLD, "later"],
];

/// What every waiter and every observer needs to see a reservation.
const TO_SEE: [&[&str]; 2] = [&["EXISTS", HOLD], &["HGETALL", HOLD]];

impl Client {
    /// Checks what locks with the options `reconnect` and `fencing` need beyond what
    /// [`examine`](Self::examine) covers: the user's permissions, the server settings that can end
    /// a hold, the failover times, and the recovery pause. The call runs the Lua scripts of these
    /// options on keys of its own, and then removes those keys. In a cluster, it examines the
    /// lock's master.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses the login.
    pub fn examine_reconnect(&self, name: Option<&str>, timeout: Duration) -> Result<Vec<Finding>> {
        self.examine_reconnect_with(name, &LockOptions::new(), timeout)
    }

    /// Like [`examine_reconnect`](Self::examine_reconnect), for locks with the session timeout and
    /// the grace period of `options`.
    ///
    /// # Errors
    /// The server cannot be reached, or refuses the login.
    pub fn examine_reconnect_with(
        &self,
        name: Option<&str>,
        options: &LockOptions,
        timeout: Duration,
    ) -> Result<Vec<Finding>> {
        self.examine_reservations(name, options, &TimeLimit::in_all(timeout))
    }

    /// Does the work of [`examine_reconnect_with`](Self::examine_reconnect_with), with either kind
    /// of limit.
    pub(super) fn examine_reservations(
        &self,
        name: Option<&str>,
        options: &LockOptions,
        limit: &TimeLimit,
    ) -> Result<Vec<Finding>> {
        let (named, name) = (name.is_some(), name.unwrap_or("portalock-doctor"));
        let (names, target) = (self.names_of(name)?, self.target());
        let (mut findings, has_rights, holders, sentinels, replicas) =
            limit.converse(self, names.slot(), |connection| {
                let missing =
                    missing_rules(connection, &names, named, &[&NEEDED[..], &TO_SEE].concat())?;
                let (config, memory) = (config(connection)?, memory(connection)?);
                let policy = Policy::of(&config, &memory);
                let mut findings =
                    vec![of_rights(&missing), of_settings(&config, policy, names.slot().is_some())];
                let replicas = Replicas::ask(connection, &config)?;
                findings.extend(replicas.of_spare());
                let holders = failover::times_of_holders(connection, &names)?.unwrap_or_default();
                let sentinels = failover::hidden_sentinels(connection, target)?;
                findings.extend(failover::of_hidden_sentinels(sentinels));
                findings.extend(fixed_server::objection(connection, target, sentinels)?);
                // Suggest `fixed_server` only if the user has all rights. Without `INFO`, the
                // doctor would not see replicas that make it unsafe.
                if missing.is_empty() {
                    findings.extend(fixed_server::offer(connection, target, sentinels)?);
                }
                Ok((findings, missing.is_empty(), holders, sentinels, replicas))
            })?;
        // Run the scripts only if the user has all rights. Otherwise they could fail halfway, and
        // leave a key behind.
        if has_rights {
            let unused = self.names_of(&scripts::unused_name(name))?;
            let run = |connection: &mut BlockingConnection| scripts::examine(connection, &unused);
            findings.push(limit.converse(self, unused.slot(), run)?);
        }
        if !failover::is_plain(target) {
            target.route_within(names.slot(), true, limit.left(), &UNCANCELLABLE)?;
            findings.push(match target.max_pause() {
                Some(_) => failover::of_session_within_max_pause(target, options),
                None => failover::of_session(target, options, &holders),
            });
        }
        let lengths = pause::Lengths::new(target, options, sentinels)?;
        findings.extend(failover::of_majority(target, &lengths));
        findings.extend(replicas.of_max_pause(target));
        findings.push(pause::of_next_failover(target, &lengths));
        findings.extend(pause::offer_of_max_pause(target, &lengths, &replicas));
        // The errors of the two questions about the pause are ignored. If the server cannot be
        // used, another finding says so.
        let found = named.then(|| self.pause(name, limit.left()).ok()).flatten().flatten();
        if let Some(found) = found {
            findings.push(pause::of_record(name, found));
            findings.extend(pause::of_lock(name, found));
        } else if has_rights {
            let ask = |connection: &mut BlockingConnection| {
                pause::of_master(connection, target, &names, &lengths)
            };
            findings.extend(limit.converse(self, names.slot(), ask).ok().flatten());
        }
        Ok(findings)
    }
}

/// A finding if the user cannot see reservations. That is no problem unless a lock has `reconnect`.
pub(super) fn of_key_checks(
    connection: &mut BlockingConnection,
    names: &Names,
    named: bool,
) -> Result<Option<Finding>> {
    let missing = missing_rules(connection, names, named, &TO_SEE)?;
    let found = format!(
        "this user cannot see reservations without {missing}: it may take the lock of a holder \
         with reconnect that is disconnected"
    );
    Ok((!missing.is_empty()).then(|| Finding::fine("reservations", found)))
}

/// Sends the commands, and returns the ACL rules that the user lacks for them. A refusal of the
/// lock's keys counts only if the user has `named` the lock, because a made-up name need not match
/// the user's patterns.
fn missing_rules(
    connection: &mut BlockingConnection,
    names: &Names,
    named: bool,
    all: &[&[&str]],
) -> Result<String> {
    let keys = [
        (HOLD, names.reservation_key(Mode::Exclusive).to_string(), rule::HOLD_KEY),
        (MASTER, Names::master_key(names.slot_of_keys()), rule::MASTER_KEY),
        (FENCE, names.fence_key().to_string(), rule::KEY),
    ];
    let key_of = |word: &str| keys.iter().find(|(its, ..)| *its == word);
    let real = |word| key_of(word).map_or(word, |(_, key, _)| key.as_str());
    let sent: Vec<Vec<&str>> =
        all.iter().map(|words| words.iter().copied().map(real).collect()).collect();
    let mut missing = Vec::new();
    for (words, reply) in all.iter().zip(questions(connection, sent.iter().map(Vec::as_slice))?) {
        let pattern = words.iter().find_map(|word| key_of(word)).map(|(.., pattern)| *pattern);
        let rule = match (Permission::of(&reply), pattern) {
            (Permission::NoCommand | Permission::Missing, _) => {
                format!("+{}", words[0].to_lowercase())
            }
            (Permission::NoName, Some(pattern)) if named || pattern == rule::MASTER_KEY => {
                rule::for_lock(rule::in_topology(pattern, names.slot().is_some()), names)
            }
            (Permission::NoDatabase(_), _) => {
                // The rule replaces the user's list of databases, so the others have to be named too.
                format!("db=…,{}", connection.server().access.login.get().db)
            }
            _ => continue,
        };
        if !missing.contains(&rule) {
            missing.push(rule);
        }
    }
    Ok(missing.join(" "))
}

fn of_rights(missing: &str) -> Finding {
    const NAME: &str = "reconnect";
    if missing.is_empty() {
        return Finding::fine(NAME, "this user has all permissions that reservations need");
    }
    let why = "acquires with reconnect or fencing fail, or waiters do not see a holder that is disconnected";
    Finding::danger(
        NAME,
        format!("this user lacks {missing}"),
        why,
        &format!("ACL SETUSER … {missing}"),
    )
}

fn of_settings(config: &Reading, policy: Option<Policy>, in_cluster: bool) -> Finding {
    const NAME: &str = "reservations";
    let why = "if the server evicts a reservation key, the lock is lost; if the holder is \
               disconnected, two clients hold the lock";
    let unread = |words| format!("cannot read the settings: {words}");
    match (policy, config) {
        (Some(policy), _) if policy.evicts() => {
            Finding::danger(NAME, format!("maxmemory-policy is {}", policy.name), why, FIX)
        }
        (_, Err(words)) if in_cluster => {
            let why = format!(
                "{why}; the same can happen after a failover, if cluster-node-timeout is above 15 s"
            );
            Finding::unclear(NAME, unread(words), &why, "allow +config|get")
        }
        (None, Err(words)) => Finding::unclear(NAME, unread(words), why, FIX),
        _ => Finding::fine(NAME, "the server does not evict keys"),
    }
}
