//! `portalock holders`: shows the members of locks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use portalock::{Candidate, Client, Error, Member, Pause, Permits, Status, UnknownSubscribers};
use serde_json::{Value, json};

use crate::arguments::Holders;
use crate::exit;
use crate::failure::{Failure, Outcome, code_of};
use crate::member::{self, now_ms};
use crate::output::{CLEAR, plain, print, quote, say, stdout_is_interactive};
use crate::wait::awaits_password;
use crate::{pause, table};

/// The time between two checks with `--watch`.
const EVERY: Duration = Duration::from_secs(1);

/// A lock, and the result of one check.
pub struct Look<'a> {
    pub name: &'a str,
    pub members: Result<Vec<Member>, Error>,
    /// If it is a semaphore: how many permits are in use, and of how many.
    pub permits: Option<(usize, Option<u32>)>,
    pub pause: Option<Pause>,
    /// The subscribers that are no members. They are looked up only if some members do not answer.
    pub unknown_subscribers: Option<UnknownSubscribers>,
}

impl Look<'_> {
    /// The error, if it ends the subcommand. With `--watch`, an error that may pass does not.
    fn failure(&self, arguments: &Holders) -> Option<&Error> {
        let may_pass = |error: &Error| {
            error.status() == Status::Unclear || (arguments.watch && error.is_retryable())
        };
        self.members.as_ref().err().filter(|error| !may_pass(error))
    }
}

/// Prints the holders and waiters of each lock. The exit status says whether there are any.
pub fn holders(client: &Client, arguments: &Holders) -> Outcome {
    let mut reached_at = None;
    loop {
        let begun = Instant::now();
        let looks = look(client, arguments)?;
        let mut errors = looks.iter().filter_map(|look| look.members.as_ref().err());
        if errors.any(|error| awaits_password(error, reached_at)) {
            std::thread::sleep(EVERY);
            continue;
        }
        if looks.iter().any(|look| look.members.is_ok()) {
            reached_at = Some(Instant::now());
        }
        let shown = show(&looks, arguments)?;
        let mut failed = false;
        for look in &looks {
            let Some(error) = look.failure(arguments) else {
                continue;
            };
            say(&format!("{}: {}", quote(look.name), error.message()));
            failed = true;
        }
        if !arguments.watch || failed || !shown {
            return Ok(status(&looks));
        }
        std::thread::sleep(EVERY.saturating_sub(begun.elapsed()));
    }
}

/// Checks all locks. An invalid name ends this with an error.
fn look<'a>(client: &Client, arguments: &'a Holders) -> Result<Vec<Look<'a>>, Failure> {
    let one = |name: &'a String| match client.permits(name, arguments.timeout) {
        Err(error) if error.status() == Status::Invalid => Err(Failure::from(error)),
        found => {
            let is_semaphore = |found: &&Permits| found.total.is_some() || found.in_use() > 0;
            let permits =
                found.as_ref().ok().filter(is_semaphore).map(|it| (it.in_use(), it.total));
            let pause = found.as_ref().ok().and_then(|found| found.pause);
            let members = found.map(|found| found.members);
            let unknown_subscribers = unknown_subscribers(client, name, &members, arguments);
            Ok(Look { name, members, permits, pause, unknown_subscribers })
        }
    };
    arguments.names.iter().map(one).collect()
}

fn unknown_subscribers(
    client: &Client,
    name: &str,
    members: &Result<Vec<Member>, Error>,
    arguments: &Holders,
) -> Option<UnknownSubscribers> {
    members.as_ref().err().filter(|error| error.status() == Status::Unclear)?;
    let found = client.unknown_subscribers(name, arguments.timeout).ok()?;
    (found.count > 0).then_some(found)
}

/// Prints the checks. JSON also has those that failed; the text leaves them to standard error.
fn show(looks: &[Look], arguments: &Holders) -> Result<bool, Failure> {
    if arguments.json {
        return print(&format!("{}\n", Value::from_iter(looks.iter().map(as_json))));
    }
    let clear = if arguments.watch && stdout_is_interactive() { CLEAR } else { "" };
    let seen = looks.iter().filter(|look| look.failure(arguments).is_none());
    print(&format!("{clear}{}", seen.map(as_text).collect::<String>()))
}

/// The highest exit status of all locks.
fn status(looks: &[Look]) -> u8 {
    let of = |look: &Look| match &look.members {
        Ok(members) if members.is_empty() => exit::OK,
        Ok(_) => exit::CONFLICT,
        Err(error) => code_of(error.status()),
    };
    looks.iter().map(of).max().unwrap_or(exit::OK)
}

fn as_text(look: &Look) -> String {
    let name = quote(look.name);
    let paused = look.pause.map(pause::describe);
    match &look.members {
        Ok(members) if members.is_empty() => {
            format!("{name}: {}\n", paused.as_deref().unwrap_or("free"))
        }
        Ok(members) => {
            let permits = look.permits.map(|permits| match permits {
                (in_use, Some(total)) => format!(" {in_use} of {total} permits in use"),
                (in_use, None) => format!(" {in_use} of its permits in use"),
            });
            let (permits, table) = (permits.unwrap_or_default(), table::of(members, now_ms()));
            let paused = paused.map(|paused| format!("  {paused}\n")).unwrap_or_default();
            format!("{name}:{permits}\n{table}{paused}{}", of_databases(members))
        }
        Err(error) => match &look.unknown_subscribers {
            Some(unknown_subscribers) => {
                format!(
                    "{name}: {}\n  {}\n",
                    error.message(),
                    plain(&unknown_subscribers.to_string())
                )
            }
            None => format!("{name}: {}\n", error.message()),
        },
    }
}

/// A line that warns of different databases, or nothing.
fn of_databases(members: &[Member]) -> &'static str {
    let databases: BTreeSet<_> = members.iter().filter_map(|member| member.database).collect();
    match databases.len() {
        ..=1 => "",
        _ => {
            "  clients use different databases: they share the lock, but not its fencing counter\n"
        }
    }
}

fn as_json(look: &Look) -> Value {
    let state = match &look.members {
        Ok(members) if members.is_empty() => "free",
        Ok(_) => "held",
        Err(error) if error.status() == Status::Unclear => "unclear",
        Err(_) => "unavailable",
    };
    let members: Vec<_> = look.members.iter().flatten().map(member_as_json).collect();
    let error = look.members.as_ref().err().map(Error::message);
    let unknown_subscribers = look.unknown_subscribers.as_ref().map(unknown_as_json);
    let mut fields = json!({
        "name": look.name,
        "state": state,
        "members": members,
        "error": error,
        "unknown_subscribers": unknown_subscribers,
    });
    pause::add_to(&mut fields, look.pause);
    if let Some((in_use, total)) = look.permits {
        (fields["permits"], fields["permits_in_use"]) = (json!(total), json!(in_use));
    }
    fields
}

fn unknown_as_json(unknown_subscribers: &UnknownSubscribers) -> Value {
    let one =
        |one: &Candidate| json!({"client": one.client, "address": one.address, "name": one.name});
    let candidates: Vec<_> = unknown_subscribers.candidates.iter().map(one).collect();
    json!({"count": unknown_subscribers.count, "candidates": candidates})
}

fn member_as_json(Member { holder, database, away, slot, period, .. }: &Member) -> Value {
    let mut fields = member::as_json(holder, *period);
    fields["database"] = json!(database);
    fields["away"] = json!(away);
    fields["slot"] = json!(slot);
    fields
}
