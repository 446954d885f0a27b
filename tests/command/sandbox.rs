//! A system that refuses a call, as AWS Lambda refuses `prctl`.

use std::os::unix::process::CommandExt;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, c_ulong};

use crate::portalock;
use crate::process::await_end;
use crate::support::Server;

fn refuse_prctl() -> std::io::Result<()> {
    refuse(libc::SYS_prctl)
}

fn refuse(call: libc::c_long) -> std::io::Result<()> {
    let rule = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut rules = [
        rule(BPF_LD | BPF_W | BPF_ABS, 0, 0),
        rule(BPF_JMP | BPF_JEQ, 1, call as u32),
        rule(BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::EPERM.cast_unsigned()),
        rule(BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let filter = libc::sock_fprog { len: rules.len() as u16, filter: rules.as_mut_ptr() };
    let [on, unused, mode] = [1, 0, libc::SECCOMP_MODE_FILTER].map(c_ulong::from);
    // SAFETY: plain system calls, and the filter outlives them.
    let is_set = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, unused, unused, unused) == 0
            && libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const filter) == 0
    };
    if is_set { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

#[test]
fn without_prctl_a_job_starts_and_ends_with_a_killed_portalock() {
    let server = Server::start();
    let mut program = portalock(&server).args(&["run", "x", "-c", "echo $$; exec sleep 600"]);
    // SAFETY: only system calls between fork and exec.
    unsafe { program.command().pre_exec(refuse_prctl) };
    let run = program.start();
    run.await_out("\n");
    run.signal(libc::SIGKILL);
    await_end(run.out().trim().parse().unwrap());
}

#[test]
fn without_prctl_a_job_cannot_be_followed_to_its_end() {
    let server = Server::start();
    let mut program = portalock(&server).args(&["run", "--hold-for-job", "x", "echo", "ran"]);
    // SAFETY: only system calls between fork and exec.
    unsafe { program.command().pre_exec(refuse_prctl) };
    let ended = program.run();
    assert_eq!((ended.code(), &*ended.out), (64, ""));
    assert!(ended.err.contains("--hold-for-job cannot follow"), "{}", ended.err);
}

#[test]
fn a_guard_that_cannot_start_gives_the_period_back() {
    let server = Server::start();
    let mut program = portalock(&server).args(&["run", "--once-per", "1h", "x", "echo", "ran"]);
    // SAFETY: only system calls between fork and exec.
    unsafe { program.command().pre_exec(|| refuse(libc::SYS_setpgid)) };
    let ended = program.run();
    assert!(ended.out.is_empty() && ended.err.contains("Operation not permitted"), "{ended:?}");
    assert_eq!(portalock(&server).args(&["run", "-w", "60", "x", "true"]).code(), 0);
}
