//! Reads the reply to each command.

mod counts;

use redis::Value;

pub(crate) use self::counts::COUNT_LIMIT;
use super::answer::{Answer, Expect, KeyCheckPart, Members, Reply, text_of};
use super::hello::Product;
use super::login::Login;
use super::refusal::{NamedCommand, Reason, Refusal};
use super::{failure, listing, rule};
use crate::base::error::{Error, Status};
use crate::protocol::hold::KeyCheck;
use crate::protocol::{Called, Count, Front, Ticket};

/// Why a reply cannot be used.
#[derive(Debug)]
pub(crate) enum BadReply {
    /// The server refused a command that has to succeed.
    Refused(Error),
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
    refusal: Option<&Refusal>,
    receivers: &mut u64,
    setting: &Setting<'_>,
) -> Result<Answer, BadReply> {
    if let Some(refusal) = refusal {
        return read_error(expect, refusal, setting);
    }
    let members = || members_of(value).ok_or(BadReply::Nonsense);
    // If the count is impossible, use the receivers of the `PUBLISH` before it, although they include pattern subscribers.
    let beside = || members().map(|members| counts::exact(members).unwrap_or(*receivers));
    let known = |count: Option<u64>| count.map_or(Count::Unknown, Count::Exact);
    Ok(match expect {
        Expect::Members(Members::AtJoin) => {
            let counts = counts(value).ok_or(BadReply::Nonsense)?;
            let [members, readers, line] = counts[..] else { return Err(BadReply::Nonsense) };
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
        Expect::Counts => Answer::Counts(counts(value).ok_or(BadReply::Nonsense)?),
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
            let counts = counts(value).ok_or(BadReply::Nonsense)?;
            let [members, readers, waiting] = counts[..] else { return Err(BadReply::Nonsense) };
            let count = known(counts::without_other_readers(members, readers));
            Answer::PingedWriters {
                number,
                count,
                other_readers: counts::estimate_other_readers(waiting),
            }
        }
        Expect::Receivers(_) => {
            *receivers = integer(value).ok_or(BadReply::Nonsense)?;
            Answer::Nothing
        }
        Expect::Clients | Expect::ClientsById => {
            Answer::Clients(Ok(text_of(value).ok_or(BadReply::Nonsense)?))
        }
        Expect::Killed => Answer::Killed(Ok(integer(value).ok_or(BadReply::Nonsense)?)),
        Expect::Left(_) | Expect::AfterLeave { confirm: true } => Answer::Left,
        Expect::Token if matches!(value, Value::Int(..1)) => {
            return Err(BadReply::Refused(failure::of_counter(&"its next value is below 1")));
        }
        Expect::Token => Answer::Token(integer(value).ok_or(BadReply::Nonsense)?),
        Expect::TimedToken => Answer::Token(
            text_of(value).and_then(|text| text.parse().ok()).ok_or(BadReply::Nonsense)?,
        ),
        Expect::Unreserved(id) => Answer::Unreserved(id, Ok(())),
        Expect::KeysChecked(_) => {
            let keys = integer(value).ok_or(BadReply::Nonsense)?;
            Answer::KeysChecked(Ok(if keys > 0 { KeyCheck::Taken } else { KeyCheck::Clear }))
        }
        Expect::Entries => Answer::Entries(Ok(listing::entries(value))),
        Expect::Period(hold) => Answer::Period { hold, is_stored: true },
        Expect::Alive => Answer::Alive,
        Expect::Noted => Answer::Noted { is_old: *value == Value::Int(1) },
        Expect::Question | Expect::Offers => Answer::Reply(Reply::of(value)),
        Expect::Followed => Answer::Followed(followed(value).ok_or(BadReply::Nonsense)?),
        // Redis answers `HELLO` with a map. Other kinds of servers, such as mail servers, may say "+OK".
        Expect::Hello if !matches!(value, Value::Map(_)) => return Err(BadReply::Nonsense),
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

/// Whether the reply that came in place of that to `AUTH` is really the reply to the `HELLO` after it. Redis can drop its refusal
/// of `AUTH`.
pub(crate) fn is_to_hello(value: &Value, refusal: Option<&Refusal>) -> bool {
    match refusal {
        Some(refusal) => {
            refusal.reason.is_unknown() && refusal.command == Some(NamedCommand::Hello)
        }
        None => matches!(value, Value::Map(_) | Value::Array(_)),
    }
}

fn read_error(
    expect: Expect,
    refusal: &Refusal,
    setting: &Setting<'_>,
) -> Result<Answer, BadReply> {
    use Reason::*;
    let (reason, in_cluster) = (refusal.reason, setting.in_cluster);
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
        Expect::AfterLeave { confirm }
            if reason == CannotSave || refusal.command == Some(NamedCommand::Ping) =>
        {
            Ok(if confirm { Answer::Left } else { Answer::Nothing })
        }
        // Without tickets, all waiters stay on the lock channel.
        Expect::Ticket => Ok(Answer::Ticket(None)),
        // The server refuses for now. A timer calls again.
        Expect::Called if matches!(reason, Busy | Loading | TryAgain) => {
            Ok(Answer::Called(Some(counts::UNKNOWN_FRONT)))
        }
        Expect::Called => Ok(Answer::Called(None)),
        Expect::Question | Expect::Offers => Ok(Answer::Reply(Reply::Refused(refusal.clone()))),
        Expect::Noted => Ok(Answer::Noted { is_old: false }),
        Expect::Period(hold) => Ok(Answer::Period { hold, is_stored: false }),
        Expect::LoginAgain | Expect::NoteRemoved => Ok(Answer::Nothing),
        Expect::Publish | Expect::Pong if reason == Busy => Ok(Answer::Nothing),
        // A refusal is an answer too. A server refuses pings if it cannot save its data, for example.
        Expect::Alive if !matches!(reason, Loading | MasterDown) => Ok(Answer::Alive),
        Expect::MasterCheck if reason.is_the_masters() => Ok(Answer::Nothing),
        Expect::ExactMembers(number) | Expect::ExactWriters(number) => {
            Ok(Answer::ExactRefused(number, refusal.to_string()))
        }
        Expect::ClientsById if refusal.is_generic() => Ok(Answer::NoListById),
        Expect::Clients | Expect::ClientsById => Ok(Answer::Clients(Err(refusal.to_string()))),
        Expect::Killed => Ok(Answer::Killed(Err(refusal.to_string()))),
        Expect::ConnectionCheck
            if !matches!(reason, WrongPassword | NotLoggedIn | TooManyClients) =>
        {
            Ok(Answer::Nothing)
        }
        Expect::Hello => {
            let unsupported = "does not support RESP3; Redis 6 and newer do";
            Err(BadReply::Refused(failure::of_login(refusal, setting.login, unsupported, None)))
        }
        Expect::Login | Expect::ConnectionCheck => {
            let (unsupported, rule) = ("does not know a login command", rule::of_command(expect));
            Err(BadReply::Refused(failure::of_login(refusal, setting.login, unsupported, rule)))
        }
        Expect::Token | Expect::TimedToken if reason == WrongValue => {
            Err(BadReply::Refused(failure::of_counter(refusal)))
        }
        Expect::TimedToken => Err(BadReply::Refused(failure::of_script(
            refusal,
            "the fencing token",
            rule::KEY,
            in_cluster,
        ))),
        Expect::Unreserved(id) => Ok(Answer::Unreserved(id, Err(refusal.clone()))),
        // The URL names one node of a cluster, whose channels work while the cluster is down. So only the key check fails, and
        // the connection stays.
        Expect::KeysChecked(KeyCheckPart::First | KeyCheckPart::Second)
            if matches!(reason, ClusterDown | SlotUnserved) =>
        {
            Ok(Answer::KeysChecked(Err(Box::new(refusal.error("")))))
        }
        // The lock's slot has just moved to another node. Report an error that a retry can mend.
        Expect::KeysChecked(_) if reason == Moved && in_cluster => {
            Ok(Answer::KeysChecked(Err(Box::new(Error::new(Status::Server, refusal.to_string())))))
        }
        Expect::KeysChecked(_) if reason.is_final() => {
            Ok(Answer::KeysChecked(Ok(KeyCheck::Forbidden)))
        }
        Expect::Entries if reason.is_final() => Ok(Answer::Entries(Ok(Vec::new()))),
        // While a slot moves, `TRYAGAIN` means that this node has only some of the keys. So at least one exists.
        Expect::KeysChecked(_) if reason == TryAgain => {
            Ok(Answer::KeysChecked(Ok(KeyCheck::Taken)))
        }
        // The server cannot tell now: the keys may be at the slot's next node, or in the data that is being loaded.
        Expect::KeysChecked(_) | Expect::Entries if matches!(reason, Ask | Loading) => {
            let why = Box::new(refusal.error(""));
            Ok(if expect != Expect::Entries {
                Answer::KeysChecked(Err(why))
            } else {
                Answer::Entries(Err(why))
            })
        }
        Expect::Subscribed(_) if in_cluster && reason.is_unknown() => Err(BadReply::Refused(
            refusal.error("; it has no sharded channels, which Redis 7.0 and newer have"),
        )),
        _ => {
            let names = if matches!(expect, Expect::Token | Expect::MasterCheck) {
                rule::KEY
            } else {
                rule::CHANNELS
            };
            Err(BadReply::Refused(match rule::of_command(expect) {
                Some(command) => failure::of_command(refusal, command, names, in_cluster),
                None => refusal.error(""),
            }))
        }
    }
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

fn members_and_readers(value: &Value) -> Result<(u64, u64), BadReply> {
    match counts(value).as_deref() {
        Some(&[members, readers]) => Ok((members, readers)),
        _ => Err(BadReply::Nonsense),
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

fn integer(value: &Value) -> Option<u64> {
    match value {
        Value::Int(number) => u64::try_from(*number).ok(),
        _ => None,
    }
}
