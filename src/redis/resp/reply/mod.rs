//! Reads the reply to each command.

mod counts;

use redis::{ServerErrorKind, Value};

pub(crate) use self::counts::COUNT_LIMIT;
use super::answer::{Answer, Expect, KeyCheckPart, Members, Reply, text_of};
use super::hello::Product;
use super::login::Login;
use super::{listing, refusal, rule, script};
use crate::base::error::{Cause, Error, Status};
use crate::protocol::hold::KeyCheck;
use crate::protocol::{Called, Count, Front, Ticket};

/// Why a reply cannot be used.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// The server refused a command that has to succeed.
    Error(Error),
    /// The reply does not fit the command.
    Nonsense,
}

/// The facts about a connection that change the meaning of a reply.
pub(crate) struct Setting<'a> {
    /// The credentials while the login is in progress, so that errors that repeat them can be hidden.
    pub(crate) login: Option<&'a Login>,
    /// Whether the server is a node of a cluster.
    pub(crate) in_cluster: bool,
    pub(crate) product: Product,
}

/// Reads the reply to a command. A plain ping has two counts in two replies: `receivers` keeps the first until the
/// second comes.
pub(crate) fn read(
    expect: Expect,
    value: &Value,
    receivers: &mut u64,
    setting: &Setting<'_>,
) -> Result<Answer, Refusal> {
    if let Value::ServerError(error) = value {
        return read_error(expect, error, setting);
    }
    let members = || members_of(value).ok_or(Refusal::Nonsense);
    // If the count is impossible, use the receivers of the `PUBLISH` before it, although they include pattern subscribers.
    let beside = || members().map(|members| counts::exact(members).unwrap_or(*receivers));
    let known = |count: Option<u64>| count.map_or(Count::Unknown, Count::Exact);
    Ok(match expect {
        Expect::Members(Members::AtJoin) => {
            let counts = counts(value).ok_or(Refusal::Nonsense)?;
            let [members, readers, line] = counts[..] else { return Err(Refusal::Nonsense) };
            let writers = counts::estimate_writers(members, readers);
            Answer::Joined { members, writers, line: counts::estimate(line) }
        }
        Expect::Ticket => {
            // The counter is useless if another client has set it to a strange value. Without tickets, all waiters stay
            // on the lock channel.
            let number = integer(value).filter(|number| (1..Ticket::LIMIT).contains(number));
            Answer::Ticket(number.map(Ticket))
        }
        Expect::Called => Answer::Called(front(value)),
        Expect::Counts => Answer::Counts(counts(value).ok_or(Refusal::Nonsense)?),
        Expect::Turn => Answer::Turn(members()?),
        Expect::InLine(number) => Answer::InLine(number, beside()?),
        Expect::Members(Members::Now) => Answer::Counted(members()?),
        Expect::Members(Members::BesidePing(number)) => {
            let (receivers, members) = (*receivers, beside()?);
            Answer::Pinged(number, Count::Beside { receivers, members })
        }
        Expect::ExactMembers(number) | Expect::ExactWriters(number)
            if !setting.product.counts_atomically() =>
        {
            Answer::NotAtomic(number)
        }
        Expect::ExactMembers(number) => Answer::Pinged(number, known(counts::exact(members()?))),
        Expect::Writers(Members::AtJoin) => {
            let (members, readers) = members_and_readers(value)?;
            let members = writers_at_most(members, readers, setting.product);
            Answer::Joined { members, writers: members.saturating_sub(1), line: 0 }
        }
        Expect::Writers(_) => {
            let (members, readers) = members_and_readers(value)?;
            counted_writers(members, readers, setting.product)
        }
        Expect::ExactWriters(number) => {
            let counts = counts(value).ok_or(Refusal::Nonsense)?;
            let [members, readers, waiting] = counts[..] else { return Err(Refusal::Nonsense) };
            let count = known(counts::without_other_readers(members, readers));
            Answer::PingedWriters {
                number,
                count,
                other_readers: counts::estimate_other_readers(waiting),
            }
        }
        Expect::Receivers(_) => {
            *receivers = integer(value).ok_or(Refusal::Nonsense)?;
            Answer::Nothing
        }
        Expect::Clients | Expect::ClientsById => {
            Answer::Clients(Ok(text_of(value).ok_or(Refusal::Nonsense)?))
        }
        Expect::Killed => Answer::Killed(Ok(integer(value).ok_or(Refusal::Nonsense)?)),
        Expect::Left(_) | Expect::AfterLeave { confirm: true } => Answer::Left,
        Expect::Token if matches!(value, Value::Int(..1)) => {
            return Err(no_counter("its next value is below 1"));
        }
        Expect::Token => Answer::Token(integer(value).ok_or(Refusal::Nonsense)?),
        Expect::TimedToken => Answer::Token(
            text_of(value).and_then(|text| text.parse().ok()).ok_or(Refusal::Nonsense)?,
        ),
        Expect::Unreserved(id) => Answer::Unreserved(id, Ok(())),
        Expect::KeysChecked(_) => {
            let keys = integer(value).ok_or(Refusal::Nonsense)?;
            Answer::KeysChecked(Ok(if keys > 0 { KeyCheck::Taken } else { KeyCheck::Clear }))
        }
        Expect::Entries => Answer::Entries(Ok(listing::entries(value))),
        Expect::Period(hold) => Answer::Period { hold, is_stored: true },
        Expect::Alive => Answer::Alive,
        Expect::Noted => Answer::Noted { is_old: *value == Value::Int(1) },
        Expect::Question | Expect::Offers => Answer::Reply(Reply::of(value)),
        Expect::Followed => Answer::Followed(followed(value).ok_or(Refusal::Nonsense)?),
        // Redis answers `HELLO` with a map. Other kinds of servers, such as mail servers, may say "+OK".
        Expect::Hello if !matches!(value, Value::Map(_)) => return Err(Refusal::Nonsense),
        Expect::Hello
        | Expect::Login
        | Expect::LoginAgain
        | Expect::Role(_)
        | Expect::ClusterInfo
        | Expect::Touched
        | Expect::Claimed { .. }
        | Expect::MemoryPolicy
        | Expect::PongElsewhere
        | Expect::ConnectionCheck
        | Expect::BestEffort
        | Expect::EchoTest
        | Expect::Named
        | Expect::Sentinels
        | Expect::NodeId
        | Expect::ClientId
        | Expect::Publish
        | Expect::Pong
        | Expect::NoteRemoved
        | Expect::MasterCheck
        | Expect::Subscribed(_)
        | Expect::Dropped(_)
        | Expect::AfterLeave { .. } => Answer::Nothing,
    })
}

/// Whether the reply to the handshake shows that the server speaks only RESP2. It may be older than RESP3, or refuse
/// `HELLO` in general or to this user.
pub(crate) fn knows_resp2_only(value: &Value) -> bool {
    let Value::ServerError(error) = value else {
        return false;
    };
    match (error.kind(), error.code()) {
        (_, "NOPROTO") => true,
        // Without a login, Valkey 9 does not say that it does not know a command. Servers that know this one name it.
        (_, "NOAUTH") => !refusal::details(error).contains("HELLO"),
        (Some(ServerErrorKind::NoPerm), _) => true,
        _ => refusal::is_unknown(refusal::details(error)),
    }
}

/// Whether the reply that came in place of that to `AUTH` is really the reply to the `HELLO` after it. Redis can drop its refusal
/// of `AUTH`.
pub(crate) fn is_to_hello(value: &Value) -> bool {
    let Value::ServerError(error) = value else {
        return matches!(value, Value::Map(_) | Value::Array(_));
    };
    let words = refusal::details(error);
    refusal::is_unknown(words) && refusal::says(&words.to_ascii_lowercase(), "hello")
}

fn read_error(
    expect: Expect,
    error: &redis::ServerError,
    setting: &Setting<'_>,
) -> Result<Answer, Refusal> {
    let (code, words) = (error.code(), refusal::details(error));
    let status = refusal::status_of(code, words);
    match expect {
        Expect::BestEffort
        | Expect::EchoTest
        | Expect::MemoryPolicy
        | Expect::PongElsewhere
        | Expect::Role(_)
        | Expect::ClusterInfo
        | Expect::NodeId
        | Expect::ClientId
        | Expect::Named
        | Expect::Sentinels
        | Expect::Touched => Ok(Answer::Nothing),
        // The server refuses only the `PING`: to this user, or because it cannot save its data. That is an answer too.
        Expect::AfterLeave { confirm } if code == "MISCONF" || refusal::says(words, "'ping'") => {
            Ok(if confirm { Answer::Left } else { Answer::Nothing })
        }
        // Without tickets, all waiters stay on the lock channel.
        Expect::Ticket => Ok(Answer::Ticket(None)),
        // The server refuses for now. A timer calls again.
        Expect::Called if matches!(code, "BUSY" | "LOADING" | "TRYAGAIN") => {
            Ok(Answer::Called(Some(counts::UNKNOWN_FRONT)))
        }
        Expect::Called => Ok(Answer::Called(None)),
        Expect::Question | Expect::Offers => {
            let (code, words) = (code.to_owned(), refusal::clean(words));
            Ok(Answer::Reply(Reply::Refused { code, words }))
        }
        Expect::Noted => Ok(Answer::Noted { is_old: false }),
        Expect::Period(hold) => Ok(Answer::Period { hold, is_stored: false }),
        Expect::LoginAgain | Expect::NoteRemoved => Ok(Answer::Nothing),
        Expect::Publish | Expect::Pong if code == "BUSY" => Ok(Answer::Nothing),
        // A refusal is an answer too. A server refuses pings if it cannot save its data, for example.
        Expect::Alive if !matches!(code, "LOADING" | "MASTERDOWN") => Ok(Answer::Alive),
        Expect::MasterCheck if refusal::is_the_masters(code) => Ok(Answer::Nothing),
        Expect::ExactMembers(number) | Expect::ExactWriters(number) => {
            Ok(Answer::ExactRefused(number, refusal::shown(error)))
        }
        Expect::ClientsById if code == "ERR" => Ok(Answer::NoListById),
        Expect::Clients | Expect::ClientsById => Ok(Answer::Clients(Err(refusal::shown(error)))),
        Expect::Killed => Ok(Answer::Killed(Err(refusal::shown(error)))),
        Expect::ConnectionCheck if status != Status::Auth && !refusal::is_full(words) => {
            Ok(Answer::Nothing)
        }
        Expect::Hello | Expect::Login | Expect::ConnectionCheck => {
            Err(Refusal::Error(login_failure(expect, status, error, setting.login)))
        }
        Expect::Token | Expect::TimedToken if is_no_counter(code, words) => {
            Err(no_counter(&refusal::shown(error)))
        }
        Expect::TimedToken => {
            let key = rule::in_topology(rule::KEY, setting.in_cluster);
            Err(Refusal::Error(script::failure(
                "the fencing token",
                error,
                key,
                setting.in_cluster,
            )))
        }
        Expect::Unreserved(id) => Ok(Answer::Unreserved(id, Err(refusal::shown(error)))),
        // The URL names one node of a cluster, whose channels work while the cluster is down. So only the key check fails, and
        // the connection stays.
        Expect::KeysChecked(KeyCheckPart::First | KeyCheckPart::Second)
            if code == "CLUSTERDOWN" =>
        {
            Ok(Answer::KeysChecked(Err(Box::new(failure(expect, status, error, false)))))
        }
        // The lock's slot has just moved to another node. Report an error that a retry can mend.
        Expect::KeysChecked(_) if code == "MOVED" && setting.in_cluster => Ok(Answer::KeysChecked(
            Err(Box::new(Error::new(Status::Server, refusal::shown(error)))),
        )),
        Expect::KeysChecked(_) if refusal::is_forbidden(error) => {
            Ok(Answer::KeysChecked(Ok(KeyCheck::Forbidden)))
        }
        Expect::Entries if refusal::is_forbidden(error) => Ok(Answer::Entries(Ok(Vec::new()))),
        // While a slot moves, `TRYAGAIN` means that this node has only some of the keys. So at least one exists.
        Expect::KeysChecked(_) if code == "TRYAGAIN" => {
            Ok(Answer::KeysChecked(Ok(KeyCheck::Taken)))
        }
        // The server cannot tell now: the keys may be at the slot's next node, or in the data that is being loaded.
        Expect::KeysChecked(_) | Expect::Entries if matches!(code, "ASK" | "LOADING") => {
            let why = Box::new(failure(expect, status, error, setting.in_cluster));
            Ok(if expect != Expect::Entries {
                Answer::KeysChecked(Err(why))
            } else {
                Answer::Entries(Err(why))
            })
        }
        _ => Err(Refusal::Error(failure(expect, status, error, setting.in_cluster))),
    }
}

/// The error for a command that has to succeed.
pub(crate) fn failure(
    expect: Expect,
    status: Status,
    error: &redis::ServerError,
    in_cluster: bool,
) -> Error {
    let mut text = format!("the server says: {}", refusal::shown(error));
    let words = refusal::details(error);
    if matches!(expect, Expect::Subscribed(_)) && in_cluster && refusal::is_unknown(words) {
        text.push_str("; it has no sharded channels, which Redis 7.0 and newer have");
    } else if error.code() == "MOVED" {
        text.push_str("; it is a cluster node: use redis-cluster://");
    } else if status == Status::Denied {
        text.push_str(&missing_rule(expect, words, in_cluster));
    }
    Error::new(status, text).caused_by(cause_of(words))
}

fn cause_of(words: &str) -> Option<Cause> {
    if refusal::is_full(words) {
        Some(Cause::TooManyClients)
    } else if refusal::is_unknown(words) {
        Some(Cause::UnknownCommand)
    } else {
        rule::is_about_names(words).then_some(Cause::ForbiddenName)
    }
}

/// Whether `INCR` failed because of the key's value.
fn is_no_counter(code: &str, words: &str) -> bool {
    code == "WRONGTYPE"
        || code == "ERR" && ["not an integer", "overflow"].iter().any(|part| words.contains(part))
}

/// Names the missing ACL rule, as the end of an error message.
fn missing_rule(expect: Expect, words: &str, in_cluster: bool) -> String {
    let rule = rule::missing(expect, words, in_cluster);
    rule.map(|rule| format!(" (missing rule: {rule})")).unwrap_or_default()
}

fn login_failure(
    expect: Expect,
    status: Status,
    error: &redis::ServerError,
    login: Option<&Login>,
) -> Error {
    let words = refusal::details(error);
    let mut text = match status {
        Status::Auth => "the server does not accept the user or the password",
        Status::Denied if error.code() == "NOPERM" => {
            "the server denies this user the login commands"
        }
        Status::Denied => "the server refuses connections from this host",
        Status::Invalid => "the server does not have the database",
        Status::Unsupported if expect == Expect::Hello => {
            "the server does not support RESP3; Redis 6 and newer do"
        }
        Status::Unsupported => "the server does not know a login command",
        _ if refusal::is_full(words) => "the server has no room for another client",
        _ => "the server refuses the login",
    }
    .to_owned();
    text.push_str(": ");
    text.push_str(&refusal::shown_at_login(error, login));
    let password = login.and_then(|login| login.password.as_deref()).unwrap_or_default();
    if status == Status::Auth && password.trim() != password {
        text.push_str(
            " (the password begins or ends with white space, which counts as part of it)",
        );
    }
    if status == Status::Denied {
        text.push_str(&missing_rule(expect, words, false));
    }
    Error::new(status, text).caused_by(cause_of(words))
}

/// The counts in the reply to `PUBSUB NUMSUB`.
fn counts(value: &Value) -> Option<Vec<u64>> {
    match value {
        Value::Array(items) => items.chunks(2).map(|pair| integer(pair.get(1)?)).collect(),
        Value::Map(pairs) => pairs.iter().map(|(_, count)| integer(count)).collect(),
        _ => None,
    }
}

/// What a call to the line has found. `None` if the reply is not that of the script.
fn front(value: &Value) -> Option<Front> {
    let Value::Array(items) = value else { return None };
    let numbers: Vec<_> = items.iter().map(integer).collect::<Option<_>>()?;
    let (&[length, seated, members], tickets) = numbers.split_first_chunk()?;
    let called = tickets.first_chunk().map(|tickets| tickets.map(Ticket));
    let called = called.map(|[head, first, last]| Called { head, first, last });
    Some(counts::estimate_front([length, seated, members], called))
}

fn members_and_readers(value: &Value) -> Result<(u64, u64), Refusal> {
    match counts(value).as_deref() {
        Some(&[members, readers]) => Ok((members, readers)),
        _ => Err(Refusal::Nonsense),
    }
}

/// An upper limit for the number of members without the readers, but with the one that asks.
fn writers_at_most(members: u64, readers: u64, product: Product) -> u64 {
    let writers = counts::without_other_readers(members, readers);
    writers.filter(|_| product.counts_atomically()).unwrap_or(members)
}

/// The answer to a reader's count of the lock channel and of the readers.
pub(crate) fn counted_writers(members: u64, readers: u64, product: Product) -> Answer {
    Answer::CountedWriters(writers_at_most(members, readers, product))
}

/// Whether each channel has subscribers, from the reply to `PUBSUB NUMSUB`.
fn followed(value: &Value) -> Option<Vec<bool>> {
    let counts = counts(value)?;
    Some(counts.into_iter().map(|count| count > 0).collect())
}

/// The count in the reply to `PUBSUB NUMSUB` for one channel.
pub(crate) fn members_of(value: &Value) -> Option<u64> {
    match counts(value)?[..] {
        [count] => Some(count),
        _ => None,
    }
}

fn no_counter(why: &str) -> Refusal {
    let text = format!("the key of the fencing counter cannot be used as a counter: {why}");
    Refusal::Error(Error::new(Status::Fence, text))
}

fn integer(value: &Value) -> Option<u64> {
    match value {
        Value::Int(number) => u64::try_from(*number).ok(),
        _ => None,
    }
}
