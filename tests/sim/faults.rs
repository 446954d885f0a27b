//! The failures, and how they end.

use portalock::protocol::ReplyTo;

use crate::agenda::{Event, MS, Moment};
use crate::host::Doing;
use crate::network::{DOWN, Packet, UP};
use crate::refusals::Refused;
use crate::socket::End;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A process is stopped for a while.
    Pause,
    /// A process crashes. Its operating system closes its connections.
    Crash,
    /// A machine disappears. Its connections are not closed.
    Vanish,
    /// A machine is cut off, in one direction or in both. No connection is closed.
    Partition,
    /// The packets of a machine are very slow.
    Crawl,
    /// A connection is reset on its way.
    Reset,
    /// The server ends a connection.
    Kick,
    /// The server does nothing for a while.
    Stall,
    /// The server restarts.
    Restart,
    /// Another client publishes many messages without a meaning on a channel of a lock.
    Flood,
    /// Another client subscribes with a pattern.
    PatternSubscriber,
    /// One socket is silent, in one direction or in both. The machine may have another failure,
    /// too.
    Block,
    /// The server runs a long script: it stalls, and then refuses all commands but the login.
    Busy,
    /// The server refuses only `UNSUBSCRIBE`, as it may while a slot moves.
    RefusedLeaves,
    /// A process is stopped just before its next write, when the timers for that command already run.
    PauseAtWrite,
}

/// The failures that any run may draw. Refusals are not among them: they need a session that
/// outlasts them.
pub const ALL_FAULTS: [Fault; 12] = [
    Fault::Pause,
    Fault::Crash,
    Fault::Vanish,
    Fault::Partition,
    Fault::Crawl,
    Fault::Reset,
    Fault::Kick,
    Fault::Stall,
    Fault::Restart,
    Fault::Flood,
    Fault::PatternSubscriber,
    Fault::Block,
];

/// The directions that a silence can have.
const WAYS: [[bool; 2]; 4] = [[true, true], [true, true], [true, false], [false, true]];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relief {
    Resume(usize),
    Reboot(usize),
    Heal(usize),
    Hurry(usize),
    Unstall,
    /// A busy server ends its stall, and begins to refuse.
    AnswerBusy,
    /// The server refuses only a few more commands.
    LastRefusals,
    EndRefusals,
    Boot,
    PatternSubscriberLeaves,
}

impl World {
    pub fn mishap(&mut self) {
        if self.setup.faults.is_empty() || self.now >= self.setup.faults_until {
            return;
        }
        let kinds = self.setup.faults.clone();
        let fault = self.dice.pick(&kinds);
        let host = self.dice.index(self.hosts.len());
        let span = self.dice.skewed(5 * MS, self.setup.longest_fault);
        self.inflict(fault, host, span);
        let pause = self.dice.between(self.setup.fault_every / 4, self.setup.fault_every * 2);
        self.agenda.put(self.now + pause, Event::Mishap);
    }

    pub fn inflict(&mut self, fault: Fault, host: usize, span: Moment) {
        if self.bring(fault, host, span)
            && let Some(count) = self.stats.faults.get_mut(fault as usize)
        {
            *count += 1;
        }
    }

    fn bring(&mut self, fault: Fault, host: usize, span: Moment) -> bool {
        match fault {
            Fault::Pause | Fault::Crash | Fault::Vanish | Fault::Partition | Fault::Crawl => {
                if !self.is_well(host) {
                    return false;
                }
                self.trace(|| format!("FAULT  {fault:?} of host {host}, {} ms", span / MS));
                self.judge.trouble_begins(Some(host), self.now);
                self.strike(fault, host, span);
                true
            }
            Fault::Reset | Fault::Kick => self.disconnect(fault),
            Fault::Stall | Fault::Restart => self.stop_server(fault, span),
            Fault::Block => self.block_any(host, span),
            Fault::Busy => self.refuse(Refused::AllButLogin, span),
            Fault::RefusedLeaves => self.refuse(Refused::Leaves, span),
            Fault::PauseAtWrite => self.hosts[host].pause_at_write.replace(span).is_none(),
            Fault::Flood => self.flood(),
            Fault::PatternSubscriber => {
                self.trace(|| "FAULT  another client subscribes with a pattern".to_owned());
                self.node.pattern_subscribers += 1;
                self.relieve_in(span, Relief::PatternSubscriberLeaves);
                true
            }
        }
    }

    pub fn relieve_in(&mut self, span: Moment, relief: Relief) {
        self.agenda.put(self.now + span, Event::Relief(relief));
    }

    fn strike(&mut self, fault: Fault, host: usize, span: Moment) {
        match fault {
            Fault::Pause => {
                self.hosts[host].paused = Some(Vec::new());
                self.hosts[host].paused_since = self.now;
                self.relieve_in(span, Relief::Resume(host));
            }
            Fault::Crash | Fault::Vanish => {
                self.crash(host, fault == Fault::Vanish);
                self.relieve_in(span, Relief::Reboot(host));
            }
            Fault::Partition => {
                self.network.cut(host, self.dice.pick(&WAYS), Moment::MAX);
                self.hosts[host].cut_since = self.now;
                self.relieve_in(span, Relief::Heal(host));
                self.system_gives_up(host);
                self.paths_broke(Some(host));
            }
            _ => {
                let most = self.setup.slowest_crawl;
                self.hosts[host].crawls = Some([(); 2].map(|()| self.dice.skewed(5 * MS, most)));
                self.relieve_in(span, Relief::Hurry(host));
            }
        }
    }

    fn block_any(&mut self, host: usize, span: Moment) -> bool {
        let conns = self.conns_of(host);
        if !conns.is_empty() {
            let (conn, ways) = (self.dice.pick(&conns), self.dice.pick(&WAYS));
            self.block(conn, ways, span);
        }
        !conns.is_empty()
    }

    fn block(&mut self, conn: usize, ways: [bool; 2], span: Moment) {
        self.trace(|| format!("FAULT  Block {ways:?} of connection {conn}, {} ms", span / MS));
        let (until, host) = (self.now + span, self.network[conn].host);
        for (way, arrival) in [(UP, Event::Up(conn)), (DOWN, Event::Down(conn))] {
            if ways[way] {
                self.network[conn].block(way, until);
                self.agenda.put(until, arrival);
            }
        }
        self.hosts[host].well_since = self.hosts[host].well_since.max(until);
        self.judge.trouble(Some(host), self.now, until);
    }

    /// Stops the process if it is due to stop at its next write. The bytes that it is writing to
    /// this connection then leave only when it goes on.
    pub fn may_pause_at_write(&mut self, conn: usize) {
        let host = self.network[conn].host;
        let Some(span) = self.hosts[host].pause_at_write.take() else { return };
        if self.bring(Fault::Pause, host, span) {
            let arrival = self.now + span + self.latency(host, UP);
            self.network[conn].block(UP, arrival);
            self.agenda.put(arrival, Event::Up(conn));
        }
    }

    /// Holds up a `CLIENT KILL`. A failure at a random time would hardly ever hit one.
    pub fn may_delay_kill(&mut self, conn: usize, bytes: &[u8]) {
        let is_due = self.setup.delays_kills && self.now < self.setup.acquires_until;
        if is_due && bytes.windows(4).any(|word| word == b"KILL") && self.dice.one_in(2) {
            let span = self.dice.below(self.setup.longest_fault);
            self.block(conn, [true, false], span);
        }
    }

    /// The operating system gives up connections on which no packet is acknowledged.
    fn system_gives_up(&mut self, host: usize) {
        let since = self.now;
        for conn in self.conns_of(host) {
            let patience = self.network[conn].patience;
            let at = since + patience + self.dice.below(patience / 2);
            self.agenda.put(at, Event::GiveUp { conn, since });
        }
    }

    pub fn give_up(&mut self, conn: usize, since: Moment) {
        let host = self.network[conn].host;
        if self.is_cut(host) && self.hosts[host].cut_since == since {
            self.end_for_client(conn, End::TimedOut);
        }
    }

    fn crash(&mut self, host: usize, vanishes: bool) {
        for conn in self.conns_of(host) {
            if vanishes {
                let kept = self.dice.index(self.network[conn].up.len() + 1);
                self.network[conn].up.truncate(kept);
                self.network[conn].finished = true;
            } else {
                self.finish(conn);
            }
        }
        let victim = &mut self.hosts[host];
        victim.life += 1;
        victim.alive = false;
        victim.lines.clear();
        victim.pool.clear();
        victim.shared.clear();
        victim.scouts = Default::default();
        victim.list_cache = portalock::simulation::ClientListCache::with_connections();
        victim.full_lists.clear();
        for actor in victim.actors.clone() {
            self.judge.crashed(actor, self.now);
            self.beliefs.retain(|belief| belief.actor != actor);
            self.actors[actor].doing = Doing::Idle(Moment::MAX);
        }
    }

    fn disconnect(&mut self, fault: Fault) -> bool {
        let clients = self.node.clients();
        if clients.is_empty() || self.stalled.is_some() {
            return false;
        }
        let conn = self.dice.pick(&clients);
        let host = self.network[conn].host;
        self.trace(|| format!("FAULT  {fault:?} of connection {conn} of host {host}"));
        self.judge.trouble(Some(host), self.now, self.now);
        if fault == Fault::Reset {
            self.network[conn].finished = true;
            self.end_for_client(conn, End::Reset);
            self.sever(conn, None);
        } else {
            self.sever(conn, Some(Packet::Fin));
        }
        true
    }

    fn stop_server(&mut self, fault: Fault, span: Moment) -> bool {
        if self.stalled.is_some() || self.down {
            return false;
        }
        self.trace(|| format!("FAULT  {fault:?} of the server, {} ms", span / MS));
        self.judge.trouble_begins(None, self.now);
        if fault == Fault::Stall {
            self.stalled = Some(Vec::new());
            self.stalled_since = self.now;
            self.relieve_in(span, Relief::Unstall);
            self.paths_broke(None);
            return true;
        }
        for conn in self.node.clients() {
            let last = if self.dice.one_in(2) { Packet::Fin } else { Packet::Reset };
            self.sever(conn, Some(last));
        }
        self.node.restart(self.setup.keeps_counters);
        self.down = true;
        self.relieve_in(span, Relief::Boot);
        true
    }

    fn flood(&mut self) -> bool {
        let lock = self.dice.index(self.names.len());
        let channel = self.some_channel(lock);
        let messages = self.dice.skewed(10, 1_500);
        let payload = vec![b'?'; self.dice.skewed(1, 60) as usize];
        if self.down || self.stalled.is_some() {
            return false;
        }
        self.trace(|| format!("FAULT  {messages} messages on {channel}"));
        self.judge.trouble(None, self.now, self.now + 200 * MS);
        for _ in 0..messages {
            self.node.publish(channel.as_bytes(), &payload);
        }
        self.flush_node();
        true
    }

    /// Returns the lock channel, the events channel, or the response channel of an actor.
    fn some_channel(&mut self, lock: usize) -> String {
        let (actor, number) = (self.dice.index(self.actors.len()), self.dice.below(3));
        let asker = self.actors[actor].machine.latest_id().map_or(0, |id| id.0);
        let asker = ReplyTo::Token(asker.wrapping_add(number.into()));
        let names = &self.names[self.setup.actors[actor].lock];
        match self.dice.below(4) {
            0 => self.names[lock].events().to_owned(),
            1 => self.names[lock].channel().to_owned(),
            _ => names.response_channel(&asker).to_string(),
        }
    }

    pub fn relieve(&mut self, relief: Relief) {
        self.trace(|| format!("MENDED {relief:?}"));
        match relief {
            Relief::Resume(host) => self.resume(host),
            Relief::Reboot(host) => {
                self.hosts[host].alive = true;
                self.is_well_again(host);
                self.start_actors(host);
            }
            Relief::Heal(host) => {
                self.network.heal(host);
                self.is_well_again(host);
                for conn in 0..self.network.next_id() {
                    if self.network[conn].host == host {
                        let late = self.latency(host, UP).max(self.latency(host, DOWN));
                        self.agenda.put(self.now + late, Event::Up(conn));
                        self.agenda.put(self.now + late, Event::Down(conn));
                    }
                }
            }
            Relief::Hurry(host) => {
                self.hosts[host].crawls = None;
                self.is_well_again(host);
            }
            Relief::Unstall => {
                self.judge.trouble_ends(None, self.now);
                self.unstall();
            }
            Relief::AnswerBusy => self.unstall(),
            Relief::LastRefusals => self.node.refusals.left = self.dice.skewed(0, 20),
            Relief::EndRefusals => self.node.refusals.commands = None,
            Relief::Boot => {
                self.down = false;
                self.judge.trouble_ends(None, self.now);
            }
            Relief::PatternSubscriberLeaves => self.node.pattern_subscribers -= 1,
        }
    }

    fn is_well_again(&mut self, host: usize) {
        self.hosts[host].well_since = self.hosts[host].well_since.max(self.now);
        self.judge.trouble_ends(Some(host), self.now);
    }

    fn resume(&mut self, host: usize) {
        let paused = &mut self.hosts[host];
        let put_off = paused.paused.take().unwrap_or_default();
        paused.resumed_at = self.now;
        paused.paused_for += self.now - paused.paused_since;
        for event in put_off {
            self.agenda.put(self.now, event);
        }
        self.is_well_again(host);
    }

    /// The server goes on. It reads all that has come meanwhile, one connection after the other, in
    /// a random order.
    fn unstall(&mut self) {
        let waiting = self.stalled.take().unwrap_or_default();
        let mut conns: Vec<usize> = waiting.iter().map(|(conn, _)| *conn).collect();
        conns.sort_unstable();
        conns.dedup();
        self.dice.shuffle(&mut conns);
        for conn in conns {
            // For the judge, a stall holds up a `CLIENT KILL` in the same way as a blocked lane.
            let lane = &mut self.network[conn].up;
            lane.blocked_until = lane.blocked_until.max(self.now);
            for (_, packet) in waiting.iter().filter(|(other, _)| *other == conn) {
                self.enter_server(conn, packet.clone());
            }
        }
    }
}
