//! Counts the connections, threads and look-ups of this process, by standing in for functions of
//! the C library. A server cannot count the connections that fail, and samples would miss threads
//! that live for a millisecond.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use libc::{addrinfo, pthread_attr_t, pthread_t, sockaddr, socklen_t};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub static CONNECTS: AtomicU64 = AtomicU64::new(0);
pub static THREAD_STARTS: AtomicU64 = AtomicU64::new(0);
pub static MOST_THREADS: AtomicU64 = AtomicU64::new(0);
pub static MOST_DESCRIPTORS: AtomicU64 = AtomicU64::new(0);
pub static MOST_LOOKUPS: AtomicU64 = AtomicU64::new(0);
/// How many milliseconds a look-up of [`HOST`] takes if it begins now.
pub static LOOKUP_MS: AtomicU64 = AtomicU64::new(USUAL_LOOKUP_MS);
static LOOKUPS: AtomicU64 = AtomicU64::new(0);

pub const USUAL_LOOKUP_MS: u64 = 200;
/// A name for the loopback address. No name server is asked for it.
pub const HOST: &str = "locks.test";

#[unsafe(no_mangle)]
unsafe extern "C" fn connect(socket: c_int, address: *const sockaddr, length: socklen_t) -> c_int {
    CONNECTS.fetch_add(1, Relaxed);
    // A new socket gets the lowest free number, so all below it were in use.
    MOST_DESCRIPTORS.fetch_max(socket as u64 + 1, Relaxed);
    // SAFETY: the caller's arguments go to the system call that they are meant for.
    unsafe { libc::syscall(libc::SYS_connect, socket, address, length) as c_int }
}

type Start = extern "C" fn(*mut c_void) -> *mut c_void;
type Create =
    unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, Start, *mut c_void) -> c_int;

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    thread: *mut pthread_t,
    attributes: *const pthread_attr_t,
    start: Start,
    argument: *mut c_void,
) -> c_int {
    THREAD_STARTS.fetch_add(1, Relaxed);
    MOST_THREADS.fetch_max(threads() + 1, Relaxed);
    // SAFETY: the next function with this name is that of the C library, which has this type.
    unsafe {
        let create = libc::dlsym(libc::RTLD_NEXT, c"pthread_create".as_ptr());
        std::mem::transmute::<*mut c_void, Create>(create)(thread, attributes, start, argument)
    }
}

type LookUp = unsafe extern "C" fn(
    *const c_char,
    *const c_char,
    *const addrinfo,
    *mut *mut addrinfo,
) -> c_int;

#[unsafe(no_mangle)]
unsafe extern "C" fn getaddrinfo(
    mut host: *const c_char,
    service: *const c_char,
    hints: *const addrinfo,
    found: *mut *mut addrinfo,
) -> c_int {
    // SAFETY: a host is a C string.
    if !host.is_null() && unsafe { CStr::from_ptr(host) }.to_bytes() == HOST.as_bytes() {
        MOST_LOOKUPS.fetch_max(LOOKUPS.fetch_add(1, Relaxed) + 1, Relaxed);
        std::thread::sleep(Duration::from_millis(LOOKUP_MS.load(Relaxed)));
        LOOKUPS.fetch_sub(1, Relaxed);
        host = c"127.0.0.1".as_ptr();
    }
    // SAFETY: the next function with this name is that of the C library, which has this type.
    unsafe {
        let look_up = libc::dlsym(libc::RTLD_NEXT, c"getaddrinfo".as_ptr());
        std::mem::transmute::<*mut c_void, LookUp>(look_up)(host, service, hints, found)
    }
}

pub fn threads() -> u64 {
    entries("/proc/self/task")
}

pub fn descriptors() -> u64 {
    entries("/proc/self/fd")
}

fn entries(folder: &str) -> u64 {
    std::fs::read_dir(folder).unwrap().count() as u64
}

/// Lets this process and its children open at least so many files. Returns `false` if the system
/// does not allow it.
pub fn allow_descriptors(count: u64) -> bool {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.current.map(|current| current.max(count));
    setrlimit(Resource::Nofile, Rlimit { current, ..limit }).is_ok()
}
