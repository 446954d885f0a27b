//! What portalock shows on a terminal, and what Ctrl-C and Ctrl-Z do.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::orphans::child_of;
use crate::portalock;
use crate::process::{LONG, Running};
use crate::pty::Pty;
use crate::signals::is_stopped;
use crate::support::{Server, is_alive, signal, stop, wait_until};

const ERASED: &str = "\r\x1b[K";

/// The command on a terminal.
pub fn on_terminal(server: &Server, columns: u16, words: &[&str]) -> Pty {
    let mut command = Command::new(env!("CARGO_BIN_EXE_portalock"));
    command.args(words).env("PORTALOCK_URL", server.url_without_fallback()).env("TERM", "xterm");
    Pty::start(command, columns)
}

fn holder(server: &Server, words: &[&str]) -> Running {
    let holder = portalock(server).arg("run").args(words).args(&["x", "-c", "echo in; read line"]);
    let mut holder = holder;
    holder.command().stdin(std::process::Stdio::piped());
    let holder = holder.start();
    holder.await_out("in");
    holder
}

/// The successive texts of the status line.
fn drawings(shown: &str) -> Vec<String> {
    let parts = shown.split('\r').filter(|part| part.starts_with("waiting for"));
    parts.map(|part| part.split("\x1b[K").next().unwrap().to_owned()).collect()
}

#[test]
fn the_status_line_disappears_after_the_wait() {
    let server = Server::start();
    let holder = holder(&server, &["--label", "reporter"]);
    let first = portalock(&server).args(&["run", "x", "true"]).start();
    assert!(wait_until(LONG, || server.members("x") == 2));
    let mut terminal = on_terminal(&server, 120, &["run", "-w", "60", "x", "echo", "ran"]);
    terminal.await_shown("2 of 2 in the queue");
    let line = drawings(&terminal.shown).pop().unwrap();
    assert!(
        line.starts_with("waiting for \"x\", 2 of 2 in the queue, held by reporter ("),
        "{line:?}"
    );
    assert!(line.contains(&format!(":{}) for ", holder.pid())), "{line:?}");
    assert!(line.ends_with("s left"), "{line:?}");
    drop(first);
    terminal.await_shown("1 of 1 in the queue");
    assert!(!terminal.shown.contains('\n'), "{:?}", terminal.shown);
    drop(holder);
    assert_eq!(terminal.finish(), Some(0));
    let last = terminal.shown.rsplit(ERASED).next().unwrap();
    assert_eq!(last, "ran\r\n", "{:?}", terminal.shown);
}

#[test]
fn the_status_line_of_an_endless_wait_names_both_times() {
    let server = Server::start();
    let _holder = holder(&server, &[]);
    let mut terminal = on_terminal(&server, 120, &["run", "x", "true"]);
    terminal.await_shown("s, waited ");
}

#[test]
fn the_status_line_is_drawn_once_a_second_and_fits() {
    let server = Server::start();
    let _holder = holder(&server, &["--label", "a-label-longer-than-the-line"]);
    let begun = Instant::now();
    let mut terminal = on_terminal(&server, 40, &["run", "-w", "3.5", "x", "true"]);
    assert_eq!(terminal.finish(), Some(1));
    let lines = drawings(&terminal.shown);
    let most = begun.elapsed().as_secs() as usize + 2;
    assert!((2..=most).contains(&lines.len()), "{lines:?}");
    assert!(lines.iter().all(|line| line.chars().count() < 40), "{lines:?}");
    assert!(lines.iter().any(|line| line.chars().count() == 39), "{lines:?}");
    assert!(terminal.shown.ends_with(ERASED), "{:?}", terminal.shown);
}

#[test]
fn a_long_label_is_shortened_before_the_times() {
    let server = Server::start();
    let _holder = holder(&server, &["--label", &"label".repeat(50)]);
    let mut terminal = on_terminal(&server, 120, &["run", "-w", "2.5", "x", "true"]);
    assert_eq!(terminal.finish(), Some(1));
    let lines = drawings(&terminal.shown);
    let whole =
        |line: &&String| line.contains("label") && line.contains("… (") && line.ends_with("s left");
    let line = lines.iter().find(whole).unwrap_or_else(|| panic!("{lines:?}"));
    assert!(line.contains(") for ") && line.chars().count() == 119, "{line:?}");
}

#[test]
fn a_lock_that_is_free_shows_nothing() {
    let server = Server::start();
    let mut terminal = on_terminal(&server, 80, &["run", "x", "true"]);
    assert_eq!(terminal.finish(), Some(0));
    assert_eq!(terminal.shown, "");
}

#[test]
fn no_status_line_without_a_capable_terminal() {
    let server = Server::start();
    let _holder = holder(&server, &[]);
    let ended = portalock(&server).args(&["run", "-w", "1.5", "x", "true"]).run();
    assert_eq!((ended.code(), ended.out.as_str(), ended.err.as_str()), (1, "", ""));
    let mut command = Command::new(env!("CARGO_BIN_EXE_portalock"));
    command
        .args(["run", "-w", "1.5", "x", "true"])
        .env("PORTALOCK_URL", server.url_without_fallback());
    let mut dumb = Pty::start(
        {
            command.env("TERM", "dumb");
            command
        },
        80,
    );
    assert_eq!((dumb.finish(), dumb.shown.as_str()), (Some(1), ""));
}

/// Labels come from other hosts, and could contain escape sequences.
#[test]
fn escape_sequences_in_labels_are_removed() {
    let server = Server::start();
    let _holder = holder(&server, &["--label", "\x1b[2J\x07evil\u{9b}31m"]);
    let mut terminal = on_terminal(&server, 120, &["run", "-w", "1.5", "x", "true"]);
    assert_eq!(terminal.finish(), Some(1));
    assert!(terminal.shown.contains("evil"), "{:?}", terminal.shown);
    assert!(!terminal.shown.contains("\x1b[2J") && !terminal.shown.contains('\x07'));
    assert!(!terminal.shown.contains('\u{9b}'));
}

#[test]
fn a_watch_keeps_the_scrollback() {
    let server = Server::start();
    let mut terminal = on_terminal(&server, 80, &["holders", "--watch", "x"]);
    terminal.await_shown("\x1b[H\x1b[2J\"x\": free");
    terminal.await_shown("\x1b[H\x1b[2J\"x\": free");
    assert!(!terminal.shown.contains("\x1b[3J"), "{:?}", terminal.shown);
}

#[test]
fn help_fits_a_narrow_terminal() {
    let server = Server::start();
    for columns in [60, 70, 100] {
        let mut terminal = on_terminal(&server, columns, &["run", "--help"]);
        assert_eq!(terminal.finish(), Some(0));
        let shown = terminal.shown.replace("\r\n", "\n");
        let section = |heading: &str| {
            let rest = shown.split_once(heading).unwrap().1;
            let lines = rest.lines().skip(1).take_while(|line| !line.is_empty());
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        // The second column has one indentation.
        for (heading, indent) in [("Exit status:", 7), ("Environment:", 27)] {
            let lines = section(heading);
            assert!(lines.len() > 4, "{shown}");
            for line in lines {
                assert!(
                    line.chars().count() <= usize::from(columns).min(80),
                    "{columns}: {line:?}"
                );
                let start = line.len() - line.trim_start().len();
                assert!([2, indent].contains(&start), "{columns}: {line:?}");
            }
        }
    }
}

/// The status line asks once a second who holds. For that the client does not join the lock again.
#[test]
fn the_status_line_adds_no_member_and_few_messages() {
    let server = Server::start();
    let holder = holder(&server, &[]);
    let mut terminal = on_terminal(&server, 120, &["run", "x", "true"]);
    terminal.await_shown("1 of 1 in the queue");
    let published = |server: &Server| server.command_counts().get("publish").copied().unwrap_or(0);
    let (before, begun) = (published(&server), Instant::now());
    for _ in 0..30 {
        terminal.read(Duration::from_millis(100));
        assert_eq!(server.members("x"), 2);
    }
    // Each second: one question and two answers. In addition the waiter's own ping and its two
    // answers.
    let most = 6 * (begun.elapsed().as_secs() + 2);
    let count = published(&server) - before;
    assert!(count <= most, "{count} of {most}");
    drop(holder);
    assert_eq!(terminal.finish(), Some(0));
}

/// An interactive shell with job control. `$portalock` is the command.
pub fn shell(server: &Server) -> Pty {
    let mut command = Command::new("bash");
    command.args(["--norc", "--noprofile", "-i"]).env("PS1", "> ").env("TERM", "xterm");
    command.env("PORTALOCK_URL", server.url_without_fallback()).env_remove("PROMPT_COMMAND");
    command.env("HISTFILE", "/dev/null").env("portalock", env!("CARGO_BIN_EXE_portalock"));
    let mut shell = Pty::start(command, 200);
    shell.await_shown("> ");
    shell
}

#[test]
fn ctrl_c_reaches_the_command_once() {
    let server = Server::start();
    let mut shell = shell(&server);
    shell.type_in("$portalock run x -c 'echo i\"\"n; exec sleep 60'\n");
    shell.await_shown("in\r\n");
    shell.type_in("\x03");
    shell.await_shown("> ");
    shell.type_in("echo status $?.\n");
    shell.await_shown("status 130.");
    shell.await_shown("> ");
    assert!(wait_until(LONG, || server.members("x") == 0));
    // Only once: a command that needs two signals does not end after one key.
    let twice = "trap 'echo go\"\"t; n=${n}x' INT; n=; echo i\"\"n; until [ ${#n} = 2 ]; do sleep 0.01; done; exit 0";
    shell.type_in(&format!(
        "$portalock run x bash -c '{}'; echo status $?.\n",
        twice.replace('\'', "'\\''")
    ));
    shell.await_shown("in\r\n");
    shell.type_in("\x03");
    shell.await_shown("got");
    shell.read(Duration::from_millis(500));
    assert_eq!(shell.shown.matches("got").count(), 1, "{:?}", shell.shown);
    shell.type_in("\x03");
    shell.await_shown("status 0.");
}

#[test]
fn ctrl_c_ends_the_wait() {
    let server = Server::start();
    let _holder = holder(&server, &[]);
    let mut shell = shell(&server);
    shell.type_in("$portalock run x true\n");
    shell.await_shown("1 of 1 in the queue");
    shell.type_in("\x03");
    let shown = shell.await_shown("> ");
    shell.type_in("echo status $?.\n");
    shell.await_shown("status 130.");
    assert!(shown.contains(ERASED), "{shown:?}");
    assert!(wait_until(LONG, || server.members("x") == 1));
}

#[test]
fn ctrl_c_stops_a_script_unless_the_command_handles_it() {
    let server = Server::start();
    let _holder = holder(&server, &[]);
    for (words, sign, goes_on) in [
        ("x true", "in the queue", false),
        ("y -c 'echo begun; exec sleep 60'", "begun", false),
        ("--campaign y -c 'echo begun; exec sleep 60'", "begun", false),
        ("y \"$0\" run z -c 'echo begun; exec sleep 60'", "begun", false),
        ("y -c 'trap \"exit 130\" INT; echo begun; while :; do sleep 0.01; done'", "begun", true),
    ] {
        let mut script = Command::new("bash");
        script.args([
            "-c",
            &format!("\"$0\" run {words}; echo next step"),
            env!("CARGO_BIN_EXE_portalock"),
        ]);
        script.env("PORTALOCK_URL", server.url_without_fallback());
        script.env("TERM", "xterm").env("SHELL", "/bin/bash");
        let mut terminal = Pty::start(script, 120);
        terminal.await_shown(sign);
        terminal.type_in("\x03");
        assert_eq!(terminal.finish(), goes_on.then_some(0), "{words}: {:?}", terminal.shown);
        assert_eq!(server.members("y"), 0, "{words}");
    }
}

#[test]
fn on_a_terminal_the_sigint_of_a_process_gives_an_exit_status() {
    let server = Server::start();
    let _holder = holder(&server, &[]);
    for (name, sign) in [("x", "in the queue"), ("y", "begun")] {
        let mut terminal =
            on_terminal(&server, 120, &["run", name, "bash", "-c", "echo begun; exec sleep 60"]);
        terminal.await_shown(sign);
        signal(terminal.child.id().cast_signed(), libc::SIGINT);
        assert_eq!(terminal.finish(), Some(130));
    }
}

#[test]
fn ctrl_z_stops_the_job_and_fg_continues_it() {
    let server = Server::start();
    let mut shell = shell(&server);
    shell.type_in(
        "$portalock run x -c 'echo i\"\"n; read line; echo ha\"\"d $line'; echo status $?.\n",
    );
    shell.await_shown("in\r\n");
    shell.type_in("\x1a");
    shell.await_shown("Stopped");
    shell.await_shown("status 148.");
    shell.await_shown("> ");
    // A shell that has just taken its terminal back may discard typed input.
    let prompts = shell.shown.matches("> ").count();
    while shell.shown.matches("> ").count() == prompts {
        shell.type_in("\n");
        shell.read(Duration::from_secs(2));
    }
    shell.type_in("fg\n");
    shell.await_shown("read line");
    shell.type_in("that\n");
    shell.await_shown("had that");
    assert!(wait_until(LONG, || server.members("x") == 0));
    shell.type_in("exit\n");
    shell.finish();
}

/// The search for the program takes long enough here to press the key meanwhile.
#[test]
fn ctrl_z_at_the_start_of_the_command_does_not_hang() {
    let server = Server::start();
    let mut shell = shell(&server);
    shell.type_in("PATH=$(printf '/:%.0s' {1..60000})$PATH $portalock run x sleep 60\n");
    let begun = Instant::now();
    let bash = shell.child.id().cast_signed();
    while child_of(bash).and_then(child_of).and_then(child_of).is_none() {
        assert!(begun.elapsed() < LONG, "{:?}", shell.shown);
    }
    // A key that comes before the program runs may be lost.
    while !shell.shown.contains("Stopped") {
        assert!(begun.elapsed() < LONG, "{:?}", shell.shown);
        shell.type_in("\x1a");
        // The next key would discard what the shell writes now.
        let pressed = Instant::now();
        while pressed.elapsed().as_secs() == 0 && !shell.shown.contains("Stopped") {
            shell.read(Duration::from_millis(100));
        }
    }
    // A shell that has just taken its terminal back may discard typed input.
    while server.members("x") != 0 {
        assert!(begun.elapsed() < 2 * LONG, "{:?}", shell.shown);
        shell.type_in("kill %1; fg\n");
        shell.read(Duration::from_secs(1));
    }
}

#[test]
fn a_loss_on_a_terminal_ends_the_children_of_the_command() {
    let server = Server::start();
    let script = "sleep 60 & echo child $! end; wait; echo survived";
    let mut terminal = on_terminal(&server, 80, &["run", "x", "-c", script]);
    terminal.await_shown("end");
    let child = terminal.shown.split("child ").nth(1).unwrap().split(' ').next().unwrap();
    let child: i32 = child.parse().unwrap();
    assert!(is_alive(child));
    let member = server.member("x").unwrap();
    assert!(server.kill_client(&member));
    assert_eq!(terminal.finish(), Some(75));
    assert!(wait_until(LONG, || !is_alive(child)));
    assert!(!terminal.shown.contains("survived"), "{:?}", terminal.shown);
}

#[test]
fn a_command_that_ignores_ctrl_z_keeps_its_lock() {
    let server = Server::start();
    let mut shell = shell(&server);
    // The shell starts no program here. Between fork and exec, a child of bash does not ignore the
    // signal.
    shell.type_in("$portalock run --session-timeout=2 --grace=0 x -c 'trap \"\" TSTP; echo i\"\"n; read line'\n");
    shell.await_shown("in\r\n");
    shell.type_in("\x1a");
    // Longer than a stopped holder keeps the lock.
    assert_eq!(portalock(&server).args(&["run", "-w", "6", "x", "true"]).code(), 1);
    shell.type_in("\x03");
    assert!(wait_until(LONG, || server.members("x") == 0));
}

#[test]
fn a_command_that_stops_itself_stops_the_job() {
    let server = Server::start();
    let mut shell = shell(&server);
    shell.type_in("$portalock run x -c 'kill -STOP $$; echo go\"\"ne on'; echo status $?.\n");
    shell.await_shown("status 148.");
    shell.await_shown("> ");
    shell.type_in("kill %1; fg\n");
    assert!(wait_until(LONG, || server.members("x") == 0));
}

/// `xterm -e portalock run ...` leads its session. Only the leader learns that the terminal has
/// closed.
#[test]
fn a_closed_terminal_ends_the_command() {
    let server = Server::start();
    let mut terminal =
        on_terminal(&server, 80, &["run", "x", "-c", "echo pid $$ end; exec sleep 60"]);
    let pid = pid_in(&terminal.await_shown(" end"));
    terminal.hang_up();
    assert!(wait_until(LONG, || !is_alive(pid) && server.members("x") == 0));
}

#[test]
fn a_closed_terminal_ends_a_stopped_command() {
    let server = Server::start();
    let mut terminal =
        on_terminal(&server, 80, &["run", "x", "-c", "echo pid $$ end; kill -STOP $$"]);
    let pid = pid_in(&terminal.await_shown(" end"));
    assert!(wait_until(LONG, || is_stopped(pid)));
    terminal.hang_up();
    assert!(wait_until(LONG, || !is_alive(pid) && server.members("x") == 0));
}

/// No shell could continue portalock here. The system ignores the key for other programs, too.
#[test]
fn ctrl_z_without_a_shell_does_not_stop_the_wait() {
    let server = Server::start();
    let holder = holder(&server, &[]);
    let mut command = Command::new("/bin/sh");
    let portalock = env!("CARGO_BIN_EXE_portalock");
    command.args(["-c", &format!("'{portalock}' run x echo ran; echo over")]);
    command.env("PORTALOCK_URL", server.url_without_fallback()).env("TERM", "xterm");
    let mut terminal = Pty::start(command, 80);
    terminal.await_shown("1 of 1 in the queue");
    terminal.type_in("\x1a");
    terminal.await_shown("waiting for");
    drop(holder);
    terminal.await_shown("over");
}

#[test]
fn portalock_goes_on_with_its_command() {
    let server = Server::start();
    let mut shell = shell(&server);
    shell.type_in("$portalock run x -c 'echo pid $$ e\"\"nd; exec sleep 60'\n");
    let pid = pid_in(&shell.await_shown(" end"));
    let portalock = child_of(shell.child.id().cast_signed()).unwrap();
    for _ in 0..3 {
        stop(pid);
        assert!(wait_until(LONG, || is_stopped(portalock)));
        signal(pid, libc::SIGCONT);
        assert!(wait_until(LONG, || !is_stopped(portalock)));
    }
    stop(pid);
    assert!(wait_until(LONG, || is_stopped(portalock)));
    signal(pid, libc::SIGKILL);
    assert!(wait_until(LONG, || server.members("x") == 0));
}

fn pid_in(shown: &str) -> i32 {
    let number = shown.rsplit("pid ").next().unwrap().trim_end_matches(" end");
    number.parse().unwrap()
}
