//! Reads any bytes as messages and as lists of connections. No reader may panic, and the result
//! must agree with the JSON. Messages that the library writes must read back unchanged.

use std::sync::Arc;

use arbitrary::{Result, Unstructured};
use portalock::protocol::client_list::ClientList;
use portalock::protocol::wire::*;
use portalock::protocol::*;
use serde_json::Value;

const CHANNELS: [&str; 6] = ["jobs", "j", "a b", "jobs-lock-x", "ü%20", "a-0123456789abcdef"];

pub fn check(data: &[u8]) {
    let Some((first, rest)) = data.split_first() else { return };
    let names = Names::new(CHANNELS[usize::from(first >> 2) % CHANNELS.len()]).unwrap();
    match first & 3 {
        0 => read_all(&names, rest),
        1 => list_members(&names, &String::from_utf8_lossy(rest)),
        2 => drop(write_and_read(&names, &mut Unstructured::new(rest))),
        _ => drop(list_and_read(&names, &mut Unstructured::new(rest))),
    }
}

/// Gives the same bytes to every reader, because any message may come on any channel.
fn read_all(names: &Names, payload: &[u8]) {
    let json: Option<Value> = serde_json::from_slice(payload).ok().filter(Value::is_object);
    let value = json.clone().unwrap_or(Value::Null);
    let read = (
        read_ping(names, payload),
        read_pong(payload, 7),
        read_event(payload),
        read_health(payload),
        read_come(payload),
    );
    assert_eq!(read.0, meant_as_ping(names, &value));
    assert_eq!(read.1, meant_as_pong(&value));
    assert_eq!(read.2, meant_as_event(&value));
    assert_eq!(read.3, meant_as_health(&value).filter(|number| write_health(*number) == payload));
    assert_eq!(read.4, meant_as_come(&value));
    assert_eq!(read_wait(payload), meant_as_wait(&value));
    if json.is_some() {
        // The same JSON in another form: other escapes, other white space, and each key once.
        let again = serde_json::to_vec_pretty(&value).unwrap();
        assert_eq!(read.0, read_ping(names, &again));
        assert_eq!(read.1, read_pong(&again, 7));
        assert_eq!(read.2, read_event(&again));
        assert_eq!(read.4, read_come(&again));
    }
    rewrite(names, read.0, read.2, read.3);
    if let Some(message) = read.4 {
        assert_eq!(read_come(&write_come(message)), Some(message));
    }
}

/// Writes the messages that were read, and reads them again.
fn rewrite(names: &Names, ping: Option<Ping>, event: Option<ChannelEvent>, health: Option<u32>) {
    if let Some(ping) = ping {
        assert_eq!(read_ping(names, &write_ping(names, &ping)), Some(ping));
    }
    if let Some(event) = event {
        assert_eq!(read_event(&write_event(event)), Some(event));
    }
    if let Some(number) = health {
        assert_eq!(read_health(&write_health(number)), Some(number));
    }
}

// --- A second implementation of sections 2 and 3 of docs/internals/protocol.md, to compare with -------------

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or("")
}

fn mode(name: &str) -> Option<Mode> {
    [("shared", Mode::Shared), ("exclusive", Mode::Exclusive)]
        .into_iter()
        .find_map(|(known, mode)| (known == name).then_some(mode))
}

/// Only an integer counts. JSON's `1.0` and `1e0` do not, neither here nor in portalocker.
fn is_one(value: &Value, key: &str) -> bool {
    value[key].as_u64() == Some(1)
}

fn hex(text: &str) -> Option<HolderId> {
    let wanted = text.len() == 32 && text.chars().all(|c| "0123456789abcdef".contains(c));
    wanted.then(|| HolderId(u128::from_str_radix(text, 16).unwrap()))
}

/// The highest ticket. Scripts on the server count in floating-point numbers.
const MAX_TICKET: u64 = (1 << 52) - 1;

fn ticket(value: &Value) -> Option<Ticket> {
    value.as_u64().filter(|number| (1..=MAX_TICKET).contains(number)).map(Ticket)
}

fn meant_as_wait(value: &Value) -> Option<HolderId> {
    if text(value, "line") != "wait" {
        return None;
    }
    hex(text(value, "after"))
}

fn meant_as_come(value: &Value) -> Option<Come> {
    if text(value, "line") != "come" {
        return None;
    }
    let after = hex(text(value, "after"))?;
    let passed = match (ticket(&value["head"]), ticket(&value["until"])) {
        (Some(head), Some(until)) => Some(Passed { head, until }),
        _ => None,
    };
    Some(Come { after, passed })
}

fn meant_as_ping(names: &Names, value: &Value) -> Option<Ping> {
    let channel = text(value, "response_channel");
    if channel.is_empty() {
        return None;
    }
    let (head, tail) = channel.split_at_checked(names.channel().len() + 1).unwrap_or(("", ""));
    let reply_to = match hex(tail) {
        Some(id) if head == format!("{}-", names.channel()) => ReplyTo::Token(id.0),
        _ => ReplyTo::Name(channel.into()),
    };
    let says_nothing = value.get("holder_id").is_none() && value.get("wants").is_none();
    let asker = match (hex(text(value, "holder_id")), mode(text(value, "wants"))) {
        _ if !is_one(value, "queue") => Asker::Foreign,
        _ if says_nothing => Asker::Observer,
        (Some(id), Some(wants)) => {
            let shared_id = hex(text(value, "link")).map(|id| SharedConnectionId(id.0));
            Asker::Member { id, wants, shared_id, ticket: ticket(&value["ticket"]) }
        }
        _ => Asker::Foreign,
    };
    let is_reader = matches!(asker, Asker::Member { wants: Mode::Shared, .. });
    let audience = if text(value, "answer") == "writers" && is_reader {
        Audience::Writers
    } else {
        Audience::All
    };
    Some(Ping { reply_to, asker, audience, is_brief: value["brief"] == true })
}

fn meant_as_pong(value: &Value) -> Pong {
    let id = value["holder_id"].as_str();
    let said = text(value, "mode");
    let is_record = is_one(value, "protocol") && id.is_some();
    if !is_record || !["pending", "shared", "exclusive"].contains(&said) {
        let standing = Standing::Foreign(ForeignStanding::Exclusive);
        return Pong {
            record: Record { id: MemberId::Legacy(7), shared_id: None, ticket: None, standing },
            holds: Some(Mode::Exclusive),
            elected: None,
            in_line: false,
            holder_info: HolderInfo::default(),
        };
    }
    let (id, holds, elected) = (id.unwrap(), mode(said), value["elected"].as_bool());
    let wants = mode(text(value, "wants"));
    let standing = match (text(value, "state"), wants, holds) {
        _ if !is_one(value, "queue") || hex(id).is_none() => None,
        ("waiting", Some(wants), None) => Some((wants, State::Waiting)),
        ("held", Some(wants), Some(holds)) if wants == holds => Some((wants, State::Held)),
        ("leaving", Some(wants), _) => Some((wants, State::Leaving)),
        _ => None,
    };
    let foreign = match holds {
        None => ForeignStanding::Pending { elected },
        Some(Mode::Shared) => ForeignStanding::Shared,
        Some(Mode::Exclusive) => ForeignStanding::Exclusive,
    };
    Pong {
        record: Record {
            id: hex(id).map_or_else(|| MemberId::Text(id.into()), MemberId::Hex),
            shared_id: hex(text(value, "link")).map(|id| SharedConnectionId(id.0)),
            ticket: ticket(&value["ticket"]),
            standing: standing.map_or(Standing::Foreign(foreign), |(wants, state)| {
                Standing::Queue { wants, state }
            }),
        },
        holds,
        elected,
        in_line: text(value, "place") == "line",
        holder_info: HolderInfo {
            host: value["host"].as_str().map(Arc::from),
            pid: value["pid"].as_u64(),
            label: value["label"].as_str().map(str::to_owned),
            since_ms: value["since_ms"].as_u64(),
            db: value["db"].as_i64(),
        },
    }
}

fn meant_as_event(value: &Value) -> Option<ChannelEvent> {
    match text(value, "event") {
        "left" => hex(text(value, "holder_id")).map(ChannelEvent::Left),
        "turn" => Some(ChannelEvent::Turn),
        _ => None,
    }
}

fn meant_as_health(value: &Value) -> Option<u32> {
    if text(value, "message") != "health" {
        return None;
    }
    let number = value["number"].as_u64()?;
    (number <= u64::from(u32::MAX)).then_some(number as u32)
}

// --- Messages that the library writes -------------------------------------------------------------

fn some_mode(u: &mut Unstructured) -> Result<Mode> {
    Ok(if u.arbitrary()? { Mode::Shared } else { Mode::Exclusive })
}

fn write_and_read(names: &Names, u: &mut Unstructured) -> Result<()> {
    let (id, wants) = (HolderId(u.arbitrary()?), some_mode(u)?);
    let state = *u.choose(&[State::Waiting, State::Held, State::Leaving])?;
    let holds = if u.arbitrary()? { Some(some_mode(u)?) } else { None };
    let answer = PongState { state, holds, elected: u.arbitrary()? };
    let shared_id = u.arbitrary::<Option<u128>>()?.map(SharedConnectionId);
    let ticket = if u.arbitrary()? { Some(u.int_in_range(1..=MAX_TICKET)?) } else { None };
    let ticket = ticket.map(Ticket);
    let holder_info = HolderInfo {
        host: u.arbitrary::<Option<String>>()?.map(Arc::from),
        pid: u.arbitrary()?,
        label: u.arbitrary()?,
        since_ms: u.arbitrary()?,
        db: u.arbitrary()?,
    };
    let sender = PongSender { id, wants, shared_id, ticket };
    let written = write_pong(sender, answer, &holder_info);
    let pong = read_pong(&written, 7);
    let ours = Standing::Queue { wants, state };
    let agrees = state == State::Leaving || holds == (state == State::Held).then_some(wants);
    assert_eq!((&pong.record.id, pong.record.shared_id), (&MemberId::Hex(id), shared_id));
    assert_eq!((pong.record.ticket, pong.in_line), (ticket, false));
    assert_eq!(pong.record.standing == ours, agrees, "{pong:?}");
    assert_eq!((pong.holds, pong.elected), (holds, answer.elected));
    assert_eq!(pong.holder_info, holder_info);
    let in_line = read_pong(&write_pong_in_line(sender, &holder_info), 7);
    let standing = Standing::Queue { wants, state: State::Waiting };
    let record = Record { id: MemberId::Hex(id), shared_id, ticket, standing };
    assert_eq!((in_line.record, in_line.in_line, in_line.holds), (record, true, None));

    let come = Come { after: id, passed: ticket.map(|head| Passed { head, until: Ticket(1) }) };
    assert_eq!(read_come(&write_come(come)), Some(come));

    let member = Asker::Member { id, wants, shared_id, ticket };
    let asker = *u.choose(&[member, Asker::Observer, Asker::Foreign])?;
    let reply_to = ReplyTo::Token(u.arbitrary()?);
    let reads = matches!(asker, Asker::Member { wants: Mode::Shared, .. });
    let audience = if reads && u.arbitrary()? { Audience::Writers } else { Audience::All };
    let ping = Ping { reply_to, asker, audience, is_brief: u.arbitrary()? };
    assert_eq!(read_ping(names, &write_ping(names, &ping)), Some(ping));
    Ok(())
}

// --- Lists of connections -------------------------------------------------------------------------

/// Reads the list as if every presence channel had a subscriber.
fn all_members(names: &Names, list: &str) -> Vec<Suspect> {
    let mut members: Vec<_> =
        ClientList::read(list).candidates(names).iter().map(|one| one.suspect).collect();
    members.sort_by_key(|member| (member.is_shared(), member.client));
    members
}

/// Checks that each member on the result has its name and its id on one line of the list.
fn list_members(names: &Names, list: &str) {
    for suspect in all_members(names, list) {
        let name = match suspect.known_by {
            KnownBy::Member(id) => names.client_name(id).to_string(),
            KnownBy::Legacy => names.legacy_client_name().unwrap().to_owned(),
            KnownBy::SharedConnection(shared_id) => {
                Names::library_connection_name(shared_id).to_string()
            }
        };
        let (name, client) = (format!("name={name}"), suspect.client);
        let says = |line: &&str| {
            let mut fields = line.split(' ');
            let number = fields.clone().find_map(|field| field.strip_prefix("id="));
            number.and_then(|n| n.parse().ok()) == Some(client) && fields.any(|f| f == name)
        };
        assert!(list.lines().any(|line| says(&line)), "{suspect:?} in {list:?}");
    }
}

/// Builds a list with members of this lock, members of other locks, and other connections.
fn list_and_read(names: &Names, u: &mut Unstructured) -> Result<()> {
    let (mut list, mut members) = (String::new(), Vec::new());
    for client in 0..u.int_in_range(0..=8u64)? {
        let id = HolderId(u.arbitrary()?);
        let neighbour = Names::new(CHANNELS[usize::from(u.arbitrary::<u8>()?) % CHANNELS.len()]);
        let neighbour = neighbour.unwrap();
        let member = Some(KnownBy::Member(id));
        let (name, known_by) = match u.int_in_range(0..=4u8)? {
            0 => (names.client_name(id).to_string(), member),
            1 => (names.legacy_client_name().unwrap_or("").to_owned(), Some(KnownBy::Legacy)),
            2 if neighbour == *names => (neighbour.client_name(id).to_string(), member),
            2 => (neighbour.client_name(id).to_string(), None),
            3 => (
                Names::library_connection_name(SharedConnectionId(id.0)).to_string(),
                Some(KnownBy::SharedConnection(SharedConnectionId(id.0))),
            ),
            _ => (String::new(), None),
        };
        if let Some(known_by) = known_by
            && !name.is_empty()
        {
            members.push(Suspect { client, known_by });
        }
        let lib: u8 = u.arbitrary()?;
        list += &format!("id={client} addr=1.2.3.4:5 fd=9 name={name} age=1 lib-name=x{lib}\n");
    }
    // Shared connections come after all others.
    members.sort_by_key(|suspect| matches!(suspect.known_by, KnownBy::SharedConnection(_)));
    assert_eq!(all_members(names, &list), members);
    Ok(())
}
