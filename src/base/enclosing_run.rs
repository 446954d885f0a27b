//! Recognises the URL that `portalock run` passes to the program that it starts.

use std::env;

use super::once::OnceBox;

/// Whether this process runs under `portalock run`, and `url` is the one that the run has put into
/// `PORTALOCK_URL`. Parameters are ignored, because programs and bindings add their own.
///
/// Only the first call reads the environment, and it belongs on a thread of the program. Any read
/// can crash if another thread calls `setenv`, which Go allows at any time.
pub fn is_url_of_enclosing_run(url: &str) -> bool {
    static PASSED_URL: OnceBox<Option<String>> = OnceBox::new();
    let read = || env::var_os("PORTALOCK_NAME").and_then(|_| env::var("PORTALOCK_URL").ok());
    let is_same = |passed: &String| passed.split('?').next() == url.split('?').next();
    PASSED_URL.get_or_init(read).as_ref().is_some_and(is_same)
}
