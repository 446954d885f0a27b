//! One Redis node. It reads and writes RESP. It runs one command at a time, and adds to the output
//! of each client in that order. The simulator needs no other property of Redis.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::mem::take;

use portalock::simulation::{Reply, Reservations, script_of};
use redis::{Parser, Value};

use crate::keys::Keys;
use crate::order::CommandOrder;
use crate::refusals::Refusals;
use crate::resp::{any, bulk, int, list, push_message, push_subscription, simple};
use crate::scripts::{Data, Engine, ScriptCache, number};

pub type Name = Vec<u8>;

const USE_KEYS: [&[u8]; 8] =
    [b"EVAL", b"EVALSHA", b"EXISTS", b"EXPIRE", b"GET", b"HDEL", b"HGETALL", b"SET"];

/// A connection that another client has ended with `CLIENT KILL`.
pub struct Kill {
    pub by: usize,
    pub whom: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shift {
    LoadedFile,
    TookOver,
    /// It was a replica outside a cluster.
    Promoted,
}

/// What gets in the way of a list of connections.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lists {
    pub ids: Ids,
    /// Whether the node refuses the separate connections for full lists.
    pub is_full: bool,
    /// Whether these connections reach another process, which has no members.
    pub has_twin: bool,
    /// So many of the first connections have a user of their own. Others leave no notes about them.
    pub other_user: usize,
}

/// The ids of connections in the reply to `HELLO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ids {
    #[default]
    True,
    /// They are all 0. Members then send what earlier releases send.
    Untold,
    /// They are those of other connections, as behind a proxy.
    Shifted,
    /// They are true, but `CLIENT LIST` takes none, as on Redis 6.0.
    NotListed,
}

#[derive(Default)]
struct Client {
    parser: Parser,
    is_resp3: bool,
    name: Name,
    channels: BTreeSet<Name>,
    leaves: u64,
    out: Vec<u8>,
    /// The client's own messages during one of its commands, if the reply comes before them.
    late: Vec<u8>,
}

/// What becomes of the messages that a connection publishes to itself.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Echoes {
    #[default]
    Intact,
    Lost,
    /// As in Valkey 9 with many I/O threads: the payload comes before the reply, and the rest after
    /// it.
    Garbled,
}

#[derive(Default)]
pub struct Node {
    clients: BTreeMap<usize, Client>,
    channels: BTreeMap<Name, BTreeSet<usize>>,
    pub keys: Keys,
    pub reservations: Reservations,
    pub engine: Engine,
    pub scripts: ScriptCache,
    pub replication_id: u64,
    /// In seconds.
    pub uptime: u64,
    /// In a cluster, whether it has stood for election. It has forgotten its promotion, as a
    /// replica that never synchronised does.
    pub has_stood: Option<bool>,
    /// How it has got a second replication id, if it has.
    pub shift: Option<Shift>,
    /// Whether it tells only a run id, as some providers do.
    pub hides_replication_id: bool,
    /// Whether its user lacks `+info`.
    pub refuses_info: bool,
    pub order: Option<CommandOrder>,
    pub refusals: Refusals,
    pub refuses_claims: bool,
    /// Whether `min-replicas-to-write` stops its scripts.
    pub lacks_replicas: bool,
    /// The number of sentinels that are connected to it.
    pub sentinels: i64,
    /// Whether it reads its data from the disk. Channels work meanwhile, but no keys.
    pub is_loading: bool,
    /// The client whose next message is refused.
    pub refuses_message_of: Option<usize>,
    /// Whether the reply to a publish comes before its message, as in Redis 7.2 and newer.
    pub reply_first: bool,
    pub echoes: Echoes,
    /// Whether its reply to `HELLO` lacks the field `id`.
    pub is_kvrocks: bool,
    /// `PUBSUB NUMSUB` is far too high for channels with these numbers of subscribers, as in
    /// Valkey 9.
    pub miscounts: Vec<usize>,
    /// The number of pattern subscribers. They receive all messages and never answer.
    pub pattern_subscribers: i64,
    /// The clients whose output has grown.
    dirty: BTreeSet<usize>,
    kills: Vec<Kill>,
    pub lists: Lists,
    /// The connections that were opened for a full list.
    pub separate: BTreeSet<usize>,
    /// The connections that have got a full list since the world last looked.
    pub full_lists: Vec<usize>,
    pub commands: u64,
    /// How many channels it has counted, also for scripts.
    pub counted: Cell<u64>,
    /// The connections to which it refuses the script for offers.
    pub without_offers: BTreeSet<usize>,
}

impl Node {
    pub fn accept(&mut self, conn: usize) {
        self.clients.insert(conn, Client::default());
    }

    pub fn has_no_room_for(&self, conn: usize) -> bool {
        self.lists.is_full && self.separate.contains(&conn)
    }

    pub fn knows(&self, conn: usize) -> bool {
        self.clients.contains_key(&conn)
    }

    pub fn is_subscribed(&self, conn: usize, channel: &str) -> bool {
        self.channels.get(channel.as_bytes()).is_some_and(|members| members.contains(&conn))
    }

    /// Returns how many channels a client has left so far. `None` if the client is gone.
    pub fn leaves_of(&self, conn: usize) -> Option<u64> {
        self.clients.get(&conn).map(|client| client.leaves)
    }

    /// Returns the channels that have a subscriber.
    pub fn channels(&self) -> impl Iterator<Item = &[u8]> {
        self.channels.keys().map(Vec::as_slice)
    }

    /// Removes a client and its subscriptions.
    pub fn drop_client(&mut self, conn: usize) {
        let Some(client) = self.clients.remove(&conn) else { return };
        for channel in &client.channels {
            self.remove_member(conn, channel);
        }
    }

    /// Restarts the node. All clients are gone. The counters are gone, too, unless `keeps` is set.
    pub fn restart(&mut self, keeps: bool) {
        self.clients.clear();
        self.channels.clear();
        self.dirty.clear();
        self.scripts.flush();
        if !keeps {
            self.keys.clear();
        }
    }

    pub fn clients(&self) -> Vec<usize> {
        self.clients.keys().copied().collect()
    }

    pub fn take_kills(&mut self) -> Vec<Kill> {
        take(&mut self.kills)
    }

    pub fn take_dirty(&mut self) -> BTreeSet<usize> {
        take(&mut self.dirty)
    }

    pub fn output(&mut self, conn: usize) -> Option<&mut Vec<u8>> {
        self.clients.get_mut(&conn).map(|client| &mut client.out)
    }

    /// Runs the commands that have come from a client.
    pub fn feed(&mut self, conn: usize, bytes: &[u8]) {
        let Some(client) = self.clients.get_mut(&conn) else { return };
        for words in parse_commands(&mut client.parser, bytes) {
            if self.knows(conn) {
                self.execute(conn, &words);
            }
        }
    }

    pub fn subscribers(&self, channel: &[u8]) -> Vec<usize> {
        self.channels.get(channel).into_iter().flatten().copied().collect()
    }

    /// Gives a client a message, whether or not it is still subscribed.
    pub fn deliver(&mut self, conn: usize, channel: &[u8], payload: &[u8]) {
        if let Some(client) = self.clients.get_mut(&conn) {
            push_message(&mut client.out, client.is_resp3, channel, payload);
            self.dirty.insert(conn);
        }
    }

    pub fn reply_with_count(&mut self, conn: usize, count: usize) {
        self.reply(conn, |out| int(out, count as i64));
        self.dirty.insert(conn);
    }

    /// Publishes a message from a client outside the simulation.
    pub fn publish(&mut self, channel: &[u8], payload: &[u8]) -> i64 {
        self.publish_from(usize::MAX, channel, payload)
    }

    fn execute(&mut self, conn: usize, words: &[Name]) {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        self.commands += 1;
        if let Some(order) = &mut self.order {
            order.check(conn, &words);
        }
        if self.refuses(conn, &words) {
            self.reply(conn, |out| out.extend(b"-ERR refused\r\n"));
        } else if self.refusals.refuses(conn, &words) {
            self.reply(conn, |out| out.extend(b"-BUSY Redis is busy running a script.\r\n"));
        } else if self.lacks_replicas && words[0].starts_with(b"EVAL") {
            self.reply(conn, |out| {
                out.extend(b"-NOREPLICAS Not enough good replicas to write.\r\n")
            });
        } else if self.is_loading && USE_KEYS.contains(&words[0]) {
            self.reply(conn, |out| {
                out.extend(b"-LOADING Redis is loading the dataset in memory\r\n")
            });
        } else if let Some(error) = self.scripts.refusal(&words) {
            self.reply(conn, |out| out.extend(error));
        } else {
            self.run(conn, &words);
            // Each command may be the last one of its client.
            let leaked = self.keys.lasting().find(|key| !key.ends_with(b"fence"));
            assert_eq!(leaked.map(String::from_utf8_lossy), None, "a key has no expiry");
        }
        if let Some(client) = self.clients.get_mut(&conn) {
            let late = take(&mut client.late);
            client.out.extend(late);
        }
        self.dirty.insert(conn);
    }

    fn refuses(&mut self, conn: usize, words: &[&[u8]]) -> bool {
        match words[0] {
            b"EVAL" | b"EVALSHA" => match script_of(words[1]) {
                Some(("offers", _)) => self.without_offers.contains(&conn),
                Some(("reserve", _)) => self.refuses_claims && words[0] == b"EVALSHA",
                _ => false,
            },
            b"INFO" => self.refuses_info,
            b"PUBLISH" => self.refuses_message_of.take_if(|of| *of == conn).is_some(),
            _ => false,
        }
    }

    pub fn eval(&mut self, conn: usize, words: &[&[u8]]) -> Reply {
        let (keys, reservations) = (take(&mut self.keys), take(&mut self.reservations));
        let count = &|channel: &[u8]| self.counted(channel) as u64;
        let mut data = Data { keys, reservations, published: Vec::new(), count };
        let reply = data.eval(self.engine, words);
        let Data { keys, reservations, published, .. } = data;
        self.keys = keys;
        self.reservations = reservations;
        for (channel, payload) in published {
            self.publish_from(conn, &channel, &payload);
        }
        reply
    }

    fn run(&mut self, conn: usize, words: &[&[u8]]) {
        let client = self.clients.get_mut(&conn).expect("the client is connected");
        let only_listens = !client.is_resp3 && !client.channels.is_empty();
        match words {
            [verb @ (b"SUBSCRIBE" | b"SSUBSCRIBE"), channels @ ..] => {
                self.subscribe(conn, verb, channels)
            }
            [verb @ (b"UNSUBSCRIBE" | b"SUNSUBSCRIBE"), channels @ ..] => {
                self.unsubscribe(conn, verb, channels)
            }
            [b"PING"] if only_listens => client.out.extend(b"*2\r\n$4\r\npong\r\n$0\r\n\r\n"),
            _ if only_listens => client.out.extend(b"-ERR not allowed in this context\r\n"),
            [b"CLUSTER", b"INFO"] if self.has_stood.is_some() => {
                let line =
                    if self.has_stood == Some(true) { "auth-req_sent:1" } else { "ping_sent:1" };
                bulk(&mut client.out, format!("cluster_stats_messages_{line}\r\n").as_bytes());
            }
            [b"ROLE" | b"CLUSTER", ..] => {
                client.out.extend(b"-ERR unknown command\r\n");
            }
            [b"HELLO", version, ..] => {
                client.is_resp3 = *version == b"3";
                let out = &mut client.out;
                out.extend(if client.is_resp3 { b"%3\r\n" } else { b"*6\r\n" });
                bulk(out, b"server");
                let garbles = self.echoes == Echoes::Garbled;
                bulk(out, if garbles { b"valkey" } else { b"redis" });
                bulk(out, if garbles { b"version" } else { b"padding" });
                bulk(out, b"9.1.0");
                bulk(out, if self.is_kvrocks { b"other" } else { b"id" });
                let id = match self.lists.ids {
                    Ids::Untold => 0,
                    Ids::Shifted => conn + 1,
                    Ids::True | Ids::NotListed => conn,
                };
                int(out, id as i64);
            }
            [b"PING"] => self.reply(conn, |out| simple(out, "PONG")),
            [b"CLIENT", b"SETNAME", name] => {
                client.name = name.to_vec();
                self.reply(conn, |out| simple(out, "OK"));
            }
            [b"CLIENT", b"SETINFO", ..] | [b"SELECT", _] | [b"AUTH", ..] => {
                self.reply(conn, |out| simple(out, "OK"));
            }
            [b"CLIENT", b"LIST", b"TYPE", b"pubsub"] => {
                let is_twin = self.lists.has_twin && self.separate.contains(&conn);
                let text = self.client_list(|_, client| !is_twin && !client.channels.is_empty());
                self.full_lists.push(conn);
                self.reply(conn, |out| bulk(out, text.as_bytes()));
            }
            [b"CLIENT", b"LIST", ..] if self.lists.ids == Ids::NotListed => {
                client.out.extend(b"-ERR syntax error\r\n");
            }
            [b"CLIENT", b"LIST", b"ID", ids @ ..] => {
                let text = self.client_list(|id, _| ids.contains(&id.to_string().as_bytes()));
                self.reply(conn, |out| bulk(out, text.as_bytes()));
            }
            [b"CLIENT", b"KILL", b"ID", id, b"TYPE", b"pubsub"] => self.kill(conn, id),
            [b"PUBLISH" | b"SPUBLISH", channel, payload] => {
                let receivers = self.publish_from(conn, channel, payload);
                self.reply(conn, |out| int(out, receivers));
            }
            [b"PUBSUB", b"NUMSUB" | b"SHARDNUMSUB", channels @ ..] => self.count(conn, channels),
            [b"EVAL" | b"EVALSHA", ..] => {
                let reply = self.eval(conn, words);
                self.reply(conn, |out| any(out, &reply));
            }
            [b"EXISTS" | b"GET" | b"HDEL" | b"HGETALL" | b"SET" | b"TIME", ..] => {
                let reply = self
                    .reservations
                    .execute(words, self.keys.now(), |_| 0)
                    .expect("it has its keys");
                self.reply(conn, |out| any(out, &reply));
            }
            [b"INFO", sections @ ..] => {
                let info = self.info(sections);
                self.reply(conn, |out| bulk(out, info.as_bytes()));
            }
            [b"CONFIG", ..] => client.out.extend(b"-ERR unknown command\r\n"),
            [b"EXPIRE", key, seconds] => {
                let exists = self.keys.expire(key, number(seconds));
                self.reply(conn, |out| int(out, exists.into()));
            }
            // A cluster's node is asked this about a key that never expires.
            [b"PERSIST", _] => self.reply(conn, |out| int(out, 0)),
            _ => panic!("the simulated node does not know the command {:?}; add it", words.first()),
        }
    }

    fn info(&self, sections: &[&[u8]]) -> String {
        let Self { replication_id: id, uptime, .. } = self;
        let offset = if self.shift.is_some() { 1 } else { -1 };
        let command = match self.shift {
            Some(Shift::TookOver) => "cluster|failover",
            Some(Shift::Promoted) => "replicaof",
            _ => "ping",
        };
        let section = |name: &&[u8]| match *name {
            b"replication" if self.hides_replication_id => "role:master\r\n".to_owned(),
            b"replication" => format!("master_replid:{id:040x}\r\nsecond_repl_offset:{offset}\r\n"),
            b"server" => format!("run_id:{id:040x}\r\nuptime_in_seconds:{uptime}\r\n"),
            b"all" => self.info(&[b"server", b"stats", b"replication", b"commandstats"]),
            b"stats" => "total_net_repl_input_bytes:0\r\n".to_owned(),
            b"commandstats" => format!("cmdstat_{command}:calls=1\r\n"),
            _ => String::new(),
        };
        sections.iter().map(section).collect()
    }

    fn reply(&mut self, conn: usize, write: impl FnOnce(&mut Vec<u8>)) {
        if let Some(client) = self.clients.get_mut(&conn) {
            write(&mut client.out);
        }
    }

    fn counted(&self, channel: &[u8]) -> i64 {
        self.counted.set(self.counted.get() + 1);
        if channel == b"__sentinel__:hello" {
            return self.sentinels;
        }
        let count = self.channels.get(channel).map_or(0, BTreeSet::len);
        if self.miscounts.contains(&count) { 139_858_620_478_471 } else { count as i64 }
    }

    fn count(&mut self, conn: usize, channels: &[&[u8]]) {
        let members = |channel: &&[u8]| self.counted(channel);
        let counts: Vec<_> = channels.iter().map(members).collect();
        self.reply(conn, |out| {
            list(out, 2 * channels.len() as i64);
            for (channel, members) in channels.iter().zip(counts) {
                bulk(out, channel);
                int(out, members);
            }
        });
    }

    fn subscribe(&mut self, conn: usize, verb: &[u8], channels: &[&[u8]]) {
        for channel in channels {
            self.channels.entry(channel.to_vec()).or_default().insert(conn);
            let client = self.clients.get_mut(&conn).expect("the client is connected");
            client.channels.insert(channel.to_vec());
            push_subscription(
                &mut client.out,
                client.is_resp3,
                &verb.to_ascii_lowercase(),
                channel,
                client.channels.len(),
            );
        }
    }

    fn unsubscribe(&mut self, conn: usize, verb: &[u8], channels: &[&[u8]]) {
        for channel in channels {
            self.remove_member(conn, channel);
            let client = self.clients.get_mut(&conn).expect("the client is connected");
            client.channels.remove(*channel);
            client.leaves += 1;
            push_subscription(
                &mut client.out,
                client.is_resp3,
                &verb.to_ascii_lowercase(),
                channel,
                client.channels.len(),
            );
        }
    }

    /// Ends a client's subscriptions and tells it so, as a cluster node does when their slot moves.
    /// Returns whether there were any.
    pub fn end_subscriptions(&mut self, conn: usize) -> bool {
        let channels = self.clients.get(&conn).map(|client| client.channels.clone());
        let channels = Vec::from_iter(channels.iter().flatten().map(Vec::as_slice));
        self.unsubscribe(conn, b"SUNSUBSCRIBE", &channels);
        !channels.is_empty()
    }

    fn remove_member(&mut self, conn: usize, channel: &[u8]) {
        if let Some(members) = self.channels.get_mut(channel) {
            members.remove(&conn);
            if members.is_empty() {
                self.channels.remove(channel);
            }
        }
    }

    fn publish_from(&mut self, sender: usize, channel: &[u8], payload: &[u8]) -> i64 {
        let Some(members) = self.channels.get(channel) else { return self.pattern_subscribers };
        for member in members {
            let client = self.clients.get_mut(member).expect("a member must be a client");
            if *member == sender && self.echoes != Echoes::Intact {
                if self.echoes == Echoes::Garbled {
                    bulk(&mut client.out, payload);
                    client.late.extend(b">3\r\n$7\r\nmessage\r\n");
                    bulk(&mut client.late, channel);
                }
                continue;
            }
            let own = *member == sender && self.reply_first;
            let out = if own { &mut client.late } else { &mut client.out };
            push_message(out, client.is_resp3, channel, payload);
            self.dirty.insert(*member);
        }
        self.pattern_subscribers + members.len() as i64
    }

    fn client_list(&self, which: impl Fn(usize, &Client) -> bool) -> String {
        let mut text = String::new();
        for (conn, client) in self.clients.iter().filter(|(id, client)| which(**id, client)) {
            let name = String::from_utf8_lossy(&client.name);
            let sub = client.channels.len();
            let user = if *conn <= self.lists.other_user { " user=other" } else { "" };
            text += &format!("id={conn} addr=sim:{conn} name={name} flags=P sub={sub}{user}\n");
        }
        text
    }

    fn kill(&mut self, by: usize, id: &[u8]) {
        let whom: usize =
            String::from_utf8_lossy(id).parse().expect("the id of a connection is a number");
        let found = self.clients.get(&whom).is_some_and(|client| !client.channels.is_empty());
        self.reply(by, |out| int(out, i64::from(found)));
        if found {
            self.drop_client(whom);
            self.kills.push(Kill { by, whom });
        }
    }
}

/// Returns the commands that these bytes complete.
pub fn parse_commands(parser: &mut Parser, bytes: &[u8]) -> Vec<Vec<Name>> {
    let mut input = Input(bytes);
    let mut commands = Vec::new();
    while let Ok(value) = parser.parse_value(&mut input) {
        let Value::Array(items) = value else {
            panic!("a command must be an array, not {value:?}")
        };
        commands.push(items.into_iter().map(text).collect());
    }
    assert!(input.0.is_empty(), "a client has sent bytes that are not a command");
    commands
}

fn text(value: Value) -> Name {
    match value {
        Value::BulkString(bytes) => bytes,
        other => panic!("a command must have strings only, not {other:?}"),
    }
}

/// The bytes that have come so far. The parser keeps an incomplete command until the rest is there.
struct Input<'a>(&'a [u8]);

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.0.is_empty() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.0.read(buffer)
    }
}
