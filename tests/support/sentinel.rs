//! A master, its replicas and its sentinels, all on loopback. They end with the value, and with
//! this process.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use tempfile::TempDir;

use super::netns::Cable;
use super::tls::{self, Authority, Settings};
use super::{Server, die_with_parent, free_port, is_over, signal, stop, wait_until};

/// The name of the master in the sentinels.
pub const MASTER: &str = "locks";
/// After this time without an answer, a sentinel counts the master as dead.
pub const DOWN_AFTER: Duration = Duration::from_millis(500);
/// A time limit that is longer than any failover takes.
const LONG: Duration = Duration::from_secs(40);

/// The address at one end of a cable, and the first words of a command that runs there.
type End<'a> = (&'static str, [&'a str; 4]);

/// One sentinel.
pub struct Sentinel {
    child: Option<Child>,
    port: u16,
    tls_port: Option<String>,
    dir: TempDir,
    /// Its address and the command that starts it, if it is at an end of a cable.
    end: Option<(&'static str, Vec<String>)>,
}

impl Sentinel {
    /// Starts a sentinel on free ports. Another process may take a port meanwhile. Then it tries
    /// other ports.
    fn launch(lines: &str, tls: impl Fn() -> Settings, end: Option<End>) -> Self {
        let comes_up = |mut sentinel: Self| {
            let child = sentinel.child.take();
            let mut child = child.expect("the sentinel was started");
            let answers = || sentinel.ask::<String>(&["PING"]).is_ok();
            let up = wait_until(LONG, || is_over(&mut child) || answers()) && !is_over(&mut child);
            sentinel.child = Some(child);
            up.then_some(sentinel)
        };
        (0..20)
            .find_map(|_| comes_up(Self::begin(lines, &tls(), end)))
            .expect("the sentinel does not start, after 20 attempts")
    }

    fn begin(lines: &str, tls: &Settings, end: Option<End>) -> Self {
        let (port, dir) = (free_port(), TempDir::new().unwrap());
        let tls_port = tls.iter().find(|(name, _)| *name == "tls-port");
        let tls_port = tls_port.map(|(_, port)| port.clone());
        let host = end.map_or("127.0.0.1", |(address, _)| address);
        let end = end.map(|(address, before)| (address, before.map(str::to_owned).to_vec()));
        let mut sentinel = Self { child: None, port, tls_port, dir, end };
        let tls: String = tls.iter().map(|(name, value)| format!("{name} {value}\n")).collect();
        let file = sentinel.dir.path().join("sentinel.conf");
        std::fs::write(&file, format!("port {port}\nbind {host}\n{tls}{lines}")).unwrap();
        sentinel.start();
        sentinel
    }

    /// Starts the sentinel. After a kill it still has its data.
    pub fn start(&mut self) {
        let before = self.end.iter().flat_map(|(_, before)| before.clone());
        let words: Vec<_> = before.chain([super::server_program()]).collect();
        let mut command = Command::new(&words[0]);
        command
            .args(&words[1..])
            .arg(self.dir.path().join("sentinel.conf"))
            .arg("--sentinel")
            .args(["--dir".as_ref(), self.dir.path().as_os_str()])
            .args(["--unixsocket".as_ref(), self.socket().as_os_str()])
            .args(["--loglevel", "notice", "--logfile"])
            .arg(self.dir.path().join("sentinel.log"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        die_with_parent(&mut command);
        self.child = Some(command.spawn().expect("cannot run the server program"));
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// The socket for the test's own commands. It also leads into a network namespace.
    fn socket(&self) -> PathBuf {
        self.dir.path().join("sentinel.sock")
    }

    /// Returns the address for clients.
    pub fn place(&self, host: &str) -> String {
        let host = self.end.as_ref().map_or(host, |(address, _)| address);
        let port = self.tls_port.clone().unwrap_or_else(|| self.port.to_string());
        format!("{host}:{port}")
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("sentinel.log")).unwrap()
    }

    fn pid(&self) -> i32 {
        self.child.as_ref().map_or(0, |child| child.id() as i32)
    }

    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    pub fn stop(&self) {
        stop(self.pid());
    }

    pub fn cont(&self) {
        signal(self.pid(), libc::SIGCONT);
    }

    /// Runs one command, which may fail.
    pub fn ask<T: redis::FromRedisValue>(&self, words: &[&str]) -> redis::RedisResult<T> {
        let client = redis::Client::open(format!("unix://{}", self.socket().display()))?;
        let mut connection = client.get_connection_with_timeout(Duration::from_secs(1))?;
        connection.set_read_timeout(Some(Duration::from_secs(5)))?;
        redis::cmd(words[0]).arg(&words[1..]).query(&mut connection)
    }

    /// Returns the address of the master that this sentinel knows.
    pub fn master(&self) -> Option<(String, u16)> {
        let words = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER];
        self.ask(&words).ok()
    }

    /// Tells whether the sentinel knows this many other sentinels and replicas, and could start a
    /// failover.
    fn is_ready(&self, others: usize, replicas: usize) -> bool {
        let count = |what: &str| {
            let known: redis::RedisResult<Vec<redis::Value>> =
                self.ask(&["SENTINEL", what, MASTER]);
            known.map_or(0, |known| known.len())
        };
        count("SENTINELS") == others
            && count("REPLICAS") == replicas
            && self.ask::<String>(&["SENTINEL", "CKQUORUM", MASTER]).is_ok()
    }
}

impl Drop for Sentinel {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The default values of a Helm chart.
pub struct Chart {
    servers: &'static [(&'static str, &'static str)],
    sentinels: [(&'static str, u32); 3],
}

pub const REDIS_HA: Chart = Chart {
    servers: &[("min-replicas-to-write", "1"), ("min-replicas-max-lag", "5")],
    sentinels: [
        ("down-after-milliseconds", 10_000),
        ("failover-timeout", 180_000),
        ("parallel-syncs", 5),
    ],
};

pub const BITNAMI: Chart = Chart {
    servers: &[],
    sentinels: [
        ("down-after-milliseconds", 60_000),
        ("failover-timeout", 180_000),
        ("parallel-syncs", 1),
    ],
};

/// All servers and sentinels.
pub struct Estate {
    /// First the master, then the replicas.
    pub servers: Vec<Server>,
    pub sentinels: Vec<Sentinel>,
    scheme: &'static str,
    /// The host name or address of all of them.
    host: &'static str,
}

impl Estate {
    /// Starts one master, one replica and three sentinels.
    pub fn start() -> Self {
        Self::with(&[], "")
    }

    /// Does the same as [`start`](Self::start), with additional settings for the servers, and lines
    /// for the sentinels.
    pub fn with(settings: &[(&str, &str)], lines: &str) -> Self {
        Self::build(settings, lines, "127.0.0.1", None, 1)
    }

    /// Starts three servers and three sentinels with the values of a chart, and with Redis's
    /// default delay before a full synchronisation. A failover promotes the first replica.
    pub fn of_chart(chart: &Chart) -> Self {
        let lines =
            chart.sentinels.map(|(name, value)| format!("sentinel {name} {MASTER} {value}\n"));
        let estate = Self::build(chart.servers, &lines.concat(), "127.0.0.1", None, 2);
        // The delay is set only now, so that the first synchronisation does not wait for it.
        for server in &estate.servers {
            server.run::<()>(&["CONFIG", "SET", "repl-diskless-sync-delay", "5"]);
        }
        assert!(
            wait_until(LONG, || accepts_writes(&estate.servers[0])),
            "the master refuses writes"
        );
        estate
    }

    /// Writes to the first master until the result is dropped. In a planned failover, the other
    /// replica then gets ahead of the promoted one, and needs a full synchronisation.
    pub fn start_application(&self) -> Sender<()> {
        let (running, stopped) = channel();
        let mut connection = self.servers[0].connection();
        std::thread::spawn(move || {
            while stopped.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout)
            {
                // The write fails once the server is demoted.
                let _ = redis::cmd("INCR").arg("orders").exec(&mut connection);
            }
        });
        running
    }

    /// Does the same as [`with`](Self::with), and the sentinels know the servers as `localhost`.
    pub fn with_host_names(lines: &str) -> Self {
        Self::build(&[], lines, "localhost", None, 1)
    }

    /// Does the same as [`start`](Self::start), with TLS between the servers and to clients. The
    /// servers have the host name of their certificates.
    pub fn secure(authority: &Authority) -> Self {
        Self::build(&[], "", authority.host, Some(authority), 1)
    }

    fn build(
        settings: &[(&str, &str)],
        lines: &str,
        host: &'static str,
        authority: Option<&Authority>,
        replicas: usize,
    ) -> Self {
        let tls = || authority.map(Authority::settings_among_others).unwrap_or_default();
        let settings = [&QUICK[..], &[("replica-announce-ip", host)], settings].concat();
        let server = |more: &[(&str, &str)]| {
            Server::with(&[&settings[..], &tls::borrowed(&tls()), more].concat())
        };
        let master = server(&[]);
        let port = master.open_port().to_string();
        let mut servers = vec![master];
        for rank in 0..replicas {
            let priority = (100 + rank).to_string();
            servers.push(server(&[
                ("replicaof", &format!("{host} {port}")),
                ("replica-priority", &priority),
            ]));
        }
        let password = settings.iter().find(|(key, _)| *key == "requirepass");
        let auth = password.map(|(_, pw)| format!("sentinel auth-pass {MASTER} {pw}\n"));
        let lines = auth.unwrap_or_default() + lines;
        let named = host.parse::<std::net::IpAddr>().is_err();
        let names = if named { NAMES } else { "" };
        let lines = format!("{names}{}{lines}\n", watched(host, &port));
        for replica in &servers[1..] {
            await_replication(replica);
        }
        let sentinels = (0..3).map(|_| Sentinel::launch(&lines, tls, None));
        let scheme = if authority.is_some() { "rediss-sentinel" } else { "redis-sentinel" };
        Self { servers, sentinels: sentinels.collect(), scheme, host }.ready()
    }

    /// Does the same as [`start`](Self::start), with the master and the first sentinel at the near
    /// end of a cable, and all others at the far end.
    pub fn apart(cable: &Cable) -> Self {
        let near = (Cable::near_address(), cable.at_near());
        let far = (Cable::far_address(), cable.at_far());
        let server = |(address, before): End, more: &[(&str, &str)]| {
            let open = [("bind", address), ("protected-mode", "no")];
            Server::under(&before, &[&QUICK[..], &open, more].concat())
        };
        let master = server(near, &[]);
        let (host, port) = (near.0, master.port().to_string());
        let replica = server(far, &[("replicaof", &format!("{host} {port}"))]);
        await_replication(&replica);
        let lines = format!("protected-mode no\n{}", watched(host, &port));
        let sentinels =
            [near, far, far].map(|end| Sentinel::launch(&lines, Settings::new, Some(end)));
        let (servers, sentinels) = (vec![master, replica], sentinels.into());
        Self { servers, sentinels, scheme: "redis-sentinel", host }.ready()
    }

    fn ready(self) -> Self {
        let ready =
            || self.sentinels.iter().all(|sentinel| sentinel.is_ready(2, self.servers.len() - 1));
        assert!(wait_until(LONG, ready), "the sentinels do not find each other");
        self
    }

    /// Lets the last sentinel begin each failover. Sentinels that begin together split the vote,
    /// and then wait for seconds.
    pub fn with_one_candidate(self) -> Self {
        for (sentinel, (down_after, quorum)) in
            self.sentinels.iter().zip([("2000", "2"), ("2000", "2"), ("1000", "1")])
        {
            let set = [
                "SENTINEL",
                "SET",
                MASTER,
                "down-after-milliseconds",
                down_after,
                "quorum",
                quorum,
            ];
            sentinel.ask::<()>(&set).unwrap();
        }
        self
    }

    /// Returns the URL with all sentinels.
    pub fn url(&self) -> String {
        self.url_of(&[0, 1, 2])
    }

    /// Returns the URL with these sentinels.
    pub fn url_of(&self, which: &[usize]) -> String {
        let places: Vec<_> =
            which.iter().map(|which| self.sentinels[*which].place(self.host)).collect();
        format!("{}://{}/{MASTER}", self.scheme, places.join(","))
    }

    /// Waits until all live sentinels report this server as the master.
    pub fn await_master(&self, server: &Server) {
        let alive = || self.sentinels.iter().filter(|sentinel| sentinel.child.is_some());
        let port = Some(server.open_port());
        let agreed = || alive().all(|sentinel| sentinel.master().map(|(_, port)| port) == port);
        assert!(wait_until(LONG, agreed), "the sentinels do not report the new master");
    }

    /// Waits until the sentinels know that the replica follows its master again.
    pub fn await_replicas(&self) {
        let words = ["SENTINEL", "REPLICAS", MASTER];
        let up = || {
            self.sentinels.iter().all(|sentinel| {
                let known: redis::RedisResult<Vec<std::collections::HashMap<String, String>>> =
                    sentinel.ask(&words);
                known.is_ok_and(|known| {
                    known
                        .iter()
                        .all(|one| one["flags"] == "slave" && one["master-link-status"] == "ok")
                })
            })
        };
        assert!(wait_until(LONG, up), "the old master does not follow the new one");
    }

    /// Makes the sentinels start a failover although no server has failed.
    pub fn hand_over(&self) {
        let asked: redis::RedisResult<String> =
            self.sentinels[0].ask(&["SENTINEL", "FAILOVER", MASTER]);
        asked.unwrap();
    }
}

/// The settings with which a replica follows soon.
const QUICK: [(&str, &str); 2] =
    [("repl-diskless-sync-delay", "0"), ("repl-ping-replica-period", "1")];

pub fn accepts_writes(server: &Server) -> bool {
    redis::cmd("INCR").arg("probes").exec(&mut server.connection()).is_ok()
}

/// Returns the first parameter with this name in a piece of advice, as it goes into a URL:
/// `NAME=NUMBER`.
pub fn advised<'a>(advice: &'a str, name: &str) -> &'a str {
    let mut words = advice.split([' ', ',', ';', ':', '\n']);
    words.find(|word| word.starts_with(&format!("{name}="))).expect(advice)
}

fn await_replication(replica: &Server) {
    let follows =
        || replica.run::<String>(&["INFO", "replication"]).contains("master_link_status:up");
    assert!(wait_until(LONG, follows), "the replica does not follow");
}

/// The settings with which sentinels accept and announce host names.
const NAMES: &str = "sentinel resolve-hostnames yes\nsentinel announce-hostnames yes\n";

fn watched(host: &str, port: &str) -> String {
    let down_after = DOWN_AFTER.as_millis();
    format!(
        "sentinel monitor {MASTER} {host} {port} 2\n\
         sentinel down-after-milliseconds {MASTER} {down_after}\n\
         sentinel failover-timeout {MASTER} 2000\n"
    )
}
