//! `--hold-for-job`: a command that replaces itself stays the only holder.

use crate::portalock;
use crate::process::{LONG, Running, await_end};
use crate::signals::is_stopped;
use crate::support::{Server, signal, stop, wait_until};
use crate::terminal::shell;

/// Waits until the process in its first argument is gone. Then prints its own id, and reports
/// signals.
const DAEMON: &str = "trap 'echo reloads' HUP; trap 'echo stops; exit' TERM INT; \
    while kill -0 $1 2>/dev/null; do sleep 0.01; done; echo daemon $$ runs; while :; do sleep 0.01; done";

fn daemon_in(out: &str) -> i32 {
    out.split("daemon ").last().unwrap().split(' ').next().unwrap().parse().unwrap()
}

/// A run whose command starts a daemon, does `rest`, and exits with 3.
fn start(server: &Server, options: &[&str], rest: &str) -> Running {
    let command = format!("setsid sh -c \"$0\" - $$ & {rest} exit 3");
    portalock(server).arg("run").args(options).args(&["x", "sh", "-c", &command, DAEMON]).start()
}

fn is_held(server: &Server) -> bool {
    portalock(server).args(&["run", "-n", "x", "true"]).code() == 1
}

#[test]
fn the_lock_is_held_until_the_daemon_ends_and_signals_reach_it() {
    let server = Server::start();
    let run = start(&server, &["--hold-for-job", "--campaign"], "");
    run.await_out(" runs");
    run.signal(libc::SIGHUP);
    run.await_out("reloads");
    assert!(is_held(&server));
    run.signal(libc::SIGTERM);
    let ended = run.wait();
    assert_eq!((ended.code(), ended.out.matches("stops").count()), (3, 1), "{ended:?}");
    assert!(!ended.err.contains("portalock:") && !is_held(&server), "{ended:?}");
}

#[test]
fn an_earlier_reload_does_not_end_the_successor() {
    let server = Server::start();
    let rest = "trap 'is_over=1' HUP; echo in; until [ $is_over ]; do sleep 0.01; done;";
    let run = start(&server, &["--hold-for-job", "--signal-command-only", "--grace=0"], rest);
    run.await_out("in");
    run.signal(libc::SIGHUP);
    run.await_out(" runs");
    assert!(is_held(&server));
    signal(daemon_in(&run.out()), libc::SIGKILL);
    assert_eq!(run.wait().code(), 3);
}

#[test]
fn with_signal_command_only_the_workers_of_the_successor_get_no_signal() {
    let server = Server::start();
    let successor = "trap 'kill -USR1 $!; wait; exit' TERM; trap 'echo succeeds' USR2; \
        sh -c \"$0\" - $1 & wait; wait";
    let worker = format!("trap 'echo finishes; exit' USR1; {DAEMON}");
    let words = ["run", "--hold-for-job", "--signal-command-only", "x", "sh", "-c"];
    let command = ["sh -c \"$0\" \"$1\" $$ & exit 3", successor, &worker];
    let run = portalock(&server).args(&words).args(&command).start();
    run.await_out(" runs");
    // The worker can see the command's end before portalock does. Until then SIGTERM ends the job.
    run.signal(libc::SIGUSR2);
    run.await_out("succeeds");
    run.signal(libc::SIGTERM);
    let ended = run.wait();
    assert!(ended.out.contains("finishes") && !ended.out.contains("stops"), "{ended:?}");
}

#[test]
fn a_loss_reaches_the_daemon() {
    let server = Server::start();
    for on_lost in ["--on-lost=kill", "--on-lost=stop", "--on-lost=term"] {
        let run = start(&server, &["--hold-for-job", "--grace=10m", on_lost], "");
        run.await_out(" runs");
        assert!(server.kill_client(&server.member("x").unwrap()));
        let ended = run.wait();
        assert_eq!((ended.code(), ended.out.matches("stops").count()), (75, 1), "{ended:?}");
    }
}

#[test]
fn the_daemon_dies_with_portalock() {
    let server = Server::start();
    let run = start(&server, &["--hold-for-job"], "");
    run.await_out(" runs");
    run.signal(libc::SIGKILL);
    await_end(daemon_in(&run.out()));
}

#[test]
fn a_signal_reaches_the_daemon_although_portalock_has_yet_to_learn_of_the_end_of_the_command() {
    let server = Server::start();
    let is_over = server.dir().join("is-over");
    let rest = format!("echo in; until [ -e {} ]; do sleep 0.01; done;", is_over.display());
    let run =
        start(&server, &["--hold-for-job", "--signal-command-only", "--session-timeout=1m"], &rest);
    run.await_out("in");
    run.signal(libc::SIGSTOP);
    std::fs::write(&is_over, "").unwrap();
    run.await_out(" runs");
    run.signal(libc::SIGHUP);
    run.signal(libc::SIGCONT);
    run.await_out("reloads");
}

#[test]
fn a_sigterm_just_after_an_upgrade_reaches_only_the_successor() {
    const SUCCESSOR: &str = "sleep 60 & \
        trap 'sleep 0.2; kill -KILL $!; wait $!; echo worker $?; exit' TERM; echo $1 $2; wait";
    for is_guard_late in [false, true] {
        let server = Server::start();
        let command = "trap 'exit 3' USR1; sh -c \"$0\" - $$ $PPID & wait";
        let run = portalock(&server)
            .args(&["run", "--hold-for-job", "--signal-command-only", "--session-timeout=1m", "x"])
            .args(&["sh", "-c", command, SUCCESSOR])
            .start();
        run.await_out("\n");
        let ids = Vec::from_iter(run.out().split_whitespace().map(|id| id.parse().unwrap()));
        let [command, guard] = ids[..] else { panic!("{ids:?}") };
        stop(run.pid());
        if is_guard_late {
            stop(guard);
        }
        signal(command, libc::SIGUSR1);
        await_end(command);
        run.signal(libc::SIGTERM);
        run.signal(libc::SIGCONT);
        let ended = run.wait();
        assert!(ended.code() == 3 && ended.out.ends_with("worker 137\n"), "{ended:?}");
    }
}

#[test]
fn the_keys_of_a_terminal_reach_the_daemon() {
    let server = Server::start();
    let script = server.dir().join("daemon");
    std::fs::write(&script, DAEMON).unwrap();
    let mut shell = shell(&server);
    let command = format!("setsid -f sh {} $$; exit 3", script.display());
    shell.type_in(&format!("$portalock run --hold-for-job x sh -c '{command}'\n"));
    shell.await_shown(" runs");
    let daemon = daemon_in(&shell.shown);
    shell.type_in("\x1a");
    shell.await_shown("Stopped");
    assert!(wait_until(LONG, || is_stopped(daemon)));
    shell.type_in("fg\n");
    assert!(wait_until(LONG, || !is_stopped(daemon)));
    shell.type_in("\x03");
    shell.await_shown("stops");
    shell.await_shown("> ");
    shell.type_in("echo status $?.\n");
    shell.await_shown("status 130.");
}

#[test]
fn a_resized_terminal_does_not_signal_the_daemon_but_kill_does() {
    let server = Server::start();
    let daemon = format!("trap 'echo resized' WINCH; {DAEMON}");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_portalock"));
    command.args(["--url", &server.url(), "run", "--hold-for-job", "--signal-command-only", "x"]);
    command.args(["sh", "-c", "setsid -f sh -c \"$0\" - $$", &daemon]);
    let mut terminal = crate::pty::Pty::start(command, 80);
    let run = terminal.child.id().cast_signed();
    terminal.await_shown(" runs");
    terminal.resize(100);
    // The first reload may overtake the terminal's signal, but the second cannot.
    for _ in 0..2 {
        signal(run, libc::SIGHUP);
        terminal.await_shown("reloads");
    }
    assert!(!terminal.shown.contains("resized"), "{}", terminal.shown);
    signal(run, libc::SIGWINCH);
    terminal.await_shown("resized");
}

#[test]
fn without_the_option_only_a_campaign_warns_of_the_daemon() {
    let server = Server::start();
    for (options, warnings) in [(&["--campaign"][..], 1), (&[], 0)] {
        let mut run = start(&server, options, "");
        run.await_out(" runs");
        assert!(run.ends_within(LONG));
        signal(daemon_in(&run.out()), libc::SIGKILL);
        let ended = run.wait();
        assert_eq!((ended.code(), ended.err.matches("--hold-for-job").count()), (3, warnings));
    }
}
