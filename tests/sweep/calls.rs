//! Which system calls can fail, and with which error.
//!
//! Each error is one that a system short of memory, files or processes can give. Calls that fail
//! only for wrong arguments are left out. So are allocations, after whose failure Rust aborts.

use std::fs::File;
use std::os::unix::fs::FileExt;

use libc::{EAGAIN, EINTR, EMFILE, ENFILE, ENOBUFS, ENOMEM, c_long};

/// The number, the name and the error of each call.
pub const CALLS: &[(c_long, &str, i32)] = &[
    (libc::SYS_clone, "clone", EAGAIN),
    (libc::SYS_clone3, "clone3", EAGAIN),
    (libc::SYS_connect, "connect", libc::EADDRNOTAVAIL),
    (libc::SYS_epoll_create1, "epoll_create1", EMFILE),
    (libc::SYS_epoll_ctl, "epoll_ctl", ENOMEM),
    (libc::SYS_epoll_pwait, "epoll_pwait", EINTR),
    (libc::SYS_eventfd2, "eventfd2", EMFILE),
    (libc::SYS_fcntl, "fcntl", EMFILE),
    (libc::SYS_getpeername, "getpeername", ENOBUFS),
    (libc::SYS_getrandom, "getrandom", EINTR),
    (libc::SYS_openat, "openat", ENFILE),
    (libc::SYS_pipe2, "pipe2", ENFILE),
    (libc::SYS_ppoll, "ppoll", ENOMEM),
    (libc::SYS_read, "read", ENOMEM),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_readlink, "readlink", ENOMEM),
    (libc::SYS_readlinkat, "readlinkat", ENOMEM),
    (libc::SYS_recvfrom, "recvfrom", ENOMEM),
    (libc::SYS_sendto, "sendto", ENOBUFS),
    (libc::SYS_setsockopt, "setsockopt", ENOMEM),
    (libc::SYS_socket, "socket", ENOBUFS),
    (libc::SYS_socketpair, "socketpair", EMFILE),
    (libc::SYS_statx, "statx", ENOMEM),
    (libc::SYS_timerfd_create, "timerfd_create", EMFILE),
    (libc::SYS_write, "write", ENOMEM),
];

/// Says what a call of this thread works on. `None` if the call cannot fail there, or belongs to
/// the loader or to the test.
pub fn object_of(thread: u32, call: &str, arguments: [u64; 6]) -> Option<&'static str> {
    let [first, second, ..] = arguments;
    match call {
        "epoll_ctl" if second as i32 == libc::EPOLL_CTL_DEL => None,
        "fcntl" if second as i32 != libc::F_DUPFD_CLOEXEC => None,
        "openat" => match text_at(thread, second)? {
            path if path.contains(".so") => None,
            path if path.starts_with("/proc") => Some("/proc"),
            _ => Some("file"),
        },
        "read" => kind_of(thread, first).filter(|kind| *kind != "pipe"),
        "write" | "recvfrom" | "sendto" => kind_of(thread, first),
        _ => Some("any"),
    }
}

/// The kind of an open file, if its reads or writes need memory.
fn kind_of(thread: u32, descriptor: u64) -> Option<&'static str> {
    let path = format!("/proc/{thread}/fd/{descriptor}");
    match std::fs::read_link(&path).ok()?.to_str()? {
        _ if descriptor <= 1 => None,
        link if link.starts_with("/proc") => Some("/proc"),
        link if link.starts_with("pipe:") => Some("pipe"),
        link if link.starts_with("socket:") => {
            let mut protocol = [0; 32];
            rustix::fs::getxattr(&path, "system.sockprotoname", &mut protocol).ok()?;
            Some(if protocol.starts_with(b"UNIX") { "unix" } else { "tcp" })
        }
        _ => None,
    }
}

fn text_at(thread: u32, address: u64) -> Option<String> {
    let mut bytes = [0; 512];
    File::open(format!("/proc/{thread}/mem")).ok()?.read_at(&mut bytes, address).ok()?;
    Some(String::from_utf8_lossy(bytes.split(|byte| *byte == 0).next()?).into_owned())
}
