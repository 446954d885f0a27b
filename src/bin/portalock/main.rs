//! `portalock` runs commands under a lock, and shows who holds a lock.

mod arguments;
mod default_url;
mod doctor;
mod evict;
mod exit;
mod failure;
mod faults;
mod holders;
mod leader;
mod list;
mod logging;
mod member;
mod news;
mod obstacles;
mod output;
mod pages;
mod pause;
mod reap;
mod reap_all;
mod run;
mod secret;
mod server;
mod service;
mod signals;
mod table;
mod threads;
mod tips;
mod voice;
mod wait;

use std::io::Write;
use std::mem::ManuallyDrop;

use clap::Parser;
use clap::error::{ContextValue, ErrorKind};

use arguments::{Arguments, Command};
use failure::Outcome;

fn main() {
    if let Some(columns) = output::columns() {
        pages::fit(columns);
    }
    let code = match Arguments::try_parse() {
        Ok(arguments) => perform(&arguments),
        Err(error) if error.use_stderr() => Ok(refuse(error)),
        Err(help) => show(&help),
    };
    let code = code.unwrap_or_else(|failure| {
        output::say(&failure.to_string());
        failure.code
    });
    voice::finish();
    std::process::exit(code.into());
}

fn perform(arguments: &Arguments) -> Outcome {
    logging::start();
    let url = server::url(arguments)?;
    let client = || {
        // Warn here and no earlier, because `run` has to fork before the first message.
        logging::warn_of_ignored_setting();
        for name in arguments.command.names() {
            portalock::check_name_argument(name);
        }
        // The client is never dropped: the process exits after the subcommand, and the system
        // closes the connections.
        server::client(&url, arguments).map(ManuallyDrop::new)
    };
    match &arguments.command {
        Command::Run(run) => {
            let start_guard =
                || run::Guard::start(run, &url, &|| server::second_client(&url, arguments));
            // Fork the guard, the process that will start the command, first, while portalock has
            // only one thread. Making the client, and the first message to standard error, each
            // start more threads.
            let guard = start_guard()?;
            run::run(&*client()?, guard, start_guard, run)
        }
        Command::Holders(holders) => holders::holders(&*client()?, holders),
        Command::List(list) => list::list(&*client()?, list),
        Command::Leader(leader) => leader::leader(&*client()?, leader),
        Command::Evict(evict) => evict::evict(&*client()?, evict),
        Command::Wait(wait) => wait::wait(&*client()?, wait),
        Command::Reap(reap) => reap::reap(&*client()?, reap),
        Command::Doctor(doctor) => doctor::doctor(&*client()?, doctor),
    }
}

/// Prints the help that the user asked for.
fn show(help: &clap::Error) -> Outcome {
    output::is_read(help.print().and_then(|()| std::io::stdout().flush()))?;
    Ok(exit::OK)
}

/// Prints what is wrong with the command line, and returns the exit status.
fn refuse(error: clap::Error) -> u8 {
    let text = match error.kind() {
        // This error shows only the help. It repeats none of the user's arguments, so it cannot
        // contain a password.
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => error.render().to_string(),
        _ => format!("portalock: {}", without_secrets(tips::add_to(error)).render()),
    };
    // An error here changes nothing: the exit status reports the wrong usage.
    let _ = std::io::stderr().lock().write_all(output::escaped(&text).as_bytes());
    exit::USAGE
}

/// Returns the error with stars in place of each argument that may be a secret.
fn without_secrets(mut error: clap::Error) -> clap::Error {
    let kept: Vec<_> = error.context().map(|(kind, value)| (kind, value.clone())).collect();
    for (kind, value) in kept {
        let value = match value {
            ContextValue::String(word) => ContextValue::String(secret::conceal_value(&word)),
            ContextValue::Strings(words) => ContextValue::Strings(
                words.iter().map(|word| secret::conceal_value(word)).collect(),
            ),
            // clap's hints repeat the argument, so drop each hint that may contain a secret.
            ContextValue::StyledStrs(hints) => ContextValue::StyledStrs(
                hints
                    .into_iter()
                    .filter(|hint| !secret::may_be_secret(&hint.to_string()))
                    .collect(),
            ),
            other => other,
        };
        error.insert(kind, value);
    }
    error
}
