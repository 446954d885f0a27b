//! Errors for URLs. They contain no part of the URL except its scheme and names of parameters,
//! because the rest can be secret.

use crate::base::error::{Error, Status};

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(Status::Invalid, message)
}

pub(super) fn twice(name: &str) -> Error {
    invalid(format!("{name} is set twice in the URL"))
}

/// The error for `name=value` with an unknown name. Shows the name only if it is a short word,
/// because other text could be part of a password.
pub(super) fn unknown(pair: &str) -> Error {
    let is_word =
        |name: &str| name.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_-.".contains(&byte));
    invalid(match pair.split_once('=').filter(|(name, _)| name.len() <= 40 && is_word(name)) {
        Some((name, _)) => format!("unknown parameter {name:?} for this kind of URL"),
        None => "the URL has an unknown parameter, which is not shown because it may be part of a password; \
            in a password, write & as %26 and ? as %3F".to_owned(),
    })
}
