//! `portalock doctor`: checks a server for problems that endanger locks.

use std::io::{IsTerminal, stdout};
use std::time::{Duration, Instant};

use portalock::{Client, Finding, LockOptions, Result, Severity, Stats, TimeLimit, Wait};
use serde_json::{Value, json};

use crate::arguments::Doctor;
use crate::exit;
use crate::failure::Outcome;
use crate::logging;
use crate::output::{plain, print, quote, scope_line};

/// How many times `--stats` acquires and releases its lock.
const ROUNDS: usize = 20;
/// How long the server may be silent, unless `--timeout` is given.
const SILENCE: Duration = Duration::from_secs(5);
/// The word that is shown for a trial lock that was not begun, or not finished.
const SKIPPED: &str = "skipped";

/// Prints the findings, the worst first. The exit status is that of the worst one.
pub fn doctor(client: &Client, arguments: &Doctor) -> Outcome {
    let limit = time_limit(arguments);
    let mut findings = client.examine_within(arguments.lock.as_deref(), &limit)?;
    if arguments.reconnect {
        let mut options = LockOptions::new();
        if let Some(timeout) = arguments.session_timeout {
            options.session_timeout(timeout)?;
        }
        let name = arguments.lock.as_deref();
        // These checks get a limit of their own. A silent replica can have used up the first, and
        // is a finding, not a failure.
        let mut more = client.examine_reconnect_within(name, &options, &time_limit(arguments))?;
        limit.note_answer(Instant::now());
        more.retain(|finding| !findings.contains(finding));
        findings.extend(more);
    }
    let usage = if arguments.stats { Some(use_a_lock(client, arguments)) } else { None };
    if usage.as_ref().is_some_and(|usage| usage.outcome.is_ok()) {
        limit.note_answer(Instant::now());
    }
    // After a finding of danger, skip the trial lock: it is expected to fail, and could use up the
    // whole timeout.
    let mut trial = (status(&findings) != exit::DANGER)
        .then(|| logging::muted(|| client.try_a_lock(arguments.lock.as_deref(), &limit)));
    let trial_result = trial.as_ref().map_or(SKIPPED, trial_word);
    // A skipped trial must not change the exit status.
    findings.extend(
        trial.take_if(|trial| trial.severity != Severity::Fine && !trial.is_skipped_trial()),
    );
    if status(&findings) != exit::DANGER {
        findings
            .extend(logging::muted(|| client.look_for_masters(arguments.lock.as_deref(), &limit)));
    }
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let text = if arguments.json {
        format!("{}\n", as_json(&findings, trial_result, usage.as_ref()))
    } else {
        let text = as_text(&findings, trial.as_ref(), usage.as_ref());
        scope_line(client) + &text + &verdict_line(&findings, usage.as_ref())
    };
    print(&text)?;
    match usage {
        Some(Usage { outcome: Err(error), .. }) => Err(error.into()),
        _ => Ok(status(&findings)),
    }
}

fn time_limit(arguments: &Doctor) -> TimeLimit {
    match arguments.timeout {
        Some(timeout) => TimeLimit::in_all(timeout),
        None => TimeLimit::of_silence(SILENCE),
    }
}

/// The lock that `--stats` has used, and the numbers of this process.
struct Usage {
    name: String,
    outcome: Result<()>,
    stats: Stats,
}

/// Uses a lock with a name that no other client has. Nothing of it stays on the server.
fn use_a_lock(client: &Client, arguments: &Doctor) -> Usage {
    let prefix = arguments.lock.as_deref().unwrap_or("portalock");
    let name = format!("{prefix}-doctor-{}", std::process::id());
    let outcome = rounds(client, &name, arguments.timeout.unwrap_or(SILENCE));
    Usage { name, outcome, stats: client.stats().unwrap_or_default() }
}

fn rounds(client: &Client, name: &str, timeout: Duration) -> Result<()> {
    let mut options = LockOptions::new();
    options.label("portalock doctor")?;
    let lock = client.lock(name, options)?;
    for _ in 0..ROUNDS {
        lock.acquire(Wait::For(timeout))?;
        lock.release()?;
    }
    lock.acquire(Wait::For(timeout))?;
    lock.verify(timeout)?;
    lock.release_wait(timeout)
}

/// The exit status for the findings. A known problem counts more than an unclear one.
fn status(findings: &[Finding]) -> u8 {
    match worst(findings) {
        Severity::Danger => exit::DANGER,
        Severity::Warning => exit::CONFLICT,
        Severity::Unclear => exit::UNCLEAR,
        Severity::Fine => exit::OK,
    }
}

fn worst(findings: &[Finding]) -> Severity {
    findings.iter().map(|finding| finding.severity).max().unwrap_or(Severity::Fine)
}

fn word(severity: Severity) -> &'static str {
    match severity {
        Severity::Fine => "fine",
        Severity::Unclear => "unclear",
        Severity::Warning => "warning",
        Severity::Danger => "danger",
    }
}

fn trial_word(trial: &Finding) -> &'static str {
    if trial.is_skipped_trial() { SKIPPED } else { word(trial.severity) }
}

fn as_text(findings: &[Finding], trial: Option<&Finding>, usage: Option<&Usage>) -> String {
    let one = |word: &str, finding: &Finding| {
        let head = format!("{word:8} {}: {}\n", finding.subject, finding.found);
        let more = [("why", &finding.why), ("fix", &finding.fix)];
        let more = more.iter().filter(|(_, text)| !text.is_empty());
        let lines = more.map(|(what, text)| format!("         {what}: {text}\n"));
        // A finding may quote the server. Replace control characters, so that the server cannot
        // control this terminal.
        let lines = std::iter::once(head).chain(lines);
        lines.map(|line| plain(line.trim_end()) + "\n").collect::<String>()
    };
    let findings = findings.iter().map(|finding| one(word(finding.severity), finding));
    let trial = trial.map(|trial| one(trial_word(trial), trial));
    findings.chain(trial).chain(usage.map(usage_as_text)).collect()
}

/// Repeats the worst severity, whose findings may have scrolled off the screen. Empty unless
/// standard output is a terminal, so that scripts do not have to skip it.
fn verdict_line(findings: &[Finding], usage: Option<&Usage>) -> String {
    // If the acquires of `--stats` have failed, their error follows, and is the verdict.
    let has_failed = usage.is_some_and(|usage| usage.outcome.is_err());
    if !stdout().is_terminal() || has_failed {
        return String::new();
    }
    let worst = worst(findings);
    match findings.iter().filter(|finding| finding.severity == worst).count() {
        _ if worst == Severity::Fine => "\nverdict: fine\n".to_owned(),
        1 => format!("\nverdict: {}; see the first finding above\n", word(worst)),
        count => format!("\nverdict: {}; see the first {count} findings above\n", word(worst)),
    }
}

fn usage_as_text(usage: &Usage) -> String {
    let mut text = format!(
        "\nStatistics of this process, after {ROUNDS} acquires and releases of {}:\n",
        quote(&usage.name)
    );
    for (name, value) in numbers(&usage.stats) {
        text += &format!("  {name:<16} {value}\n");
    }
    text
}

/// All numbers of the library, and three percentiles of the waits.
fn numbers(stats: &Stats) -> Vec<(&'static str, u64)> {
    let percentiles = [("wait_p50_us", 50.0), ("wait_p90_us", 90.0), ("wait_p99_us", 99.0)];
    let us =
        |percent| u64::try_from(stats.waits.percentile(percent).as_micros()).unwrap_or(u64::MAX);
    stats.numbers().chain(percentiles.map(|(name, percent)| (name, us(percent)))).collect()
}

fn as_json(findings: &[Finding], trial: &str, usage: Option<&Usage>) -> Value {
    let one = |finding: &Finding| {
        json!({
            "subject": finding.subject,
            "severity": word(finding.severity),
            "found": finding.found,
            "why": finding.why,
            "fix": finding.fix,
            // `mend` repeats `fix`, because existing scripts read the advice under either name.
            "mend": finding.fix,
        })
    };
    json!({
        "severity": word(worst(findings)),
        "findings": findings.iter().map(one).collect::<Vec<_>>(),
        "trial": trial,
        "stats": usage.map(|usage| Value::from_iter(numbers(&usage.stats))),
    })
}
