//! Asks a server for its kind, its settings, and the rights of the user.

use std::time::Instant;

use super::rights::{IN_CLUSTER, Permission, RIGHTS, Right};
use super::seen::{Map, Reading, ServerInfo, number};
use crate::base::error::{Cause, Result, Status};
use crate::base::random::unique_id;
use crate::protocol::Names;
use crate::redis::resp::{Answer, Commands, Frame, Reason, Reply, rule};
use crate::redis::server::BlockingConnection;

const ROUND_TRIPS: usize = 15;
const SECTIONS: [&str; 4] = ["server", "replication", "clients", "stats"];
pub(super) const SETTINGS: [&str; 12] = [
    "client-output-buffer-limit",
    "maxmemory-clients",
    "tcp-keepalive",
    "busy-reply-threshold",
    "lua-time-limit",
    "maxclients",
    "maxmemory",
    "maxmemory-policy",
    "min-replicas-to-write",
    "timeout",
    "cluster-node-timeout",
    "cluster-require-full-coverage",
];
/// A client id that no connection has, so that `CLIENT KILL` can be tried without harm.
const NO_CLIENT: &str = "9223372036854775807";
/// A script that declares that it writes nothing. Unlike a plain script, it is answered during
/// `CLIENT PAUSE WRITE`. Not every server knows the declaration.
const READING_SCRIPT: &str = "#!lua flags=no-writes\nreturn 1";

/// Asks one server everything that the doctor judges.
///
/// # Errors
/// The connection is lost, or the server does not answer.
pub(crate) fn ask(
    connection: &mut BlockingConnection,
    user: &str,
    names: &Names,
) -> Result<ServerInfo> {
    let mut seen = ServerInfo::new(hello(connection)?, info(connection)?, config(connection)?);
    seen.memory = memory(connection)?;
    seen.is_keydb = is_keydb(connection)?;
    for _ in 0..ROUND_TRIPS {
        let asked = Instant::now();
        // A refused `PING` measures the round trip just as well, so the reply is not checked.
        question(connection, &["PING"])?;
        seen.trips.push(asked.elapsed());
    }
    seen.is_loading = is_loading(connection)?;
    if !connection.server().is_node() && seen.hello.get("mode").is_none_or(|mode| mode == "cluster")
    {
        seen.is_only_node = is_only_node(connection)?;
    }
    if !names.is_routed() && seen.hello.get("mode").is_some_and(|mode| mode == "standalone") {
        seen.may_hide_shards = refuses_two_slots(connection)?;
    }
    seen.role_needs = role_needs(connection)?;
    seen.no_writes = no_writes(connection, names)?;
    seen.rights = rights(connection, user, names, has_users(&seen.info))?;
    Ok(seen)
}

/// A loading server refuses `PING`. If the user may not send that command, `INFO` can still tell.
fn is_loading(connection: &mut BlockingConnection) -> Result<bool> {
    Ok(match question(connection, &["PING"])?.reason() {
        None => false,
        Some(Reason::Loading) => true,
        Some(_) => match question(connection, &["INFO", "persistence"])? {
            Reply::Text(text) => text.lines().any(|line| line == "loading:1"),
            _ => false,
        },
    })
}

/// Tries a script with keys in the first and the last hash slot. The documented ACL rule allows
/// both.
fn refuses_two_slots(connection: &mut BlockingConnection) -> Result<bool> {
    let [first, last] = [0, 16_383].map(|slot| Names::master_key(Some(slot)));
    let reply = question(connection, &["EVAL", READING_SCRIPT, "2", &first, &last])?;
    Ok(reply.reason() == Some(Reason::CrossSlot))
}

fn is_only_node(connection: &mut BlockingConnection) -> Result<bool> {
    let info = info_fields(&question(connection, &["CLUSTER", "INFO"])?.text().unwrap_or_default());
    // Trust `cluster_size` only if the cluster is up. Just after its start, a node reports 1
    // because it has not counted the masters yet.
    let is_up = info.get("cluster_state").is_some_and(|state| state == "ok");
    Ok(connection.server().access.cluster_node.is_pinned()
        || is_up && number(&info, "cluster_size") == Some(1))
}

/// Asks for the server's role with the commands that a member uses. If they are refused, returns
/// the ACL rule that is missing.
fn role_needs(connection: &mut BlockingConnection) -> Result<Option<&'static str>> {
    let is_resp2 = connection.server().version().is_resp2();
    let Some(reason) = say_hello(connection)?.reason() else { return Ok(None) };
    if is_resp2 && matches!(question(connection, &["ROLE"])?, Reply::Items(_)) {
        return Ok(None);
    }
    Ok(Some(if matches!(reason, Reason::Forbidden(_)) { rule::HELLO } else { rule::ROLE }))
}

/// Returns the server's message if it refuses all writes, because it is full or cannot save. The
/// test write is queued in a transaction and then discarded, so it changes nothing.
fn no_writes(connection: &mut BlockingConnection, names: &Names) -> Result<Option<String>> {
    // Without `DISCARD` the transaction would never end, and the server would only queue the
    // doctor's further commands. Without `MULTI`, `INCR` would really change the counter.
    if question(connection, &["DISCARD"])?.reason().is_some_and(Reason::is_final)
        || question(connection, &["MULTI"])?.reason().is_some()
    {
        return Ok(None);
    }
    let answer = question(connection, &["INCR", &names.fence_key().to_string()])?;
    // A full Redis 5 refuses `DISCARD` too. `EXEC` then ends the transaction, which is empty
    // because `INCR` was refused.
    if question(connection, &["DISCARD"])?.reason().is_some() && answer.reason().is_some() {
        question(connection, &["EXEC"])?;
    }
    Ok(match answer {
        Reply::Refused(refusal)
            if matches!(refusal.reason, Reason::CannotSave | Reason::OutOfMemory) =>
        {
            Some(refusal.to_string())
        }
        _ => None,
    })
}

fn question(connection: &mut BlockingConnection, words: &[&str]) -> Result<Reply> {
    Ok(questions(connection, [words])?.remove(0))
}

/// Sends several commands in one round trip, and returns their answers.
pub(super) fn questions<'a>(
    connection: &mut BlockingConnection,
    all: impl IntoIterator<Item = &'a [&'a str]>,
) -> Result<Vec<Reply>> {
    let mut commands = Commands::default();
    let count = all.into_iter().map(|words| commands.question(words)).count();
    connection.send(commands);
    (0..count).map(|_| connection.answer()).collect()
}

fn protocol(connection: &BlockingConnection) -> &'static str {
    if connection.server().version().is_resp2() { "2" } else { "3" }
}

/// Sends `HELLO` again, because the login does not keep its answer. It names the protocol in use,
/// so the connection does not change.
fn say_hello(connection: &mut BlockingConnection) -> Result<Reply> {
    question(connection, &["HELLO", protocol(connection)])
}

fn hello(connection: &mut BlockingConnection) -> Result<Map> {
    let mut hello = map(say_hello(connection)?);
    // A server that does not know `HELLO` speaks RESP2.
    hello.entry("proto".to_owned()).or_insert_with(|| protocol(connection).to_owned());
    Ok(hello)
}

fn map(reply: Reply) -> Map {
    let pair = |(key, value): (Reply, Reply)| Some((key.text()?, value.text()?));
    reply.pairs().into_iter().filter_map(pair).collect()
}

fn info(connection: &mut BlockingConnection) -> Result<Reading> {
    let sections = SECTIONS.map(|section| ["INFO", section]);
    let mut all = Map::new();
    for reply in questions(connection, sections.iter().map(|words| &words[..]))? {
        match reply {
            Reply::Text(text) => all.extend(info_fields(&text)),
            Reply::Refused(refusal) => return Ok(Err(refusal.to_string())),
            _ => return Ok(Err("the answer has no text".to_owned())),
        }
    }
    Ok(Ok(all))
}

/// Reads `INFO memory`; empty if the server refuses it. This is separate from the other sections,
/// so that such a refusal does not hide them.
pub(super) fn memory(connection: &mut BlockingConnection) -> Result<Map> {
    Ok(info_fields(&question(connection, &["INFO", "memory"])?.text().unwrap_or_default()))
}

/// KeyDB calls itself Redis in every field. Only a section of `INFO` has its name.
fn is_keydb(connection: &mut BlockingConnection) -> Result<bool> {
    let section = question(connection, &["INFO", "keydb"])?.text().unwrap_or_default();
    Ok(section.lines().any(|line| line == "# KeyDB"))
}

pub(super) fn info_fields(text: &str) -> Map {
    let field = |line: &str| {
        let (key, value) = line.trim_end().split_once(':')?;
        Some((key.to_owned(), value.to_owned()))
    };
    text.lines().filter_map(field).collect()
}

pub(super) fn config(connection: &mut BlockingConnection) -> Result<Reading> {
    let settings = SETTINGS.map(|setting| ["CONFIG", "GET", setting]);
    let mut all = Map::new();
    for reply in questions(connection, settings.iter().map(|words| &words[..]))? {
        match reply {
            // A setting that the server does not know gives an empty reply. A refusal is about
            // `CONFIG GET` itself, so no setting can be read.
            Reply::Refused(refusal) => return Ok(Err(refusal.to_string())),
            reply => all.extend(map(reply)),
        }
    }
    Ok(Ok(all))
}

// --- Rights ---------------------------------------------------------------------------------------

/// Whether the server has users with different rights. Redis 5 and older do not.
fn has_users(info: &Reading) -> bool {
    let version = info.as_ref().ok().and_then(|info| info.get("redis_version"));
    let major = version.and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    major.is_none_or(|major| major >= 6)
}

/// The commands that test the rights, with the names that a member of this lock uses.
struct TestCommands<'a> {
    has_users: bool,
    names: &'a Names,
    response: String,
    fence: String,
    tickets: String,
}

impl TestCommands<'_> {
    /// The command as a member sends it, for `ACL DRYRUN`.
    fn real(&self, right: Right) -> Vec<&str> {
        let (channel, response) = (self.names.channel(), self.response.as_str());
        let in_cluster = self.names.slot().is_some();
        let dialect = |plain, sharded| if in_cluster { sharded } else { plain };
        match right {
            Right::Subscribe => {
                let subscribe = dialect("SUBSCRIBE", "SSUBSCRIBE");
                vec![subscribe, channel, self.names.events(), response]
            }
            Right::Count => vec!["PUBSUB", dialect("NUMSUB", "SHARDNUMSUB"), channel],
            Right::Name => vec!["CLIENT", "SETNAME", "portalock"],
            Right::Publish => vec![dialect("PUBLISH", "SPUBLISH"), channel, ""],
            Right::Unsubscribe => vec![dialect("UNSUBSCRIBE", "SUNSUBSCRIBE"), channel],
            Right::List => vec!["CLIENT", "LIST", "TYPE", "pubsub"],
            Right::Kill => vec!["CLIENT", "KILL", "ID", NO_CLIENT, "TYPE", "pubsub"],
            Right::Script => self.script("return 1"),
            Right::Token => vec!["INCR", &self.fence],
            Right::Time => vec!["TIME"],
            Right::ReadToken => vec!["GET", &self.fence],
            Right::WriteToken => vec!["SET", &self.fence, "1"],
            Right::Line => vec!["EXPIRE", &self.tickets, "86400"],
            Right::Guard => vec!["PERSIST", &self.fence],
            Right::Slots => vec!["CLUSTER", "SLOTS"],
            Right::State => vec!["CLUSTER", "INFO"],
        }
    }

    fn script(&self, text: &'static str) -> Vec<&str> {
        if self.names.is_routed() {
            vec!["EVAL", text, "1", &self.tickets]
        } else {
            vec!["EVAL", text, "0"]
        }
    }

    /// A form of the command that changes nothing and disturbs no client, so that it can really be
    /// sent.
    fn harmless(&self, right: Right) -> Option<Vec<&str>> {
        match right {
            // A server without users refuses `INCR` only if it was renamed. `INCR` without a key
            // shows that, and changes nothing.
            Right::Token if !self.has_users => Some(vec!["INCR"]),
            // These cannot be sent safely. `INCR` would change the fencing counter, and a
            // subscription to the lock channel would make the doctor a member that does not answer.
            Right::Subscribe | Right::Unsubscribe | Right::Token => None,
            Right::Name => Some(vec!["CLIENT", "SETNAME", ""]),
            Right::Publish => {
                let [publish, ..] = self.real(right)[..] else { return None };
                Some(vec![publish, &self.response, ""])
            }
            Right::List => Some(vec!["CLIENT", "LIST", "ID", NO_CLIENT]),
            // Leave out `TYPE pubsub`. Kvrocks ends each connection that matches any one filter, so
            // it would end every subscriber.
            Right::Kill => Some(vec!["CLIENT", "KILL", "ID", NO_CLIENT]),
            // The server checks the permission first, and then refuses `later`, which is no number.
            Right::Line => Some(vec!["EXPIRE", &self.tickets, "later"]),
            // The same goes for the option `wrong`.
            Right::WriteToken => Some(vec!["SET", &self.fence, "", "wrong"]),
            right => Some(self.real(right)),
        }
    }
}

fn rights(
    connection: &mut BlockingConnection,
    user: &str,
    names: &Names,
    has_users: bool,
) -> Result<Vec<(Right, Permission)>> {
    let response = names.token_channel(unique_id()).to_string();
    let (fence, tickets) = (names.fence_key().to_string(), names.ticket_key().to_string());
    let words = TestCommands { has_users, names, response, fence, tickets };
    let in_cluster = names.slot().is_some();
    let besides = in_cluster.then_some(IN_CLUSTER).into_iter().flatten();
    let mut found = Vec::new();
    for right in RIGHTS.into_iter().chain(besides) {
        found.push((right, dry_run(connection, user, &words.real(right))?));
    }
    for (right, standing) in &mut found {
        let Some(harmless) = words.harmless(*right) else { continue };
        match (*right, &*standing) {
            // A server can allow `EVAL` and still have its scripts turned off, so run one even
            // after a dry run.
            (Right::Script, Permission::Given) if runs_reading_script(connection, &words)? => {}
            (Right::Script, Permission::Given | Permission::Unknown) => {
                *standing = Permission::of_script(&question(connection, &harmless)?);
            }
            // Where `ACL DRYRUN` gave no answer, test the right by really sending a harmless form
            // of its command.
            (_, Permission::Unknown) => {
                *standing = Permission::of(&question(connection, &harmless)?)
            }
            _ => {}
        }
    }
    try_reaping(connection, names, &mut found)?;
    // Try a real subscription only outside a cluster. Most nodes would refuse it because the
    // channel is in another node's slot, and a refusal ends the connection.
    if !in_cluster && found.contains(&(Right::Subscribe, Permission::Unknown)) {
        subscribe(connection, &words.response, &mut found)?;
    }
    Ok(found)
}

/// A refusal proves nothing, because the server may not know the script's declaration.
fn runs_reading_script(connection: &mut BlockingConnection, words: &TestCommands) -> Result<bool> {
    let reply = question(connection, &words.script(READING_SCRIPT))?;
    Ok(matches!(reply, Reply::Number(1)))
}

/// Sends `CLIENT LIST` and `CLIENT KILL` exactly as a waiter does to reap silent members. A server
/// can allow a command and still refuse its arguments: Kvrocks allows `CLIENT LIST`, but not with
/// `TYPE`.
///
/// Like a waiter, this sends `CLIENT KILL` only if the list has worked. On Kvrocks,
/// `CLIENT KILL ID … TYPE pubsub` would end every subscriber, whatever the id.
fn try_reaping(
    connection: &mut BlockingConnection,
    names: &Names,
    found: &mut [(Right, Permission)],
) -> Result<()> {
    for right in [Right::List, Right::Kill] {
        let Some((_, standing @ Permission::Given)) =
            found.iter_mut().find(|(each, _)| *each == right)
        else {
            break;
        };
        let mut commands = connection.commands(names)?;
        if right == Right::List {
            commands.list_clients();
        } else {
            commands.kill(i64::MAX.unsigned_abs());
        }
        connection.send(commands);
        let refusal = loop {
            match connection.next()?.ok_or_else(|| connection.silence())? {
                Frame::Answer(Answer::Clients(list)) => break list.err(),
                Frame::Answer(Answer::Killed(count)) => break count.err(),
                _ => {}
            }
        };
        if let Some(words) = refusal {
            *standing = Permission::Refused(words);
            break;
        }
    }
    Ok(())
}

fn dry_run(
    connection: &mut BlockingConnection,
    user: &str,
    command: &[&str],
) -> Result<Permission> {
    let words: Vec<_> = ["ACL", "DRYRUN", user].iter().chain(command).copied().collect();
    Ok(match question(connection, &words)? {
        // The server has refused `ACL DRYRUN` itself, so it is unknown whether the user may run
        // `command`.
        Reply::Refused(refusal) if refusal.reason != Reason::CommandNotFound => Permission::Unknown,
        reply => Permission::of(&reply),
    })
}

/// Tries to subscribe and to unsubscribe. This has to come last, because a refusal ends the
/// connection.
fn subscribe(
    connection: &mut BlockingConnection,
    channel: &str,
    found: &mut [(Right, Permission)],
) -> Result<()> {
    let mut stand = |right, standing| {
        if let Some((_, known)) = found.iter_mut().find(|(each, _)| *each == right) {
            *known = standing;
        }
    };
    for (right, unsubscribe) in [(Right::Subscribe, false), (Right::Unsubscribe, true)] {
        let mut commands = Commands::default();
        if unsubscribe {
            commands.drop_response(channel.into());
        } else {
            commands.open_response(channel.into());
        }
        connection.send(commands);
        match connection.next() {
            Ok(Some(_)) => stand(right, Permission::Given),
            Ok(None) => return Err(connection.silence()),
            Err(error)
                if matches!(
                    error.status(),
                    Status::Denied | Status::Server | Status::Unsupported
                ) =>
            {
                let permission = match (error.status(), error.cause()) {
                    (Status::Denied, Some(Cause::ForbiddenName)) => Permission::NoName,
                    (Status::Denied, _) => Permission::NoCommand,
                    (_, Some(Cause::UnknownCommand)) => Permission::Missing,
                    // The server checks permissions first, so any other error shows that the
                    // command is allowed.
                    _ => Permission::Given,
                };
                stand(right, permission);
                return Ok(());
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
