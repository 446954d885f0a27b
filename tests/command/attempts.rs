//! No run skips its job because of an attempt that has never held the lock.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::portalock;
use crate::process::{LONG, Running};
use crate::signals::is_stopped;
use crate::support::features::without_fallback;
use crate::support::locks::lone_lock;
use crate::support::proxy::Proxy;
use crate::support::reconnect::settled;
use crate::support::{Server, die_with_parent, wait_until};

/// A lock, a reader, a semaphore and a set. Each waits at the lock `job`.
const KINDS: [&str; 4] = ["job", "--shared job", "--permits 1 job", "--with other job"];
const STOPS: [i32; 3] = [libc::SIGTSTP, libc::SIGTTIN, libc::SIGTTOU];

fn start(server: &Server, words: &str) -> Running {
    portalock(server).args(&Vec::from_iter(words.split(' '))).start()
}

#[test]
fn a_single_attempt_behind_a_waiter_waits_for_the_end_of_a_pause() {
    for kind in KINDS {
        let server = Server::start();
        // From afar, the waiter's answer comes before the verdict on a claim that has to be
        // repeated.
        let far = Proxy::editing(server.port(), |piece| {
            if piece.is_request() {
                std::thread::sleep(Duration::from_millis(30));
            }
        });
        let run = |port: u16, words: &str| {
            let url = format!("redis://127.0.0.1:{port}?fixed_server=yes");
            start(
                &server,
                &format!("--url {url} run --reconnect --session-timeout 1h {words} true"),
            )
        };
        let waiter = run(server.port(), kind.trim_start_matches("--shared "));
        waiter.await_err("recovery pause");
        assert!(wait_until(LONG, || server.members("job") == 1));
        let mut single = run(far.port(), &format!("-n -E 0 {kind}"));
        single.await_err("recovery pause");
        assert!(!wait_until(Duration::from_millis(1_500), || single.is_over()), "{kind}");
    }
}

#[test]
fn a_run_whose_claim_gets_no_answer_removes_its_reservation_before_it_ends() {
    for is_signalled in [false, true] {
        let server = settled();
        let sockets = server.connections_per_member();
        let (sender, first_connection) = std::sync::mpsc::channel();
        let (mut is_new, mut is_cut) = (true, false);
        let proxy = Proxy::editing(server.port(), move |piece| {
            if piece.connection >= sockets {
                if piece.is_request() && std::mem::take(&mut is_new) {
                    // Delays the removal, so that a run that does not wait for it ends first.
                    std::thread::sleep(Duration::from_millis(100));
                }
            } else if piece.is_reply() {
                let _ = sender.send(piece.to.try_clone().unwrap());
                is_cut |= piece.has("kept");
            } else if piece.has("HDEL") {
                is_cut = true;
                piece.is_last = true;
            }
            if is_cut {
                piece.bytes.clear();
            }
        });
        let url = without_fallback(proxy.url());
        let run = start(&server, &format!("--url {url} run --reconnect -n job echo ran"));
        let is_reserved = || server.run::<bool>(&["EXISTS", "job-lock-hold"]);
        assert!(wait_until(LONG, is_reserved));
        if is_signalled {
            run.signal(libc::SIGTERM);
        }
        // With RESP2 the removal waits for the claim's reply, so the proxy sees no `HDEL` to cut at.
        if !is_signalled || sockets == 2 {
            first_connection.recv().unwrap().shutdown(std::net::Shutdown::Both).unwrap();
        }
        let ended = run.wait();
        assert!(ended.code() != 0 && ended.out.is_empty() && !is_reserved(), "{ended:?}");
    }
}

#[test]
fn a_run_that_has_never_reached_the_server_has_nothing_to_remove() {
    let mut server = Server::start();
    server.kill();
    let ended = start(&server, "run --reconnect -n job true").wait();
    assert_eq!((ended.code(), ended.err.lines().count()), (69, 1), "{ended:?}");
}

/// Starts a run as a shell does. In a session of its own, the system would not stop it.
fn start_as_job(server: &Server, words: &str) -> Running {
    let mut command = Command::new(env!("CARGO_BIN_EXE_portalock"));
    command.env("PORTALOCK_URL", server.url_without_fallback()).args(words.split(' '));
    command.stdin(Stdio::null()).process_group(0);
    // SAFETY: plain system calls between fork and exec.
    unsafe {
        command.pre_exec(|| {
            for number in STOPS {
                libc::signal(number, libc::SIG_DFL);
            }
            Ok(())
        });
    }
    die_with_parent(&mut command);
    Running::start(&mut command)
}

fn stop_in_queue(server: &Server, waiter: &Running, signal: i32) {
    assert!(wait_until(LONG, || server.members("job") == 2));
    waiter.signal(signal);
    assert!(wait_until(LONG, || is_stopped(waiter.pid()) && server.members("job") == 1));
}

#[test]
fn a_waiter_leaves_the_queue_while_it_is_stopped() {
    for kind in KINDS.into_iter().chain(["--campaign job", "--reconnect job"]) {
        let server = settled();
        let holder = lone_lock(&server.url(), "job");
        holder.try_acquire().unwrap();
        let waiter = start_as_job(&server, &format!("run {kind} echo ran"));
        for signal in STOPS {
            stop_in_queue(&server, &waiter, signal);
            holder.release().unwrap();
            holder.try_acquire().unwrap();
            waiter.signal(libc::SIGCONT);
        }
        holder.release().unwrap();
        let ended = waiter.wait();
        assert_eq!((ended.code(), &*ended.out, &*ended.err), (0, "ran\n", ""), "{kind}");
    }
}

#[test]
fn a_stopped_waiter_keeps_its_time_limit_and_can_be_ended() {
    let server = Server::start();
    let holder = lone_lock(&server.url(), "job");
    holder.try_acquire().unwrap();
    let [killed, refused, served] = [(); 3].map(|()| {
        let waiter = start_as_job(&server, "run -w 4 -E 7 job true");
        stop_in_queue(&server, &waiter, libc::SIGTSTP);
        waiter
    });
    let resume = |waiter: Running| {
        waiter.signal(libc::SIGCONT);
        waiter.wait().code()
    };
    killed.signal(libc::SIGTERM);
    assert_eq!(resume(killed), 128 + libc::SIGTERM);
    let limit = Duration::from_secs(4);
    std::thread::sleep(limit);
    let resumed = std::time::Instant::now();
    assert!(resume(refused) == 7 && resumed.elapsed() < limit);
    holder.release_wait(LONG).unwrap();
    assert_eq!(resume(served), 0);
}
