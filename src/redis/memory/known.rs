//! The names of the memory servers that have been used in this process, or in the processes that it
//! was forked from. The list only grows, and is read without a mutex: another thread of the parent
//! may have held the mutex during the fork.

use std::ptr;
use std::sync::atomic::{AtomicPtr, Ordering};

use crate::base::fork::Generation;

struct KnownServer {
    name: String,
    generation: Generation,
    before: *const KnownServer,
}

static LAST: AtomicPtr<KnownServer> = AtomicPtr::new(ptr::null_mut());

/// Records that this process has used a memory server with this name.
pub(super) fn add(name: &str) {
    let name = name.to_owned();
    let generation = Generation::now();
    let new = Box::into_raw(Box::new(KnownServer { name, generation, before: ptr::null() }));
    let mut last = LAST.load(Ordering::Acquire);
    loop {
        // SAFETY: no other thread can see the entry before the exchange succeeds.
        unsafe { (*new).before = last };
        match LAST.compare_exchange(last, new, Ordering::AcqRel, Ordering::Acquire) {
            Ok(_) => return,
            Err(now) => last = now,
        }
    }
}

/// Whether a parent of this process had used a server with this name before it forked.
pub(super) fn is_of_a_parent(name: &str) -> bool {
    let mut next: *const KnownServer = LAST.load(Ordering::Acquire);
    // SAFETY: entries are never removed or changed.
    while let Some(known) = unsafe { next.as_ref() } {
        if known.name == name && !known.generation.is_ours() {
            return true;
        }
        next = known.before;
    }
    false
}
