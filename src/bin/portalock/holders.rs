//! `portalock holders`: shows the members of locks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use portalock::{
    Candidate, Client, Error, Member, Outlook, Permits, Silence, Status, UnknownSubscribers, View,
};
use serde_json::{Value, json};

use crate::arguments::Holders;
use crate::exit;
use crate::failure::{Failure, Outcome, code_of};
use crate::member::{self, now_ms};
use crate::output::{CLEAR, plain, print, quote, say, scope_line, stdout_is_interactive};
use crate::wait::awaits_password;
use crate::{pause, table};

/// The time between two checks with `--watch`.
const EVERY: Duration = Duration::from_secs(1);

/// A lock, and the result of one check.
struct Look<'a> {
    name: &'a str,
    /// The members that have answered or have an entry on the server, even if others are silent.
    known: Permits,
    error: Option<Error>,
    /// The connections that do not answer. They are looked up only if some answers are missing.
    silence: Silence,
}

impl Look<'_> {
    fn is_semaphore(&self) -> bool {
        self.known.total.is_some() || self.known.in_use() > 0
    }

    /// The error of this check, if it has to end the subcommand. Silent members never end it, and with `--watch` neither does
    /// an error that may pass.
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
        let looks = look(client, arguments)?;
        let mut errors = looks.iter().filter_map(|look| look.error.as_ref());
        if errors.any(|error| awaits_password(error, reached_at)) {
            std::thread::sleep(EVERY);
            continue;
        }
        if looks.iter().any(|look| look.error.is_none()) {
            reached_at = Some(Instant::now());
        }
        let shown = show(client, &looks, arguments)?;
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
    let one = |name: &'a String| match client.view(name, None, arguments.timeout) {
        Err(error) if error.status() == Status::Invalid => Err(Failure::from(error)),
        Err(error) => Ok(Look {
            name,
            known: Permits::default(),
            error: Some(error),
            silence: Silence::default(),
        }),
        Ok(View { shape, known, unclear }) => {
            let silence = unclear
                .as_ref()
                .and_then(|_| client.silence(name, Some(shape), arguments.timeout).ok());
            Ok(Look { name, known, error: unclear, silence: silence.unwrap_or_default() })
        }
    };
    arguments.names.iter().map(one).collect()
}

/// Prints the results. JSON includes the checks that failed; as text, the caller reports those on standard error. Returns
/// `false` if the reader has closed the pipe.
fn show(client: &Client, looks: &[Look], arguments: &Holders) -> Result<bool, Failure> {
    if arguments.json {
        return print(&format!("{}\n", Value::from_iter(looks.iter().map(as_json))));
    }
    let clear = if arguments.watch && stdout_is_interactive() { CLEAR } else { "" };
    let seen = looks.iter().filter(|look| look.failure(arguments).is_none());
    let text: String = seen.map(as_text).collect();
    let is_read = print(&format!("{clear}{text}{}", scope_line(client)))?;
    // Advice goes to standard error, because scripts read the text.
    for look in looks {
        if let Some(Outlook { next, remedy }) = look.silence.outlook(&look.known.members) {
            say(&format!("{}: {next}", quote(look.name)));
            say(&format!("what to do: {remedy}"));
        }
    }
    Ok(is_read)
}

/// The highest exit status of all locks.
fn status(looks: &[Look]) -> u8 {
    let of = |look: &Look| match &look.error {
        None if look.known.members.is_empty() => exit::OK,
        None => exit::CONFLICT,
        Some(error) => code_of(error.status()),
    };
    looks.iter().map(of).max().unwrap_or(exit::OK)
}

fn as_text(look: &Look) -> String {
    let (name, Permits { members, total, pause, .. }) = (quote(look.name), &look.known);
    let paused = pause.map(pause::describe);
    let summary = match (&look.error, total) {
        (Some(error), _) => format!(" {}", error.message()),
        _ if members.is_empty() => {
            return format!("{name}: {}\n", paused.as_deref().unwrap_or("free"));
        }
        (None, Some(total)) => format!(" {} of {total} permits in use", look.known.in_use()),
        (None, None) if look.is_semaphore() => {
            format!(" {} of its permits in use", look.known.in_use())
        }
        (None, None) => String::new(),
    };
    let table = if members.is_empty() { String::new() } else { table::of(members, now_ms()) };
    let remarks = look.silence.remarks().chain(paused);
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

fn as_json(look: &Look) -> Value {
    let state = match &look.error {
        None if look.known.members.is_empty() => "free",
        None => "held",
        Some(error) if error.status() == Status::Unclear => "unclear",
        Some(_) => "unavailable",
    };
    let UnknownSubscribers { count, candidates, .. } = &look.silence.unknown;
    let unknown = json!({"count": count, "candidates": connections_as_json(candidates)});
    let mut fields = json!({
        "name": look.name,
        "state": state,
        "members": Value::from_iter(look.known.members.iter().map(member_as_json)),
        "error": look.error.as_ref().map(Error::message),
        "unknown_subscribers": (*count > 0).then_some(unknown),
    });
    pause::add_to(&mut fields, look.known.pause);
    if state == "unclear" {
        fields["silent_connections"] = connections_as_json(&look.silence.members);
    }
    if look.is_semaphore() {
        fields["permits"] = json!(look.known.total);
        fields["permits_in_use"] = json!(look.known.in_use());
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
