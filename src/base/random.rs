//! Random numbers from the system, and ids that are made of them.

use std::hash::{BuildHasher, RandomState};
use std::time::SystemTime;

use uuid::Builder;

use super::unix_time::unix_time;

pub(crate) fn fill(bytes: &mut [u8]) {
    if fill_from_system(bytes) {
        return;
    }
    // An old kernel or a seccomp filter can refuse the system call. The standard library then reads
    // the random keys of its hashers from /dev/urandom, so derive the bytes from those. A forked
    // child has the keys of its parent, so the process id and the time are hashed too.
    let (keys, moment) = (RandomState::new(), (std::process::id(), SystemTime::now()));
    for (number, part) in bytes.chunks_mut(8).enumerate() {
        part.copy_from_slice(&keys.hash_one((moment, number)).to_ne_bytes()[..part.len()]);
    }
}

/// Makes the system call directly. The getrandom crate would look it up with `dlsym`, which waits
/// for the dynamic loader's lock.
#[cfg(target_os = "linux")]
fn fill_from_system(bytes: &mut [u8]) -> bool {
    use rustix::rand::{GetRandomFlags, getrandom};
    getrandom(&mut *bytes, GetRandomFlags::empty()) == Ok(bytes.len())
}

#[cfg(not(target_os = "linux"))]
fn fill_from_system(bytes: &mut [u8]) -> bool {
    getrandom::fill(bytes).is_ok()
}

/// A new UUIDv7: the time in milliseconds, and 74 random bits. Unlike `Uuid::now_v7`, this works
/// without /dev.
pub(crate) fn unique_id() -> u128 {
    let millis = unix_time().as_millis();
    let mut rest = [0; 10];
    fill(&mut rest);
    Builder::from_unix_timestamp_millis(millis as u64, &rest).into_uuid().as_u128()
}
