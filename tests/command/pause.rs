//! The pause of a new master shows itself in each view, and `evict` ends one that is stored.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::portalock;
use crate::process::{Ended, LONG, Running};
use crate::support::reconnect::{settled, store_pause, uptime};
use crate::support::{Server, wait_until};
use crate::terminal::on_terminal;

const REASON: &str =
    "the server has started or become master, and is in its recovery pause for up to ";
const SHORT: &str = "run --reconnect --session-timeout 2 --grace 0.2";
const LENGTHY: &str = "run --reconnect --session-timeout 1h";
/// The words for a lock, a semaphore and a set, and the name that each begins with.
const KINDS: [(&str, &str); 3] = [("job", "job"), ("--permits 2 gpu", "gpu"), ("--with b a", "a")];

fn start(server: &Server, words: &str) -> Running {
    portalock(server).args(&Vec::from_iter(words.split(' '))).start()
}

fn run(server: &Server, words: &str) -> Ended {
    start(server, words).wait()
}

fn json(server: &Server, words: &str) -> Value {
    serde_json::from_str(&run(server, &format!("{words} --json")).out).unwrap()
}

#[test]
fn a_run_says_once_why_it_waits() {
    let server = Server::start();
    let all = ["", "-n "].map(|how| {
        let prefix = format!("--prefix p{}", how.len());
        KINDS.map(|(words, _)| start(&server, &format!("{prefix} {SHORT} {how}{words} true")))
    });
    for ended in all.into_iter().flatten().map(Running::wait) {
        assert_eq!((ended.code(), ended.err.lines().count()), (0, 1), "{ended:?}");
        assert!(ended.err.contains(REASON) && ended.err.contains("fixed_server=yes"), "{ended:?}");
    }
    assert_eq!(run(&server, &format!("{SHORT} job true")).err, "");

    let url = format!("{}?fixed_server=yes", server.url());
    let fixed = start(&server, &format!("--url {url} {LENGTHY} job true"));
    fixed.await_err(REASON);
    assert!(!fixed.err().contains("fixed_server"), "{}", fixed.err());
}

#[test]
fn once_per_waits_through_a_pause_and_then_runs_the_job_on_one_host() {
    let server = Server::start();
    // The implied wait of 2 s ends during the pause.
    let words = "run --reconnect --session-timeout 3 --grace 0.2 --once-per 20";
    let all = KINDS.map(|(kind, _)| {
        let kind = kind.replace("--permits 2", "--permits 1");
        [(); 3].map(|()| start(&server, &format!("{words} {kind} echo ran")))
    });
    for hosts in all {
        let hosts = hosts.map(Running::wait);
        assert!(hosts.iter().all(|ended| ended.code() == 0), "{hosts:?}");
        assert_eq!(hosts.map(|ended| ended.out).concat(), "ran\n");
    }
}

/// A run that kept waiting could outlast the period, and repeat the job.
#[test]
fn once_per_does_not_wait_through_a_pause_if_it_finds_a_holder_or_a_period() {
    let server = Server::start();
    assert_eq!(run(&server, "run --once-per 1h done true").code(), 0);
    let _holder = start(&server, "run running sleep 600");
    let stalled = start(&server, "run --session-timeout 1h stalled sleep 600");
    assert!(wait_until(LONG, || server.members("running") + server.members("stalled") == 2));
    // The run cannot find out whether this lock of its set is held.
    stalled.signal(libc::SIGSTOP);
    let begun = Instant::now();
    let late = ["done", "running", "--with stalled free"]
        .map(|name| start(&server, &format!("{LENGTHY} --once-per 40 {name} echo ran")));
    for ended in late.map(Running::wait) {
        assert_eq!(ended.out, "", "{ended:?}");
    }
    assert!(begun.elapsed() < Duration::from_secs(20), "the wait was extended to its limit");
}

#[test]
fn once_per_remembers_a_period_or_a_holder_that_the_server_has_forgotten_in_a_restart() {
    let mut server = settled();
    assert_eq!(run(&server, "run --once-per 1h done true").code(), 0);
    let stalled = start(&server, "run --session-timeout 1h stalled sleep 600");
    assert!(wait_until(LONG, || server.members("stalled") == 1));
    stalled.signal(libc::SIGSTOP);
    // The implied wait of 6 s ends during the pause, which would leave time for the job.
    let late = ["done", "stalled"].map(|name| {
        let mut late =
            portalock(&server).args(&["run", "--reconnect", "--session-timeout=10", "--grace=0.2"]);
        late.command().env("PORTALOCK_LOG", "info");
        late.args(&["--once-per=60", name, "echo", "ran"]).start()
    });
    late[0].await_err("a hold period keeps the lock taken");
    let has_note = || !server.run::<Vec<String>>(&["KEYS", "stalled-{*"]).is_empty();
    assert!(wait_until(LONG, has_note));
    server.kill();
    // A pause that the run hears of within a second counts as the reason for its wait.
    std::thread::sleep(Duration::from_millis(1_100));
    server.restart();
    assert_eq!(late.map(|one| one.wait().out).concat(), "");
}

/// Each of these runs would otherwise wait for an hour.
#[test]
fn once_per_gives_up_in_a_pause_at_half_of_its_period_or_at_an_explicit_limit() {
    let server = Server::start();
    for limit in ["--once-per 3", "--once-per 20h -w 1"] {
        let ended = run(&server, &format!("{LENGTHY} {limit} job echo ran"));
        assert_eq!((ended.code(), ended.out.as_str()), (69, ""), "{ended:?}");
        assert!(ended.err.contains("waits another"), "{ended:?}");
    }
}

#[test]
fn the_doctor_reports_the_pause_that_holders_shows() {
    let server = Server::start();
    let waiter = start(&server, &format!("{LENGTHY} job true"));
    waiter.await_err(REASON);
    assert!(json(&server, "holders job")[0]["pause_ends_ms"].is_u64());
    let report = json(&server, "doctor --reconnect --lock job");
    let mut findings = report["findings"].as_array().unwrap().iter();
    let found = &findings.find(|finding| finding["subject"] == "pause").unwrap()["found"];
    assert!(found.as_str().unwrap().contains("\"job\" is paused for up to 36"), "{found}");
}

#[test]
fn the_status_line_counts_a_pause_down() {
    let server = Server::start();
    // With this parameter, as with sentinels, the first request leaves nothing for observers to
    // see.
    let url = format!("{}?fixed_server=yes", server.url());
    let words = format!("--url {url} run --reconnect --session-timeout=36 --grace=5 job true");
    let mut terminal = on_terminal(&server, 120, &Vec::from_iter(words.split(' ')));
    terminal.await_shown(REASON);
    terminal.await_shown("\"job\", the recovery pause ends in 4");
    terminal.await_shown("\"job\", the recovery pause ends in 3");
}

#[test]
fn observers_show_an_ordinary_pause_and_evict_leaves_it() {
    let server = Server::start();
    for (words, name) in &KINDS[..2] {
        let mut waiter = start(&server, &format!("{LENGTHY} {words} true"));
        waiter.await_err(REASON);
        // A waiter for a permit tries each slot before it queues.
        let last =
            if *name == "gpu" { ["gpu", "gpu-permit-0", "gpu-permit-1"] } else { ["job"; 3] };
        assert!(wait_until(LONG, || last.iter().all(|part| server.members(part) == 1)));
        for view in [format!("holders {name}"), format!("list {name}")] {
            let out = run(&server, &view).out;
            assert!(out.contains("paused") && out.contains("(in 1h 1m"), "{out}");
            assert!(!out.contains("held") && !out.contains("free"), "{out}");
        }
        let listed = &json(&server, &format!("list {name}"))[0];
        assert!(listed["holders"] == json!([]) && listed["pause_ends_ms"].is_u64(), "{listed}");
        assert_eq!(listed["waiters"], 1);
        let evicted = run(&server, &format!("evict {name}"));
        assert!(evicted.code() == 1 && evicted.err.contains("cannot end it"), "{evicted:?}");
        if *name == "gpu" {
            assert_eq!(run(&server, "evict gpu-permits-2").code(), 1);
        } else {
            let waited = run(&server, "wait -w 0.3 job");
            assert_eq!((waited.code(), waited.err.matches(REASON).count()), (1, 1), "{waited:?}");
        }
        assert!(!waiter.is_over());
        waiter.signal(libc::SIGTERM);
        waiter.wait();

        assert!(wait_until(LONG, || json(&server, "list") == json!([])));
        let shown = run(&server, &format!("holders {name}"));
        assert!(shown.code() == 0 && shown.out.contains("paused for acquires with"), "{shown:?}");
        let lock = &json(&server, &format!("holders {name}"))[0];
        assert!(lock["state"] == "free" && lock["pause_ends_ms"].is_u64(), "{lock}");
        assert_eq!(lock["pause_stored"], false);
        let plain = run(&server, &format!("run -n {words} true"));
        assert_eq!((plain.code(), plain.err.as_str()), (0, ""));
    }
    let table = run(&server, "list").out;
    let names = Vec::from_iter(table.lines().filter_map(|row| row.split(' ').next()));
    assert_eq!(names, ["NAME", "gpu", "job"], "{table}");
}

#[test]
fn a_stored_pause_explains_a_skipped_job_until_evict_ends_it() {
    let server = Server::start();
    let parts = [&["job"][..], &["gpu-permit-0", "gpu-permit-1", "gpu-permits-2"], &["a"]];
    for ((words, name), parts) in KINDS.into_iter().zip(parts) {
        let ends = parts.iter().map(|part| store_pause(&server, part)).max();
        let cron = format!("run -n -E 0 {words} echo ran");
        let skipped = run(&server, &cron);
        assert_eq!((skipped.code(), skipped.err.matches(REASON).count()), (0, 1), "{skipped:?}");
        assert!(skipped.out.is_empty() && skipped.err.contains("evict"), "{skipped:?}");
        let lock = &json(&server, &format!("holders {name}"))[0];
        assert!(lock["pause_ends_ms"] == json!(ends) && lock["pause_stored"] == true, "{lock}");
        assert!(run(&server, "list").out.contains("paused until"));

        let evicted = run(&server, &format!("evict {name}"));
        assert!(evicted.code() == 0 && evicted.out.starts_with("ended a stored"), "{evicted:?}");
        assert_eq!(server.run::<Vec<String>>(&["KEYS", "*lock-hold*"]), [""; 0]);
        assert_eq!(run(&server, &cron).out, "ran\n");
    }
}

#[test]
fn a_single_attempt_behind_a_waiter_names_the_stored_pause() {
    let server = Server::start();
    store_pause(&server, "job");
    let waiter = start(&server, "run job true");
    waiter.await_err(REASON);
    let refused = run(&server, "run -n job true");
    assert_eq!((refused.code(), refused.err.matches(REASON).count()), (1, 1), "{refused:?}");
    assert!(!run(&server, "evict job").out.contains("evicted"));
    assert_eq!(waiter.wait().code(), 0);
}

#[test]
fn after_evict_a_waiter_goes_by_its_own_times() {
    let server = settled();
    let holder = start(&server, &format!("{LENGTHY} job sleep 60"));
    assert!(wait_until(LONG, || server.run(&["EXISTS", "job-lock-hold"])));
    let connection = server.member("job").unwrap();
    let waiter = start(&server, &format!("{SHORT} job true"));
    waiter.await_err("reservation_time");
    crate::support::stop(holder.pid());
    // As at a new master.
    server.run::<()>(&["FLUSHALL"]);
    assert!(server.kill_client(&connection));
    waiter.await_err(&format!("{REASON}1h"));

    let evicted = run(&server, "evict job");
    assert!(evicted.code() == 0 && evicted.out.starts_with("ended a stored"), "{evicted:?}");
    assert!(server.run::<bool>(&["EXISTS", "job-lock-hold-pause"]));
    assert_eq!(waiter.wait().code(), 0);
}

#[test]
fn a_semaphore_with_a_holder_keeps_its_stored_pause_until_all_are_evicted() {
    let server = Server::start();
    let holder = portalock(&server)
        .args(&["run", "--permits", "2", "gpu", "-c", "echo in $PORTALOCK_SLOT; exec sleep 60"])
        .start();
    holder.await_out("\n");
    let other = if holder.out() == "in 0\n" { "gpu-permit-1" } else { "gpu-permit-0" };
    store_pause(&server, other);
    let is_stored = || server.run::<bool>(&["EXISTS", &format!("{other}-lock-hold")]);
    assert!(run(&server, "evict gpu").code() == 64 && is_stored());
    let evicted = run(&server, "evict gpu-permits-2");
    assert!(evicted.out.starts_with("evicted ") && !is_stored(), "{evicted:?}");
}

#[test]
fn a_user_who_may_not_see_a_pause_gets_no_error() {
    needs!(Users);
    let server = Server::start();
    store_pause(&server, "job");
    for rules in ["+@all -time -get -exists -scan ~*", "+@all resetkeys"] {
        let user = format!("ACL SETUSER old reset on >secret &* {rules}");
        server.run_acl(&Vec::from_iter(user.split(' ')));
        let url = format!("--url redis://old:secret@127.0.0.1:{}", server.port());
        let shown = run(&server, &format!("{url} holders job"));
        assert_eq!((shown.code(), shown.out.as_str()), (0, "\"job\": free\n"), "{shown:?}");
        let listed = run(&server, &format!("{url} list"));
        assert_eq!((listed.code(), listed.out.lines().count()), (0, 1), "{listed:?}");
        assert_eq!(run(&server, &format!("{url} evict job")).code(), 1);
    }
}

#[test]
fn fixed_server_is_doubted_beside_a_replica_and_after_a_promotion_but_not_after_a_restart() {
    let mut old = Server::with(&[("repl-diskless-sync-delay", "0")]);
    let new = Server::with(&[("replicaof", &format!("127.0.0.1 {}", old.port()))]);
    let fixed = |server: &Server, words: &str| {
        assert!(wait_until(LONG, || uptime(server).as_secs() > 3));
        run(server, &format!("--url redis://127.0.0.1:{}?fixed_server=yes {words}", server.port()))
    };
    let job = format!("{SHORT} --with b a true");
    assert!(wait_until(LONG, || new.run::<String>(&["INFO"]).contains("link_status:up")));
    let said = fixed(&old, &job).err;
    assert!(said.contains("has replicas") && said.lines().count() == 1, "{said}");

    new.run::<()>(&["REPLICAOF", "NO", "ONE"]);
    old.run::<()>(&["SAVE"]);
    old.restart();
    let ended = fixed(&new, &job);
    assert_eq!((ended.code(), ended.err.matches("promoted replica").count()), (0, 1), "{ended:?}");
    assert!(ended.err.contains(REASON), "{ended:?}");
    assert!(fixed(&new, "doctor").out.contains("promoted"));
    assert_eq!(fixed(&old, &job).err, "");
}
