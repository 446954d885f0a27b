//! Prints tables, such as that of the members of a lock.

use std::time::Duration;

use portalock::Member;
use unicode_width::UnicodeWidthStr;

use crate::member;
use crate::output::{plain, span};

const HEADINGS: [&str; 9] =
    ["STATE", "MODE", "HOST", "PID", "SINCE", "FOR", "DB", "REAP-AFTER", "LABEL"];
/// The index of the column MODE.
const MODE: usize = 1;
/// The index at which the column PERIOD-ENDS is inserted if a member has a period. The label stays
/// last.
const PERIOD: usize = 8;
/// The cell for a value that a member does not tell.
const NONE: &str = "-";

/// The table, in the order of `members`. `now_ms` is the time by this host's clock.
pub fn of(members: &[Member], now_ms: u64) -> String {
    let mut headings = Vec::from(HEADINGS.map(str::to_owned));
    let mut rows: Vec<_> = members.iter().map(|member| Vec::from(row(member, now_ms))).collect();
    // For a semaphore, show the slot in place of the mode, which is the same for all permits.
    if members.iter().any(|member| member.slot.is_some()) {
        headings[MODE] = "SLOT".to_owned();
        for (row, member) in rows.iter_mut().zip(members) {
            row[MODE] = or_none(member.slot.map(|slot| slot.to_string()));
        }
    }
    if members.iter().any(|member| member.period.is_some()) {
        headings.insert(PERIOD, "PERIOD-ENDS".to_owned());
        for (row, member) in rows.iter_mut().zip(members) {
            row.insert(PERIOD, or_none(member.period.map(member::end_of)));
        }
    }
    rows.insert(0, headings);
    lines("  ", &rows)
}

/// A table with aligned columns. Each line begins with `indent`.
pub fn aligned<const N: usize>(
    indent: &str,
    headings: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let rows = std::iter::once(headings.map(str::to_owned)).chain(rows);
    lines(indent, &Vec::from_iter(rows.map(Vec::from)))
}

fn lines(indent: &str, rows: &[Vec<String>]) -> String {
    let wide = |column: usize| rows.iter().map(|row| row[column].width()).max().unwrap_or(0);
    let widths: Vec<_> = (0..rows.first().map_or(0, Vec::len)).map(wide).collect();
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

fn row(Member { holder: one, database, away, period, .. }: &Member, now_ms: u64) -> [String; 9] {
    let seconds = |time: Duration| span(Duration::from_secs(time.as_secs()));
    let is_period = period.is_some_and(|period| period.is_alone);
    let absence = if is_period { "period" } else { "away" };
    [
        if *away { absence } else { member::state(one.state) }.to_owned(),
        or_none(one.mode.or(one.wants).map(|mode| member::mode(mode).to_owned())),
        or_none(one.host.as_deref().map(plain)),
        or_none(one.pid.map(|pid| pid.to_string())),
        or_none(one.since_ms.and_then(member::date)),
        or_none(member::age(one, now_ms).map(seconds)),
        or_none(database.map(|number| number.to_string())),
        or_none(if is_period { None } else { one.reap_after().map(span) }),
        or_none(one.label.as_deref().map(plain).filter(|label| !label.is_empty())),
    ]
}

#[cfg(test)]
mod tests {
    use portalock::State;

    use super::*;
    use crate::member::tests::member;

    #[test]
    fn columns_are_aligned() {
        let mut waiter = member("b", State::Waiting);
        waiter.label = None;
        waiter.host = Some("日本".to_owned());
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
