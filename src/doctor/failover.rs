//! Judges whether locks are safe in a failover, and whether holds with `reconnect` outlast it.

use std::time::Duration;

use super::ask::questions;
use super::finding::Finding;
use super::pause::Lengths;
use super::seen::span;
use super::watched;
use crate::base::error::Result;
use crate::base::options::LockOptions;
use crate::protocol::{HolderId, Mode, Names, announced_in};
use crate::redis::resp::Reply;
use crate::redis::server::{BlockingConnection, DEMOTED_WITHIN};
use crate::routing::Target;

/// Whether the URL names one server, and neither sentinels nor a cluster.
pub(super) fn is_plain(target: &Target) -> bool {
    target.sentinels().is_none() && target.cluster().is_none()
}

/// Returns how many sentinels watch a server that the URL names directly. Zero for the URL of
/// sentinels or of a cluster.
pub(super) fn hidden_sentinels(
    connection: &mut BlockingConnection,
    target: &Target,
) -> Result<i64> {
    if !is_plain(target) {
        return Ok(0);
    }
    Ok(watched::count(connection)?.unwrap_or(0))
}

/// Returns the session timeout plus grace of each holder that has a reservation. `None` if the
/// server refuses to tell.
pub(super) fn times_of_holders(
    connection: &mut BlockingConnection,
    names: &Names,
) -> Result<Option<Vec<Duration>>> {
    let keys = [Mode::Exclusive, Mode::Shared].map(|mode| names.reservation_key(mode).to_string());
    let asked = keys.each_ref().map(|key| ["HGETALL", key]);
    let answers = questions(connection, asked.iter().map(|words| &words[..]))?;
    if answers.iter().any(|answer| answer.reason().is_some()) {
        return Ok(None);
    }
    let ids = answers.into_iter().flat_map(Reply::pairs).filter_map(|(id, _)| id.text());
    Ok(Some(ids.filter_map(|id| announced_in(HolderId::parse(&id)?.0)).collect()))
}

fn plain_url(sentinels: i64) -> String {
    format!("{sentinels} watch this server, but the URL does not name them")
}

/// A finding for locks without `reconnect`, if sentinels watch the server but the URL names the
/// server directly.
pub(super) fn of_plain_url(sentinels: i64, target: &Target) -> Option<Finding> {
    let why = "after a failover the old master keeps running for a few seconds, and two clients can hold a lock";
    let fix =
        "use redis-sentinel://HOST:PORT,…/NAME, or reconnect: see portalock doctor --reconnect";
    (sentinels > 0).then(|| {
        if target.least_reservation_time().is_zero() {
            Finding::warning("sentinels", plain_url(sentinels), why, fix)
        } else {
            let found = format!("{}: only locks with reconnect are safe", plain_url(sentinels));
            Finding::fine("sentinels", found)
        }
    })
}

/// A finding for locks with `reconnect`, if sentinels watch the server but the URL names the server
/// directly. After a failover, holders then stay at the old master until it is made a replica, so
/// the new master's pause has to outlast that.
pub(super) fn of_hidden_sentinels(sentinels: i64) -> Option<Finding> {
    (sentinels > 0).then(|| {
        let found = format!(
            "sentinels watch this server, so {} are added, which covers a failover, but not a network partition",
            span(DEMOTED_WITHIN)
        );
        Finding::fine("reservation_time", found)
    })
}

/// Judges whether the session timeouts outlast a failover, with sentinels or in a cluster. Call
/// this after `target` has found the master, because only then does it know how long a failover
/// takes.
pub(super) fn of_session(target: &Target, options: &LockOptions, holders: &[Duration]) -> Finding {
    const NAME: &str = "session_timeout";
    let (outage, enough) = (span(target.failover_time()), target.session_for_failover());
    let set = options.session_timeout.filter(|set| *set < enough);
    let of_holder = holders.iter().copied().min().filter(|least| *least < enough);
    let seconds = enough.as_secs();
    let short = match (set, of_holder) {
        (Some(set), _) => format!("it is set to {}", span(set)),
        (None, Some(least)) => {
            format!("a holder's session timeout plus grace period is only {}", span(least))
        }
        (None, None) => {
            let found = format!(
                "a failover can take {outage}: leave it unset, or set at least {seconds} s"
            );
            return Finding::fine(NAME, found);
        }
    };
    Finding::warning(
        NAME,
        format!("a failover can take {outage}, but {short}"),
        "the lock is lost before there is a new master",
        &format!("set session_timeout to {seconds} s, or leave it unset"),
    )
}

/// Judges the session timeout if the URL has `max_pause`. The user has then accepted that a
/// master's crash may end holds.
pub(super) fn of_session_within_max_pause(target: &Target, options: &LockOptions) -> Finding {
    const NAME: &str = "session_timeout";
    let options = options.clone().reconnect(true).clone();
    if let Err(error) = target.check_times(&options) {
        let why =
            "a lock with reconnect cannot be created with this session timeout and grace period";
        let fix = match options.session_timeout {
            Some(_) => "leave session_timeout unset".to_owned(),
            None => target.steps_to_fit(&options),
        };
        return Finding::danger(NAME, error.message().to_owned(), why, &fix);
    }
    if let Some(found) = target.short_session(&options) {
        let why = "even a planned failover or a clean restart can make holders with reconnect lose their locks";
        return Finding::warning(NAME, found, why, &target.steps_to_fit(&options));
    }
    let session = target.timeouts(&options).timeout;
    let mut found = format!("{} fits into max_pause", span(session));
    if session < target.session_for_failover() {
        let outage = span(target.failover_time());
        found += &format!(
            ", but holders may lose their locks if the master crashes, because that failover can \
             take {outage}"
        );
    }
    Finding::fine(NAME, found)
}

/// A finding if the URL names too few sentinels for a majority.
pub(super) fn of_majority(target: &Target, lengths: &Lengths) -> Option<Finding> {
    const NAME: &str = "majority";
    target.sentinels()?;
    if !target.counts_majority() {
        return Some(Finding::warning(
            NAME,
            "with this URL, reservations rely on the answer of one sentinel",
            "a sentinel that has just restarted, or stalled, can vouch for a master that was replaced: two clients \
             then hold the lock",
            &format!(
                "name all sentinels in the URL, and do not use sentinel_majority=ignored; {}",
                lengths.precaution()
            ),
        ));
    }
    target.lists_too_few().then(|| {
        Finding::warning(
            NAME,
            "max_pause needs a majority of the sentinels, and the URL names none to spare",
            "if one of the named sentinels fails, locks with reconnect are lost and cannot be acquired",
            "name all sentinels in the URL",
        )
    })
}
