//! The errors that servers send: their meaning, and how much of them is shown.

use redis::ServerError;

use super::login::Login;
use crate::base::error::Status;

/// Longer texts are cut to this number of characters.
const MAX_SHOWN: usize = 300;

/// The part of an error that may be shown. Arguments of unknown commands, control characters and overlong text are
/// removed.
pub(crate) fn clean(words: &str) -> String {
    let printable = without_arguments(words).chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut shown: String = printable.clone().take(MAX_SHOWN).collect();
    if printable.count() > MAX_SHOWN {
        shown.push('…');
    }
    shown.trim().to_owned()
}

/// The code and the words of an error, in one line.
pub(crate) fn shown(error: &ServerError) -> String {
    join(error.code(), &clean(details(error)))
}

/// An error of the login, in one line. Servers repeat arguments in unpredictable ways, and those of the login are
/// secret. So an error that contains one of them is not shown.
pub(super) fn shown_at_login(error: &ServerError, login: Option<&Login>) -> String {
    let words = details(error);
    let is_secret = |text| login.is_some_and(|login| login.is_in(text));
    match is_secret(error.code()) || is_secret(without_arguments(words)) {
        true => "the answer is not shown, because it repeats the login".to_owned(),
        false => join(error.code(), &clean(words)),
    }
}

fn without_arguments(words: &str) -> &str {
    words.find(", with args").map_or(words, |end| &words[..end])
}

/// Tells whether the server's own words in an error contain `part`. Errors also repeat the names of users, keys and channels,
/// and a user named `data-access` must not change what an error means.
pub(crate) fn says(words: &str, part: &str) -> bool {
    // The name of a key or a channel comes after these words. That of a user has no spaces.
    let words = without_arguments(words).split_inclusive(" to access").next().unwrap_or_default();
    match words.split_once(" has no permissions ") {
        Some((subject, rest)) => {
            let before_user = subject.rsplit_once(' ').map_or("", |(before, _)| before);
            before_user.contains(part) || rest.contains(part)
        }
        None => words.contains(part),
    }
}

/// Splits the error of a script from the command that `named_errors.lua` has added. The command is empty if there is none.
pub(crate) fn split_command(shown: &str) -> (&str, &str) {
    // A user's name can begin with `@` too, but more words follow it.
    shown.rsplit_once(" @").filter(|(_, command)| !command.contains(' ')).unwrap_or((shown, ""))
}

pub(crate) fn join(code: &str, words: &str) -> String {
    format!("{code} {words}").trim_end().to_owned()
}

/// The words of an error without its code.
pub(crate) fn details(error: &ServerError) -> &str {
    error.details().unwrap_or_default()
}

/// The status for an error. [`Status::Server`] means that a retry can succeed.
pub(crate) fn status_of(code: &str, words: &str) -> Status {
    match code {
        "WRONGPASS" | "NOAUTH" => Status::Auth,
        // Redis sends `DENIED` in protected mode, to clients on other hosts.
        "NOPERM" | "DENIED" => Status::Denied,
        "NOPROTO" | "MOVED" | "CROSSSLOT" => Status::Unsupported,
        "ERR" if is_unknown(words) => Status::Unsupported,
        "ERR" if is_of_password(words) => Status::Auth,
        "ERR" if is_of_database(words) => Status::Invalid,
        _ => Status::Server,
    }
}

/// Whether only a master of the slot sends this error. A node first checks that the slot is its own and that the
/// cluster is up.
pub(crate) fn is_the_masters(code: &str) -> bool {
    matches!(code, "ASK" | "BUSY" | "MISCONF" | "NOREPLICAS" | "OOM")
}

/// Whether the server refuses because it has too many connections.
pub(super) fn is_full(words: &str) -> bool {
    words.starts_with("max number of clients")
}

/// Whether the server does not know the command.
pub(super) fn is_unknown(words: &str) -> bool {
    // Redis writes "unknown" in lower case. Other servers do not. Some errors name the command in between, as in
    // "unknown PUBSUB subcommand".
    let words = words.to_ascii_lowercase();
    words.starts_with("unknown ") && words.contains("command")
}

fn is_of_password(words: &str) -> bool {
    ["AUTH ", "Client sent AUTH", "invalid password", "wrong number of arguments for 'auth'"]
        .iter()
        .any(|start| words.starts_with(start))
}

fn is_of_database(words: &str) -> bool {
    ["DB index is out of range", "invalid DB index", "SELECT is not allowed"]
        .iter()
        .any(|start| words.starts_with(start))
}

/// Whether the server will never answer this command to this user.
pub(crate) fn is_forbidden(error: &ServerError) -> bool {
    let status = status_of(error.code(), details(error));
    matches!(status, Status::Denied | Status::Unsupported)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arguments_of_an_unknown_command_are_not_shown() {
        for reply in [
            "unknown command `AUTH`, with args beginning with: `me`, `hunter2`, ",
            "unknown command 'AUTH', with args beginning with: 'me' 'hunter2'",
        ] {
            assert!(is_unknown(reply) && !clean(reply).contains("hunter2"), "{reply}");
        }
        assert_eq!(clean("a\u{1b}[2Jb\r\n"), "a [2Jb");
        let long = clean(&"é".repeat(1_000));
        assert_eq!((long.chars().count(), long.ends_with('…')), (MAX_SHOWN + 1, true));
    }

    #[test]
    fn the_names_in_an_error_do_not_change_its_meaning() {
        for name in ["data-access", "evalsha", "NOREPLICAS", "'ping'", "HELLO", "@home"] {
            let part = name.trim_start_matches("data-");
            for words in [
                format!("User {name} has no permissions to run the 'publish' command"),
                format!(
                    "ACL failure in script: User {name} has no permissions to run the 'time' command"
                ),
                format!("unknown command 'AUTH', with args beginning with: '{name}'"),
            ] {
                assert!(!says(&words, part) && says(&words, "command"), "{words}");
                assert_eq!(split_command(&words).1, "");
                assert_eq!(split_command(&format!("{words} @time")), (&*words, "time"));
            }
            let words = format!("User me has no permissions to access the 'a {name} command' key");
            assert!(says(&words, "access") && !says(&words, "command"), "{words}");
            assert_eq!(says(&words, part), part == "access");
        }
    }

    /// The errors are those of Redis 2.8 to 8.
    #[test]
    fn each_error_has_its_status() {
        for (code, words, expected) in [
            ("WRONGPASS", "invalid username-password pair or user is disabled.", Status::Auth),
            ("NOAUTH", "Authentication required.", Status::Auth),
            ("ERR", "invalid password", Status::Auth),
            ("ERR", "Client sent AUTH, but no password is set", Status::Auth),
            ("ERR", "AUTH <password> called without any password configured", Status::Auth),
            ("NOPERM", "this user has no permissions", Status::Denied),
            ("DENIED", "Redis is running in protected mode because", Status::Denied),
            ("NOPROTO", "unsupported protocol version", Status::Unsupported),
            ("ERR", "unknown command 'PUBSUB', with args", Status::Unsupported),
            ("ERR", "unknown subcommand 'SHARDNUMSUB'. Try PUBSUB HELP.", Status::Unsupported),
            ("ERR", "Unknown PUBSUB subcommand or wrong number", Status::Unsupported),
            ("MOVED", "866 127.0.0.1:7001", Status::Unsupported),
            ("ERR", "DB index is out of range", Status::Invalid),
            ("ERR", "invalid DB index", Status::Invalid),
            ("ERR", "SELECT is not allowed in cluster mode", Status::Invalid),
            ("ERR", "max number of clients reached", Status::Server),
            ("ERR", "something else", Status::Server),
            ("LOADING", "Redis is loading the dataset in memory", Status::Server),
            ("BUSY", "Redis is busy running a script.", Status::Server),
            ("READONLY", "You can't write against a read only replica.", Status::Server),
        ] {
            assert_eq!(status_of(code, words), expected, "{code} {words}");
        }
    }
}
