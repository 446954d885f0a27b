//! A system that refuses `prctl`, as AWS Lambda does.

use std::os::unix::process::CommandExt;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, c_ulong};

use crate::portalock;
use crate::process::await_end;
use crate::support::Server;

fn refuse_prctl() -> std::io::Result<()> {
    let rule = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut rules = [
        rule(BPF_LD | BPF_W | BPF_ABS, 0, 0),
        rule(BPF_JMP | BPF_JEQ, 1, libc::SYS_prctl as u32),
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
