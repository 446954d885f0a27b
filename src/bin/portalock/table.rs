//! Prints tables, such as that of the members of a lock.

use std::time::{Duration, UNIX_EPOCH};

use portalock::Member;
use unicode_width::UnicodeWidthStr;

use crate::member;
use crate::output::{plain, span};

const HEADINGS: [&str; 9] =
    ["STATE", "MODE", "HOST", "PID", "SINCE", "FOR", "DB", "REAP-AFTER", "LABEL"];
/// The column of the mode.
const MODE: usize = 1;
/// The cell for a value that a member does not tell.
const NONE: &str = "-";

/// The table, in the order of `members`. `now_ms` is the time by this host's clock.
pub fn of(members: &[Member], now_ms: u64) -> String {
    let rows = members.iter().map(|member| row(member, now_ms));
    if members.iter().all(|member| member.slot.is_none()) {
        return aligned("  ", HEADINGS, rows);
    }
    // All permits have the same mode.
    let mut headings = HEADINGS;
    headings[MODE] = "SLOT";
    let with_slot = |(mut row, member): ([String; 9], &Member)| {
        row[MODE] = or_none(member.slot.map(|slot| slot.to_string()));
        row
    };
    aligned("  ", headings, rows.zip(members).map(with_slot))
}

/// Any table. Each line begins with `indent`.
pub fn aligned<const N: usize>(
    indent: &str,
    headings: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let rows: Vec<_> = std::iter::once(headings.map(str::to_owned)).chain(rows).collect();
    let wide = |column: usize| rows.iter().map(|row| row[column].width()).max().unwrap_or(0);
    let widths: Vec<_> = (0..N).map(wide).collect();
    rows.iter().map(|row| line(indent, row, &widths)).collect()
}

fn line(indent: &str, row: &[String], widths: &[usize]) -> String {
    let cell =
        |(text, width): (&String, &usize)| format!("{text}{}  ", " ".repeat(width - text.width()));
    let cells: String = row.iter().zip(widths).map(cell).collect();
    format!("{indent}{}\n", cells.trim_end())
}

/// The cell for a value that may be missing.
pub fn or_none(text: Option<String>) -> String {
    text.unwrap_or_else(|| NONE.to_owned())
}

fn row(Member { holder: one, database, away, .. }: &Member, now_ms: u64) -> [String; 9] {
    let seconds = |time: Duration| span(Duration::from_secs(time.as_secs()));
    [
        if *away { "away" } else { member::state(one.state) }.to_owned(),
        or_none(one.mode.or(one.wants).map(|mode| member::mode(mode).to_owned())),
        or_none(one.host.as_deref().map(plain)),
        or_none(one.pid.map(|pid| pid.to_string())),
        or_none(one.since_ms.and_then(time)),
        or_none(member::age(one, now_ms).map(seconds)),
        or_none(database.map(|number| number.to_string())),
        or_none(one.reap_after().map(span)),
        or_none(one.label.as_deref().map(plain).filter(|label| !label.is_empty())),
    ]
}

/// A time as a date in UTC; `None` for a year with more than four digits.
fn time(ms: u64) -> Option<String> {
    // The last second of the year 9999.
    const END_MS: u64 = 253_402_300_799_000;
    let time = UNIX_EPOCH + Duration::from_millis(ms);
    (ms <= END_MS).then(|| humantime::format_rfc3339_seconds(time).to_string())
}

#[cfg(test)]
mod tests {
    use portalock::State;

    use super::*;
    use crate::member::tests::member;

    #[test]
    fn columns_are_aligned() {
        let mut waiter = member("b", State::Waiting);
        (waiter.label, waiter.host) = (None, Some("日本".to_owned()));
        waiter.since_ms = Some(u64::MAX);
        let text = of(&[member("a", State::Held).into(), waiter.into()], 62_000);
        let lines: Vec<_> = text.lines().collect();
        let expected = [
            "  STATE    MODE       HOST  PID  SINCE                 FOR    DB  REAP-AFTER  LABEL",
            "  held     exclusive  host  7    1970-01-01T00:00:01Z  1m 1s  -   -           reporter",
            "  waiting  exclusive  日本  7    -                     0s     -   -           -",
        ];
        assert_eq!(lines, expected);
    }
}
