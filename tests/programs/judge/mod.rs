//! Judges threads that share a lock object, in C++, Go and Ruby. `script` makes programs from
//! seeds, an *actor* in tests/judge runs them and records a history, and `checker` compares that
//! with the manual.
//!
//! * `PORTALOCK_SEED` runs only this program. The threads may still come in another order.
//! * `PORTALOCK_JUDGE_SECONDS` goes on with random seeds for that long (`./dev soak threads` sets
//!   it).
//! * `PORTALOCK_JUDGE_ACTOR` names an actor that is built already, for example with the binding of
//!   an earlier release.

mod checker;
mod faulty_histories;
mod history;
mod script;

use std::io::BufReader;
use std::ops::Range;
use std::process::{ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use self::checker::{Checker, missing_loss_reports};
use self::script::Script;
use crate::support::dice::Dice;
use crate::support::program::{Program, Recipe, next_line, ruby};
use crate::support::{Server, die_with_parent, go, wait_until};

/// How many programs an actor runs side by side. They sleep most of the time.
const AT_ONCE: u64 = 64;
const LONG: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Language {
    Cpp,
    Go,
    Ruby,
}

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

fn judge(language: Language, actor: impl Fn() -> Command) {
    let actor = || std::env::var_os("PORTALOCK_JUDGE_ACTOR").map_or_else(&actor, Command::new);
    if let Some(seed) = setting("PORTALOCK_SEED") {
        return judge_seeds(language, actor(), seed..seed + 1);
    }
    let ends =
        Instant::now() + Duration::from_secs(setting("PORTALOCK_JUDGE_SECONDS").unwrap_or(0));
    judge_seeds(language, actor(), 0..AT_ONCE);
    while Instant::now() < ends {
        let first = Dice::new().below(1 << 32);
        judge_seeds(language, actor(), first..first + AT_ONCE);
    }
}

fn judge_seeds(language: Language, mut actor: Command, seeds: Range<u64>) {
    let scripts: Vec<_> = seeds.map(|seed| Script::new(seed, language)).collect();
    let server = Server::start();
    let file = server.dir().join("programs");
    let text_of = |script: &Script| format!("program {} {script}", add_user(&server, script));
    std::fs::write(&file, String::from_iter(scripts.iter().map(text_of))).unwrap();
    die_with_parent(&mut actor);
    actor.arg(server.url()).arg(file).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = actor.spawn().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap());
    let lines = follow(&mut output, &server, &scripts);

    let reports: Vec<_> = scripts.iter().filter_map(|one| report(language, one, &lines)).collect();
    assert!(reports.is_empty(), "{}", reports.join("\n"));
    assert!(lines.iter().any(|line| line == "done"), "the actor has not finished: {lines:?}");
    // The actor keeps its objects until its input ends, so their destructors cannot hide a leak.
    let channels = || server.run::<Vec<String>>(&["PUBSUB", "CHANNELS", "judged-*"]);
    assert!(wait_until(LONG, || channels().is_empty()), "members have leaked: {:?}", channels());
    drop(child.stdin.take());
    assert!(child.wait().unwrap().success());
}

/// Makes a user that is named after the program's seed, and returns its URL. One command can then
/// close all connections of that program, and no others.
fn add_user(server: &Server, script: &Script) -> String {
    let user = script.seed.to_string();
    server.run::<()>(&["ACL", "SETUSER", &user, "on", ">secret", "~*", "&*", "+@all"]);
    server.url().replace("//", &format!("//{user}:secret@"))
}

/// Reads the history, and cuts the connections that it asks for. Returns when the history is
/// complete, or the actor has fallen silent.
fn follow(output: &mut BufReader<ChildStdout>, server: &Server, scripts: &[Script]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut is_done = false;
    while let Some(line) = next_line(output) {
        let line = line.trim_end().to_owned();
        if line.ends_with(" cuts") {
            let (seed, _) = line.split_once('/').unwrap();
            server.run::<u64>(&["CLIENT", "KILL", "USER", seed]);
        }
        is_done |= line == "done";
        lines.push(line);
        // A callback can still come after all threads have ended.
        let is_complete = |script| {
            missing_loss_reports(&history::read(script, &history::lines_of(script, &lines))) == 0
        };
        if is_done && scripts.iter().all(is_complete) {
            break;
        }
    }
    lines
}

/// Describes the faults of one program, if it has any.
fn report(language: Language, script: &Script, lines: &[String]) -> Option<String> {
    let lines = history::lines_of(script, lines);
    let faults = Checker::faults(language, script, &history::read(script, &lines));
    if faults.is_empty() {
        return None;
    }
    let (faults, history) = (faults.join("; "), lines.join("\n"));
    Some(format!("{language:?}, PORTALOCK_SEED={}: {faults}\n{script}{history}\n", script.seed))
}

#[test]
fn threads_of_cpp_keep_the_promises() {
    let recipe =
        Recipe { compiler: "c++", standard: "c++20", flags: &["-O0"], libraries: &["-lportalock"] };
    let program = Program::compile_by(&recipe, &["tests/judge/actor.cpp"]);
    judge(Language::Cpp, || program.command());
}

#[test]
fn goroutines_keep_the_promises() {
    let dir = TempDir::new().unwrap();
    go::build("tests/judge/go", ".", dir.path());
    judge(Language::Go, || {
        let mut command = Command::new(dir.path().join("actor"));
        command.env("LD_LIBRARY_PATH", go::home().join("lib"));
        command
    });
}

#[test]
fn threads_of_ruby_keep_the_promises() {
    judge(Language::Ruby, || ruby("tests/judge/actor.rb"));
}
