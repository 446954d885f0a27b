//! `portalock holders`: shows the members of locks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use portalock::{
    Candidate, Client, Error, Member, Outlook, Permits, Silence, Status, UnknownSubscribers, View,
};
use serde_json::{Value, json};

use crate::arguments::Holders;
use crate::default_url::explain;
use crate::exit;
use crate::failure::{Failure, Outcome, code_of};
use crate::member::{self, now_ms};
use crate::output::{CLEAR, plain, print, quote, say, scope_line, stdout_is_interactive};
use crate::wait::awaits_password;
use crate::{pause, table};

/// The time between two checks with `--watch`.
const EVERY: Duration = Duration::from_secs(1);

/// A lock, and the result of one check.
struct Check<'a> {
    name: &'a str,
    /// The members that have answered or have an entry on the server, even if others are silent.
    known: Permits,
    error: Option<Error>,
    /// The connections that do not answer. They are looked up only if some answers are missing.
    silence: Silence,
}

impl Check<'_> {
    fn is_semaphore(&self) -> bool {
        self.known.total.is_some() || self.known.in_use() > 0
    }

    /// The error of this check, if it has to end the subcommand. Silent members never end the
    /// subcommand. With `--watch`, a temporary error does not end it either.
    fn failure(&self, arguments: &Holders) -> Option<&Error> {
        let may_pass = |error: &Error| {
            error.status() == Status::Unclear || (arguments.watch && error.is_retryable())
        };
        self.error.as_ref().filter(|error| !may_pass(error))
    }
}

/// Prints the holders and waiters of each lock. The exit status says whether there are any.
pub fn holders(client: &Client, arguments: &Holders) -> Outcome {
    let mut reached_at = None;
    loop {
        let begun = Instant::now();
        let checks = check_all(client, arguments)?;
        let mut errors = checks.iter().filter_map(|check| check.error.as_ref());
        if errors.any(|error| awaits_password(error, reached_at)) {
            std::thread::sleep(EVERY);
            continue;
        }
        if checks.iter().any(|check| check.error.is_none()) {
            reached_at = Some(Instant::now());
        }
        let shown = show(client, &checks, arguments)?;
        let mut failed = false;
        for check in &checks {
            let Some(error) = check.failure(arguments) else {
                continue;
            };
            say(&format!("{}: {}", quote(check.name), explain(error)));
            failed = true;
        }
        if !arguments.watch || failed || !shown {
            return Ok(status(&checks));
        }
        std::thread::sleep(EVERY.saturating_sub(begun.elapsed()));
    }
}

/// Checks all locks. An invalid name ends this with an error.
fn check_all<'a>(client: &Client, arguments: &'a Holders) -> Result<Vec<Check<'a>>, Failure> {
    let one = |name: &'a String| match client.view(name, None, arguments.timeout) {
        Err(error) if error.status() == Status::Invalid => Err(Failure::from(error)),
        Err(error) => Ok(Check {
            name,
            known: Permits::default(),
            error: Some(error),
            silence: Silence::default(),
        }),
        Ok(View { shape, known, unclear }) => {
            let silence = unclear
                .as_ref()
                .and_then(|_| client.silence(name, Some(shape), arguments.timeout).ok());
            Ok(Check { name, known, error: unclear, silence: silence.unwrap_or_default() })
        }
    };
    arguments.names.iter().map(one).collect()
}

/// Prints the results. JSON includes the checks that failed; as text, the caller reports those on
/// standard error. Returns `false` if the reader has closed the pipe.
fn show(client: &Client, checks: &[Check], arguments: &Holders) -> Result<bool, Failure> {
    if arguments.json {
        return print(&format!("{}\n", Value::from_iter(checks.iter().map(as_json))));
    }
    let clear = if arguments.watch && stdout_is_interactive() { CLEAR } else { "" };
    let seen = checks.iter().filter(|check| check.failure(arguments).is_none());
    let text: String = seen.map(as_text).collect();
    let is_read = print(&format!("{clear}{text}{}", scope_line(client)))?;
    // Advice goes to standard error, because scripts read the text.
    for check in checks {
        if let Some(Outlook { next, remedy }) = check.silence.outlook(&check.known.members) {
            say(&format!("{}: {next}", quote(check.name)));
            say(&format!("what to do: {remedy}"));
        }
    }
    Ok(is_read)
}

/// The highest exit status of all locks.
fn status(checks: &[Check]) -> u8 {
    let of = |check: &Check| match &check.error {
        None if check.known.members.is_empty() => exit::OK,
        None => exit::CONFLICT,
        Some(error) => code_of(error.status()),
    };
    checks.iter().map(of).max().unwrap_or(exit::OK)
}

fn as_text(check: &Check) -> String {
    let (name, Permits { members, total, pause, .. }) = (quote(check.name), &check.known);
    let paused = pause.map(pause::describe);
    let summary = match (&check.error, total) {
        (Some(error), _) => format!(" {}", explain(error)),
        _ if members.is_empty() => {
            return format!("{name}: {}\n", paused.as_deref().unwrap_or("free"));
        }
        (None, Some(total)) => format!(" {} of {total} permits in use", check.known.in_use()),
        (None, None) if check.is_semaphore() => {
            format!(" {} of its permits in use", check.known.in_use())
        }
        (None, None) => String::new(),
    };
    let table = if members.is_empty() { String::new() } else { table::of(members, now_ms()) };
    let remarks = check.silence.remarks().chain(paused);
    let remarks: String = remarks.map(|remark| format!("  {}\n", plain(&remark))).collect();
    format!("{name}:{summary}\n{table}{remarks}{}", of_databases(members))
}

/// A line that warns if the members use different databases. Empty if they all use one.
fn of_databases(members: &[Member]) -> &'static str {
    let databases: BTreeSet<_> = members.iter().filter_map(|member| member.database).collect();
    match databases.len() {
        ..=1 => "",
        _ => {
            "  clients use different databases: they share the lock, but not its fencing counter\n"
        }
    }
}

fn as_json(check: &Check) -> Value {
    let state = match &check.error {
        None if check.known.members.is_empty() => "free",
        None => "held",
        Some(error) if error.status() == Status::Unclear => "unclear",
        Some(_) => "unavailable",
    };
    let UnknownSubscribers { count, candidates, .. } = &check.silence.unknown;
    let unknown = json!({"count": count, "candidates": connections_as_json(candidates)});
    let mut fields = json!({
        "name": check.name,
        "state": state,
        "members": Value::from_iter(check.known.members.iter().map(member_as_json)),
        "error": check.error.as_ref().map(Error::message),
        "unknown_subscribers": (*count > 0).then_some(unknown),
    });
    pause::add_to(&mut fields, check.known.pause);
    if state == "unclear" {
        fields["silent_connections"] = connections_as_json(&check.silence.members);
    }
    if check.is_semaphore() {
        fields["permits"] = json!(check.known.total);
        fields["permits_in_use"] = json!(check.known.in_use());
    }
    fields
}

fn connections_as_json(all: &[Candidate]) -> Value {
    let one =
        |one: &Candidate| json!({"client": one.client, "address": one.address, "name": one.name});
    all.iter().map(one).collect()
}

fn member_as_json(member: &Member) -> Value {
    let mut fields = member::as_json(member);
    fields["database"] = json!(member.database);
    fields["slot"] = json!(member.slot);
    fields
}
