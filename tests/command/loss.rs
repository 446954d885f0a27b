//! The lock is lost while the command of `portalock run` runs.

use std::time::Instant;

use tempfile::NamedTempFile;

use crate::orphans::child_of;
use crate::portalock;
use crate::process::{LONG, Running, await_end};
use crate::support::locks::{await_cover, client, lone_lock};
use crate::support::reconnect::settled;
use crate::support::{Server, field, is_alive, process_state, wait_until};

/// Scripts for the command.
const STUBBORN: &str = "trap 'echo told' TERM; echo in; while :; do sleep 0.01; done";
const POLITE: &str = "trap 'echo told; exit 3' TERM; echo in; while :; do sleep 0.01; done";

/// Returns a script for a command that outlives SIGTERM, and a file whose removal lets the command
/// finish.
fn gated_script() -> (String, NamedTempFile) {
    let gate = NamedTempFile::new().unwrap();
    let wait = format!("while [ -e '{}' ]; do sleep 0.01; done", gate.path().display());
    (format!("trap 'echo told' TERM; echo in; {wait}; echo done; exit 4"), gate)
}

/// A run that loses the lock while its command runs.
fn run_and_lose(server: &Server, words: &[&str], script: &str) -> Running {
    let running = portalock(server).arg("run").args(words).args(&["x", "-c", script]).start();
    running.await_out("in");
    let member = server.member("x").expect("no member holds the lock");
    assert!(server.kill_client(&member));
    running
}

#[test]
fn a_loss_ends_the_command() {
    let server = Server::start();
    let ended = run_and_lose(&server, &[], POLITE).wait();
    assert_eq!((ended.code(), ended.out.as_str()), (75, "in\ntold\n"));
    assert!(ended.err.contains("\"x\" is lost: "), "{}", ended.err);
    assert!(ended.err.contains("portalock ends the command"), "{}", ended.err);
}

#[test]
fn after_a_restart_others_stay_out_until_the_command_has_ended_unless_it_ignores_the_loss() {
    let mut server = Server::start();
    let (script, gate) = gated_script();
    let [ignoring, covered] = ["ignore", "term"].map(|how| {
        let words = ["run", "--on-lost", how, how, "-c", &script];
        let running = portalock(&server).args(&words).start();
        running.await_out("in");
        running
    });
    server.restart();
    covered.await_out("told");
    await_cover(&server.url(), "term");
    let try_lock = |name| portalock(&server).args(&["run", "-n", name, "true"]).code();
    assert_eq!([try_lock("ignore"), try_lock("term")], [0, 1]);
    drop(gate);
    assert_eq!([ignoring.wait().code(), covered.wait().code(), try_lock("term")], [4, 75, 0]);
}

#[test]
fn a_waiter_says_why_it_pauses_after_a_restart() {
    let mut server = Server::start();
    let holder = lone_lock(&server.url(), "x");
    holder.try_acquire().unwrap();
    let words = ["run", "--session-timeout=4s", "--grace=0.5s", "x", "true"];
    let waiter = portalock(&server).args(&words).start();
    server.await_waiters("x", 1);
    server.restart();
    let ended = waiter.wait();
    assert_eq!(ended.code(), 0);
    assert_eq!(
        ended.err.matches("the recovery pause gives earlier holders").count(),
        1,
        "{ended:?}"
    );
    assert!(!ended.err.contains("evict") && !ended.err.contains("reconnect"), "{ended:?}");
}

#[test]
fn with_reconnect_the_command_outlives_the_connection() {
    let server = settled();
    let (script, gate) = gated_script();
    let running =
        run_and_lose(&server, &["--reconnect", "--fence-clock", "--fence-expiry=1h"], &script);
    let observer = client(&server.url());
    let is_back = || {
        let members = observer.members("x", LONG).unwrap_or_default();
        members.iter().any(|member| !member.away && member.holder.mode.is_some())
    };
    assert!(wait_until(LONG, is_back), "the holder does not return: {}", running.err());
    drop(gate);
    let ended = running.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (4, "in\ndone\n"));
    assert_eq!(server.run::<Vec<String>>(&["KEYS", "x-*"]), ["x-fence"]);
    assert!(server.run::<i64>(&["TTL", "x-fence"]) > 3_000);
}

#[test]
fn a_signal_ends_the_wait_for_the_removal_of_a_reservation() {
    let server = settled();
    let job = format!("kill -KILL {}; echo done", server.pid());
    let mut running = portalock(&server)
        .args(&["run", "--reconnect", "--session-timeout=1h", "x", "-c", &job])
        .start();
    running.await_out("done");
    assert!(!running.ends_within(std::time::Duration::from_secs(3)));
    running.signal(libc::SIGTERM);
    let ended = running.wait();
    assert!(ended.code() == 0 && ended.err.contains("until its reservation expires"), "{ended:?}");
}

#[test]
fn a_holder_that_is_away_is_shown_and_awaited() {
    needs!(Users);
    let server = settled();
    let running = portalock(&server).args(&["run", "--reconnect", "x", "-c", POLITE]).start();
    running.await_out("in");
    // The server takes no further connection of this user, but the observer has another one.
    server.run_acl(&["ACL", "SETUSER", "observer", "on", ">secret", "~*", "&*", "+@all"]);
    let member = server.member("x").unwrap();
    let clients = server.clients();
    let line = clients.iter().find(|line| field(line, "name") == member).unwrap();
    let mut pipeline = redis::pipe();
    pipeline.cmd("ACL").arg(&["SETUSER", "default", "off"]).cmd("CLIENT").arg(&[
        "KILL",
        "ID",
        field(line, "id"),
    ]);
    pipeline.exec(&mut server.connection()).unwrap();
    let url = server.tcp_url().replace("//", "//observer:secret@");
    let observe = |words: &[&str]| portalock(&server).args(&["--url", &url]).args(words).run();
    assert!(observe(&["holders", "x"]).out.contains("  away "));
    assert!(observe(&["holders", "--json", "x"]).out.contains(r#""away":true"#));
    assert_eq!(observe(&["wait", "-w", "0.2", "x"]).code(), 1);
}

#[test]
fn a_command_that_ignores_sigterm_is_killed() {
    let server = Server::start();
    let begun = Instant::now();
    let ended = run_and_lose(&server, &["--grace", "0.5"], STUBBORN).wait();
    assert!(begun.elapsed().as_millis() >= 500);
    assert_eq!((ended.code(), ended.out.as_str()), (75, "in\ntold\n"));
}

#[test]
fn children_of_the_command_are_killed_too() {
    let server = Server::start();
    // The shell ends at once. Its child ignores SIGTERM, and is killed.
    let script = r#"sh -c 'trap "" TERM; echo child $$ end; echo in; exec sleep 60' & wait"#;
    let running = run_and_lose(&server, &["--grace=0.5"], script);
    let child = running.out().split("child ").nth(1).unwrap().split(' ').next().unwrap().to_owned();
    let child = child.parse().unwrap();
    assert!(is_alive(child));
    assert_eq!(running.wait().code(), 75);
    await_end(child);
}

#[test]
fn a_loss_ends_a_stopped_command() {
    let server = Server::start();
    let running = run_and_lose(&server, &[], "echo in; kill -STOP $$");
    assert_eq!(running.wait().code(), 75);
}

#[test]
fn on_lost_term_does_not_kill_the_command() {
    let server = Server::start();
    let (script, gate) = gated_script();
    let running = run_and_lose(&server, &["--on-lost=term", "--grace=0"], &script);
    running.await_out("told");
    drop(gate);
    let ended = running.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (75, "in\ntold\ndone\n"));
}

#[test]
fn on_lost_ignore_lets_the_command_finish() {
    let server = Server::start();
    let (script, gate) = gated_script();
    let running = run_and_lose(&server, &["--on-lost", "ignore"], &script);
    running.await_err("continues without the lock");
    // Meanwhile another run can have the lock, as --on-lost=ignore allows.
    assert_eq!(portalock(&server).args(&["run", "-n", "x", "true"]).code(), 0);
    drop(gate);
    let ended = running.wait();
    assert_eq!((ended.code(), ended.out.as_str()), (4, "in\ndone\n"));
}

#[test]
fn a_loss_is_reported_when_the_server_dies() {
    let mut server = Server::start();
    let running = portalock(&server).args(&["run", "x", "-c", POLITE]).start();
    running.await_out("in");
    server.kill();
    assert_eq!(running.wait().code(), 75);
}

#[test]
fn portalock_ends_the_command_after_losing_the_lock_while_stopped() {
    let server = Server::start();
    let running = portalock(&server)
        .args(&["run", "--session-timeout=2", "--grace=0", "x", "-c", POLITE])
        .start();
    running.await_out("in");
    crate::support::stop(running.pid());
    assert_eq!(portalock(&server).args(&["run", "-w", "20", "x", "true"]).code(), 0);
    running.signal(libc::SIGCONT);
    assert_eq!(running.wait().code(), 75);
    assert!(wait_until(LONG, || server.members("x") == 0));
}

/// The command is done, but nobody confirms that it had the lock to the end.
#[test]
fn an_unconfirmed_release_is_reported_as_a_loss() {
    let server = Server::start();
    for (words, code) in [(&["x"][..], 75), (&["--on-lost=ignore", "x"][..], 5)] {
        let script = "echo in; read word; exit 5";
        let run = portalock(&server).args(&["run", "--session-timeout=5"]);
        let mut running = run.args(words).args(&["-c", script]);
        running.command().stdin(std::process::Stdio::piped());
        let mut running = running.start();
        running.await_out("in");
        server.stop();
        drop(running.input());
        let ended = running.wait();
        server.cont();
        assert_eq!(ended.code(), code, "{}", ended.err);
        // The wait and the session end at the same time.
        let reasons = ["\"x\": the server has not confirmed", "\"x\": the lock was lost"];
        assert!(reasons.iter().any(|why| ended.err.contains(why)), "{}", ended.err);
        assert!(wait_until(LONG, || server.members("x") == 0));
    }
}

/// portalock and its command were stopped together, and the command ends as soon as both continue.
#[test]
fn a_loss_is_reported_if_the_command_ends_at_once() {
    let server = Server::start();
    let script = "echo in; while [ ! -e \"$0\" ]; do :; done; exit 0";
    let done = server.dir().join("done");
    let words = [
        "run",
        "--session-timeout=2",
        "--grace=0",
        "x",
        "sh",
        "-c",
        script,
        done.to_str().unwrap(),
    ];
    let running = portalock(&server).args(&words).start();
    running.await_out("in");
    crate::support::stop(running.pid());
    std::fs::write(&done, "").unwrap();
    assert_eq!(portalock(&server).args(&["run", "-w", "20", "x", "true"]).code(), 0);
    running.signal(libc::SIGCONT);
    let ended = running.wait();
    assert_eq!(ended.code(), 75, "{}", ended.err);
}

#[test]
fn a_command_that_left_its_process_group_is_ended() {
    let server = Server::start();
    let leave = "import os, signal, sys, time\nos.setpgid(0, os.getpgid(os.getppid()))\n\
        print('in', flush=True)\ntime.sleep(60)";
    for by_loss in [true, false] {
        let running = portalock(&server).args(&["run", "x", "python3", "-c", leave]).start();
        running.await_out("in");
        if by_loss {
            assert!(server.kill_client(&server.member("x").unwrap()));
        } else {
            running.signal(libc::SIGTERM);
        }
        assert_eq!(running.wait().code(), if by_loss { 75 } else { 128 + 15 });
    }
}

#[test]
fn a_child_in_a_process_group_of_its_own_is_ended() {
    let server = Server::start();
    // timeout(1) makes a process group of its own.
    let script = "timeout 60 sh -c 'echo child $$ end; exec sleep 60'; echo survived";
    let running = portalock(&server).args(&["run", "x", "-c", script]).start();
    running.await_out("end");
    let out = running.out();
    let child = out.split("child ").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap();
    assert!(server.kill_client(&server.member("x").unwrap()));
    let ended = running.wait();
    assert_eq!(ended.code(), 75);
    assert!(!ended.out.contains("survived"));
    await_end(child);
}

/// The command has ended. What it left behind has a long grace period.
#[test]
fn a_second_signal_during_the_grace_period_kills_the_rest() {
    let server = Server::start();
    let script = "echo $$; (trap '' TERM; trap 'echo heard' HUP; echo in; while :; do sleep 0.05; done) & wait";
    let running = run_and_lose(&server, &["--grace=300"], script);
    running.await_err("portalock ends the command");
    // Only signals after the command's end count. The guard collects the command and then reports
    // that to portalock, so portalock knows of the end when first the guard and then portalock
    // sleep again.
    let command = running.out().lines().next().unwrap().parse().unwrap();
    assert!(wait_until(LONG, || process_state(command).is_none()));
    for pid in [child_of(running.pid()).unwrap(), running.pid()] {
        assert!(wait_until(LONG, || process_state(pid) == Some('S')));
    }
    running.signal(libc::SIGHUP);
    running.await_out("heard");
    running.signal(libc::SIGTERM);
    assert_eq!(running.wait().code(), 75);
}
