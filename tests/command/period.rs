//! `--hold-at-least`: a job runs once in its period, whatever becomes of the process that has run
//! it.

use std::time::{Duration, Instant};

use crate::portalock;
use crate::process::{LONG, Program, Running};
use crate::support::reconnect::settled;
use crate::support::{Server, wait_until};
use crate::terminal::on_terminal;

const RECONNECT: &str = "--reconnect --session-timeout 4 --grace 0.5";

fn run(program: Program, words: &str, job: &str) -> Running {
    let words: Vec<_> = words.split_whitespace().collect();
    program.arg("run").args(&words).args(&["-c", job]).start()
}

/// Tries once to run a job. Returns whether it has run.
fn runs(server: &Server, words: &str) -> bool {
    let ended = run(portalock(server), &format!("-n -E 9 {words}"), "true").wait();
    assert!(matches!(ended.code(), 0 | 9), "{ended:?}");
    ended.code() == 0
}

#[test]
fn a_period_outlives_a_signal_a_kill_and_a_reset() {
    let server = settled();
    let check = |name: String, option: &str, job: &str, signal: Option<i32>| {
        let first = run(portalock(&server), &format!("{option} --hold-at-least 1h {name}"), job);
        first.await_out("in");
        assert!(!runs(&server, &name));
        match signal {
            Some(signal) => first.signal(signal),
            None => assert!(server.kill_client(&server.member(&name).unwrap())),
        }
        if signal.is_some() || option.is_empty() {
            first.wait();
            assert!(wait_until(LONG, || server.members(&name) == 0));
        }
        for other in ["", "-s", RECONNECT] {
            assert!(!runs(&server, &format!("{other} {name}")), "{name} {other}");
        }
    };
    std::thread::scope(|scope| {
        for (kind, option) in [("plain", ""), ("reserved", RECONNECT)] {
            for (when, job) in [("after", "echo in"), ("during", "echo in; exec sleep 60")] {
                scope.spawn(move || {
                    for signal in [Some(libc::SIGTERM), Some(libc::SIGKILL), None] {
                        check(
                            format!("{kind}-{when}-{}", signal.unwrap_or(0)),
                            option,
                            job,
                            signal,
                        );
                    }
                });
            }
        }
    });
}

/// A reservation would last for a minute, so it must not prolong the period.
#[test]
fn the_next_job_starts_at_the_end_of_the_period() {
    let server = settled();
    let check = |name: &str, words: &str| {
        let begun = Instant::now();
        let words = format!("{words} --hold-at-least 0.7 {name}");
        assert_eq!(run(portalock(&server), &words, "exit 3").wait().code(), 3);
        assert!(words.contains("--no-linger") || runs(&server, name));
        assert_eq!(run(portalock(&server), &format!("-w 10 {name}"), "true").wait().code(), 0);
        assert!(begun.elapsed() >= Duration::from_millis(700));
    };
    std::thread::scope(|scope| {
        for (name, words) in [
            ("a", ""),
            ("b", "--no-linger"),
            ("c", "--reconnect --session-timeout 1m"),
            ("d", "--reconnect --session-timeout 1m --no-linger"),
            ("e", "--reconnect --session-timeout 1m --no-linger -s"),
        ] {
            scope.spawn(move || check(name, words));
        }
    });
}

#[test]
fn without_lingering_the_run_ends_with_its_job_and_keeps_all_its_locks() {
    let server = settled();
    let once = |words: &str| runs(&server, &format!("--no-linger --hold-at-least 1d {words}"));
    assert_eq!([once("daily"), once("daily")], [true, false]);
    assert_eq!([once("--with b a"), once("a"), once("b")], [true, false, false]);
    assert_eq!([0; 3].map(|_| once("--permits 2 gpu")), [true, true, false]);
    assert_eq!([once("-s read"), once("-s read"), once("read")], [true, true, false]);
    assert_eq!(portalock(&server).args(&["wait", "-n", "daily"]).code(), 1);
    let left: i64 = server.run(&["TTL", "daily-lock-hold"]);
    assert!((86_000..=86_400).contains(&left), "{left}");
}

#[test]
fn once_per_runs_the_job_on_one_host_and_the_others_succeed_in_silence() {
    let server = settled();
    let start = |words: &str| run(portalock(&server), &format!("--once-per {words}"), "echo ran");
    let hosts = [(); 3].map(|()| start("1h -w 0.2 nightly")).map(Running::wait);
    assert!(hosts.iter().all(|ended| ended.code() == 0), "{hosts:?}");
    assert_eq!(hosts.map(|ended| ended.out).concat(), "ran\n");
    // The wait that the option chooses ends long before the period, so the job does not run again.
    let late = start("5s nightly").wait();
    assert_eq!((late.code(), late.out.as_str(), late.err.as_str()), (0, "", ""));
    assert_eq!(start("1h -n -E 9 nightly").wait().code(), 9);
    for wrong in ["0 other", "-1 other", "1h -s other"] {
        assert_eq!(start(wrong).wait().code(), 64, "{wrong}");
    }
}

#[test]
fn once_per_tells_a_person_of_its_periods() {
    let server = settled();
    let first = run(portalock(&server), "--once-per 20h --with db backup", "true").wait();
    assert_eq!((first.code(), first.err.as_str()), (0, ""));
    let words = ["run", "--once-per", "20h", "-n", "--with", "db", "report", "true"];
    let mut terminal = on_terminal(&server, 200, &words);
    assert_eq!(terminal.finish(), Some(0));
    let verbose = portalock(&server).args(&["run", "-v"]).args(&words[1..]).run();
    for said in [&terminal.shown, &verbose.err] {
        assert!(
            said.contains("also keeps \"db\" for 20h") && said.contains("is skipped"),
            "{said}"
        );
    }
    // The run asks for the period only for a moment, and a slow server may answer later.
    assert!(wait_until(LONG, || {
        let mut terminal = on_terminal(&server, 200, &words);
        terminal.finish() == Some(0) && terminal.shown.contains("\"db\" is in the hold period of ")
    }));
}

#[test]
fn an_eviction_ends_a_period_with_or_without_its_process() {
    let server = settled();
    let evict = |name: &str| {
        let ended = portalock(&server).args(&["evict", name]).run();
        assert!(ended.code() == 0 && ended.out.matches("evicted own").count() == 1, "{ended:?}");
        assert_eq!(run(portalock(&server), &format!("-w 10 {name}"), "true").wait().code(), 0);
    };
    for option in ["", "-s", "--reconnect --session-timeout 10m"] {
        let words = format!("{option} --label own --hold-at-least 1d cron");
        assert!(runs(&server, &format!("--no-linger {words}")));
        evict("cron");
        let first = run(portalock(&server), &words, "echo in; exec sleep 60");
        first.await_out("in");
        evict("cron");
        assert_eq!(first.wait().code(), 75);
    }
    // Nobody removes the reservation of this run, and the period keeps it beyond its time.
    let words = "--reconnect --session-timeout 2 --grace 0 --on-lost ignore --hold-at-least 1d";
    let first = run(portalock(&server), &format!("{words} --label own cron"), "echo in");
    first.await_out("in");
    first.signal(libc::SIGKILL);
    // The session timeout passes.
    std::thread::sleep(Duration::from_millis(2_500));
    evict("cron");
}

#[test]
fn a_command_that_cannot_start_leaves_its_period_to_another_run() {
    let server = Server::start();
    let words = ["run", "--hold-at-least", "1h", "cron", "/no/such/program"];
    assert_eq!(portalock(&server).args(&words).code(), 127);
    assert!(runs(&server, "cron"));
}

#[test]
fn a_user_without_the_rights_is_warned_once_and_keeps_the_lock_by_its_process() {
    needs!(Users);
    let server = Server::start();
    let rules = "ACL SETUSER old on >pw &* ~*-lock-line +@all";
    server.run_acl(&rules.split(' ').collect::<Vec<_>>());
    let mut program = portalock(&server);
    program.env("PORTALOCK_URL", &format!("redis://old:pw@127.0.0.1:{}", server.port()));
    let mut first = run(program, "--no-linger --hold-at-least 1h --with other cron", "echo in");
    first.await_out("in");
    assert!(!runs(&server, "cron") && !first.is_over());
    first.signal(libc::SIGTERM);
    let ended = first.wait();
    assert_eq!(ended.err.matches("missing rule: ~NAME*-lock-hold*").count(), 1, "{ended:?}");
    assert!(runs(&server, "cron"));
}

#[test]
fn a_loss_after_the_job_does_not_change_its_status() {
    let server = Server::start();
    let manager = std::os::unix::net::UnixDatagram::bind(server.dir().join("notify")).unwrap();
    manager.set_read_timeout(Some(LONG)).unwrap();
    let mut program = portalock(&server);
    program.env("NOTIFY_SOCKET", server.dir().join("notify").to_str().unwrap());
    let first = run(program, "--hold-at-least 1h cron", "true");
    // Only the status tells when the run has confirmed its hold.
    let mut status = [0; 256];
    while !status.starts_with(b"STATUS=keeps") {
        manager.recv(&mut status).unwrap();
    }
    assert!(server.kill_client(&server.member("cron").unwrap()));
    let ended = first.wait();
    assert!(ended.code() == 0 && ended.err.contains("after the end"), "{ended:?}");
}

#[test]
fn a_server_that_is_slow_at_the_end_of_the_job_does_not_shorten_the_least_hold() {
    let server = Server::start();
    // The server stands still from 1 s before the job's end until 1.5 s after it.
    let stop = format!("kill -STOP {}; sleep 1; echo done", server.pid());
    let mut first = run(portalock(&server), "--hold-at-least 1m cron", &stop);
    first.await_out("done");
    std::thread::sleep(Duration::from_millis(1_500));
    server.cont();
    assert_eq!(portalock(&server).args(&["run", "-w", "0.5", "cron", "true"]).code(), 1);
    assert!(!first.is_over(), "{:?}", first.wait());
    first.signal(libc::SIGTERM);
    assert_eq!(first.wait().code(), 0);
}

/// These waiters have looked before there was a period.
#[test]
fn of_the_runs_that_wait_in_a_queue_only_one_starts_in_a_period() {
    let server = settled();
    let check = |name: &str, first: &str, others: [&str; 3]| {
        let gate = server.dir().join(name);
        let job = format!("echo in; until [ -e {} ]; do sleep 0.05; done", gate.display());
        let holder = run(portalock(&server), &format!("{first} {name}"), &job);
        holder.await_out("in");
        let waiters = others.map(|words| {
            let words = format!("{words} -w 4 -E 9 --hold-at-least 1h --no-linger {name}");
            run(portalock(&server), &words, "true")
        });
        // The holder of a permit is on another channel.
        let members = if first.is_empty() { 4 } else { 3 };
        assert!(wait_until(LONG, || server.members(name) == members), "{name}");
        std::fs::write(gate, "").unwrap();
        let mut codes: Vec<_> = waiters.into_iter().map(|waiter| waiter.wait().code()).collect();
        codes.sort_unstable();
        assert_eq!((holder.wait().code(), codes), (0, vec![0, 9, 9]), "{name}");
    };
    std::thread::scope(|scope| {
        for (name, first, others) in [
            ("plain", "", [""; 3]),
            ("mixed", "", [RECONNECT, "", "-s"]),
            ("reader", "", ["-s", "", ""]),
            ("set", "", ["--with x", "--with y", ""]),
            ("permit", "--permits 1", ["--permits 1"; 3]),
        ] {
            scope.spawn(move || check(name, first, others));
        }
    });
}

#[test]
fn a_reader_that_cannot_start_leaves_the_period_of_another() {
    let server = Server::start();
    let words = ["run", "-s", "--hold-at-least", "1h", "--no-linger", "cache"];
    assert_eq!(portalock(&server).args(&words).arg("true").code(), 0);
    assert_eq!(portalock(&server).args(&words).arg("/no/such/program").code(), 127);
    assert!(!runs(&server, "cache"));
}
