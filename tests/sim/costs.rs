//! A server for which logins are costly.

use std::collections::VecDeque;

use crate::agenda::{Event, Moment};
use crate::network::Packet;
use crate::world::World;

/// A server that needs time for each packet, and works on one after the other.
#[derive(Clone, Copy)]
pub struct Costs {
    /// For the first data of a connection.
    pub login: Moment,
    pub other: Moment,
}

/// The packets that such a server has not finished yet.
#[derive(Default)]
pub struct ServerBacklog {
    packets: VecDeque<(usize, Packet)>,
    free_at: Moment,
}

impl World {
    /// Lets the server work on a packet that has arrived.
    pub fn enter_server(&mut self, conn: usize, packet: Packet) {
        let Some(costs) = self.setup.costs.filter(|_| self.node.knows(conn)) else {
            return self.reach_server(conn, packet);
        };
        let is_login = !std::mem::replace(&mut self.network[conn].has_spoken, true);
        let backlog = &mut self.server_backlog;
        backlog.free_at =
            backlog.free_at.max(self.now) + if is_login { costs.login } else { costs.other };
        backlog.packets.push_back((conn, packet));
        self.agenda.put(backlog.free_at, Event::Served);
    }

    pub fn finish_packet(&mut self) {
        let (conn, packet) = self.server_backlog.packets.pop_front().expect("each has one event");
        self.reach_server(conn, packet);
    }
}
