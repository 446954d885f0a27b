//! Measurements of portalock alone: many held locks in one process, and functions that need no
//! server.
use std::hint::black_box;
use std::io::{Read, Write};
use std::time::{Duration, Instant};

use portalock::{Client, ClientOptions, Lock, LockOptions, Wait};

use crate::work::connect;

/// The time between the health checks of a lock with default options: a quarter of its session
/// timeout.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The most locks of one client that can have their own connections.
const LARGEST_POOL: usize = 1024;

/// Returns the bytes of this process that are in memory.
fn resident() -> u64 {
    let text = std::fs::read_to_string("/proc/self/smaps_rollup").unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("Rss:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
}

/// Raises the limit of open files, because every lock may have its own connection.
pub fn raise_file_limit() {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is valid for the result, and then for the new value.
    unsafe {
        libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit);
        limit.rlim_cur = limit.rlim_max;
        libc::setrlimit(libc::RLIMIT_NOFILE, &limit);
    }
}

/// Holds `count` locks. Then it prints `[bytes of each lock except the first, threads except the
/// main one]`. It holds the locks until a line comes on the standard input, and prints whether all
/// of them were still held.
pub fn hold(url: &str, count: usize, shared: bool) {
    raise_file_limit();
    let mut options = ClientOptions::new();
    options.shared_connection(shared).pool_size(LARGEST_POOL).unwrap();
    let clients = if shared { 1 } else { count.div_ceil(LARGEST_POOL) };
    let clients = Vec::from_iter((0..clients).map(|_| Client::new(url, options.clone()).unwrap()));
    let hold = |i: usize| -> Lock {
        let lock =
            clients[i % clients.len()].lock(&format!("held-{i}"), LockOptions::new()).unwrap();
        lock.acquire(Wait::Forever).unwrap();
        lock
    };
    let first = hold(0);
    let before = resident();
    let others: Vec<Lock> = (1..count).map(hold).collect();
    let each = (resident() - before) / (count as u64 - 1);
    let threads = std::fs::read_dir("/proc/self/task").unwrap().count() - 1;
    println!("[{each}, {threads}]");
    let _ = std::io::stdin().read_line(&mut String::new());
    println!("{}", first.is_held() && others.iter().all(Lock::is_held));
}

/// Checks as many subscriptions as [`hold`] has, on sockets and without a library: it publishes a
/// message to each of them in every [`CHECK_INTERVAL`], and reads it. Prints a line before that.
/// Ends when a line comes on the standard input.
pub fn check_sockets(url: &str, count: usize) {
    raise_file_limit();
    let subscribe = |i: usize| {
        let mut socket = connect(url);
        write!(socket, "HELLO 3\r\nSUBSCRIBE checked-{i}\r\n").unwrap();
        (socket, format!("PUBLISH checked-{i} health-0123456789abcdef\r\n"))
    };
    let mut sockets: Vec<_> = (0..count).map(subscribe).collect();
    println!("true");
    std::thread::spawn(move || {
        loop {
            for some in sockets.chunks_mut(count.div_ceil(100)) {
                let begun = Instant::now();
                for (socket, check) in some.iter_mut() {
                    socket.write_all(check.as_bytes()).unwrap();
                }
                for (socket, _) in some.iter_mut() {
                    assert!(socket.read(&mut [0; 1024]).unwrap() > 0);
                }
                std::thread::sleep((CHECK_INTERVAL / 100).saturating_sub(begun.elapsed()));
            }
        }
    });
    let _ = std::io::stdin().read_line(&mut String::new());
}

/// Asks `count` times whether a lock is held, and prints the nanoseconds of one call. In a trace of
/// the system calls, `getppid` marks the start and the end.
pub fn ask_is_held(url: &str, count: u32) {
    let client = Client::new(url, ClientOptions::new()).unwrap();
    let lock = client.lock("is-held", LockOptions::new()).unwrap();
    lock.acquire(Wait::Forever).unwrap();
    black_box(std::os::unix::process::parent_id());
    let begun = Instant::now();
    assert!((0..count).all(|_| black_box(&lock).is_held()));
    let span = begun.elapsed();
    black_box(std::os::unix::process::parent_id());
    println!("{}", span.as_nanos() as f64 / f64::from(count));
}
