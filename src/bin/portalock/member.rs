//! Descriptions of the members of a lock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use portalock::{Holder, Member, Mode, Period, State};
use serde_json::{Value, json};

use crate::output::{plain, span};

/// The time by this host's clock, in milliseconds since the Unix epoch.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_millis().try_into().unwrap_or(u64::MAX)
}

/// How long a member has been in its state: the difference between this host's clock and that of
/// the member.
pub fn age(member: &Holder, now_ms: u64) -> Option<Duration> {
    member.since_ms.map(|since| Duration::from_millis(now_ms.saturating_sub(since)))
}

/// Names a member in a message: by its label, host and process, as far as it tells them.
pub fn who(member: &Holder) -> String {
    let place = match (&member.host, member.pid) {
        (Some(host), Some(pid)) => Some(format!("{}:{pid}", plain(host))),
        (Some(host), None) => Some(plain(host)),
        (None, Some(pid)) => Some(format!("process {pid}")),
        (None, None) => None,
    };
    let label = member.label.as_deref().filter(|label| !label.is_empty()).map(plain);
    match (label, place) {
        (Some(label), Some(place)) => format!("{label} ({place})"),
        (Some(name), None) | (None, Some(name)) => name,
        (None, None) if member.foreign => "a client of portalocker".to_owned(),
        (None, None) => "an unnamed client".to_owned(),
    }
}

/// Names a holder, and says so if it is away. If only its period is left, the text is "the period
/// of" that holder.
pub fn who_or_period(Member { holder, period, away, .. }: &Member) -> String {
    match period {
        Some(Period { is_alone: true, .. }) => format!("the period of {}", who(holder)),
        _ if *away => format!("{}, away", who(holder)),
        _ => who(holder),
    }
}

/// The end of a period, as a date and as the time that is left.
pub fn end_of(period: Period) -> String {
    let left = span(Duration::from_secs(period.left().as_secs()));
    date(period.ends_ms).map_or_else(|| format!("in {left}"), |date| format!("{date} (in {left})"))
}

/// A time as a date in UTC; `None` for a year with more than four digits.
pub fn date(ms: u64) -> Option<String> {
    // The last second of the year 9999.
    const END_MS: u64 = 253_402_300_799_000;
    let time = UNIX_EPOCH + Duration::from_millis(ms);
    (ms <= END_MS).then(|| humantime::format_rfc3339_seconds(time).to_string())
}

pub fn state(state: State) -> &'static str {
    match state {
        State::Held => "held",
        State::Waiting => "waiting",
        State::Leaving => "leaving",
    }
}

pub fn mode(mode: Mode) -> &'static str {
    match mode {
        Mode::Exclusive => "exclusive",
        Mode::Shared => "shared",
    }
}

pub fn as_json(Member { holder: one, period, away, .. }: &Member) -> Value {
    json!({
        "id": one.id,
        "state": state(one.state),
        "mode": one.mode.map(mode),
        "wants": one.wants.map(mode),
        "host": one.host,
        "pid": one.pid,
        "label": one.label,
        "since_ms": one.since_ms,
        "away": away,
        "foreign": one.foreign,
        "legacy": one.legacy,
        "elected": one.elected,
        "reap_after_ms": one.reap_after().map(|time| time.as_millis()),
        "period_ends_ms": period.map(|period| period.ends_ms),
        "period_only": period.is_some_and(|period| period.is_alone),
    })
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn member(id: &str, state: State) -> Holder {
        Holder {
            id: id.to_owned(),
            mode: (state == State::Held).then_some(Mode::Exclusive),
            wants: Some(Mode::Exclusive),
            state,
            elected: None,
            legacy: false,
            foreign: false,
            host: Some("host".to_owned()),
            pid: Some(7),
            label: Some("reporter".to_owned()),
            since_ms: Some(1000),
        }
    }

    #[test]
    fn a_member_is_named_by_its_own_description() {
        let mut one = member("a", State::Held);
        assert_eq!(who(&one), "reporter (host:7)");
        one.label = Some("a\x1b[2J".to_owned());
        one.host = None;
        assert_eq!(who(&one), "a\u{fffd}[2J (process 7)");
        one.label = None;
        one.pid = None;
        assert_eq!(who(&one), "an unnamed client");
        one.foreign = true;
        assert_eq!(who(&one), "a client of portalocker");
        assert_eq!(age(&one, 500), Some(Duration::ZERO));
    }
}
