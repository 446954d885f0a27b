//! Recognises the URL that `portalock run` passes to the program that it starts.

use std::env;

/// Whether this process runs under `portalock run`, and `url` is the one that the run has put into
/// `PORTALOCK_URL`. Parameters are ignored, because programs and bindings add their own.
///
/// Call this on a thread of the program. A thread of the library could read the environment while
/// the program changes it.
pub(crate) fn has_passed_on(url: &str) -> bool {
    let is_same = |passed: String| passed.split('?').next() == url.split('?').next();
    env::var_os("PORTALOCK_NAME").is_some() && env::var("PORTALOCK_URL").is_ok_and(is_same)
}
