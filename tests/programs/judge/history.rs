//! What an actor has recorded of one program. Each line is `SEED/STEP MICROSECONDS EVENT VALUE`.
//!
//! | event | value | its time is taken |
//! | --- | --- | --- |
//! | `asks` | | before the acquire |
//! | `answer` | `ok`, or the name of the status | after it |
//! | `held` | `true` or `false` | after the question, which comes before and after the work |
//! | `token` | the handle's fencing token, or 0 | as `held`, and again while the thread has a later hold |
//! | `releases` | | before the release, or the close |
//! | `released` | as `answer` | after it |
//! | `again` | as `answer` | after a second release of the handle, while the thread has a later hold |
//! | `cuts` | | before the judge closes the connection, which it does when it reads this line |
//! | `cut` | | when the lock is no longer held |
//! | `lost` | | when the shared object reports a loss. A report names no hold, so its step is 0 |

use super::script::{Script, Step};

/// Microseconds on the actor's monotonic clock.
pub type Time = u64;
pub const MS: Time = 1_000;

/// The status of an acquire that has not returned.
pub const WAITING: &str = "waiting";

/// How a call has ended.
#[derive(Clone, Default)]
pub struct Outcome {
    pub at: Time,
    pub status: String,
}

impl Outcome {
    pub fn is_ok(&self) -> bool {
        self.status == "ok"
    }
}

/// The events of one step.
#[derive(Clone)]
pub struct Attempt {
    pub number: usize,
    pub step: Step,
    pub asked: Time,
    pub answer: Outcome,
    pub held: Vec<(Time, bool)>,
    pub tokens: Vec<u64>,
    pub releases: Option<Time>,
    pub released: Option<Outcome>,
    pub again: Option<Outcome>,
    pub cuts: Option<Time>,
    pub cut: Option<Time>,
    pub loss_reports: usize,
}

impl Attempt {
    /// Whether the hold lasted until its answer was recorded. Only then does that time give the
    /// order of the grants.
    pub fn was_seen(&self) -> bool {
        self.held.first().is_some_and(|(_, is_held)| *is_held)
    }

    /// Returns when the release has returned, if it has succeeded.
    pub fn released_ok_at(&self) -> Option<Time> {
        self.released.as_ref().filter(|released| released.is_ok()).map(|released| released.at)
    }
}

/// Returns the lines that belong to this program.
pub fn lines_of<'a>(script: &Script, lines: &'a [String]) -> Vec<&'a str> {
    let prefix = format!("{}/", script.seed);
    lines.iter().filter_map(|line| line.strip_prefix(&prefix)).collect()
}

/// Returns one attempt for each step, in the order of their answers.
pub fn read(script: &Script, lines: &[&str]) -> Vec<Attempt> {
    let attempt_of = |(number, step): (usize, &Step)| Attempt {
        number,
        step: *step,
        asked: 0,
        answer: Outcome { at: 0, status: "never asked".to_owned() },
        held: Vec::new(),
        tokens: Vec::new(),
        releases: None,
        released: None,
        again: None,
        cuts: None,
        cut: None,
        loss_reports: 0,
    };
    let mut attempts: Vec<_> = script.steps.iter().enumerate().map(attempt_of).collect();
    for line in lines {
        let words: Vec<_> = line.split_whitespace().collect();
        let attempt = &mut attempts[words[0].parse::<usize>().unwrap()];
        let at = words[1].parse().unwrap();
        let outcome = || Outcome { at, status: words[3..].join(" ") };
        match words[2] {
            "asks" => {
                attempt.asked = at;
                attempt.answer.status = WAITING.to_owned();
            }
            "answer" => attempt.answer = outcome(),
            "held" => attempt.held.push((at, words[3].parse().unwrap())),
            "token" => attempt.tokens.push(words[3].parse().unwrap()),
            "releases" => attempt.releases = Some(at),
            "released" => attempt.released = Some(outcome()),
            "again" => attempt.again = Some(outcome()),
            "cuts" => attempt.cuts = Some(at),
            "cut" => attempt.cut = Some(at),
            "lost" => attempt.loss_reports += 1,
            _ => panic!("an unknown event: {line}"),
        }
    }
    attempts.sort_by_key(|attempt| attempt.answer.at);
    attempts
}
