//! Checks the lock that the user has named: who holds it, and whether its clients answer.

use std::time::{Duration, Instant};

use super::finding::Finding;
use super::long_holder;
use super::time_limit::TimeLimit;
use crate::api::Client;
use crate::observe::{Member, Outlook, Silence, View};

const SUBJECT: &str = "lock";
/// How long the other clients have to answer after one has been found silent.
const AFTER_SILENCE: Duration = Duration::from_secs(1);

/// Returns the findings about the named lock, and its known members. An error gives no finding,
/// because the checks of the server and of the rights report its cause.
pub(super) fn examine(
    client: &Client,
    name: &str,
    limit: &TimeLimit,
) -> (Vec<Finding>, Vec<Member>) {
    let half = || limit.left() / 2;
    let silence = client.find_silence(name, None, half());
    if silence.is_ok() {
        limit.note_answer(Instant::now());
    }
    let silence = silence.unwrap_or_default();
    let patience =
        if silence.remarks().next().is_some() { half().min(AFTER_SILENCE) } else { half() };
    let view = client.view_quietly(name, patience).ok();
    if view.is_some() {
        limit.note_answer(Instant::now());
    }
    let mut findings = Vec::from_iter(judge(&silence, view.as_ref()));
    let members = view.map(|view| view.known.members).unwrap_or_default();
    findings.extend(long_holder::examine(client, name, &members, half()));
    (findings, members)
}

fn judge(silence: &Silence, view: Option<&View>) -> Option<Finding> {
    let members = view.map_or(&[][..], |view| &view.known.members);
    let Some(Outlook { next, remedy }) = silence.outlook(members) else {
        let view = view?;
        return Some(match view.unclear {
            None => Finding::fine(SUBJECT, summary(view)),
            Some(_) => Finding::unclear(
                SUBJECT,
                summary(view),
                "a client that does not answer in time may hold the lock",
                "allow more time with --timeout",
            ),
        });
    };
    if silence.unknown.count > 0 {
        return Some(Finding::danger("subscribers", silence.unknown.to_string(), &next, remedy));
    }
    let found = Vec::from_iter(view.map(summary).into_iter().chain(silence.remarks()));
    Some(Finding::warning(SUBJECT, found.join("; "), &next, remedy))
}

/// What `portalock holders` shows, in one line.
fn summary(view: &View) -> String {
    if let Some(error) = &view.unclear {
        return error.message().to_owned();
    }
    let (holders, waiters): (Vec<_>, Vec<_>) =
        view.known.members.iter().partition(|one| one.holds());
    let held = match holders[..] {
        [] if waiters.is_empty() => return "nobody holds it or waits for it".to_owned(),
        [] => "no holder".to_owned(),
        [holder] => format!("held by {}", describe(holder)),
        [first, ..] => {
            let shown = holders.iter().find(|one| one.is_missing()).unwrap_or(&first);
            format!("held by {} and {} more", describe(shown), holders.len() - 1)
        }
    };
    format!("{held}, {} waiting", waiters.len())
}

fn describe(member: &Member) -> String {
    let who = match (&member.holder.host, member.holder.pid) {
        (Some(host), Some(pid)) => format!("{}:{pid}", host.escape_debug()),
        _ => "an unnamed client".to_owned(),
    };
    if member.is_missing() {
        format!("{who}, which does not answer and is disconnected")
    } else if member.away {
        format!("the hold period of {who}")
    } else {
        who
    }
}
