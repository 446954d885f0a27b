use super::Lacks::{Command, Name};
use super::NamedCommand::{EvalSha, Hello, Ping};
use super::Reason::*;
use super::*;

/// What miniredis answers on a subscribed connection, even with RESP3.
const SUBSCRIBED: &str = "ERR Can't execute 'pubsub': \
    only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT are allowed in this context";

/// The errors of Redis 5.0 to 8.8 and Valkey 9.1, by their reason. `{user}` stands for the name of
/// a user, and `{name}` for that of a key or a channel.
#[rustfmt::skip]
const ERRORS: &[(Reason, Status, &[&str])] = &[
    (WrongPassword, Status::Auth, &[
        "WRONGPASS invalid username-password pair or user is disabled.",
        "ERR invalid password",
        "ERR Client sent AUTH, but no password is set",
        "ERR wrong number of arguments for 'auth' command",
        "ERR AUTH <password> called without any password configured for the default user.",
    ]),
    (NotLoggedIn, Status::Auth, &["NOAUTH Authentication required."]),
    (ProtectedMode, Status::Denied, &[
        "DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default \
         user. MAKE SURE Redis is not publicly accessible from internet if you do so.",
    ]),
    (TooManyClients, Status::Server, &[
        "ERR max number of clients reached",
        "ERR max number of clients + cluster connections reached",
    ]),
    (NoResp3, Status::Unsupported, &["NOPROTO unsupported protocol version"]),
    (Subscribed, Status::Server, &[SUBSCRIBED]),
    (NoSuchDatabase, Status::Invalid, &[
        "ERR DB index is out of range",
        "ERR invalid DB index",
        "ERR SELECT is not allowed in cluster mode",
    ]),
    (Forbidden(Command), Status::Denied, &[
        "NOPERM this user has no permissions to run the 'client' command or its subcommand",
        "NOPERM this user has no permissions to run the 'client|list' command",
        "NOPERM User {user} has no permissions to run the 'publish' command",
    ]),
    (Forbidden(Name), Status::Denied, &[
        "NOPERM this user has no permissions to access one of the keys used as arguments",
        "NOPERM this user has no permissions to access one of the channels used as arguments",
        "NOPERM No permissions to access a key",
        "NOPERM No permissions to access a channel",
    ]),
    (ForbiddenInScript(Command), Status::Server, &[
        "@user_script: 5: The user executing the script can't run this command or subcommand @time",
        "ERR The user executing the script can't run this command or subcommand @time",
        "ERR ACL failure in script: User {user} has no permissions to run the 'time' command @time",
        "ERR ACL failure in script: User {user} has no permissions to run the 'time' command script: on @user_script:1.",
    ]),
    (ForbiddenInScript(Name), Status::Server, &[
        "@user_script: 5: The user executing the script can't access at least one of the keys mentioned in the command \
         arguments @get",
        "ERR The user executing the script can't access at least one of the keys mentioned in the command arguments @get",
        "ERR ACL failure in script: No permissions to access a key @get",
    ]),
    (UnknownCommand, Status::Unsupported, &[
        "ERR unknown command `AUTH`, with args beginning with: `{user}`, `{name}`, ",
        "ERR unknown command 'PUBLISH', with args beginning with: '{name}' '{user}' ",
        "ERR Unknown Redis command called from script @time",
        "ERR Unknown command called from script @time",
    ]),
    (UnknownSubcommand, Status::Unsupported, &[
        "ERR Unknown PUBSUB subcommand or wrong number of arguments for 'SHARDNUMSUB'",
        "ERR Unknown subcommand or wrong number of arguments for 'SHARDNUMSUB'. Try PUBSUB HELP.",
        "ERR unknown subcommand 'SHARDNUMSUB'. Try PUBSUB HELP.",
    ]),
    (PerhapsUnknown, Status::Server, &["PROXYERR unknown command 'EXISTS'"]),
    (CommandNotFound, Status::Server, &["ERR Command 'CLIENT' not found"]),
    (Syntax, Status::Server, &["ERR syntax error"]),
    (UnknownScript, Status::Server, &["NOSCRIPT No matching script. Please use EVAL.", "NOSCRIPT No matching script."]),
    (WrongValue, Status::Server, &[
        "WRONGTYPE Operation against a key holding the wrong kind of value",
        "ERR value is not an integer or out of range",
        "ERR increment or decrement would overflow @incr",
    ]),
    (Busy, Status::Server, &["BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."]),
    (Loading, Status::Server, &["LOADING Redis is loading the dataset in memory"]),
    (OutOfMemory, Status::Server, &["OOM command not allowed when used memory > 'maxmemory'. @incr"]),
    (CannotSave, Status::Server, &["MISCONF Errors writing to the AOF file: No space left on device"]),
    (TooFewReplicas, Status::Server, &[
        "NOREPLICAS Not enough good replicas to write. @hset",
        "@user_script: 5: -NOREPLICAS Not enough good replicas to write.   @hset",
    ]),
    (ReadOnly, Status::Server, &["READONLY You can't write against a read only replica."]),
    (MasterDown, Status::Server, &["MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."]),
    (NotNowInScript, Status::Server, &[
        "@user_script: 5: -OOM command not allowed when used memory > 'maxmemory'.   @incr",
        "@user_script: 5: -READONLY You can't write against a read only replica.   @hset",
        "ERR Script attempted to execute a command while the cluster is down @hset",
    ]),
    (NoCluster, Status::Server, &["ERR This instance has cluster support disabled"]),
    (Moved, Status::Unsupported, &["MOVED 866 127.0.0.1:7001"]),
    (Ask, Status::Server, &["ASK 866 127.0.0.1:7001"]),
    (TryAgain, Status::Server, &["TRYAGAIN Multiple keys request during rehashing of slot"]),
    (KeyNotLocal, Status::Server, &[
        "@user_script: 5: Lua script attempted to access a non local key in a cluster node @hset",
        "ERR Script attempted to access a non local key in a cluster node @hset",
    ]),
    (CrossSlot, Status::Unsupported, &["CROSSSLOT Keys in request don't hash to the same slot"]),
    (SlotUnserved, Status::Server, &["CLUSTERDOWN Hash slot not served"]),
    (ClusterDown, Status::Server, &["CLUSTERDOWN The cluster is down"]),
    (NoMajority, Status::Server, &[
        "NOQUORUM 1 usable Sentinels. Not enough available Sentinels to reach the majority and authorize a failover",
    ]),
    (Other, Status::Server, &[
        "NOQUORUM 2 usable Sentinels. Not enough available Sentinels to reach the specified quorum for this master",
        "ERR User '{user}' not found",
        "ERR",
    ]),
];

/// The errors that name a command of [`NamedCommand`].
const WITH_COMMAND: [(NamedCommand, &str); 6] = [
    (Hello, "ERR unknown command `HELLO`, with args beginning with: `3`, `AUTH`, `{user}`, "),
    (Hello, "NOAUTH HELLO must be called with the client already authenticated"),
    (Ping, "NOPERM this user has no permissions to run the 'ping' command or its subcommand"),
    (Ping, "NOPERM User {user} has no permissions to run the 'ping' command"),
    (EvalSha, "NOPERM this user has no permissions to run the 'evalsha' command"),
    (EvalSha, "NOPERM User {user} has no permissions to run the 'evalsha' command"),
];

/// Returns copies of an error with different names in place of `{user}` and `{name}`. The names are
/// the string literals of `refusal.rs`, so every word that the classifier looks for is tried as a
/// name, even one that is added later. A user's name has no spaces, so it takes one word of a
/// literal at a time.
fn with_names(error: &str) -> Vec<String> {
    let code = include_str!("../refusal.rs").lines().filter(|line| !line.trim().starts_with("//"));
    let literals = Vec::from_iter(code.flat_map(|line| line.split('"').skip(1).step_by(2)));
    assert!(literals.contains(&"access") && literals.contains(&"cluster is down"));
    let mut filled = Vec::new();
    for name in literals {
        for word in name.split_whitespace() {
            for user in [word.to_owned(), format!("data-{word}"), format!("@{word}")] {
                filled.push(error.replace("{user}", &user).replace("{name}", name));
            }
        }
    }
    filled.dedup();
    filled
}

#[test]
fn an_error_has_its_reason_and_status_whatever_names_it_repeats() {
    for (reason, status, errors) in ERRORS {
        assert_eq!(reason.status(), *status, "{reason:?}");
        for error in errors.iter().flat_map(|error| with_names(error)) {
            let refusal = Refusal::new(&error);
            assert_eq!((refusal.reason, refusal.command), (*reason, None), "{error}");
        }
    }
}

#[test]
fn an_error_names_its_command_whatever_names_it_repeats() {
    for (command, error) in WITH_COMMAND {
        for error in with_names(error) {
            assert_eq!(Refusal::new(&error).command, Some(command), "{error}");
        }
    }
}

#[test]
fn a_dry_run_tells_the_missing_rule_whatever_names_it_repeats() {
    assert_eq!(Refusal::of_dry_run("OK"), None);
    for (lacks, text) in [
        (Command, "This user has no permissions to run the 'time' command"),
        (Command, "User {user} has no permissions to run the 'time' command"),
        (Name, "This user has no permissions to access the '{name}' key"),
        (Name, "User {user} has no permissions to access the '{name}' key"),
        (Name, "User {user} has no permissions to access the '{name}' channel"),
    ] {
        for text in with_names(text) {
            let refusal = Refusal::of_dry_run(&text).unwrap();
            assert_eq!((refusal.reason, refusal.command), (Forbidden(lacks), None), "{text}");
        }
    }
}

#[test]
fn a_users_name_is_not_taken_for_the_command_of_a_script() {
    for error in with_names("NOPERM User {user} has no permissions to run the 'eval' command") {
        assert_eq!(Refusal::new(&error).split_command(), (error.clone(), None));
        let named = Refusal::new(&format!("{error} @time"));
        assert_eq!(named.split_command(), (error, Some("time".to_owned())));
    }
}

#[test]
fn the_error_for_miniredis_names_the_parameter_that_it_needs() {
    assert!(Refusal::new(SUBSCRIBED).error("").message().contains("protocol=resp2"));
}

#[test]
fn arguments_control_characters_and_overlong_text_are_not_shown() {
    let shown = |error: &str| Refusal::new(error).to_string();
    for name in ["`AUTH`", "'AUTH'"] {
        let error = format!("ERR unknown command {name}, with args beginning with: 'me' 'hunter2'");
        assert_eq!(shown(&error), format!("ERR unknown command {name}"));
    }
    assert_eq!(shown("ERR a\u{1b}[2Jb\r\n"), "ERR a [2Jb");
    let long = shown(&format!("ERR {}", "é".repeat(1_000)));
    assert_eq!(long, format!("ERR {}…", "é".repeat(MAX_SHOWN)));
}
