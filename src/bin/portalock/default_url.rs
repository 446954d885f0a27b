//! The URL that applies if the user names none: the default, or that of an enclosing run. Errors
//! say so, because the user has never written that URL.

use std::sync::OnceLock;

use portalock::{Error, Status, is_url_of_enclosing_run};

pub const DEFAULT_URL: &str = "redis://127.0.0.1:6379";

enum Origin {
    Default,
    EnclosingRun,
}

static ORIGIN: OnceLock<Origin> = OnceLock::new();

/// Returns the default URL, and notes for [`explain`] that this process uses it.
pub fn choose() -> String {
    let _ = ORIGIN.set(Origin::Default);
    DEFAULT_URL.to_owned()
}

/// Notes for [`explain`] that the URL is from the environment, which an enclosing run may have set.
pub fn note_inherited(url: &str) {
    if is_url_of_enclosing_run(url) {
        let _ = ORIGIN.set(Origin::EnclosingRun);
    }
}

/// The error's message, and where the URL comes from if that may be the cause.
pub fn explain(error: &Error) -> String {
    let hint = match (ORIGIN.get(), error.status()) {
        // Under cron or sudo, the user's variable may not have reached the command.
        (Some(Origin::Default), Status::Refused) => {
            "; this is the default address, because neither --url nor PORTALOCK_URL is set"
        }
        (Some(Origin::EnclosingRun), Status::Tls) => {
            "; the enclosing portalock run passes on only its URL, so put TLS settings such as tls_ca_file there"
        }
        _ => "",
    };
    format!("{}{hint}", error.message())
}
