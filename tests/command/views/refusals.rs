//! A proxy refuses each command of each view in turn. The view then gives the true answer, fails,
//! or says that it is incomplete.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::{Cell, Kind, NAME, State, brief, cell};
use crate::portalock;
use crate::process::{Ended, LONG};
use crate::support::proxy::Proxy;
use crate::support::reconnect::store_pause;
use crate::support::{Server, wait_until};

const BUSY: &str = "BUSY Redis is busy running a script.";
const LOADING: &str = "LOADING Redis is loading the dataset in memory";
const NOPERM: &str = "NOPERM this user has no permissions to run the command";

/// A proxy that lets the server answer one command with an error.
struct Refuser {
    proxy: Proxy,
    plan: Arc<Mutex<Plan>>,
}

#[derive(Default)]
struct Plan {
    /// The commands so far.
    seen: Vec<String>,
    /// The index of the command to refuse, and the error.
    refusal: Option<(usize, &'static str)>,
}

impl Refuser {
    fn before(server: &Server, refusal: Option<(usize, &'static str)>) -> Self {
        let plan = Arc::new(Mutex::new(Plan { seen: Vec::new(), refusal }));
        let shared = plan.clone();
        let mut unsent = Vec::new();
        let proxy = Proxy::editing(server.port(), move |piece| {
            if piece.is_reply() {
                return;
            }
            unsent.append(&mut piece.bytes);
            let mut plan = shared.lock().unwrap();
            while let Some(command) = take_command(&mut unsent) {
                piece.bytes.extend(match plan.refusal {
                    Some((index, error)) if index == plan.seen.len() => {
                        let script = "return redis.error_reply(ARGV[1])";
                        redis::cmd("EVAL").arg(&[script, "0", error]).get_packed_command()
                    }
                    _ => command.clone().into_bytes(),
                });
                plan.seen.push(command);
            }
        });
        Self { proxy, plan }
    }

    fn count(&self) -> usize {
        self.plan.lock().unwrap().seen.len()
    }

    /// The commands with their indexes. Of those that differ only in numbers, as for the slots of a
    /// semaphore, it returns the first three.
    fn commands(&self) -> Vec<(usize, String)> {
        let mut counts = HashMap::new();
        let mut all = Vec::from_iter(self.plan.lock().unwrap().seen.iter().cloned().enumerate());
        all.retain(|(_, command)| {
            let count =
                counts.entry(command.replace(|c: char| c.is_ascii_hexdigit(), "")).or_insert(0);
            *count += 1;
            *count <= 3
        });
        all
    }
}

/// Removes the first command, if it is complete. No argument of a view has a line break.
fn take_command(bytes: &mut Vec<u8>) -> Option<String> {
    let text = str::from_utf8(bytes).unwrap();
    let words: usize = text.split_once("\r\n")?.0[1..].parse().unwrap();
    let (end, _) = text.match_indices("\r\n").nth(2 * words)?;
    String::from_utf8(bytes.drain(..end + 2).collect()).ok()
}

/// The status of a view, and whom it shows.
fn answer_of(ended: &Ended) -> Value {
    let shown: Value = serde_json::from_str(&ended.out).unwrap_or_default();
    let lock = &shown[0];
    let names = |members| Vec::from_iter(brief(members).iter().map(|one| json!([one[0], one[1]])));
    json!([
        ended.code(),
        names(&lock["members"]),
        names(&lock["holders"]),
        lock["waiters"],
        lock["pause_stored"],
        shown["state"]
    ])
}

/// `arrange` brings about the same state before each run.
fn check(server: &Server, verb: &str, errors: &[&'static str], arrange: impl Fn()) {
    let run = |refusal| {
        arrange();
        let refuser = Refuser::before(server, refusal);
        let view = portalock(server).args(&["--url", &refuser.proxy.url()]);
        (view.args(&Vec::from_iter(verb.split(' '))).arg(NAME).run(), refuser)
    };
    let (truth, refuser) = run(None);
    assert!(truth.code() <= 1 && truth.err.is_empty(), "{verb}: {truth:?}");
    for (index, command) in refuser.commands() {
        for error in errors {
            let (ended, _) = run(Some((index, error)));
            let is_true = answer_of(&ended) == answer_of(&truth);
            let is_told =
                ended.code() > 1 || *error == NOPERM && ended.err.contains("missing rule");
            assert!(is_true || is_told, "{verb}, {error} for {command:?}: {ended:?}");
            assert!(*error == NOPERM || ended.code() != 77, "{verb}, {command:?}: {ended:?}");
        }
    }
}

fn check_views(server: &Server) {
    for verb in ["holders --json", "list --json", "leader --json", "wait -n"] {
        check(server, verb, &[BUSY, LOADING, NOPERM], || ());
    }
}

/// Leaves only periods on the server.
fn leave_periods(server: &Server, cell: &Cell) {
    cell.arrange();
    assert!(wait_until(LONG, || server
        .run::<Vec<String>>(&["PUBSUB", "CHANNELS", "job*"])
        .is_empty()));
}

#[test]
fn no_refusal_hides_a_holder_or_its_waiters() {
    needs!(Resp3);
    let server = Server::start();
    let url = server.url();
    let cell = cell(Kind::Lock, State::Held, &url);
    let _holder = cell.arrange();
    // Some of these wait in the line.
    let waiters = [(); 8].map(|()| cell.object(&url, "waiter"));
    for (count, waiter) in (1..).zip(&waiters) {
        waiter.begin_acquire(None, portalock::Wait::Forever).unwrap();
        assert!(wait_until(LONG, || cell.json("list").1[0]["waiters"] == count));
    }
    check_views(&server);
}

#[test]
fn no_refusal_hides_a_period() {
    needs!(Resp3);
    for kind in [Kind::Lock, Kind::Semaphore] {
        let server = Server::start();
        leave_periods(&server, &cell(kind, State::Period, &server.url()));
        check_views(&server);
    }
}

#[test]
fn no_refusal_lets_evict_say_that_nobody_holds() {
    needs!(Resp3);
    let server = Server::start();
    check(&server, "evict", &[BUSY, LOADING, NOPERM], || {
        server.run::<()>(&["FLUSHALL"]);
        leave_periods(&server, &cell(Kind::Lock, State::Period, &server.url()));
    });
}

/// The documented watcher may not ask for a pause, and gets no warning of that.
#[test]
fn no_passing_refusal_hides_a_pause() {
    needs!(Resp3);
    let server = Server::start();
    for verb in ["holders --json", "evict"] {
        check(&server, verb, &[BUSY, LOADING], || _ = store_pause(&server, NAME));
    }
}

#[test]
fn waits_and_watches_go_on_through_a_busy_server() {
    needs!(Resp3);
    const COMMANDS: usize = 20;
    let server = Server::start();
    let _holder = cell(Kind::Lock, State::Held, &server.url()).arrange();
    for verb in ["wait job", "holders --watch job", "leader --watch idle", "reap --all --watch"] {
        let start = |index| {
            let refuser = Refuser::before(&server, Some((index, BUSY)));
            // Watchers of one name would leave the questions to one of them.
            let words = verb.replace("idle", &format!("idle-{index}"));
            let view = portalock(&server).args(&["--url", &refuser.proxy.url()]);
            (index, view.args(&Vec::from_iter(words.split(' '))).start(), refuser)
        };
        for (index, mut view, refuser) in Vec::from_iter((0..COMMANDS).map(start)) {
            assert!(wait_until(LONG, || refuser.count() > index + COMMANDS || view.is_over()));
            assert!(!view.is_over(), "{verb}, command {index}: {}", view.err());
        }
    }
}
