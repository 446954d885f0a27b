//! Error objects.

use std::ffi::{CString, c_char};

use super::handle::{make, opaque, take, with};
use super::shield::{complete, shield};
use super::status::{PL_INVALID, PL_OK, pl_status};
use crate::base::error::Error;

/// An error: a status, a message for people, and whether a retry can help. Never contains a password.
///
/// The caller that receives an error owns it, and frees it with `pl_error_free`. Errors do not change, so
/// several threads may read one at the same time.
pub struct pl_error {
    _private: (),
}

/// An error, with its message as a C string.
pub struct ErrorHandle {
    error: Error,
    message: CString,
}

opaque!(pl_error, ErrorHandle, 1);

/// Makes a C string. Leaves out NUL bytes, because they would end the string early. No message of
/// this library has any.
pub(super) fn c_string(text: &str) -> CString {
    CString::new(text).or_else(|_| CString::new(text.replace('\0', ""))).unwrap_or_default()
}

/// Writes the error argument of a call, unless it is `NULL`.
pub(super) fn store_error(place: *mut *mut pl_error, error: Option<Error>) {
    if place.is_null() {
        return;
    }
    let handle = error.map(|error| {
        let message = c_string(error.message());
        make::<pl_error>(ErrorHandle { error, message })
    });
    // SAFETY: not NULL, and the caller promises that it can be written.
    unsafe { place.write(handle.unwrap_or(std::ptr::null_mut())) };
}

/// Returns the status of an error: `PL_OK` for `NULL`, and `PL_INVALID` for an error that was freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_error_status(error: *const pl_error) -> pl_status {
    if error.is_null() {
        return PL_OK;
    }
    shield(PL_INVALID, || {
        with(error, |handle| handle.error.status() as pl_status).unwrap_or(PL_INVALID)
    })
}

/// Returns the message for people, one line of UTF-8; an empty string for `NULL`. The string lives until the
/// error is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pl_error_message(error: *const pl_error) -> *const c_char {
    let none = c"";
    shield(none.as_ptr(), || with(error, |e| e.message.as_ptr()).unwrap_or(none.as_ptr()))
}

/// Returns whether the same call can succeed later without any change by the caller.
#[unsafe(no_mangle)]
pub extern "C" fn pl_error_retryable(error: *const pl_error) -> bool {
    shield(false, || with(error, |handle| handle.error.is_retryable()).unwrap_or(false))
}

/// Frees an error. Ignores `NULL` and an error that was freed before.
#[unsafe(no_mangle)]
pub extern "C" fn pl_error_free(error: *mut pl_error) {
    complete(|| drop(take(error)));
}
