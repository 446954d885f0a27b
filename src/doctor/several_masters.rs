//! Finds out whether the URL of a single server leads to several masters, as a host name or a load
//! balancer can. Each of them would grant the same lock.

use std::collections::VecDeque;
use std::time::Instant;

use super::failover::is_plain;
use super::finding::Finding;
use super::scripts::unused_name;
use super::time_limit::TimeLimit;
use crate::api::Client;
use crate::base::cancellation::UNCANCELLABLE;
use crate::base::error::Result;
use crate::base::random::unique_id;
use crate::protocol::Name;
use crate::redis::resp::{Answer, Commands, Frame, Members};
use crate::redis::server::{BlockingConnection, Server};
use crate::redis::transport::Address;

/// How many further connections are made, one after another. A load balancer, or a name server that
/// returns one address at a time, shows its servers only in that way.
const CONNECTIONS: usize = 10;
/// A silent address gets the remaining time divided by this, so that it leaves time for the others.
const TIME_PART: u32 = 4;

impl Client {
    /// For the command: returns a danger if one master does not count a subscription at another.
    /// Replicas, refusals and silence prove nothing, and give no finding. The subscribed channel is
    /// unused, and begins with `name`.
    ///
    /// This is no part of [`examine`](Self::examine), because it opens many connections.
    #[doc(hidden)]
    pub fn look_for_masters(&self, name: Option<&str>, limit: &TimeLimit) -> Option<Finding> {
        if !is_plain(self.target()) {
            return None;
        }
        let names = self.names_of(&unused_name(name.unwrap_or("portalock"))).ok()?;
        let mut survey = Survey {
            client: self,
            channel: names.token_channel(unique_id()),
            untried: VecDeque::new(),
            failed: Vec::new(),
            connections_left: CONNECTIONS,
            limit,
        };
        survey.untried = survey.addresses()?.into();
        let server = self.target().at(survey.untried.front()?);
        let mut subscriber = survey.visit(|survey, address| survey.subscribe(&server, address))?;
        let stranger = survey.visit(|survey, address| {
            let count = survey.count_at_master(&mut survey.connect(&server, address)?)?;
            Ok((count == Some(0)).then(|| address.clone()))
        })?;
        // The first master may have lost its role or the subscription meanwhile, as in a failover.
        subscriber.set_deadline(limit.until());
        let is_still_there = survey.count_at_master(&mut subscriber).ok()?? > 0;
        is_still_there.then(|| of_two_masters(&server, subscriber.address(), &stranger))
    }
}

struct Survey<'a> {
    client: &'a Client,
    /// A channel that no other client uses.
    channel: Name<'a>,
    /// The addresses of the first look-up that have had no connection yet.
    untried: VecDeque<Address>,
    /// The addresses at which a connection has failed. They are not tried again.
    failed: Vec<Address>,
    connections_left: usize,
    limit: &'a TimeLimit,
}

impl Survey<'_> {
    fn addresses(&self) -> Option<Vec<Address>> {
        self.client
            .target()
            .route_within(None, false, self.limit.left() / TIME_PART, &UNCANCELLABLE)
            .ok()
    }

    /// Returns each address once, and then those that further clients would connect to.
    fn next_address(&mut self) -> Option<Address> {
        if self.limit.left().is_zero() {
            return None;
        }
        self.untried.pop_front().or_else(|| {
            self.connections_left = self.connections_left.checked_sub(1)?;
            self.addresses()?.into_iter().find(|address| !self.failed.contains(address))
        })
    }

    /// Calls `ask` with the next addresses until it finds something.
    fn visit<T>(&mut self, ask: impl Fn(&Self, &Address) -> Result<Option<T>>) -> Option<T> {
        loop {
            let address = self.next_address()?;
            match ask(self, &address) {
                Ok(None) => {}
                Ok(found) => return found,
                Err(_) => self.failed.push(address),
            }
        }
    }

    /// Returns a connection that has the channel's only subscription, if it leads to a master.
    fn subscribe<'s>(
        &self,
        server: &'s Server,
        address: &Address,
    ) -> Result<Option<BlockingConnection<'s>>> {
        let mut connection = self.connect(server, address)?;
        let mut commands = Commands::default();
        commands.open_response(self.channel);
        connection.send(commands);
        // With RESP2, the count comes from a second socket, which may lead to another server.
        let count = self.count_at_master(&mut connection)?;
        Ok(count.is_some_and(|count| count > 0).then_some(connection))
    }

    fn connect<'s>(&self, server: &'s Server, address: &Address) -> Result<BlockingConnection<'s>> {
        BlockingConnection::open(server, address, Instant::now() + self.limit.left() / TIME_PART)
    }

    /// Counts the channel's subscribers. `None` unless the server says that it is a master.
    fn count_at_master(&self, connection: &mut BlockingConnection) -> Result<Option<u64>> {
        self.limit.talk(connection, |connection| {
            if !connection.is_known_master()? {
                return Ok(None);
            }
            count(connection, self.channel).map(Some)
        })
    }
}

fn count(connection: &mut BlockingConnection, channel: Name<'_>) -> Result<u64> {
    let mut commands = Commands::default();
    commands.count(Members::Now, &channel.to_string());
    connection.send(commands);
    while let Some(frame) = connection.next()? {
        if let Frame::Answer(Answer::Counted(count)) = frame {
            return Ok(count);
        }
    }
    Err(connection.silence())
}

fn of_two_masters(server: &Server, one: &Address, other: &Address) -> Finding {
    let found = match (one.numeric(), other.numeric()) {
        (Some(one), Some(other)) if one != other => {
            format!("{server} leads to two masters, at {one} and {other}")
        }
        _ => format!("connections to {server} lead to different masters"),
    };
    Finding::danger(
        "masters",
        found,
        "each master grants the same lock, so two clients can hold it at once",
        "use a name or an address that leads to one master, or a Sentinel or cluster URL",
    )
}
