//! Tells a program's thread sanitizer that locks and callbacks synchronize the program's threads.
//!
//! The sanitizer sees neither the server nor the mutexes of a library that was built without it. So
//! it would report data that a lock guards, or that a callback gets, as a race. One address stands
//! for all locks, because sets, semaphores and prefixes let objects with different names exclude
//! each other.

use std::ffi::{c_char, c_int};
use std::sync::atomic::AtomicU64;

type Annotation =
    Option<extern "C" fn(file: *const c_char, line: c_int, address: *const AtomicU64)>;

/// The sanitizer pairs "happens before" with "happens after" by an address. This variable supplies
/// one; its value is not used.
static ORDER: AtomicU64 = AtomicU64::new(0);

/// Tells the sanitizer that all that this thread has done so far happens before every later
/// [`observe`].
pub(super) fn publish() {
    let [happens_before, _] = annotations();
    annotate(happens_before);
}

/// Tells the sanitizer that all that this thread does from now on happens after every earlier
/// [`publish`].
pub(super) fn observe() {
    let [_, happens_after] = annotations();
    annotate(happens_after);
}

/// Tells the thread sanitizer that a blocking call synchronizes with other threads in both
/// directions: calls [`publish`] at once, and [`observe`] when the result is dropped. Use it in
/// calls that wait for a grant or a callback, or the sanitizer would report races that do not
/// exist.
#[must_use]
pub(super) fn exchange() -> impl Drop {
    struct Exchange;
    impl Drop for Exchange {
        fn drop(&mut self) {
            observe();
        }
    }
    publish();
    Exchange
}

fn annotate(annotation: Annotation) {
    // `./dev sanitize` builds the library itself with the sanitizer. There the annotations would
    // hide the library's own races.
    if cfg!(instrumented) {
        return;
    }
    if let Some(annotation) = annotation {
        annotation(c"portalock".as_ptr(), 0, &raw const ORDER);
    }
}

// A table of weak references to the sanitizer's two functions, which are null in a program without
// the sanitizer. Stable Rust has weak references only in assembly, and `dlsym` would take the
// loader's mutex. `__tsan_acquire` cannot be used instead: Go's race detector has a function of
// that name with other parameters.
#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"), not(miri)))]
std::arch::global_asm!(
    ".weak AnnotateHappensBefore, AnnotateHappensAfter, portalock_annotations",
    ".hidden portalock_annotations",
    ".pushsection .data.rel.ro.portalock_annotations, \"aw\"",
    ".balign 8",
    "portalock_annotations: .dc.a AnnotateHappensBefore, AnnotateHappensAfter",
    ".popsection",
);

/// Returns the sanitizer's functions for "happens before" and "happens after".
#[allow(unreachable_code)]
fn annotations() -> [Annotation; 2] {
    #[cfg(all(
        target_os = "linux",
        any(target_arch = "x86_64", target_arch = "aarch64"),
        not(miri)
    ))]
    {
        // SAFETY: the assembly above defines it, and only the loader writes it.
        unsafe extern "C" {
            safe static portalock_annotations: [Annotation; 2];
        }
        return portalock_annotations;
    }
    [None, None]
}
