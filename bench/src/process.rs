//! The server and the measured processes.
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::ports::free_port;
use crate::proxy::Proxy;

pub fn signal(child: &Child, signal: i32) {
    // SAFETY: a plain system call, for a child that has not been waited for.
    unsafe { libc::kill(child.id() as i32, signal) };
}

pub fn die_with_parent(command: &mut Command) {
    // SAFETY: prctl is safe to call between fork and exec.
    unsafe {
        command.pre_exec(|| {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            Ok(())
        });
    }
}

/// Starts a server with this port and folder. Returns the process when it listens, or `None` if it
/// has ended.
type Launch = fn(u16, &Path) -> Option<Child>;

/// A server for one run, on loopback TCP.
pub struct Server {
    child: Child,
    pub url: String,
    pub port: u16,
    dir: TempDir,
    launch: Launch,
}

impl Server {
    /// Starts a redis-server.
    pub fn start() -> Self {
        Self::of(Self::launch)
    }

    pub fn of(launch: Launch) -> Self {
        // Another program can take the port before the server has it.
        let attempt = |_| {
            let port = free_port();
            let dir = TempDir::new().unwrap();
            let child = launch(port, dir.path())?;
            Some(Self { child, url: format!("redis://127.0.0.1:{port}"), port, dir, launch })
        };
        (0..5).find_map(attempt).expect("the server does not start")
    }

    fn launch(port: u16, dir: &Path) -> Option<Child> {
        Self::launch_with(&[], "Ready to accept connections", port, dir)
    }

    /// Starts a redis-server with these first arguments, and waits for the words `ready` in its
    /// log.
    pub fn launch_with(first: &[&str], ready: &str, port: u16, dir: &Path) -> Option<Child> {
        let mut command = Command::new("redis-server");
        command
            .current_dir(dir)
            .args(first)
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", ""])
            .stdout(Stdio::piped());
        die_with_parent(&mut command);
        let mut child = command.spawn().expect("cannot run redis-server");
        let mut log = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        if log.any(|line| line.contains(ready)) {
            return Some(child);
        }
        child.wait().unwrap();
        None
    }

    /// Kills the server, and starts it on the same port. A redis-server is then empty.
    pub fn restart(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        self.child = (self.launch)(self.port, self.dir.path()).expect("the server does not start");
    }

    /// Returns a URL by which each round trip to the server takes `round_trip` longer. It works
    /// until the calling thread ends.
    pub fn distant_url(&self, round_trip: Duration) -> String {
        Proxy::far(self.port, round_trip).url()
    }

    /// Notes that the server has been the master for long. So the first lock with `reconnect` need
    /// not wait.
    pub fn settle(&self) {
        let mut connection = self.connection();
        let text: String = redis::cmd("INFO").arg("replication").query(&mut connection).unwrap();
        let id = text.lines().find_map(|line| line.strip_prefix("master_replid:")).unwrap();
        redis::cmd("SET")
            .arg(("portalock-master", format!("{id} 0")))
            .exec(&mut connection)
            .unwrap();
    }

    pub fn signal(&self, number: i32) {
        signal(&self.child, number);
    }

    /// Lets the server end in order. A killed PostgreSQL would leave its shared memory behind.
    pub fn shut_down(mut self) {
        self.signal(libc::SIGINT);
        self.child.wait().unwrap();
    }

    pub fn connection(&self) -> redis::Connection {
        redis::Client::open(&*self.url).unwrap().get_connection().unwrap()
    }

    /// Returns how often the server has run each command so far, without the commands for this
    /// question.
    pub fn command_counts(&self) -> BTreeMap<String, u64> {
        let text: String =
            redis::cmd("INFO").arg("commandstats").query(&mut self.connection()).unwrap();
        let count = |line: &str| -> Option<(String, u64)> {
            let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
            let asking = name == "info" || name == "client|setinfo";
            let calls = rest.split(',').next()?.parse().ok()?;
            (!asking).then(|| (name.replace('|', " "), calls))
        };
        text.lines().filter_map(count).collect()
    }

    pub fn version(&self) -> String {
        let text: String = redis::cmd("INFO").arg("server").query(&mut self.connection()).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix("redis_version:"));
        line.unwrap().to_owned()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a program that `./dev bench` has built.
pub fn installed(program: &str) -> Command {
    Command::new(format!("{}/{program}", std::env::var("PORTALOCK_BENCH_PAIR").unwrap()))
}

/// The forms of the bindings that make a lock object for each pair.
pub const GO_FUNCTION: &str = "Go: `client.WithLock`";
pub const RUBY_BLOCK: &str = "Ruby: `Portalock.synchronize`";

/// A measured process. It ends with this value.
pub struct Worker {
    child: Child,
    lines: BufReader<ChildStdout>,
}

impl Worker {
    pub fn start(who: &str, work: &str, url: &str, name: &str, count: usize, hold_us: u64) -> Self {
        let peers = concat!(env!("CARGO_MANIFEST_DIR"), "/peers");
        let mut command = match who {
            "portalocker" | "redis-py" | "python-redis-lock" | "etcd" | "PostgreSQL" => {
                let mut python = Command::new(std::env::var("PORTALOCK_BENCH_PYTHON").unwrap());
                python.arg(format!("{peers}/peer.py"));
                python
            }
            "C" | "Go" => installed(who),
            GO_FUNCTION => installed("Go"),
            "Ruby" | RUBY_BLOCK => {
                let mut ruby = Command::new("ruby");
                ruby.args(["-I", concat!(env!("CARGO_MANIFEST_DIR"), "/../bindings/ruby/lib")]);
                ruby.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/pair/pair.rb"));
                ruby
            }
            "redlock" => {
                let mut node = Command::new("node");
                node.arg(format!("{peers}/peer.mjs"));
                node
            }
            _ => {
                let mut own = Command::new(std::env::current_exe().unwrap());
                own.arg("work");
                own
            }
        };
        command.args([who, work, url, name, &count.to_string(), &hold_us.to_string()]);
        Self::spawn(command)
    }

    /// Starts this program in one of the roles that `main` lists.
    pub fn own(words: &[&str]) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.arg("own").args(words);
        Self::spawn(command)
    }

    pub fn spawn(mut command: Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        die_with_parent(&mut command);
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let lines = BufReader::new(child.stdout.take().unwrap());
        Self { child, lines }
    }

    /// Starts a process that is ready to contend for the lock.
    pub fn contender(who: &str, url: &str, name: &str, count: usize, hold_us: u64) -> Self {
        let mut worker = Self::start(who, "contend", url, name, count, hold_us);
        assert_eq!(worker.line(), "ready", "{who}");
        worker
    }

    pub fn go(&mut self) {
        self.child.stdin.as_mut().unwrap().write_all(b"go\n").unwrap();
    }

    pub fn line(&mut self) -> String {
        let mut line = String::new();
        self.lines.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    pub fn json<T: serde::de::DeserializeOwned>(&mut self) -> T {
        serde_json::from_str(&self.line()).expect("a measured process has failed")
    }

    pub fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    pub fn signal(&self, number: i32) {
        signal(&self.child, number);
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
