//! Warns of lock names and prefixes that look like an accident.
//!
//! Two spellings of one name are two locks, which do not exclude each other. Shells and environment
//! files cause that by leaving quotes, white space or line endings in a value. Each kind of mistake
//! is reported once in a process, and the name is used as it is.

use super::first_time::warn_once;

const TARGET: &str = "portalock::setup";

/// Checks the prefix of a client. A prefix with a control character has been refused before.
pub(crate) fn check_prefix(prefix: &str) {
    if has_outer_space(prefix) {
        warn_once!(
            target: TARGET, prefix;
            "the prefix begins or ends with white space or a byte-order mark, so clients without that character use \
             different locks: remove it"
        );
    } else if is_quoted(prefix) {
        warn_once!(
            target: TARGET, prefix;
            "the prefix includes its enclosing quotes, so clients without the quotes use different locks: remove them"
        );
    }
}

/// Checks a name that a program has chosen. Such a name may come from user data, where white space
/// and quotes are no mistake.
pub(crate) fn check_name(channel: &str) {
    if channel.ends_with('\r') {
        warn_once!(
            target: TARGET, channel;
            "the name ends in a carriage return, so it is a different lock from the name without it: check for \
             Windows line endings"
        );
    }
}

/// For the CLI: checks a name from the command line.
pub fn check_name_argument(channel: &str) {
    if channel.ends_with('\r') {
        // The lock object checks its name too, and has to find this warning already given.
        check_name(channel);
    } else if channel.contains(char::is_control) {
        warn_once!(
            target: TARGET, channel;
            "the name contains a control character, so it is a different lock from the name without it: remove that \
             character"
        );
    } else if has_outer_space(channel) {
        warn_once!(
            target: TARGET, channel;
            "the name begins or ends with white space or a byte-order mark, so it is a different lock from the name \
             without that character: remove it"
        );
    } else if is_quoted(channel) {
        warn_once!(
            target: TARGET, channel;
            "the name includes its enclosing quotes, so it is a different lock from the name without them: remove the \
             quotes"
        );
    } else if channel.starts_with("./") || channel.starts_with("../") {
        warn_once!(
            target: TARGET, channel;
            "the name looks like a relative path, but portalock does not resolve paths, so another path to the same \
             file is a different lock: use a fixed name, such as the file's base name"
        );
    }
}

fn has_outer_space(text: &str) -> bool {
    let is_space = |c: char| c.is_whitespace() || c == '\u{feff}';
    text.starts_with(is_space) || text.ends_with(is_space)
}

/// Whether one pair of quotes encloses the whole text.
fn is_quoted(text: &str) -> bool {
    ['"', '\''].into_iter().any(|quote| {
        let inner = text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
        inner.is_some_and(|inner| !inner.contains(quote))
    })
}
