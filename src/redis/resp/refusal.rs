//! The errors that servers send. Only this file reads their words, and all other code matches on
//! the [`Reason`].

use std::fmt;

use redis::Value;

use super::login::Login;
use super::rule;
use crate::base::error::{Cause, Error, Status};

/// Longer texts are cut to this number of characters.
const MAX_SHOWN: usize = 300;

/// The words with which Valkey denies a database. Only a dry run adds the database's number.
const DATABASE_DENIED: &str = "permissions to access database";

/// An error that a server has sent. `Display` shows the part that is fit for a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) reason: Reason,
    /// The command that the error names. `None` unless it is one of the few in [`NamedCommand`],
    /// whose refusals need special handling.
    pub(super) command: Option<NamedCommand>,
    /// The error's code and words, without the arguments that the server repeats for an unknown
    /// command.
    line: Box<str>,
}

/// Why a server refuses a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    WrongPassword,
    NotLoggedIn,
    /// The server has no password, and so accepts only clients on its own host.
    ProtectedMode,
    TooManyClients,
    NoResp3,
    /// The server takes no ordinary command on a subscribed connection. That is a rule of RESP2,
    /// which miniredis applies to RESP3 too.
    Subscribed,
    NoSuchDatabase,

    /// The user lacks an ACL rule.
    Forbidden(Lacks),
    /// The user may run the script, but lacks an ACL rule for a command in it.
    ForbiddenInScript(Lacks),
    UnknownCommand,
    UnknownSubcommand,
    /// The error says that the command is unknown, but does not begin with `ERR`, so it may be a
    /// proxy's report of a temporary fault. The client may try another command instead. But it must
    /// not conclude that the server has no key checks, and take locks without them.
    PerhapsUnknown,
    /// The server knows `ACL DRYRUN`, but not the command that it is asked to try.
    CommandNotFound,
    /// The server knows the command, but not one of its options.
    Syntax,
    /// The server does not have the script with this hash.
    UnknownScript,
    /// The key's value does not fit the command: `INCR` finds no number, or the largest one.
    WrongValue,

    /// A script is running for too long.
    Busy,
    Loading,
    OutOfMemory,
    CannotSave,
    /// The master has fewer replicas than `min-replicas-to-write` demands.
    TooFewReplicas,
    /// The server is a replica.
    ReadOnly,
    /// The server is a replica without a link to its master.
    MasterDown,
    /// A command in a script has failed for a temporary reason, such as a full memory. Only the
    /// error's words show that, not its code.
    NotNowInScript,

    /// The server is not a node of a cluster.
    NoCluster,
    /// Another node has the slot.
    Moved,
    /// The slot is being moved, and the next node has the key if it exists.
    Ask,
    /// The slot is being moved, and this node has only some of the keys.
    TryAgain,
    /// A script has used a key that this node does not have, for example while the slot is being
    /// moved.
    KeyNotLocal,
    /// The command's keys are in different slots.
    CrossSlot,
    /// No node has the slot. Other slots may work.
    SlotUnserved,
    ClusterDown,
    /// The sentinel does not see a majority of all sentinels.
    NoMajority,

    Other,
}

/// The kind of ACL rule that a user lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lacks {
    Command,
    /// A pattern for a key or a channel.
    Name,
    /// The connection's database, or the one that it selects. Valkey 9.1 has such rules.
    Database,
}

/// A command that an error names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NamedCommand {
    Hello,
    Ping,
    EvalSha,
}

impl Refusal {
    /// Classifies an error, given as its code and its words in one line.
    pub(crate) fn new(line: &str) -> Self {
        let line = without_arguments(line);
        let (code, words) = line.split_once(' ').unwrap_or((line, ""));
        let words = without_names(words);
        let command = match words.to_ascii_lowercase() {
            lower if lower.contains("hello") => Some(NamedCommand::Hello),
            lower if lower.contains("evalsha") => Some(NamedCommand::EvalSha),
            _ => words.contains("'ping'").then_some(NamedCommand::Ping),
        };
        Self { reason: classify(code, &words), command, line: line.into() }
    }

    /// The refusal in a reply. `None` unless the reply is an error.
    pub(crate) fn of(reply: &Value) -> Option<Self> {
        let Value::ServerError(error) = reply else { return None };
        Some(Self::new(&format!("{} {}", error.code(), error.details().unwrap_or_default())))
    }

    /// Adds the number of the connection's database, if the server denies that without naming it.
    pub(crate) fn in_database(mut self, database: i64) -> Self {
        if let Reason::Forbidden(Lacks::Database) | Reason::ForbiddenInScript(Lacks::Database) =
            self.reason
        {
            let named = format!("{DATABASE_DENIED} {database}");
            if !self.line.contains(&named) {
                self.line = self.line.replacen(DATABASE_DENIED, &named, 1).into();
            }
        }
        self
    }

    /// The refusal that `ACL DRYRUN` predicts. Its reply is a text, and not an error. `None` if the
    /// command is allowed.
    pub(crate) fn of_dry_run(text: &str) -> Option<Self> {
        text.contains("no permissions").then(|| Self::new(&format!("NOPERM {text}")))
    }

    fn code(&self) -> &str {
        self.line.split(' ').next().unwrap_or_default()
    }

    /// Whether the code is `ERR`. Servers use that code for what they can never do, and other codes
    /// for temporary states.
    pub(crate) fn is_generic(&self) -> bool {
        self.code() == "ERR"
    }

    /// The words after the code, as they may be shown.
    pub(crate) fn words(&self) -> String {
        clean(self.line.split_once(' ').map_or("", |(_, words)| words))
    }

    /// Whether this reply to `EVALSHA` refuses the command itself. Not all servers name the
    /// command.
    pub(crate) fn forbids_hashes(&self) -> bool {
        self.command == Some(NamedCommand::EvalSha)
            || self.reason.is_unknown()
            || self.reason == Reason::Forbidden(Lacks::Command)
    }

    /// Whether this reply to `HELLO 3` shows that the server speaks only RESP2. It may be older
    /// than RESP3, or refuse `HELLO` in general or to this user.
    pub(crate) fn shows_resp2_only(&self) -> bool {
        match self.reason {
            Reason::NoResp3 | Reason::Forbidden(_) => true,
            // Before a login, Valkey 9 answers an unknown command with `NOAUTH` too. A server that
            // knows `HELLO` names it in that error, so an error without the name means that `HELLO`
            // is unknown.
            Reason::NotLoggedIn => self.command != Some(NamedCommand::Hello),
            reason => reason.is_unknown(),
        }
    }

    /// Whether the error repeats the user or the password. Servers repeat arguments in
    /// unpredictable ways.
    pub(super) fn repeats(&self, login: &Login) -> bool {
        login.is_in(&self.line)
    }

    /// Splits the text of a script's error from the command that `named_errors.lua` has added, if
    /// there is one.
    pub(crate) fn split_command(&self) -> (String, Option<String>) {
        let shown = self.to_string();
        // `named_errors.lua` appends " @command". A user's name in the error can begin with `@`
        // too, but is never the last word.
        match shown.rsplit_once(" @").filter(|(_, command)| !command.contains(' ')) {
            Some((text, command)) => (text.to_owned(), Some(command.to_owned())),
            None => (shown, None),
        }
    }

    /// Adds to an error that this ACL rule is missing, unless the refusal has another reason.
    pub(crate) fn with_remedy(&self, error: Error, rule: &str) -> Error {
        match self.reason {
            Reason::Forbidden(Lacks::Database) => {
                let text = format!("{error}; {}", rule::OTHER_DATABASE);
                Error::new(error.status(), text).caused_by(error.cause())
            }
            Reason::Forbidden(_) => error.lacking(rule),
            _ => error,
        }
    }

    /// The error for the user. Its message ends with `hint`.
    pub(crate) fn error(&self, hint: &str) -> Error {
        let cure = match self.reason {
            Reason::Subscribed => "; a server such as miniredis needs protocol=resp2 in the URL",
            _ => "",
        };
        Error::new(self.reason.status(), format!("the server says: {self}{cure}{hint}"))
            .caused_by(self.reason.cause())
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(format!("{} {}", self.code(), self.words()).trim_end())
    }
}

/// Finds the reason for an error. `words` has no name of a user, a key or a channel.
fn classify(code: &str, words: &str) -> Reason {
    use Reason::*;
    let has = |parts: &[&str]| parts.iter().any(|part| words.contains(part));
    let begins = |starts: &[&str]| starts.iter().any(|start| words.starts_with(start));
    // Redis writes "unknown" in lower case. Other servers do not.
    let lower = words.to_ascii_lowercase();
    let lacks = if has(&[DATABASE_DENIED]) {
        Lacks::Database
    } else if has(&["access"]) {
        Lacks::Name
    } else {
        Lacks::Command
    };
    match code {
        "WRONGPASS" => WrongPassword,
        "NOAUTH" => NotLoggedIn,
        "DENIED" => ProtectedMode,
        "NOPROTO" => NoResp3,
        "NOPERM" => Forbidden(lacks),
        "NOSCRIPT" => UnknownScript,
        "WRONGTYPE" => WrongValue,
        "BUSY" => Busy,
        "LOADING" => Loading,
        "OOM" => OutOfMemory,
        "MISCONF" => CannotSave,
        "NOREPLICAS" => TooFewReplicas,
        "READONLY" => ReadOnly,
        "MASTERDOWN" => MasterDown,
        "MOVED" => Moved,
        "ASK" => Ask,
        "TRYAGAIN" => TryAgain,
        "CROSSSLOT" => CrossSlot,
        "CLUSTERDOWN" if has(&["not served"]) => SlotUnserved,
        "CLUSTERDOWN" => ClusterDown,
        // A `NOQUORUM` without the word "majority" means that the sentinel sees a majority, but
        // fewer than its configured quorum.
        "NOQUORUM" if has(&["majority"]) => NoMajority,
        // Some errors name the command in between, as in "Unknown PUBSUB subcommand".
        _ if lower.starts_with("unknown ") && lower.contains("command") => {
            let is_subcommand = !lower.starts_with("unknown command") && has(&["subcommand"]);
            match code {
                "ERR" if is_subcommand => UnknownSubcommand,
                "ERR" => UnknownCommand,
                _ => PerhapsUnknown,
            }
        }
        _ if lower.starts_with("command ") && has(&["not found"]) => CommandNotFound,
        "ERR" if begins(&["AUTH ", "Client sent AUTH", "invalid password"]) => WrongPassword,
        "ERR" if begins(&["wrong number of arguments for 'auth'"]) => WrongPassword,
        "ERR" if begins(&["DB index is out of range", "invalid DB index"]) => NoSuchDatabase,
        "ERR" if begins(&["SELECT is not allowed"]) => NoSuchDatabase,
        _ if has(&["SUBSCRIBE"]) && has(&["allowed in this context"]) => Subscribed,
        _ if begins(&["max number of clients"]) => TooManyClients,
        _ if words == "syntax error" => Syntax,
        _ if has(&["cluster support disabled"]) => NoCluster,
        "ERR" if has(&["not an integer", "overflow"]) => WrongValue,
        // The rest are errors of a command in a script. Redis 6 and older put the command's code
        // among the words.
        _ if has(&["NOPERM", "user executing the script", "ACL failure"]) => {
            ForbiddenInScript(lacks)
        }
        _ if has(&["non local key"]) => KeyNotLocal,
        _ if has(&["NOREPLICAS"]) => TooFewReplicas,
        _ if has(&["BUSY", "LOADING", "OOM", "MISCONF", "READONLY", "MASTERDOWN"])
            || has(&["TRYAGAIN", "CLUSTERDOWN", "cluster is down"]) =>
        {
            NotNowInScript
        }
        _ => Other,
    }
}

impl Reason {
    /// The status for the user. [`Status::Server`] means that a retry can succeed.
    pub(crate) fn status(self) -> Status {
        match self {
            Self::WrongPassword | Self::NotLoggedIn => Status::Auth,
            Self::Forbidden(_) | Self::ProtectedMode => Status::Denied,
            Self::NoResp3 | Self::Moved | Self::CrossSlot => Status::Unsupported,
            Self::UnknownCommand | Self::UnknownSubcommand => Status::Unsupported,
            Self::NoSuchDatabase => Status::Invalid,
            _ => Status::Server,
        }
    }

    pub(super) fn cause(self) -> Option<Cause> {
        match self {
            Self::Busy => Some(Cause::Busy),
            Self::TooManyClients => Some(Cause::TooManyClients),
            Self::UnknownCommand | Self::UnknownSubcommand => Some(Cause::UnknownCommand),
            Self::Forbidden(Lacks::Name) => Some(Cause::ForbiddenName),
            _ => None,
        }
    }

    /// Whether the server answers hardly any command now, but will again.
    pub(crate) fn is_not_ready(self) -> bool {
        matches!(self, Self::Busy | Self::Loading)
    }

    /// Whether the server will never answer this command to this user.
    pub(crate) fn is_final(self) -> bool {
        matches!(self.status(), Status::Denied | Status::Unsupported)
    }

    /// Whether the server does not know the command or its subcommand.
    pub(super) fn is_unknown(self) -> bool {
        matches!(self, Self::UnknownCommand | Self::UnknownSubcommand | Self::PerhapsUnknown)
    }

    /// Whether this refusal proves that the node is the master of the key's slot. A node gives
    /// these errors only after it has checked that the slot is its own and that the cluster is up.
    pub(crate) fn is_the_masters(self) -> bool {
        use Reason::*;
        matches!(self, Ask | Busy | CannotSave | TooFewReplicas | OutOfMemory)
    }

    /// Whether the reason is a temporary state of the server.
    pub(super) fn is_passing(self) -> bool {
        use Reason::*;
        matches!(self, Busy | Loading | OutOfMemory | CannotSave | TooFewReplicas | NotNowInScript)
            || matches!(self, ReadOnly | MasterDown | TryAgain | SlotUnserved | ClusterDown)
    }
}

/// Makes a server's words fit to be shown, without control characters and overlong text.
pub(crate) fn clean(words: &str) -> String {
    let printable = words.chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut shown: String = printable.clone().take(MAX_SHOWN).collect();
    if printable.count() > MAX_SHOWN {
        shown.push('…');
    }
    shown.trim().to_owned()
}

/// Cuts off the arguments that Redis repeats for an unknown command. They can be a password.
fn without_arguments(line: &str) -> &str {
    line.find(", with args").map_or(line, |end| &line[..end])
}

/// Removes the names of users, keys and channels from an error's words. Otherwise a user named
/// `data-access` would change what the error means.
fn without_names(words: &str) -> String {
    // The name of a key or a channel comes after these words.
    let start = words.split_inclusive("permissions to access").next().unwrap_or_default();
    let with_database = format!("{start} database");
    let words = if words.starts_with(&with_database) { &with_database } else { start };
    // A user's name has no spaces. The forms are "User NAME has no permissions" and "User 'NAME'
    // not found".
    match words.split_once(" has no ") {
        Some((subject, rest)) => {
            format!("{} {rest}", subject.rsplit_once(' ').map_or("", |(before, _)| before))
        }
        None if words.starts_with("User '") => String::new(),
        None => words.to_owned(),
    }
}

#[cfg(test)]
mod tests;
