//! Semaphores, lock sets, elections, `list` and `evict`, with processes that are killed and cut
//! off.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use crate::portalock;
use crate::process::{LONG, Program, Running};
use crate::support::cut_off::Topology;
use crate::support::proxy::{BOTH_WAYS, Proxy};
use crate::support::{Server, wait_until};

/// The jobs write into a journal when they take and leave a thing. The judge replays it.
struct Journal(PathBuf);

impl Journal {
    fn of(server: &Server) -> Self {
        Self(server.dir().join("journal"))
    }

    /// A run whose job holds these things for so many seconds, or until it is asked to end.
    fn job(&self, program: Program, words: &str, things: &str, seconds: &str) -> Running {
        let note = |what| format!("echo {what} {things} >>'{}'", self.0.display());
        let (enter, leave) = (note("in"), note("out"));
        let line = format!(
            "trap \"{leave}; exit\" TERM; {enter}; echo in {things}; sleep {seconds} & wait; trap '' TERM; {leave}"
        );
        program.arg("run").args(&words.split(' ').collect::<Vec<_>>()).args(&["-c", &line]).start()
    }

    /// Notes the end of a job that the test is about to kill or to disconnect. Its lock is free at
    /// once.
    fn excuse(&self, things: &str) {
        let mut file = std::fs::File::options().append(true).open(&self.0).unwrap();
        file.write_all(format!("out {things}\n").as_bytes()).unwrap();
    }

    /// Fails if a thing had two holders. Returns how many jobs ran, and the most things that were
    /// held at a time.
    fn judge(&self) -> (usize, usize) {
        let text = std::fs::read_to_string(&self.0).unwrap();
        let (mut held, mut most) = (BTreeSet::new(), 0);
        for (what, things) in text.lines().map(|line| line.split_once(' ').unwrap()) {
            for thing in things.split(' ') {
                let is_right = if what == "in" { held.insert(thing) } else { held.remove(thing) };
                assert!(is_right, "{thing} in:\n{text}");
            }
            most = most.max(held.len());
        }
        (text.lines().filter(|line| line.starts_with("in")).count(), most)
    }
}

fn at(server: &Server, url: &str) -> Program {
    portalock(server).args(&["--url", url])
}

fn succeed(runs: Vec<Running>) {
    for run in runs {
        let ended = run.wait();
        assert_eq!(ended.code(), 0, "{ended:?}");
    }
}

/// The times after which a run that is cut off has ended its job.
const QUICK: &str = "--session-timeout 1 --grace 1";

#[test]
fn permits_keep_exclusion_when_holders_are_killed_or_cut_off() {
    let server = Server::start();
    let (journal, network) = (Journal::of(&server), Topology::of(&server).network());
    let job = |program, times: &str, seconds| {
        journal.job(program, &format!("{times} --permits 3 gpu"), "$PORTALOCK_SLOT", seconds)
    };
    let holders =
        [(server.url(), "--grace 1"), (network.url.clone(), QUICK), (server.url(), "--grace 1")];
    let [killed, cut_off, evicted] = holders.map(|(url, times)| {
        let holder = job(at(&server, &url), times, "60");
        holder.await_out("in");
        holder
    });
    let other = portalock(&server).args(&["run", "--permits", "2", "gpu", "true"]).run();
    assert!(
        other.code() == 64 && other.err.contains("3 permits") && other.err.contains("2 here"),
        "{other:?}"
    );
    assert_eq!(portalock(&server).args(&["run", "-n", "--permits", "3", "gpu", "true"]).code(), 1);

    let first = job(portalock(&server), "--grace 1", "60");
    assert!(wait_until(LONG, || server.members("gpu-permit-0") == 2));
    let crowd: Vec<_> = (0..12).map(|_| job(portalock(&server), "--grace 1", "0.3")).collect();
    journal.excuse("0");
    killed.signal(libc::SIGKILL);
    first.await_out("in 0");
    network.silence(BOTH_WAYS);
    assert_eq!(portalock(&server).args(&["evict", "gpu-permit-2"]).code(), 0);
    assert_eq!((cut_off.wait().code(), evicted.wait().code()), (75, 75));
    succeed(crowd);
    assert_eq!(journal.judge(), (16, 3));
}

#[test]
fn a_run_takes_several_permits_and_a_killed_waiter_keeps_none() {
    let server = Server::start();
    let run = |words: &str, line: &str| {
        let words: Vec<_> = words.split(' ').collect();
        portalock(&server).arg("run").args(&words).args(&["gpu", "-c", line])
    };
    let show = "echo in $PORTALOCK_SLOT of $PORTALOCK_SLOTS.";
    let holder = run("--permits 2", &format!("{show}; exec sleep 60")).start();
    holder.await_out("in 0 of 0.");
    let large = run("--permits 3 --resizable --take 3", "true").start();
    assert!(wait_until(LONG, || server.members("gpu-permit-0") == 2));
    let next = run("--permits 3 --resizable --take 2", show).start();
    server.await_waiters("gpu", 1);
    large.signal(libc::SIGKILL);
    assert_eq!(next.wait().out, "in 1 of 1,2.\n");

    assert_eq!(run("-n --permits 2 --take 2", "true").code(), 1);
    for (words, cause) in [
        ("--permits 3", "2 permits"),
        ("--permits 2 --take 3", "3 of 2"),
        ("--permits 2 --take 0", "--take"),
        ("--take 2", "--permits"),
        ("--take 1 --with other", "--with"),
        ("--resizable", "--permits"),
    ] {
        let ended = run(words, "true").run();
        assert!(ended.code() == 64 && ended.err.contains(cause), "{ended:?}");
    }
}

#[test]
fn sets_in_any_order_keep_exclusion_when_holders_are_killed_or_cut_off() {
    let server = Server::start();
    let (journal, network) = (Journal::of(&server), Topology::of(&server).network());
    let killed = journal.job(portalock(&server), "--with b a", "a b", "60");
    let cut_off =
        journal.job(at(&server, &network.url), &format!("{QUICK} --with c d"), "c d", "60");
    killed.await_out("in");
    cut_off.await_out("in");
    let pairs = [("a", "b"), ("b", "a"), ("c", "b"), ("b", "c"), ("c", "d"), ("d", "a")].repeat(2);
    let start = |(one, other)| {
        journal.job(
            portalock(&server),
            &format!("--with {one} {other}"),
            &format!("{one} {other}"),
            "0.02",
        )
    };
    let crowd: Vec<_> = pairs.into_iter().map(start).collect();
    journal.excuse("a b");
    killed.signal(libc::SIGKILL);
    network.silence(BOTH_WAYS);
    succeed(crowd);
    assert_eq!((cut_off.wait().code(), journal.judge()), (75, (14, 4)));
}

#[test]
fn an_election_keeps_exclusion_and_a_candidate_campaigns_again() {
    let server = Server::start();
    let (journal, network) = (Journal::of(&server), Topology::of(&server).network());
    let watcher = portalock(&server).args(&["leader", "--watch", "boss"]).start();
    watcher.await_out("nobody");
    let far = journal.job(
        at(&server, &network.url),
        &format!("{QUICK} --campaign --label far boss"),
        "boss",
        "60",
    );
    watcher.await_out("far (");
    let near = journal.job(portalock(&server), "--campaign --label near boss", "boss", "60");
    network.silence(BOTH_WAYS);
    near.await_out("in");
    watcher.await_out("near (");
    far.await_err("campaigning again");
    network.mend();
    journal.excuse("boss");
    near.signal(libc::SIGKILL);
    assert!(wait_until(LONG, || far.out().lines().count() == 2
        && watcher.out().matches("far (").count() == 2));
    let shown: Value =
        serde_json::from_str(&portalock(&server).args(&["leader", "--json", "boss"]).run().out)
            .unwrap();
    assert_eq!(shown["leader"]["label"], "far");

    far.signal(libc::SIGTERM);
    far.wait();
    assert_eq!(portalock(&server).args(&["leader", "boss"]).code(), 1);
    assert_eq!(journal.judge(), (3, 1));
}

#[test]
fn a_waiter_for_a_permit_reports_a_problem_once() {
    let mut server = Server::with(&[]);
    let run = |line| portalock(&server).args(&["run", "--permits", "4", "gpu", "-c", line]).start();
    let holders = [0; 4].map(|_| run("echo in; exec sleep 60"));
    for holder in &holders {
        holder.await_out("in");
    }
    let waiter = run("true");
    assert!(wait_until(LONG, || server.members("gpu-permit-3") == 2));
    server.kill();
    waiter.await_err("keeps trying");
    // No other permit may repeat the report.
    std::thread::sleep(Duration::from_millis(300));
    let said = waiter.err();
    assert_eq!(said.lines().count(), said.lines().collect::<BTreeSet<_>>().len(), "{said}");
}

#[test]
fn the_largest_set_with_the_longest_names_runs() {
    let server = Server::start();
    let names: Vec<_> = (0..256).map(|number| format!("{number:01024}")).collect();
    let mut run = portalock(&server).args(&["run", "--session-timeout", "1m"]);
    run.command().args(names[1..].iter().flat_map(|name| ["--with", name]));
    let ended = run.args(&[&names[0], "printenv", "PORTALOCK_NAMES"]).run();
    assert!(ended.code() == 0 && ended.err.contains("first 127 of 256 names"), "{}", ended.err);
    assert_eq!(serde_json::from_str::<Vec<String>>(&ended.out).unwrap(), names[..127]);
}

#[test]
fn a_nested_run_warns_of_each_lock_that_it_may_wait_for() {
    let server = Server::start();
    let program = env!("CARGO_BIN_EXE_portalock");
    let nested = |outer: &str, inner: &str| {
        let words = outer.split(' ').chain([program, "run"]).chain(inner.split(' '));
        portalock(&server).arg("run").args(&words.collect::<Vec<_>>())
    };
    nested("a", "--with a b true").start().await_err("already runs under \"a\"");
    nested("--permits 1 c", "--permits 1 c true").start().await_err("already runs under \"c\"");
    let ended = nested("--permits 2 d", "--permits 2 d true").run();
    assert_eq!((ended.code(), ended.err.as_str()), (0, ""));
    assert_eq!(nested("e", "--with f f printenv PORTALOCK_NAMES").run().out, "[\"e\",\"f\"]\n");
}

#[test]
fn an_eviction_keeps_exclusion_for_a_job_that_ignores_signals_and_for_a_stopped_one() {
    let server = Server::start();
    // flock(1) is the judge: the file stays locked until the last process of the job has ended.
    let file = server.dir().join("file").display().to_string();
    let run = |times: &str, line: &str| {
        portalock(&server)
            .arg("run")
            .args(&times.split(' ').collect::<Vec<_>>())
            .args(&["x", "flock", "-n", &file, "sh", "-c", line])
            .start()
    };
    for is_stopped in [false, true] {
        let holder = run(&format!("{QUICK} --label hangs"), "trap '' TERM; echo in; sleep 60");
        holder.await_out("in");
        if is_stopped {
            crate::support::stop(holder.pid());
            let listed = portalock(&server).arg("list").run().out;
            assert!(listed.contains("1 silent"), "{listed}");
        }
        let evicted = portalock(&server).args(&["evict", "x"]).run();
        let wanted = if is_stopped { "reaped 1" } else { "evicted hangs (" };
        assert!(evicted.code() == 0 && evicted.out.starts_with(wanted), "{evicted:?}");
        holder.signal(libc::SIGCONT);
        if !is_stopped {
            succeed(vec![run("-w 20", "true")]);
        }
        assert_eq!(holder.wait().code(), 75);
    }
    assert_eq!(portalock(&server).args(&["evict", "x"]).code(), 1);
}

#[test]
fn the_list_shows_names_and_labels_as_text() {
    let server = Server::start();
    let run = |name| {
        portalock(&server)
            .args(&["run", "--label", "a\x1b[2Jb", name, "-c", "echo in; exec sleep 60"])
            .start()
    };
    let holders = [run("x\ny\x07"), run("z")];
    for holder in &holders {
        holder.await_out("in");
    }
    let _waiter = run("z");
    assert!(wait_until(LONG, || server.members("z") == 2));
    let table = portalock(&server).arg("list").run().out;
    let rows: Vec<Vec<_>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["NAME", "MODE", "FOR", "WAITERS", "HOLDER"]);
    let shown: Vec<_> = rows[1..].iter().map(|row| [row[0], row[1], row[3], row[4]]).collect();
    let label = "a\u{fffd}[2Jb";
    assert_eq!(
        shown,
        [["x\u{fffd}y\u{fffd}", "exclusive", "0", label], ["z", "exclusive", "1", label]]
    );
    let json: Value =
        serde_json::from_str(&portalock(&server).args(&["list", "--json", "x*"]).run().out)
            .unwrap();
    let [lock] = &json.as_array().unwrap()[..] else { panic!("{json}") };
    assert!(
        lock["name"] == "x\ny\x07" && lock["waiters"] == 0 && lock["age_ms"].is_u64(),
        "{json}"
    );
    assert_eq!(lock["holders"][0]["pid"], holders[0].pid());
}

#[test]
fn options_that_contradict_each_other_are_refused() {
    let server = Server::start();
    for words in [
        "--permits 0",
        "--permits 257",
        "--permits -1",
        "--hold-at-least -1",
        "--permits 2 -s",
        "--permits 2 --with b",
        "--campaign --on-lost ignore",
        "--no-linger",
    ] {
        let words: Vec<_> = words.split(' ').collect();
        let ended = portalock(&server).arg("run").args(&words).args(&["a", "true"]).run();
        assert!(ended.code() == 64 && ended.err.contains(words[0]), "{ended:?}");
    }
}

/// With RESP2 the commands for the permits take turns, which takes longer than the server has for
/// one answer.
#[test]
fn a_run_gets_free_permits_from_a_distant_server_with_resp2() {
    let server = Server::start();
    let proxy = Proxy::editing(server.port(), |piece| {
        if piece.is_request() {
            std::thread::sleep(Duration::from_millis(200));
        }
    });
    let url = format!("{}?protocol=resp2", proxy.url());
    let words =
        ["run", "--url", &url, "-n", "--permits", "4", "--take", "3", "jobs", "echo", "ran"];
    let ended = portalock(&server).args(&words).run();
    assert_eq!(ended.out, "ran\n", "{ended:?}");
}
