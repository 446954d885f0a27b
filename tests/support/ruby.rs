//! Runs the tests of the gem.

use std::time::Duration;

use super::process::succeed;
use super::program::ruby;
use super::skip;

/// Longer than any file takes on a busy machine.
const LIMIT: Duration = Duration::from_secs(840);

/// Runs one test file.
pub fn passes(file: &str) {
    let said = succeed(file, &mut ruby(&format!("bindings/ruby/test/{file}")), LIMIT);
    // A warning of Ruby counts as a failure.
    assert!(!said.contains("warning:"), "{said}");
    if !said.contains(" 0 skips") {
        skip(&format!("{file} has skipped a test"));
    }
}
