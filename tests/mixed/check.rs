//! Checks the journal and the counter that the workers leave behind.
//!
//! A line is `EVENT LABEL TOKEN NANOSECONDS`, with one clock for all processes. A worker writes
//! `want` before an acquire, `enter` and `leave` while it holds the lock, and `lost` if the lock is
//! lost. The test writes `kill` for a worker in its section, after it has stopped the worker and
//! before it kills it.

use std::collections::{BTreeMap, BTreeSet};

/// What should happen to a worker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// It runs this many sections.
    Serves(u64),
    /// It is killed in a section.
    IsKilled,
}

#[derive(Debug, Default)]
pub struct Summary {
    /// Sections that ended.
    pub sections: u64,
    /// Sections that began while another worker waited.
    pub contended: u64,
    /// Sections that began after the last death.
    pub after_deaths: u64,
    /// The longest wait that ended with the lock.
    pub longest_wait_ms: i64,
    /// The longest time from a death to the next section.
    pub slowest_takeover_ms: i64,
    /// From the first line to the last end of a section.
    pub span_ms: i64,
}

struct Line<'a> {
    event: &'a str,
    label: &'a str,
    token: u64,
    at: i64,
}

impl<'a> Line<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut words = text.split(' ');
        let (event, label) = (words.next()?, words.next()?);
        let (token, at) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        words.next().is_none().then_some(Self { event, label, token, at })
    }
}

#[derive(Default)]
struct Checker<'a> {
    summary: Summary,
    inside: Option<(&'a str, u64)>,
    wanting: BTreeMap<&'a str, i64>,
    served: BTreeMap<&'a str, u64>,
    dead: BTreeSet<&'a str>,
    highest: u64,
    /// Whether the last worker in a section died there.
    vacant: bool,
    /// The time of the last `enter`, `leave` or `kill`.
    latest: i64,
}

/// Returns an error that names the first broken promise. `counter` is the number that the workers
/// have counted. Only the lock protects it.
pub fn check(journal: &str, counter: u64, crew: &[(String, Expected)]) -> Result<Summary, String> {
    let mut checker = Checker::default();
    let mut begun = None;
    for text in journal.lines() {
        let line = Line::parse(text).ok_or("not a line of the journal").and_then(|line| {
            begun.get_or_insert(line.at);
            checker.hear(&line)
        });
        line.map_err(|why| format!("{text:?}: {why}"))?;
    }
    if let Some((label, _)) = checker.inside {
        return Err(format!("{label} is still inside"));
    }
    for (label, expected) in crew {
        checker.meets_expectation(label, *expected)?;
    }
    // A killed worker may or may not have counted.
    let most = checker.summary.sections + checker.dead.len() as u64;
    if counter < checker.summary.sections || counter > most {
        return Err(format!("{counter} counted, {} to {most} left", checker.summary.sections));
    }
    checker.summary.span_ms = (checker.latest - begun.unwrap_or(0)) / 1_000_000;
    Ok(checker.summary)
}

impl<'a> Checker<'a> {
    fn hear(&mut self, line: &Line<'a>) -> Result<(), &'static str> {
        if self.dead.contains(line.label) {
            return Err("a dead worker");
        }
        match line.event {
            "want" => match self.wanting.insert(line.label, line.at) {
                None => Ok(()),
                Some(_) => Err("the worker waits already"),
            },
            "enter" => self.enter(line),
            "leave" | "kill" => self.leave(line),
            "lost" => Err("a lock was lost"),
            _ => Err("no such event"),
        }
    }

    fn enter(&mut self, line: &Line<'a>) -> Result<(), &'static str> {
        if self.inside.is_some() {
            return Err("another worker is inside");
        }
        if line.token <= self.highest {
            return Err("the token is not higher than all before");
        }
        let Some(since) = self.wanting.remove(line.label) else {
            return Err("the worker did not wait");
        };
        self.summary.contended += u64::from(!self.wanting.is_empty());
        let waited = (line.at - since) / 1_000_000;
        self.summary.longest_wait_ms = self.summary.longest_wait_ms.max(waited);
        if std::mem::take(&mut self.vacant) {
            let after = (line.at - self.latest) / 1_000_000;
            self.summary.slowest_takeover_ms = self.summary.slowest_takeover_ms.max(after);
        }
        self.summary.after_deaths += 1;
        self.highest = line.token;
        self.inside = Some((line.label, line.token));
        self.pass(line.at)
    }

    fn leave(&mut self, line: &Line<'a>) -> Result<(), &'static str> {
        match self.inside.take() {
            Some((label, _)) if label == line.label && line.event == "kill" => {
                self.dead.insert(label);
                self.vacant = true;
                self.summary.after_deaths = 0;
            }
            Some((label, token)) if label == line.label && token == line.token => {
                self.summary.sections += 1;
                *self.served.entry(label).or_default() += 1;
            }
            _ => return Err("the worker is not inside"),
        }
        self.pass(line.at)
    }

    /// The times in the journal must not fall. So no section began before the previous one ended.
    fn pass(&mut self, at: i64) -> Result<(), &'static str> {
        if at < self.latest {
            return Err("the time is before that of the previous line");
        }
        self.latest = at;
        Ok(())
    }

    fn meets_expectation(&self, label: &str, expected: Expected) -> Result<(), String> {
        let served = self.served.get(label).copied().unwrap_or(0);
        let as_wanted = match expected {
            Expected::Serves(wanted) => served == wanted && !self.dead.contains(label),
            Expected::IsKilled => self.dead.contains(label),
        };
        if as_wanted {
            return Ok(());
        }
        let state = if self.dead.contains(label) { "dead" } else { "alive" };
        Err(format!("{label} was served {served} times, and is {state}"))
    }
}

/// Whether this worker is in its section now.
pub fn is_inside(journal: &str, label: &str) -> bool {
    let latest = journal.lines().rfind(|line| !line.starts_with("want "));
    latest.and_then(Line::parse).is_some_and(|line| line.event == "enter" && line.label == label)
}

/// A correct journal of two workers and one that dies.
const SOUND: &str = "\
want a 0 10
want b 0 11
enter a 3 20
leave a 3 30
enter b 5 30
want v 0 31
leave b 5 40
want a 0 41
enter v 6 50
kill v 0 55
enter a 7 60
leave a 7 61";

fn check_changed(journal: &str, counter: u64) -> Result<Summary, String> {
    let crew = [("a", Expected::Serves(2)), ("b", Expected::Serves(1)), ("v", Expected::IsKilled)];
    check(journal, counter, &crew.map(|(label, expected)| (label.to_owned(), expected)))
}

#[test]
fn a_correct_journal_is_accepted() {
    for counter in [3, 4] {
        let summary = check_changed(SOUND, counter).unwrap();
        assert_eq!((summary.sections, summary.contended, summary.after_deaths), (3, 2, 1));
    }
    assert!(!is_inside(SOUND, "a"));
    let (earlier, _) = SOUND.split_once("leave a").unwrap();
    assert!(is_inside(earlier, "a") && !is_inside(earlier, "b"));
}

#[test]
fn a_journal_with_a_fault_is_refused() {
    let doctored = [
        ("an overlap", "leave a 3 30\nenter b 5 30", "enter b 5 29\nleave a 3 30", "is inside"),
        ("an overlap by the clock", "enter b 5 30", "enter b 5 29", "before that of the previous"),
        ("a repeated token", "b 5", "b 3", "not higher"),
        ("a token that falls", "b 5", "b 2", "not higher"),
        ("another's end", "leave b 5", "leave a 5", "not inside"),
        ("another section's end", "leave b 5", "leave b 4", "not inside"),
        ("a missing section", "\nenter a 7 60\nleave a 7 61", "", "a was served 1 times"),
        ("a missing end", "\nleave a 7 61", "", "still inside"),
        ("a missing wait", "want b 0 11\n", "", "did not wait"),
        ("a loss", "want a 0 41", "lost a 0 41", "was lost"),
        ("life after death", "enter a 7 60", "want v 0 59\nenter a 7 60", "dead worker"),
        ("a survivor", "kill v 0 55", "leave v 6 55", "v was served 1 times, and is alive"),
        ("half a line", "leave a 7 61", "leave a 7", "not a line"),
    ];
    for (what, from, to, why) in doctored {
        assert!(SOUND.contains(from), "{what}");
        let refused = check_changed(&SOUND.replace(from, to), 3).expect_err(what);
        assert!(refused.contains(why), "{what}: {refused}");
    }
    for counter in [2, 5] {
        assert!(check_changed(SOUND, counter).expect_err("a lost update").contains("counted"));
    }
}
