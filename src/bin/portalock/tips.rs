//! Tips for command lines that follow the habits of other tools. clap suggests only words that are
//! spelled alike.

use clap::CommandFactory;
use clap::error::{ContextKind, ContextValue};

use crate::arguments::Arguments;

const TTL: &str = "a lock needs no TTL, because it is released when its holder exits or stops responding; use \
    --hold-at-most to limit how long it is held, or --hold-at-least to keep it for a minimum time";
const UNLOCK: &str = "'portalock run' releases its lock when the command exits; to take a lock from its holder, \
    use the subcommand 'evict': portalock evict NAME";
const STATUS: &str = "use 'portalock holders NAME' to see who holds a lock, or 'portalock list' to see all locks \
    that are in use";
const RUN: &str =
    "to run a command under a lock, use the subcommand 'run': portalock run [OPTIONS] NAME CMD...";

/// Returns the error with a tip, if one applies to this process's command line.
pub fn add_to(mut error: clap::Error) -> clap::Error {
    let word = |kind| error.get(kind).map(ContextValue::to_string);
    let subcommand = word(ContextKind::InvalidSubcommand);
    let option = word(ContextKind::InvalidArg);
    let tip = match (subcommand.as_deref(), option.as_deref()) {
        (Some("release" | "unlock"), _) => UNLOCK,
        (Some("status"), _) => STATUS,
        (_, Some("--ttl")) => TTL,
        _ if lacks_only_run() => RUN,
        _ => return error,
    };
    // Keep clap's similar subcommand beside `RUN`: a misspelt subcommand would be a valid lock name
    // too.
    if tip != RUN {
        error.remove(ContextKind::SuggestedSubcommand);
    }
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    error
}

/// Whether the command line has the form of flock(1): it has no subcommand, and is valid with `run`
/// before it.
fn lacks_only_run() -> bool {
    let parsed = Arguments::command().ignore_errors(true).try_get_matches();
    let with_run =
        ["portalock".into(), "run".into()].into_iter().chain(std::env::args_os().skip(1));
    parsed.is_ok_and(|matches| matches.subcommand().is_none())
        && Arguments::command().try_get_matches_from(with_run).is_ok()
}
