//! The packets of the network as events, and how each end handles them.

use std::mem::take;

use portalock::protocol::{HoldTimeouts, SharedConnectionId};
use portalock::simulation::Session;

use crate::agenda::{Event, MS, Moment, SECOND, span};
use crate::host::Line;
use crate::network::{Conn, DOWN, Packet, SEGMENT, UP, size};
use crate::node::Echoes;
use crate::setup::WAKE;
use crate::socket::{End, Plug};
use crate::world::World;

const URL: &str = "redis://server";

impl World {
    /// Returns the time that the next packet takes.
    pub fn latency(&mut self, host: usize, way: usize) -> Moment {
        let (least, most) = self.setup.latency;
        let mut late = self.dice.skewed(least, most);
        if let Some(spike) = self.setup.spike
            && self.dice.one_in(50)
        {
            late += self.dice.below(spike);
        }
        late + self.hosts[host].crawls.map_or(0, |more| more[way])
    }

    /// Returns the connections of the process that runs on this host.
    pub fn conns_of(&self, host: usize) -> Vec<usize> {
        let life = self.hosts[host].life;
        let own = |conn: &usize| {
            let Conn { host: its, life: its_life, finished, .. } = &self.network[*conn];
            *its == host && *its_life == life && !finished
        };
        (1..self.network.next_id()).filter(own).collect()
    }

    /// Starts a new connection of a process, which is a shared one if it has timeouts.
    pub fn dial(&mut self, host: usize, timeouts: Option<HoldTimeouts>) -> usize {
        let (conn, line) = (self.network.next_id(), self.hosts[host].lines.len());
        let is_resp2 = match self.setup.echoes {
            Echoes::Garbled => self.hosts[host].knows_of_garbling,
            Echoes::Intact | Echoes::Lost => self.setup.is_resp2,
        };
        let plugs = (self.plug(host, line), is_resp2.then(|| self.plug(host, line)));
        let (opened, conns) = (self.instant(host), conn..self.network.next_id());
        let session = Session::new(
            plugs,
            URL,
            self.hosts[host].list_cache.clone(),
            span(self.setup.answer_timeout),
            opened,
        );
        let mut session = session.expect("the URL is valid").checked_at(self.dice.word() as u16);
        session.note_uptime(opened, self.hosts[host].clock.at(self.now).uptime);
        if let Some(timeouts) = timeouts {
            let id = timeouts.announce_in(7 << 76 | u128::from(self.dice.word()));
            session = session.shared(SharedConnectionId(id), opened);
        }
        let new = Line {
            session,
            conn,
            conns,
            is_shared: timeouts.is_some(),
            retired: false,
            visit_due: false,
            ring_due: None,
        };
        self.hosts[host].lines.push(Some(new));
        line
    }

    /// Opens the separate connection for a full list.
    fn fetch_full_list(&mut self, host: usize) {
        let (line, now) = (self.dial(host, None), self.instant(host));
        let place = self.line(host, line).expect("the connection is new");
        place.session.fetch_full_list(now);
        place.retired = true;
        let conns = place.conns.clone();
        self.node.separate.extend(conns);
        self.visit(host, line);
    }

    pub fn plug(&mut self, host: usize, line: usize) -> Plug {
        let (conn, at) = (self.network.next_id(), self.transmit(host, UP, &Packet::Syn));
        let plug = self.network.dial(host, 0, at);
        self.agenda.put(at, Event::Up(conn));
        self.network[conn].life = self.hosts[host].life;
        self.network[conn].line = line;
        // The socket accepts bytes only after `open_gate`.
        self.network[conn].socket.borrow_mut().room = 0;
        plug
    }

    /// Puts a packet on the link of a host, which all its connections share. Returns when it
    /// arrives.
    fn transmit(&mut self, host: usize, way: usize, packet: &Packet) -> Moment {
        let late = self.latency(host, way);
        let Some(bits_a_second) = self.setup.bandwidth.get(&host) else { return self.now + late };
        let free_at = &mut self.hosts[host].link_free_at[way];
        *free_at = self.now.max(*free_at) + 8 * size(packet) as u64 * SECOND / bits_a_second;
        *free_at + late
    }

    fn send_up(&mut self, conn: usize, packet: Packet) {
        let at = self.transmit(self.network[conn].host, UP, &packet);
        let at = self.network[conn].up.push(at, packet);
        self.stats.most_in_flight = self.stats.most_in_flight.max(self.network[conn].up.bytes());
        self.agenda.put(at, Event::Up(conn));
    }

    pub fn send_down(&mut self, conn: usize, packet: Packet) {
        let at = self.transmit(self.network[conn].host, DOWN, &packet);
        let at = self.network[conn].down.push(at, packet);
        self.agenda.put(at, Event::Down(conn));
    }

    /// Splits bytes into packets. Mostly there is one, sometimes there are several with any
    /// boundaries.
    fn pieces(&mut self, host: usize, mut bytes: Vec<u8>) -> Vec<Vec<u8>> {
        if self.setup.bandwidth.contains_key(&host) {
            return bytes.chunks(SEGMENT).map(<[u8]>::to_vec).collect();
        }
        let mut pieces = Vec::new();
        let crawls = self.hosts[host].crawls.is_some();
        while bytes.len() > 1 && (crawls || self.dice.one_in(6)) && pieces.len() < 5 {
            let rest = bytes.split_off(1 + self.dice.index(bytes.len() - 1));
            pieces.push(std::mem::replace(&mut bytes, rest));
        }
        pieces.push(bytes);
        pieces
    }

    /// Sends the last packet of the client, unless it is already sent.
    pub fn finish(&mut self, conn: usize) {
        if !std::mem::replace(&mut self.network[conn].finished, true) {
            self.send_up(conn, Packet::Fin);
        }
    }

    pub fn up_arrives(&mut self, conn: usize) {
        while let Some(packet) = self.network.arrival(conn, UP, self.now) {
            match &mut self.stalled {
                // The operating system of a stalled server still accepts connections.
                Some(waiting) if packet != Packet::Syn => waiting.push((conn, packet)),
                _ => self.enter_server(conn, packet),
            }
        }
    }

    pub fn reach_server(&mut self, conn: usize, packet: Packet) {
        match packet {
            Packet::Syn => {
                let is_listening = !self.down && !self.node.has_no_room_for(conn);
                let answer = self.network[conn].answer_syn(&mut self.node, is_listening);
                self.send_down(conn, answer);
            }
            _ if self.setup.interleaving.is_some() && self.node.knows(conn) => {
                self.interleave(conn, &packet)
            }
            Packet::Data(bytes) if self.node.knows(conn) => {
                self.node.keys.advance(self.server_clock.elapsed(self.now));
                self.node.feed(conn, &bytes);
                self.flush_node();
            }
            Packet::Data(_) => self.send_down(conn, Packet::Reset),
            _ => self.drop_from_server(conn, None),
        }
    }

    /// Ends a connection in the server by a failure.
    pub fn sever(&mut self, conn: usize, last: Option<Packet>) {
        self.network[conn].severed = true;
        self.drop_from_server(conn, last);
    }

    /// Ends a connection in the server. The client learns it from the packet `last`, if there is
    /// one.
    pub fn drop_from_server(&mut self, conn: usize, last: Option<Packet>) {
        self.node.drop_client(conn);
        if let Some(last) = last {
            self.send_down(conn, last);
        }
        self.connection_lost(conn);
    }

    /// Sends what the server has written, and ends the connections that it has ended.
    pub fn flush_node(&mut self) {
        for kill in self.node.take_kills() {
            self.stats.kills += 1;
            self.network[kill.whom].reaped = true;
            self.was_killed(kill.by, kill.whom);
            self.drop_from_server(kill.whom, Some(Packet::Fin));
        }
        for conn in take(&mut self.node.full_lists) {
            self.was_listed(conn);
        }
        for conn in self.node.take_dirty() {
            self.flush_down(conn);
        }
    }

    /// Sends as many bytes as the client's window has room for.
    fn flush_down(&mut self, conn: usize) {
        let under_way =
            self.network[conn].down.bytes() + self.network[conn].socket.borrow().inbox.len();
        let Some(out) = self.node.output(conn) else { return };
        let rest =
            out.split_off(out.len().min(self.setup.buffers.receive.saturating_sub(under_way)));
        let bytes = std::mem::replace(out, rest);
        let too_much = out.len() > self.setup.buffers.output_limit;
        if !bytes.is_empty() {
            self.trace_bytes(conn, "is sent", &bytes);
            let host = self.network[conn].host;
            for piece in self.pieces(host, bytes) {
                self.send_down(conn, Packet::Data(piece));
            }
        }
        if too_much {
            self.trace(|| {
                format!("the server closes connection {conn}, because the client does not read")
            });
            let host = self.network[conn].host;
            self.judge.trouble(Some(host), self.now, self.now);
            self.sever(conn, Some(Packet::Fin));
        }
    }

    pub fn down_arrives(&mut self, conn: usize) {
        let host = self.network[conn].host;
        if self.network.is_cut_in(DOWN, host, self.now) {
            return;
        }
        let here = self.hosts[host].life == self.network[conn].life && self.hosts[host].alive;
        while let Some(packet) = self.network.arrival(conn, DOWN, self.now) {
            if here && self.network[conn].reach_client(packet) {
                self.wake_line(conn);
            }
        }
        self.flush_down(conn);
    }

    pub fn end_for_client(&mut self, conn: usize, end: End) {
        if self.network[conn].socket.borrow_mut().end(end) {
            self.wake_line(conn);
        }
    }

    /// Wakes the keep-alive thread, as a poll would do. Idle connections are not polled.
    fn wake_line(&mut self, conn: usize) {
        let Conn { host, life, line, .. } = self.network[conn];
        if self.hosts[host].life != life {
            return;
        }
        let idle = match self.line(host, line) {
            Some(line) => line.session.is_idle(),
            None => true,
        };
        if !idle {
            let late = self.dice.below(WAKE);
            self.visit_in(host, line, late);
        }
    }

    pub fn line(&mut self, host: usize, line: usize) -> Option<&mut Line> {
        self.hosts[host].lines.get_mut(line)?.as_mut()
    }

    fn visit_in(&mut self, host: usize, line: usize, late: Moment) {
        let (at, life) = (self.now + late, self.hosts[host].life);
        let Some(place) = self.line(host, line) else { return };
        if !std::mem::replace(&mut place.visit_due, true) {
            self.agenda.put(at, Event::Visit { host, life, line });
        }
    }

    pub fn visit(&mut self, host: usize, line: usize) {
        let now = self.instant(host);
        self.open_gate(host, line);
        if let Some(place) = self.line(host, line) {
            place.visit_due = false;
            place.session.process(now);
        }
        self.pump(host, line);
    }

    pub fn ring(&mut self, host: usize, line: usize, due: Moment) {
        let now = self.instant(host);
        let Some(place) = self.line(host, line).filter(|place| place.ring_due == Some(due)) else {
            return;
        };
        place.ring_due = None;
        if place.session.next_timer().is_some_and(|at| at <= now) {
            return self.visit(host, line);
        }
        self.set_timer(host, line);
    }

    /// Sets how many bytes the socket accepts next. Sometimes it accepts less than it could.
    pub fn open_gate(&mut self, host: usize, line: usize) {
        let little = self.dice.one_in(60).then(|| self.dice.index(200));
        let Some(place) = self.hosts[host].lines.get(line).and_then(Option::as_ref) else { return };
        for conn in place.conns.clone().map(|conn| &self.network[conn]) {
            let room = self.setup.buffers.send.saturating_sub(conn.up.bytes());
            conn.socket.borrow_mut().room = little.unwrap_or(room).min(room);
        }
    }

    /// Handles the results of a call into a connection: the written bytes, the reports to the
    /// application, and the next timer.
    pub fn pump(&mut self, host: usize, line: usize) {
        let Some(place) = self.line(host, line) else { return };
        if place.retired && place.session.is_idle() {
            place.session.close();
        }
        let told = place.session.take_events();
        let watched = place.session.is_open() && !place.session.is_idle();
        let (conns, is_garbled) = (place.conns.clone(), place.session.has_found_garbling());
        self.hosts[host].knows_of_garbling |= is_garbled;
        for conn in conns {
            self.pump_socket(conn, watched);
        }
        self.may_have_decided(host, line);
        for (attempt, what) in told {
            self.heard(host, attempt, what);
        }
        self.renew_beliefs(host, line);
        self.set_timer(host, line);
        if self.hosts[host].list_cache.wants_connection() {
            self.fetch_full_list(host);
        }
    }

    pub fn pump_socket(&mut self, conn: usize, watched: bool) {
        let Conn { host, line, .. } = self.network[conn];
        let mut socket = self.network[conn].socket.borrow_mut();
        let (bytes, closed) = (take(&mut socket.outbox), socket.closed);
        let choked = take(&mut socket.choked);
        let readable = socket.is_readable();
        drop(socket);
        if !bytes.is_empty() {
            self.trace_bytes(conn, "sends", &bytes);
            self.may_delay_kill(conn, &bytes);
            self.may_pause_at_write(conn);
            for piece in self.pieces(host, bytes) {
                self.send_up(conn, Packet::Data(piece));
            }
        }
        if closed {
            self.finish(conn);
        }
        if watched && (choked || readable) {
            let late = if choked { self.dice.between(100, 20 * MS) } else { self.dice.below(WAKE) };
            self.visit_in(host, line, late);
        }
        self.flush_down(conn);
    }

    fn trace_bytes(&mut self, conn: usize, verb: &str, bytes: &[u8]) {
        self.trace(|| {
            let text = String::from_utf8_lossy(bytes);
            let words = text.split("\r\n").filter(|word| !word.starts_with(['$', '*', '>']));
            format!("  wire {conn} {verb} {}", words.collect::<Vec<_>>().join(" "))
        });
    }

    fn set_timer(&mut self, host: usize, line: usize) {
        let Some(next) = self.line(host, line).and_then(|line| line.session.next_timer()) else {
            return;
        };
        let due = self.hosts[host].clock.moment(next).max(self.now);
        let life = self.hosts[host].life;
        let Some(place) = self.line(host, line) else { return };
        if place.ring_due.is_none_or(|known| due < known) {
            place.ring_due = Some(due);
            let at = due + self.dice.below(WAKE);
            self.agenda.put(at, Event::Ring { host, life, line, due });
        }
    }
}
