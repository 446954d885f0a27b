//! Asks one sentinel where the master is.

use std::time::{Duration, Instant};

use super::router::MasterReport;
use crate::base::error::{Error, Result, Status};
use crate::redis::resp::{Commands, Frame, Reason, Refusal, Reply};
use crate::redis::server::BlockingConnection;
use crate::redis::transport::{Address, Location};

/// The channel on which sentinels announce a new master.
const SWITCHED: &str = "+switch-master";

/// Asks for the id of the sentinel, so that one with several addresses has only one vote. If the
/// sentinel does not tell, its lowest IP address serves as the id.
pub(super) fn ask_id(connection: &mut BlockingConnection) -> Result<String> {
    let mut question = Commands::default();
    question.question(&["SENTINEL", "MYID"]);
    connection.send(question);
    if let Some(id) = connection.answer()?.text() {
        return Ok(id);
    }
    let addresses = connection.server().location.addresses()?;
    Ok(addresses.iter().filter_map(Address::numeric).min().unwrap_or_default())
}

/// Asks for the master with this name. `None` if the sentinel does not know it.
pub(super) fn ask(
    connection: &mut BlockingConnection,
    name: &str,
    sentinel_id: &str,
) -> Result<Option<MasterReport>> {
    let asked = Instant::now();
    let mut commands = Commands::default();
    // `MASTER` reports the epoch, and has to come before the question for the address. If the
    // master changes in between, the epoch is too low, and the answer counts as old. The other
    // order would make an old address look new.
    for what in ["MASTER", "GET-MASTER-ADDR-BY-NAME", "CKQUORUM"] {
        commands.question(&["SENTINEL", what, name]);
    }
    connection.send(commands);
    let about = connection.answer()?.pairs();
    let place = connection.answer()?;
    let quorum = connection.answer()?;
    let (host, port) = match place {
        Reply::Items(words) => match place_of(words) {
            Some(place) => place,
            None => return Err(nonsense(connection)),
        },
        Reply::Refused(refusal) => return Err(refused(connection, &refusal)),
        _ => return Ok(None),
    };
    let number = |field: &str| field_of(&about, field)?.parse::<u64>().ok();
    // The sentinel that leads a failover already returns the new master's address while `MASTER`
    // still describes the old one. The old master's age and run id must not be taken for those of
    // the new one.
    let is_described = field_of(&about, "ip") == Some(&host)
        && number("port") == Some(port.into())
        && field_of(&about, "role-reported") == Some("master");
    let named_for = if is_described { number("role-reported-time").unwrap_or(0) } else { 0 };
    let run_id = field_of(&about, "runid").filter(|id| is_described && !id.is_empty());
    Ok(Some(MasterReport {
        named_for: (Instant::now(), Duration::from_millis(named_for)),
        sentinel: sentinel_id.to_owned(),
        master: Location::Tcp(host, port),
        run_id: run_id.map(str::to_owned),
        epoch: number("config-epoch").unwrap_or(0),
        down_after: number("down-after-milliseconds").map(Duration::from_millis),
        sentinels: number("num-other-sentinels").map(|others| others + 1),
        asked,
        // Only an explicit "no majority" counts. After any other error, such as a missing
        // permission for `CKQUORUM`, assume that the sentinel sees a majority.
        backed: quorum.reason() != Some(Reason::NoMajority),
    }))
}

/// Subscribes to the sentinel's announcements of new masters.
pub(super) fn follow(connection: &mut BlockingConnection) {
    let mut commands = Commands::default();
    commands.subscribe(&[SWITCHED.into()]);
    connection.send(commands);
}

/// Waits until the sentinel announces a failover of the master with this name, or until the given
/// time.
pub(super) fn listen(
    connection: &mut BlockingConnection,
    name: &str,
    until: Instant,
) -> Result<()> {
    while let Some(frame) = connection.next_until(until)? {
        let Frame::Message { channel, payload } = frame else {
            continue;
        };
        let of = payload.split(|byte| *byte == b' ').next();
        if channel == SWITCHED.as_bytes() && of == Some(name.as_bytes()) {
            break;
        }
    }
    Ok(())
}

fn place_of(words: Vec<Reply>) -> Option<(String, u16)> {
    let mut words = words.into_iter();
    let (host, port) = (words.next()?.text()?, words.next()?.text()?);
    Some((host, port.parse().ok()?))
}

fn field_of<'a>(pairs: &'a [(Reply, Reply)], field: &str) -> Option<&'a str> {
    let is_field = |key: &Reply| matches!(key, Reply::Text(key) if key == field);
    match pairs.iter().find(|(key, _)| is_field(key))? {
        (_, Reply::Text(text)) => Some(text),
        _ => None,
    }
}

fn refused(connection: &BlockingConnection, refusal: &Refusal) -> Error {
    let of = connection.server();
    match refusal.reason.status() {
        Status::Unsupported => {
            Error::new(Status::NotRedis, format!("{of} is not a sentinel: {refusal}"))
        }
        status => Error::new(status, format!("a sentinel, {of}, says: {refusal}")),
    }
}

fn nonsense(connection: &BlockingConnection) -> Error {
    Error::new(Status::NotRedis, format!("{} is not a sentinel", connection.server()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Reply {
        Reply::Text(text.to_owned())
    }

    #[test]
    fn fields_are_found_in_resp2_and_resp3() {
        let pairs = vec![(text("ip"), text("h")), (text("config-epoch"), text("7"))];
        let flat = pairs.iter().flat_map(|(key, value)| [key.clone(), value.clone()]).collect();
        for reply in [Reply::Pairs(pairs), Reply::Items(flat)] {
            let pairs = reply.pairs();
            assert_eq!(field_of(&pairs, "config-epoch"), Some("7"));
            assert_eq!(field_of(&pairs, "h"), None);
        }
    }

    #[test]
    fn an_address_is_a_host_and_a_port() {
        let place = vec![text("::1"), text("6379")];
        assert_eq!(place_of(place), Some(("::1".to_owned(), 6379)));
        assert_eq!(place_of(vec![text("h"), text("99999")]), None);
        assert_eq!(place_of(vec![text("h")]), None);
    }
}
