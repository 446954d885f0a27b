//! Requests that keep arriving, whatever becomes of the earlier ones. The other cases have a fixed
//! number of locks, so their load falls when the server is slow, and they cannot show a collapse.
//!
//! A service in C and one in Go share the servers. Each login blocks those for so long that they
//! could not log in every request, as with TLS at a much higher rate.

use std::io::{BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Mutex;
use std::thread::{Builder, scope, sleep};
use std::time::{Duration, Instant};

use crate::servers::Servers;
use crate::support::features::{Feature, skips_without};
use crate::support::network::Network;
use crate::support::process::LONG;
use crate::support::program::{Program, next_line};
use crate::support::proxy::Direction;
use crate::support::{die_with_parent, go};

/// The requests of each service in a second.
const RATE: u64 = 100;
const LOGIN: Duration = Duration::from_millis(15);
const OUTAGE: Duration = Duration::from_secs(1);
/// A row needs a fifth of a core, and no service can recover while the machine lacks that.
const ROWS_AT_ONCE: usize = 2;

struct Row {
    name: &'static str,
    servers: fn() -> Servers,
    needs: Option<Feature>,
    /// `plain` or `reconnect`.
    locks: &'static str,
    disturb: fn(&mut Servers),
}

const STALL: Row =
    Row { name: "stall", servers: Servers::single, needs: None, locks: "plain", disturb: stall };

const ROWS: [Row; 5] = [
    STALL,
    Row { name: "restart", disturb: replace_master, ..STALL },
    Row { name: "recovery pause", locks: "reconnect", disturb: replace_master, ..STALL },
    Row {
        name: "sentinel failover",
        servers: Servers::sentinels,
        disturb: replace_master,
        ..STALL
    },
    Row {
        name: "slow cluster node",
        servers: Servers::cluster,
        needs: Some(Feature::ShardedPubsub),
        ..STALL
    },
];

fn stall(servers: &mut Servers) {
    servers.master().stop();
    sleep(2 * OUTAGE);
    servers.master().cont();
}

fn replace_master(servers: &mut Servers) {
    servers.master().kill();
    sleep(OUTAGE);
    servers.replace_master();
}

/// A process of `service.c` or `go/main.go`.
struct Service {
    language: &'static str,
    child: Child,
    said: BufReader<ChildStdout>,
}

/// How many requests have begun, have succeeded and have failed.
type Counts = [u64; 3];

impl Service {
    fn start(language: &'static str, mut command: Command, url: &str, row: &Row) -> Self {
        command.args([url, &RATE.to_string(), row.locks]).env("PORTALOCK_LOG", "error");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let said = BufReader::new(child.stdout.take().unwrap());
        Self { language, child, said }
    }

    fn counts(&mut self) -> Counts {
        writeln!(self.child.stdin.as_mut().unwrap()).unwrap();
        let line = next_line(&mut self.said).expect("the service does not answer");
        let counts = line.split_whitespace().map(|count| count.parse().unwrap());
        Vec::from_iter(counts).try_into().unwrap()
    }

    /// Waits for a second in which no request fails, and after which hardly any waits.
    fn await_health(&mut self) {
        let (end, mut before) = (Instant::now() + 3 * LONG, self.counts());
        loop {
            sleep(Duration::from_secs(1));
            let counts @ [begun, done, failed] = self.counts();
            let waiting = begun.saturating_sub(done + failed);
            if failed == before[2] && done > before[1] && waiting < RATE / 5 {
                return;
            }
            assert!(Instant::now() < end, "{}: {before:?}, then {counts:?}", self.language);
            before = counts;
        }
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Gives a request its turn at a server that works on one at a time.
fn time_until_done(free_at: &Mutex<Instant>, cost: Duration) -> Duration {
    let (mut free_at, now) = (free_at.lock().unwrap(), Instant::now());
    *free_at = now.max(*free_at) + cost;
    *free_at - now
}

fn play(row: &Row, programs: [(&'static str, Command); 2]) {
    let mut servers = (row.servers)();
    let network = Network::to(&servers.url(), &servers.ports());
    let free_at = Mutex::new(Instant::now());
    network.on_data(move |direction, text| {
        if direction == Direction::ToServer {
            // Only a login names the library.
            let cost = if text.contains("LIB-NAME") { LOGIN } else { Duration::ZERO };
            sleep(time_until_done(&free_at, cost));
        }
    });
    let mut services =
        programs.map(|(language, command)| Service::start(language, command, &network.url, row));
    services.iter_mut().for_each(Service::await_health);
    (row.disturb)(&mut servers);
    let disturbed = Instant::now();
    services.iter_mut().for_each(Service::await_health);
    println!("{}: both services are well after {:.0?}", row.name, disturbed.elapsed());
}

#[test]
fn services_whose_requests_keep_arriving_recover_from_a_disturbance() {
    needs!(Resp3);
    let in_c = Program::compile("tests/load/service.c", &["-lportalock"]);
    let folder = tempfile::TempDir::new().unwrap();
    go::build("tests/load/go", ".", folder.path());
    let in_go = || {
        let mut command = Command::new(folder.path().join("service"));
        die_with_parent(command.env("LD_LIBRARY_PATH", go::home().join("lib")));
        command
    };
    let rows = Vec::from_iter(ROWS.iter().filter(|row| !row.needs.is_some_and(skips_without)));
    for rows in rows.chunks(ROWS_AT_ONCE) {
        scope(|scope| {
            for row in rows {
                let programs = [("C", in_c.command()), ("Go", in_go())];
                let thread = Builder::new().name(row.name.to_owned());
                thread.spawn_scoped(scope, move || play(row, programs)).unwrap();
            }
        });
    }
}
