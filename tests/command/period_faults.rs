//! `--hold-at-least` when the server cannot show a period, loses it, or stores one whose job does
//! not start.

use std::net::Shutdown;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, OnceLock};

use crate::portalock;
use crate::process::{Ended, LONG, Running, await_end};
use crate::support::locks::lone_lock;
use crate::support::proxy::Proxy;
use crate::support::{Server, field, signal, wait_until};

/// Starts the line that `choosing.md` has for cron.
fn cron(server: &Server, patience: &[&str]) -> Running {
    let words = ["-E", "0", "--hold-at-least", "20h", "--no-linger", "report", "-c", "echo ran"];
    portalock(server).arg("run").args(patience).args(&words).start()
}

fn has_run(server: &Server) -> bool {
    let ended = cron(server, &["-n"]).wait();
    assert_eq!(ended.code(), 0, "{ended:?}");
    ended.out.contains("ran")
}

#[test]
fn no_job_runs_again_while_the_server_loads_its_period() {
    let mut server = Server::start();
    assert!(has_run(&server));
    server.save_for_loading(60);
    server.begin_loading();
    let is_told =
        |ended: &Ended| ended.code() == 69 && ended.err.contains("whether a hold period is active");
    let alone = cron(&server, &["-n"]).wait();
    assert!(alone.out.is_empty() && is_told(&alone), "{alone:?}");

    // A run that meets an attempt of the waiter gives way to it, as at any other time.
    let (mut waiting, second) = (cron(&server, &[]), cron(&server, &["-n"]).wait());
    assert!(second.out.is_empty() && (is_told(&second) || second.code() == 0), "{second:?}");
    waiting.await_err("whether a hold period is active");
    server.finish_loading();
    assert!(wait_until(LONG, || server.members("report") == 1) && !waiting.is_over());
    waiting.signal(libc::SIGTERM);
    assert_eq!(waiting.wait().out, "");
    assert!(!has_run(&server));
}

/// Starts a run, and returns when the server has its command for the period, but has not executed
/// it. The receiver gets a message when the end of that command's connection has reached the run's
/// socket.
fn storing(server: &Server) -> (Running, Receiver<()>) {
    // An earlier pause would hold up the test message of the new connection.
    let admin = Arc::new(Mutex::new(Some(server.connection())));
    let unused = admin.clone();
    let storing_connection = Arc::new(OnceLock::new());
    let (sender, closed) = channel();
    let proxy = Proxy::editing(server.port(), move |piece| {
        // Only the script that stores a period has this command.
        if piece.is_request()
            && piece.has("hset")
            && let Some(mut admin) = admin.lock().unwrap().take()
        {
            redis::cmd("CLIENT").arg(&["PAUSE", "60000", "WRITE"]).exec(&mut admin).unwrap();
            storing_connection.set(piece.connection).unwrap();
        }
        if piece.is_reply() && piece.is_last && storing_connection.get() == Some(&piece.connection)
        {
            let _ = piece.to.shutdown(Shutdown::Both);
            let _ = sender.send(());
        }
    });
    let run = cron(server, &["-n", "--url", &proxy.url()]);
    assert!(wait_until(LONG, || unused.lock().unwrap().is_none()));
    let is_paused_script =
        |line: &String| line.contains("cmd=eval") && field(line, "flags").contains('b');
    assert!(wait_until(LONG, || server.clients().iter().any(is_paused_script)));
    (run, closed)
}

#[test]
fn a_reset_while_the_period_is_stored_leaves_the_job_to_another_host() {
    needs!(WritePause, Resp3);
    let server = Server::start();
    let (first, closed) = storing(&server);
    crate::support::stop(first.pid());
    server.run::<()>(&["CLIENT", "UNPAUSE"]);
    assert!(wait_until(LONG, || server.run(&["EXISTS", "report-lock-hold"])));
    assert!(server.kill_client(&server.member("report").unwrap()));
    closed.recv_timeout(LONG).expect("the end of the connection does not reach the run");
    first.signal(libc::SIGCONT);
    let ended = first.wait();
    assert!(ended.code() == 75 && ended.out.is_empty(), "{ended:?}");
    assert_eq!([has_run(&server), has_run(&server)], [true, false]);
}

#[test]
fn a_signal_while_the_period_is_stored_leaves_the_job_to_another_host() {
    needs!(WritePause, Resp3);
    let server = Server::start();
    let (first, _) = storing(&server);
    first.signal(libc::SIGTERM);
    // The second one is the removal.
    let waiting = || server.clients().iter().filter(|line| line.contains("cmd=eval")).count();
    assert!(wait_until(LONG, || waiting() > 1));
    server.run::<()>(&["CLIENT", "UNPAUSE"]);
    let ended = first.wait();
    assert!(ended.code() == 128 + libc::SIGTERM && ended.out.is_empty(), "{ended:?}");
    assert_eq!([has_run(&server), has_run(&server)], [true, false]);
}

#[test]
fn a_guard_that_is_killed_during_the_wait_leaves_the_job_to_another_host() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "report");
    holder.try_acquire().unwrap();
    let waiting = cron(&server, &[]);
    assert!(wait_until(LONG, || server.members("report") == 2));
    let children = format!("/proc/{0}/task/{0}/children", waiting.pid());
    let guard = std::fs::read_to_string(children).unwrap().trim().parse().unwrap();
    signal(guard, libc::SIGKILL);
    await_end(guard);
    holder.release().unwrap();
    let ended = waiting.wait();
    assert!(ended.code() == 70 && ended.out.is_empty(), "{ended:?}");
    assert!(has_run(&server));
}

/// In some rounds the guard dies before it has reported the start.
#[test]
fn a_job_that_kills_its_guard_at_once_keeps_its_period() {
    let server = Server::start();
    for round in 0..30 {
        let name = format!("job-{round}");
        let words = ["run", "--hold-at-least", "1h", "--no-linger", &name, "-c", "kill -9 $PPID"];
        let ended = portalock(&server).args(&words).run();
        assert!(server.run::<bool>(&["EXISTS", &format!("{name}-lock-hold")]), "{ended:?}");
    }
}

#[test]
fn a_run_warns_once_of_a_server_that_evicts_keys() {
    for (limit, policy, warnings) in
        [("64mb", "volatile-lru", 1), ("64mb", "noeviction", 0), ("0", "allkeys-lru", 0)]
    {
        let server = Server::with(&[
            ("maxmemory", limit),
            ("maxmemory-policy", policy),
            ("rename-command", "CONFIG hidden"),
        ]);
        let words = ["run", "--hold-at-least", "1h", "--no-linger", "--with", "b", "a", "true"];
        let ended = portalock(&server).args(&words).run();
        assert_eq!(ended.code(), 0, "{ended:?}");
        assert_eq!(ended.err.matches("maxmemory-policy").count(), warnings, "{ended:?}");
    }
}
