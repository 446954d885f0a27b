//! Threads that start without the dynamic loader's lock.
//!
//! `dlopen` and `dlclose` hold that lock while a library's constructors or destructors run, which
//! can take seconds. A thread from `std::thread` begins by registering a thread-local destructor,
//! and glibc takes the same lock for that. A keep-alive thread that is held up there sends no
//! heartbeats and reports no loss, so a rival can get a lock that the program is still using.

use std::ffi::{CStr, CString, c_int, c_void};
use std::mem::{ManuallyDrop, MaybeUninit};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{env, io, ptr};

use super::once::OnceBox;

/// The stack size of `std::thread`. The header promises it to callbacks.
const DEFAULT_STACK: usize = 2 << 20;
/// Stack sizes are rounded up to a multiple of this, because macOS accepts only whole pages. No
/// supported system has larger pages.
const STACK_UNIT: usize = 64 << 10;
/// Thread-local variables can take up to one unit of a stack before `stack_size` adds room for them.
const MIN_STACK: usize = 2 * STACK_UNIT;

/// A thread from `pthread_create`. Dropping this value detaches the thread.
pub(crate) struct Pthread(libc::pthread_t);

/// What a new thread receives from the thread that starts it.
struct Start {
    name: CString,
    work: Box<dyn FnOnce() + Send>,
}

impl Pthread {
    /// Starts a thread. Linux accepts a name of at most 15 bytes.
    pub(super) fn spawn(name: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<Self> {
        let mut start = Box::new(Start { name: CString::new(name)?, work });
        let mut stack_size = stack_size();
        loop {
            let error;
            (error, start) = match Self::create(stack_size, start) {
                Ok(thread) => return Ok(thread),
                Err(refusal) => refusal,
            };
            // glibc refuses a stack that is too small for the thread-local variables, which can
            // happen if `thread_local_size` has missed some.
            match stack_size.checked_mul(2) {
                Some(larger) if error == libc::EINVAL => stack_size = larger,
                _ => return Err(io::Error::from_raw_os_error(error)),
            }
        }
    }

    /// If the thread cannot start, returns the error number and gives `start` back.
    fn create(stack_size: usize, start: Box<Start>) -> Result<Self, (c_int, Box<Start>)> {
        let mut attributes = MaybeUninit::uninit();
        let attributes = attributes.as_mut_ptr();
        let mut thread = MaybeUninit::uninit();
        let start = Box::into_raw(start);
        // SAFETY: each value is used only after the call that initialises it has succeeded. `start`
        // belongs to the new thread, and is taken back only if there is no such thread.
        unsafe {
            let mut error = libc::pthread_attr_init(attributes);
            if error == 0 {
                error = libc::pthread_attr_setstacksize(attributes, stack_size);
                if error == 0 {
                    error =
                        libc::pthread_create(thread.as_mut_ptr(), attributes, run, start.cast());
                }
                libc::pthread_attr_destroy(attributes);
            }
            match error {
                0 => Ok(Self(thread.assume_init())),
                _ => Err((error, Box::from_raw(start))),
            }
        }
    }

    pub(super) fn join(self) {
        // SAFETY: the thread was neither joined nor detached, and `ManuallyDrop` prevents the latter.
        unsafe { libc::pthread_join(ManuallyDrop::new(self).0, ptr::null_mut()) };
    }
}

impl Drop for Pthread {
    fn drop(&mut self) {
        // SAFETY: the thread was neither joined nor detached.
        unsafe { libc::pthread_detach(self.0) };
    }
}

extern "C" fn run(start: *mut c_void) -> *mut c_void {
    // SAFETY: `Pthread::create` has given this box to the new thread.
    let Start { name, work } = *unsafe { Box::from_raw(start.cast::<Start>()) };
    name_this_thread(&name);
    // A panic must end only this thread. Unwinding into libc would abort the process.
    let _ = catch_unwind(AssertUnwindSafe(work));
    ptr::null_mut()
}

/// Sets the name that debuggers and `top` show. On other systems than these, the thread has none.
fn name_this_thread(name: &CStr) {
    // SAFETY: the name is a C string, which the system copies.
    unsafe {
        #[cfg(any(target_os = "linux", target_os = "android"))]
        libc::pthread_setname_np(libc::pthread_self(), name.as_ptr());
        #[cfg(any(target_os = "freebsd", target_os = "openbsd", target_os = "dragonfly"))]
        libc::pthread_set_name_np(libc::pthread_self(), name.as_ptr());
        #[cfg(target_vendor = "apple")]
        libc::pthread_setname_np(name.as_ptr());
    }
}

/// Returns the stack size, which `RUST_MIN_STACK` overrides as it does for `std::thread`. Only the
/// first call reads that variable. A later call can come from one of the library's threads, where
/// it could race with the program's `setenv`.
fn stack_size() -> usize {
    static SIZE: OnceBox<usize> = OnceBox::new();
    let configured = || {
        let size: usize = env::var("RUST_MIN_STACK").ok()?.parse().ok()?;
        size.max(MIN_STACK).checked_next_multiple_of(STACK_UNIT)
    };
    let size = *SIZE.get_or_init(|| configured().unwrap_or(DEFAULT_STACK));
    size.saturating_add(thread_local_size() / STACK_UNIT * STACK_UNIT)
}

/// Estimates how much of each stack glibc takes for thread-local variables. Asking for the exact
/// size would need the loader's lock. The variables of the program, and of the libraries that it
/// links directly, lie between the thread's descriptor and libc's own `errno`.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn thread_local_size() -> usize {
    // SAFETY: neither function has preconditions.
    unsafe { libc::__errno_location().addr().abs_diff(libc::pthread_self() as usize) }
}

/// Other C libraries do not take that room from the requested stack.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn thread_local_size() -> usize {
    0
}
