//! `portalock list`: shows all locks that are in use.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use portalock::{Client, Listing, LockInUse, Pause};
use serde_json::{Value, json};

use crate::arguments::List;
use crate::failure::Outcome;
use crate::member::{self, now_ms};
use crate::output::{plain, print, say, scope_line, span};
use crate::{exit, pause, table};

const HEADINGS: [&str; 5] = ["NAME", "MODE", "FOR", "WAITERS", "HOLDER"];

/// Prints the locks whose names fit the pattern.
pub fn list(client: &Client, arguments: &List) -> Outcome {
    let Listing { locks, pauses, is_truncated, .. } =
        client.list_with_pauses(&arguments.pattern, arguments.timeout)?;
    let now_ms = now_ms();
    let json = |lock: &LockInUse| {
        let pause = pauses.get(lock.part_of.as_ref().unwrap_or(&lock.name));
        as_json(lock, pause.or(pauses.get(&lock.name)).copied(), now_ms)
    };
    print(&if arguments.json {
        format!("{}\n", Value::from_iter(locks.iter().map(json)))
    } else {
        scope_line(client) + &table::aligned("", HEADINGS, rows(&locks, pauses, now_ms).into_iter())
    })?;
    if is_truncated {
        say(
            "the list is incomplete: the database has too many keys to find every hold period and \
             reservation; list a lock by its exact name",
        );
    }
    Ok(exit::OK)
}

/// The rows of the table, including locks that have a pause but no member. The JSON output leaves
/// those locks out, because programs assume that every lock in it is in use.
fn rows(locks: &[LockInUse], mut pauses: BTreeMap<String, Pause>, now_ms: u64) -> Vec<[String; 5]> {
    let paused = |pause| format!("paused until {}", pause::end_of(pause));
    let in_use = wholes(locks).map(|lock| row(lock, pauses.remove(&lock.name).map(paused), now_ms));
    let mut rows = Vec::from_iter(in_use);
    for (name, pause) in pauses {
        let none = || table::or_none(None);
        rows.push([plain(&name), none(), none(), "0".to_owned(), paused(pause)]);
    }
    rows
}

/// Leaves out the inner locks of each semaphore that has its own row.
fn wholes(locks: &[LockInUse]) -> impl Iterator<Item = &LockInUse> {
    let names: HashSet<_> = locks.iter().map(|lock| &lock.name).collect();
    locks.iter().filter(move |lock| !lock.part_of.as_ref().is_some_and(|it| names.contains(it)))
}

fn row(lock: &LockInUse, paused: Option<String>, now_ms: u64) -> [String; 5] {
    let first = lock.holders.first();
    let mode = first.and_then(|first| first.mode).map(|mode| member::mode(mode).to_owned());
    let mode = lock.permits.map(|all| format!("{}/{all} permits", lock.holders.len())).or(mode);
    let age = first.and_then(|first| member::age(first, now_ms));
    let age = age.map(|age| span(Duration::from_secs(age.as_secs())));
    let mut who = Vec::from_iter(lock.members().next().as_ref().map(member::who_or_period));
    who.extend((lock.holders.len() > 1).then(|| format!("{} more", lock.holders.len() - 1)));
    who.extend((lock.silent > 0).then(|| format!("{} silent", lock.silent)));
    // If a semaphore has several periods, show the one that ends first: that is when a permit
    // becomes free.
    let period = lock.periods.iter().flatten().min_by_key(|period| period.ends_ms);
    let end = period.map(|period| format!("; period ends {}", member::end_of(*period)));
    let who = (!who.is_empty()).then(|| who.join(" and ") + &end.unwrap_or_default());
    let plain_lock = lock
        .lock_holders
        .first()
        .map(|first| format!("plain lock: {}", member::who_or_period(first)));
    let who = who
        .into_iter()
        .chain(plain_lock)
        .chain(paused)
        .reduce(|who, more| format!("{who}; {more}"));
    let [mode, age, who] = [mode, age, who].map(table::or_none);
    [plain(&lock.name), mode, age, lock.waiters.to_string(), who]
}

fn as_json(lock: &LockInUse, pause: Option<Pause>, now_ms: u64) -> Value {
    let age = lock.holders.first().and_then(|first| member::age(first, now_ms));
    let mut fields = json!({
        "name": lock.name,
        "holders": Value::from_iter(lock.members().map(|holder| member::as_json(&holder))),
        "lock_holders": Value::from_iter(lock.lock_holders.iter().map(member::as_json)),
        "age_ms": age.map(|age| age.as_millis()),
        "waiters": lock.waiters,
        "silent": lock.silent,
        "permits": lock.permits,
        "part_of": lock.part_of,
    });
    pause::add_to(&mut fields, pause);
    fields
}
