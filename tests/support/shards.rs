//! Two real servers behind one address, as some services have them. The proxy sends each command
//! to the shard of its hash slot, and refuses one with several slots. It speaks only RESP3.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portalock::protocol::Names;

use super::{Server, listener};

/// The reply to the `ECHO` that follows each command, because some commands have no reply.
const END: &[u8] = b"$7\r\nthe-end\r\n";

/// Enough for several hand-overs, and too short for a reap.
const HICCUP: Duration = Duration::from_millis(300);

/// What the proxy claims to be.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Front {
    Standalone,
    Cluster,
}

pub struct Shards {
    pub servers: [Server; 2],
    pub url: String,
    pub state: Arc<ProxyState>,
}

/// What all connections of the proxy share.
#[derive(Default)]
pub struct ProxyState {
    /// The commands with several slots, and the scripts without one.
    pub strays: Mutex<BTreeSet<String>>,
    /// The first client that unsubscribes from this channel has the rest of its pipeline delayed.
    pub hiccup_after: Mutex<Option<String>>,
}

impl Shards {
    pub fn start(front: Front) -> Self {
        let servers = [Server::start(), Server::start()];
        let ports = servers.each_ref().map(Server::port);
        let state = Arc::<ProxyState>::default();
        let shared = state.clone();
        let port = listener::accept("127.0.0.1", move |stream| {
            let state = shared.clone();
            std::thread::spawn(move || Relay::open(&stream, front, ports, state)?.serve(&stream));
        });
        let scheme = if front == Front::Cluster { "redis-cluster" } else { "redis" };
        Self { servers, url: format!("{scheme}://127.0.0.1:{port}"), state }
    }
}

/// One client's connections.
struct Relay {
    client: Arc<Mutex<TcpStream>>,
    front: Front,
    ports: [u16; 2],
    shards: Vec<TcpStream>,
    ends: Receiver<()>,
    state: Arc<ProxyState>,
}

impl Relay {
    fn open(
        stream: &TcpStream,
        front: Front,
        ports: [u16; 2],
        state: Arc<ProxyState>,
    ) -> Option<Self> {
        stream.set_nodelay(true).ok()?;
        let client = Arc::new(Mutex::new(stream.try_clone().ok()?));
        let (ended, ends) = channel();
        let mut shards = Vec::new();
        for port in ports {
            let mut shard = TcpStream::connect(("127.0.0.1", port)).ok()?;
            let mut replies = BufReader::new(shard.try_clone().ok()?);
            shard.write_all(b"HELLO 3\r\n").ok()?;
            read_frame(&mut replies)?;
            shards.push(shard);
            let client = client.clone();
            let ended = ended.clone();
            std::thread::spawn(move || {
                while let Some(frame) = read_frame(&mut replies) {
                    if frame == END {
                        let _ = ended.send(());
                    } else {
                        let _ = client.lock().unwrap().write_all(&frame);
                    }
                }
            });
        }
        Some(Self { client, front, ports, shards, ends, state })
    }

    fn serve(self, stream: &TcpStream) -> Option<()> {
        let mut commands = BufReader::new(stream);
        let own_port = stream.local_addr().ok()?.port();
        loop {
            let frame = read_frame(&mut commands)?;
            let words: Vec<String> =
                redis::from_redis_value(redis::parse_redis_value(&frame).ok()?).ok()?;
            let words = Vec::from_iter(words.iter().map(String::as_str));
            let slots = slots_of(&words);
            if slots.len() > 1 || slots.is_empty() && words[0].starts_with("EVAL") {
                self.state.strays.lock().unwrap().insert(format!("{:.200}", words.join(" ")));
            }
            if slots.len() > 1 {
                self.reply("-CROSSSLOT Keys in request don't hash to the same slot\r\n")?;
            } else if let Some(reply) = self.own_reply(&words, own_port) {
                self.reply(&reply)?;
            } else {
                let mut shard = &self.shards[slots.first().map_or(0, |slot| slot / 8192) as usize];
                shard.write_all(&[&frame, &b"ECHO the-end\r\n"[..]].concat()).ok()?;
                self.ends.recv().ok()?;
            }
            if self.takes_hiccup(&words) {
                std::thread::sleep(HICCUP);
            }
        }
    }

    fn takes_hiccup(&self, words: &[&str]) -> bool {
        let mut awaited = self.state.hiccup_after.lock().unwrap();
        words[0].ends_with("UNSUBSCRIBE")
            && awaited.take_if(|channel| words.contains(&channel.as_str())).is_some()
    }

    fn reply(&self, text: &str) -> Option<()> {
        self.client.lock().unwrap().write_all(text.as_bytes()).ok()
    }

    fn own_reply(&self, words: &[&str], port: u16) -> Option<String> {
        let id = "a".repeat(40);
        Some(match words {
            ["PUBSUB", "CHANNELS" | "SHARDCHANNELS", ..] => self.of_all_shards(words)?,
            ["SCAN", _, "MATCH", pattern, ..] => {
                format!("*2\r\n{}{}", bulk("0"), self.of_all_shards(&["KEYS", pattern])?)
            }
            // A transaction would hold back the `ECHO`.
            ["MULTI"] => "-ERR unknown command\r\n".to_owned(),
            _ if self.front == Front::Standalone => return None,
            ["HELLO", ..] => "%4\r\n+server\r\n+redis\r\n+proto\r\n:3\r\n\
                              +mode\r\n+cluster\r\n+role\r\n+master\r\n"
                .to_owned(),
            ["CLUSTER", "SLOTS"] => {
                let host = bulk("127.0.0.1");
                format!("*1\r\n*3\r\n:0\r\n:16383\r\n*3\r\n{host}:{port}\r\n{}", bulk(&id))
            }
            ["CLUSTER", "MYID"] => bulk(&id),
            ["CLUSTER", "NODES"] => {
                bulk(&format!("{id} 127.0.0.1:{port}@0 myself,master - 0 0 1 connected 0-16383\n"))
            }
            ["CLUSTER", ..] => bulk("cluster_state:ok\r\ncluster_size:1\r\n"),
            _ => return None,
        })
    }

    /// Joins the lists that the shards return.
    fn of_all_shards(&self, words: &[&str]) -> Option<String> {
        let mut items = Vec::new();
        for port in self.ports {
            let mut shard = redis::Client::open(("127.0.0.1", port)).ok()?;
            let own: Vec<String> = redis::cmd(words[0]).arg(&words[1..]).query(&mut shard).ok()?;
            items.extend(own.iter().map(|item| bulk(item)));
        }
        Some(format!("*{}\r\n{}", items.len(), items.concat()))
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        for shard in &self.shards {
            let _ = shard.shutdown(Shutdown::Both);
        }
    }
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

fn slots_of(words: &[&str]) -> BTreeSet<u16> {
    let names = match words {
        ["EVAL" | "EVALSHA", _, keys, rest @ ..] => &rest[..keys.parse().unwrap()],
        ["PUBSUB", "NUMSUB" | "SHARDNUMSUB", names @ ..] | ["EXISTS", names @ ..] => names,
        [command, channels @ ..] if command.ends_with("SUBSCRIBE") => channels,
        ["HELLO" | "INFO" | "CONFIG" | "ACL" | "CLIENT" | "CLUSTER" | "PUBSUB" | "SCAN", ..] => &[],
        _ => words.get(1..2).unwrap_or_default(),
    };
    let slot_of = |name: &&str| {
        let tag = name.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
        let tagged = format!("{{{}}}", tag.map_or(*name, |(tag, _)| tag));
        Names::in_one_slot(&tagged).unwrap().slot().unwrap()
    };
    names.iter().map(slot_of).collect()
}

/// Reads the bytes of one value.
fn read_frame(reader: &mut impl BufRead) -> Option<Vec<u8>> {
    let mut head = String::new();
    reader.read_line(&mut head).ok()?;
    let count: usize = head.get(1..)?.trim_end().parse().unwrap_or(0);
    let mut frame = head.into_bytes();
    let items = match frame[0] {
        b'$' | b'=' => {
            let mut text = vec![0; count + 2];
            reader.read_exact(&mut text).ok()?;
            return Some([frame, text].concat());
        }
        b'*' | b'>' | b'~' => count,
        b'%' => 2 * count,
        _ => 0,
    };
    for _ in 0..items {
        frame.extend(read_frame(reader)?);
    }
    Some(frame)
}
