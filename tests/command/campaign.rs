//! `--campaign`: after a lost term there is always another campaign.

use std::io::Write;
use std::process::Stdio;

use crate::observers::has_refused;
use crate::portalock;
use crate::process::{LONG, Running};
use crate::support::{Server, wait_until};

/// Far longer than any test waits.
const CAMPAIGN: [&str; 7] =
    ["run", "--campaign", "--grace", "10m", "boss", "-c", "echo leads; exec sleep 60"];

fn await_term(candidate: &Running, term: usize) {
    candidate.await_out(&"leads\n".repeat(term));
}

#[test]
fn a_campaign_goes_on_if_its_files_cannot_be_read_again() {
    needs!(Users);
    let server = Server::start();
    server.run_acl(&["ACL", "SETUSER", "own", "on", ">pw", "&*", "~*", "+@all"]);
    let url = |login| format!("redis://{login}@127.0.0.1:{}", server.port());
    let file = server.dir().join("secret");
    for (option, line) in [("--password-file", "pw".to_owned()), ("--url-file", url("own:pw"))] {
        let pipe = if option == "--url-file" { "-" } else { "/dev/stdin" };
        for source in [pipe, file.to_str().unwrap()] {
            std::fs::write(&file, &line).unwrap();
            let mut program = portalock(&server).args(&[option, source]).args(&CAMPAIGN);
            program.env("PORTALOCK_URL", &url("own")).command().stdin(Stdio::piped());
            let mut candidate = program.start();
            writeln!(candidate.input(), "{line}").unwrap();
            await_term(&candidate, 1);
            std::fs::remove_file(&file).unwrap();
            for term in 2..=3 {
                assert!(server.kill_client(&server.member("boss").unwrap()));
                await_term(&candidate, term);
            }
            candidate.signal(libc::SIGTERM);
            assert_eq!(candidate.wait().code(), 143, "{option} {source}");
        }
    }
}

#[test]
fn an_evicted_leader_campaigns_again_when_its_job_has_ended_and_has_a_guard_again() {
    let server = Server::start();
    let job = "sleep 60 & echo $! >\"$0\"; echo leads; wait";
    let file = server.dir().join("pid");
    let candidate =
        portalock(&server).args(&CAMPAIGN[..5]).args(&["sh", "-c", job]).arg(&file).start();
    await_term(&candidate, 1);
    assert_eq!(portalock(&server).args(&["evict", "boss"]).code(), 0);
    await_term(&candidate, 2);
    let pid = std::fs::read_to_string(file).unwrap().trim().parse().unwrap();
    candidate.signal(libc::SIGKILL);
    assert!(wait_until(LONG, || !crate::support::is_alive(pid) && server.members("boss") == 0));
}

#[test]
fn a_former_leader_waits_for_a_late_password() {
    needs!(Users);
    for kind in [&[][..], &["--permits", "2"], &["--with", "other"]] {
        let server = Server::start();
        server.run_acl(&["ACL", "SETUSER", "own", "on", ">old", "&*", "~*", "+@all"]);
        let file = server.dir().join("secret");
        std::fs::write(&file, "old").unwrap();
        let mut program = portalock(&server)
            .args(&["--password-file", file.to_str().unwrap()])
            .args(&CAMPAIGN[..2])
            .args(kind)
            .args(&["--grace", "1s"])
            .args(&CAMPAIGN[4..]);
        program.env("PORTALOCK_URL", &format!("redis://own@127.0.0.1:{}", server.port()));
        let candidate = program.start();
        await_term(&candidate, 1);
        server.run::<()>(&["ACL", "SETUSER", "own", "resetpass", ">new"]);
        server.run::<()>(&["CLIENT", "KILL", "USER", "own"]);
        candidate.await_err("campaigning again");
        assert!(wait_until(LONG, || has_refused(&server, "own")), "the run does not log in again");
        // The new password comes late: the run's next attempts are refused too.
        std::thread::sleep(std::time::Duration::from_millis(500));
        std::fs::write(&file, "new").unwrap();
        await_term(&candidate, 2);
    }
}

/// A guard that is forked while another thread is in a handler would never start the job.
#[cfg(target_os = "linux")]
#[test]
fn only_the_thread_that_forks_runs_signal_handlers_and_the_job_blocks_no_signal() {
    let server = Server::start();
    let job = "grep SigBlk /proc/self/status; exec sleep 60";
    let candidate = portalock(&server).args(&CAMPAIGN[..6]).arg(job).start();
    let unblocked = "SigBlk:\t0000000000000000\n";
    candidate.await_out(unblocked);
    assert!(server.kill_client(&server.member("boss").unwrap()));
    candidate.await_out(&unblocked.repeat(2));
    let pid = candidate.pid().to_string();
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let others = threads.filter(|thread| thread.file_name() != *pid);
    let statuses =
        Vec::from_iter(others.flat_map(|it| std::fs::read_to_string(it.path().join("status"))));
    assert!(statuses.iter().any(|status| status.contains("stderr")));
    // A thread that is ending shows no signals at all.
    for status in statuses.iter().filter(|status| !status.contains("Threads:\t0")) {
        let blocked = status.lines().find_map(|line| line.strip_prefix("SigBlk:\t")).unwrap();
        let blocked = u64::from_str_radix(blocked, 16).unwrap();
        for signal in [libc::SIGCHLD, libc::SIGTERM, libc::SIGCONT, libc::SIGTTIN] {
            assert_eq!((blocked >> (signal - 1)) & 1, 1, "signal {signal}: {status}");
        }
    }
}
