//! Helpers for tests with a real server: the server, and other processes.
#![allow(dead_code)]

pub mod artifacts;
#[cfg(feature = "command")]
pub mod assets;
pub mod cluster;
pub mod contract;
pub mod crowd;
pub mod cut_off;
pub mod dice;
pub mod effort;
pub mod fake;
#[macro_use]
pub mod features;
pub mod fleet;
pub mod go;
mod listener;
mod loading;
pub mod locks;
#[cfg(feature = "simulation")]
pub mod memory;
pub mod meter;
pub mod netns;
pub mod network;
pub mod nowhere;
pub mod offers;
pub mod overlap;
pub mod peers;
pub mod periods;
mod ports;
pub mod process;
pub mod program;
pub mod proxy;
pub mod recipes;
pub mod reconnect;
pub mod ruby;
pub mod scripts;
pub mod sentinel;
#[cfg(feature = "internals")]
pub mod shards;
pub mod timing;
pub mod tls;
mod watchdog;
pub mod worker;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tempfile::TempDir;

pub use self::ports::free_port;

/// Tells other threads to end, also if the test fails. Without this a scope would wait for them
/// forever.
pub struct SetAtEnd<'a>(pub &'a std::sync::atomic::AtomicBool);

impl Drop for SetAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, std::sync::atomic::Ordering::SeqCst);
    }
}

/// Returns the value of `PORTALOCK_SERVER` (see `./dev cousins`), or else the installed server.
/// Without a server it ends the process, because each test would fail for the same reason.
pub fn server_program() -> String {
    static PROGRAM: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
        std::env::var("PORTALOCK_SERVER").ok().or_else(installed_server).unwrap_or_else(|| {
            // The harness would keep the output of `eprintln!` until the test ends.
            let advice = "\nThese tests need redis-server or valkey-server. Please install one.\n";
            let _ = std::io::Write::write_all(&mut std::io::stderr(), advice.as_bytes());
            std::process::exit(1)
        })
    });
    PROGRAM.clone()
}

fn installed_server() -> Option<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // openSUSE and Gentoo install the server outside of an ordinary user's PATH.
    let folders = Vec::from_iter(std::env::split_paths(&path).chain(["/usr/sbin".into()]));
    ["redis-server", "valkey-server"].iter().find_map(|name| {
        let program = folders.iter().map(|folder| folder.join(name)).find(|file| file.is_file())?;
        program.into_os_string().into_string().ok()
    })
}

/// A redis-server for one test. It ends with this value, and with this process, even after a crash.
pub struct Server {
    child: Option<Child>,
    port: u16,
    dir: TempDir,
    args: Vec<String>,
    /// The command that starts the server, for example one that enters a network namespace.
    before: Vec<String>,
    password: Option<String>,
    /// The name of the broker in memory that is used instead of a server.
    in_memory: Option<String>,
    /// From when a client that connects no longer waits for the end of the server's first half
    /// second. The functions that return an address wait for this, so that the wait delays no
    /// timed step and causes no second join. Servers that start together share it.
    grants_from: SystemTime,
}

impl Server {
    /// Starts a server without additional settings.
    pub fn start() -> Self {
        let mut server = Self::new(&[], &[]);
        #[cfg(feature = "simulation")]
        if std::env::var_os("PORTALOCK_IN_MEMORY").is_some() {
            server.in_memory = Some(memory::serve(&server.socket()));
            return server;
        }
        server.begin();
        server
    }

    /// Starts a server with these settings, for example `("requirepass", "secret")`.
    pub fn with(settings: &[(&str, &str)]) -> Self {
        Self::under(&[], settings)
    }

    /// Starts a server that does not speak RESP3, like Redis 5. `PORTALOCK_SERVER` may be one.
    pub fn without_resp3(settings: &[(&str, &str)]) -> Self {
        let hidden =
            features::has(features::Feature::Hello).then_some(("rename-command", "HELLO hidden"));
        Self::with(&hidden.into_iter().chain(settings.iter().copied()).collect::<Vec<_>>())
    }

    /// Starts a server that allows the command `DEBUG`. Before Redis 7.0 every server does.
    pub fn with_debug() -> Self {
        let allowed = [("enable-debug-command", "yes")];
        Self::with(if Self::start().has_setting(allowed[0].0) { &allowed } else { &[] })
    }

    /// Starts a server with the command `before`.
    pub fn under(before: &[&str], settings: &[(&str, &str)]) -> Self {
        let mut server = Self::new(before, settings);
        server.begin();
        server
    }

    fn new(before: &[&str], settings: &[(&str, &str)]) -> Self {
        watchdog::watch_this_thread();
        let args = settings.iter().flat_map(|(key, value)| {
            let words = value.split(' ').map(str::to_owned);
            std::iter::once(format!("--{key}")).chain(words)
        });
        let password = settings.iter().find(|(key, _)| *key == "requirepass");
        Self {
            child: None,
            port: 0,
            dir: TempDir::new().unwrap(),
            args: args.collect(),
            before: before.iter().map(|word| (*word).to_owned()).collect(),
            password: password.map(|(_, value)| (*value).to_owned()),
            in_memory: None,
            grants_from: UNIX_EPOCH,
        }
    }

    fn begin(&mut self) {
        let comes_up = |attempt| {
            self.port = free_port();
            if attempt > 0 {
                self.take_other_ports();
            }
            self.launch()
        };
        assert!((0..20).any(comes_up), "redis-server does not start, after 20 attempts");
        // A client knows only the second in which the server has started.
        let second = UNIX_EPOCH.elapsed().unwrap().as_secs();
        self.grants_from = UNIX_EPOCH + Duration::from_secs(second) + Duration::from_millis(1_550);
    }

    fn await_grants(&self) {
        std::thread::sleep(self.grants_from.duration_since(SystemTime::now()).unwrap_or_default());
    }

    /// Chooses new ports. Another process may have taken a port since it was chosen.
    fn take_other_ports(&mut self) {
        for at in 1..self.args.len() {
            if ["--tls-port", "--cluster-port"].contains(&self.args[at - 1].as_str()) {
                self.args[at] = free_port().to_string();
            }
        }
    }

    fn must_be_a_process(&self) {
        assert!(self.in_memory.is_none(), "a broker in memory has no process and no port");
    }

    fn launch(&mut self) -> bool {
        let mut child = self.spawn(&[]);
        // A server with `key-load-delay` can take minutes to load its keys on a busy machine.
        let up = wait_until(10 * process::LONG, || self.ping().is_ok() || is_over(&mut child));
        let up = up && !is_over(&mut child);
        self.child = Some(child);
        up
    }

    fn spawn(&self, more_args: &[&str]) -> Child {
        let program = server_program();
        let words: Vec<_> =
            self.before.iter().map(String::as_str).chain([program.as_str()]).collect();
        let mut command = Command::new(words[0]);
        command
            .args(&words[1..])
            .args(["--port", &self.port.to_string(), "--bind", "127.0.0.1"])
            .args(["--save", "", "--appendonly", "no", "--loglevel", "warning"])
            .args(["--unixsocket".as_ref(), self.socket().as_os_str()])
            .args(["--dir".as_ref(), self.dir.path().as_os_str()])
            .args(&self.args)
            .args(more_args)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        die_with_parent(&mut command);
        command.spawn().expect("cannot run the server program")
    }

    fn ping(&self) -> redis::RedisResult<String> {
        let client = redis::Client::open(self.admin_url()).unwrap();
        client
            .get_connection_with_timeout(Duration::from_secs(1))
            .and_then(|mut connection| redis::cmd("PING").query(&mut connection))
    }

    fn admin_url(&self) -> String {
        let password = self.password.as_deref().map(|p| format!("?pass={p}")).unwrap_or_default();
        if self.in_memory.is_some() {
            return format!("unix://{}?protocol=resp3", self.socket().display());
        }
        format!("unix://{}{password}", self.socket().display())
    }

    /// Returns the URL with the unix socket.
    pub fn url(&self) -> String {
        if let Some(name) = &self.in_memory {
            return format!("memory://{name}");
        }
        self.await_grants();
        format!("unix://{}{}", self.socket().display(), wanted_protocol())
    }

    /// Like [`url`](Self::url), but [without a fallback](features::without_fallback).
    pub fn url_without_fallback(&self) -> String {
        if self.in_memory.is_some() {
            return self.url();
        }
        self.await_grants();
        features::without_fallback(format!("unix://{}", self.socket().display()))
    }

    /// Returns the URL with the TCP port.
    pub fn tcp_url(&self) -> String {
        format!("redis://127.0.0.1:{}{}", self.port(), wanted_protocol())
    }

    pub fn port(&self) -> u16 {
        self.must_be_a_process();
        self.await_grants();
        self.port
    }

    /// Returns the TLS port if there is one, and otherwise the TCP port.
    pub fn open_port(&self) -> u16 {
        self.await_grants();
        self.setting("--tls-port").map_or_else(|| self.port(), |port| port.parse().unwrap())
    }

    /// Returns the first address of the server.
    pub fn host(&self) -> &str {
        self.setting("--bind").unwrap_or("127.0.0.1")
    }

    fn setting(&self, name: &str) -> Option<&str> {
        self.args.iter().skip_while(|word| *word != name).nth(1).map(String::as_str)
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("redis.sock")
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn pid(&self) -> i32 {
        self.must_be_a_process();
        self.child.as_ref().map_or(0, |child| child.id() as i32)
    }

    /// Returns a connection for the test's own commands.
    pub fn connection(&self) -> redis::Connection {
        redis::Client::open(self.admin_url()).unwrap().get_connection().unwrap()
    }

    /// Runs one command, and returns its reply.
    pub fn run<T: redis::FromRedisValue>(&self, words: &[&str]) -> T {
        let mut command = redis::cmd(words[0]);
        command.arg(&words[1..]);
        command.query(&mut self.connection()).unwrap()
    }

    /// Runs `ACL SETUSER` with those of its rules that this server [knows](features::known_rules).
    pub fn run_acl(&self, words: &[&str]) {
        self.run::<()>(&Vec::from_iter(features::known_rules(&words.join(" ")).split(' ')));
    }

    /// Asserts that `ACL LOG`, to which the manual sends operators, names only these commands.
    /// `CLIENT SETINFO` may be there too, because older servers refuse a rule that allows it.
    pub fn assert_refused_only(&self, commands: &[&str]) {
        let log: Vec<std::collections::HashMap<String, redis::Value>> = self.run(&["ACL", "LOG"]);
        for entry in log {
            let refused: String = redis::from_redis_value_ref(&entry["object"]).unwrap();
            // Redis 6 leaves out the subcommand.
            let is_it = |name: &&str| *name == refused || name.starts_with(&format!("{refused}|"));
            assert!(commands.iter().chain(&["client|setinfo"]).any(is_it), "{refused} was refused");
        }
    }

    /// Whether this version of the server has a setting.
    pub fn has_setting(&self, name: &str) -> bool {
        !self.run::<Vec<String>>(&["CONFIG", "GET", name]).is_empty()
    }

    /// Whether locks use RESP3 here. A test may have hidden `HELLO`.
    fn speaks_resp3(&self) -> bool {
        let (known,): (Option<redis::Value>,) = self.run(&["COMMAND", "INFO", "HELLO"]);
        known.is_some() && features::has(features::Feature::Resp3)
    }

    /// The number of connections of each member: one with RESP3, and two with RESP2.
    pub fn connections_per_member(&self) -> usize {
        let is_resp3 = || wanted_protocol().is_empty() && self.speaks_resp3();
        if self.in_memory.is_some() || is_resp3() { 1 } else { 2 }
    }

    /// Counts the members of a lock channel and the waiters in its line.
    pub fn members(&self, channel: &str) -> u64 {
        let (there, in_line) = meter::Meter::new(self.connection()).queue(channel);
        there + in_line
    }

    /// Waits until so many writers have their place behind a holder that has found the lock free. A
    /// newcomer is a member before it has a seat or a ticket, and until then a later one can
    /// overtake it.
    pub fn await_waiters(&self, channel: &str, waiters: u64) {
        let mut meter = meter::Meter::new(self.connection());
        // Plain `cargo test` has no `portalock::protocol`, so this spells the name as on the wire.
        let seats = format!("{channel}-{:032x}", 1_u128 << 64);
        let have_places = || {
            let (seated, (members, in_line)) = (meter.queue(&seats).0, meter.queue(channel));
            seated + in_line == waiters && members == seated + 1
        };
        assert!(wait_until(process::LONG, have_places), "waiter {waiters} has no place");
    }

    /// Waits until the waiters that have joined have asked the other members, and have read the
    /// answers. Each member has to be able to answer. The server's counts cannot show this, since a
    /// waiter has its place before it knows who is ahead.
    pub fn await_answers(&self, channel: &str) {
        // A member reads its messages in order, so its answer to an observer shows that it has
        // dealt with all earlier ones. Each question thus proves one more step: the waiter's ping,
        // the pongs, the waiter's last count, and the reply to that.
        let observer = locks::client(&self.url());
        for _ in 0..4 {
            observer.holders(channel, process::LONG).unwrap();
        }
    }

    /// Returns the lines of `CLIENT LIST`.
    pub fn clients(&self) -> Vec<String> {
        let list: String = self.run(&["CLIENT", "LIST"]);
        // With I/O threads, the connection of an earlier `run` can still be listed after its close.
        // So only the newest counts.
        let is_own =
            |line: &str| field(line, "lib-name") == "redis-rs" && field(line, "name").is_empty();
        let newest = list.lines().rfind(|line| is_own(line));
        let lines = list.lines().filter(|line| !is_own(line) || Some(*line) == newest);
        lines.map(str::to_owned).collect()
    }

    /// Returns the names of all connections that have one.
    pub fn client_names(&self) -> Vec<String> {
        let clients = self.clients();
        let names = clients.iter().map(|line| field(line, "name"));
        names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
    }

    /// Returns the names of the shared connections.
    pub fn shared_connections(&self) -> Vec<String> {
        let mut names = self.client_names();
        names.retain(|name| name.starts_with("portalock-"));
        names
    }

    /// Returns the name of a member's connection, the first one if there are several. The member
    /// may be joining or leaving.
    pub fn member(&self, channel: &str) -> Option<String> {
        let prefix = format!("{channel}-lock-");
        self.client_names().into_iter().find(|name| name.starts_with(&prefix))
    }

    /// Ends the connection with this name. Returns `false` if there is none.
    pub fn kill_client(&self, name: &str) -> bool {
        let clients = self.clients();
        let line = clients.iter().find(|line| field(line, "name") == name);
        let Some(id) = line.map(|line| field(line, "id")) else { return false };
        // With I/O threads, the server replies before it has closed the connection.
        let is_gone = || self.clients().iter().all(|line| field(line, "id") != id);
        self.run::<u64>(&["CLIENT", "KILL", "ID", id]) == 1 && wait_until(process::LONG, is_gone)
    }

    /// Returns how often the server has run each command so far.
    pub fn command_counts(&self) -> std::collections::BTreeMap<String, u64> {
        let text: String = self.run(&["INFO", "commandstats"]);
        let line = |line: &str| {
            let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
            Some((name.to_owned(), rest.split(',').next()?.parse().ok()?))
        };
        text.lines().filter_map(line).collect()
    }

    pub fn kill(&mut self) {
        self.must_be_a_process();
        self.end();
    }

    fn end(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Starts the server again after [`kill`](Self::kill), at the same addresses.
    pub fn restart(&mut self) {
        self.kill();
        let _ = std::fs::remove_file(self.socket());
        // Where `free_port` cannot reserve the port, another test may have it now.
        assert!(wait_until(process::LONG, || self.launch()), "redis-server does not start again");
    }

    pub fn stop(&self) {
        stop(self.pid());
    }

    pub fn cont(&self) {
        signal(self.pid(), libc::SIGCONT);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.end();
    }
}

/// Returns the value of a field in a line of `CLIENT LIST`.
pub fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let value = line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_default()
}

/// Makes the child end when the thread that starts it ends. So no failure leaves the child behind.
#[cfg(target_os = "linux")]
pub fn die_with_parent(command: &mut Command) {
    use std::os::unix::process::CommandExt;

    // SAFETY: prctl is safe to call between fork and exec.
    unsafe {
        command.pre_exec(|| {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            Ok(())
        });
    }
}

/// Other systems have no such signal, so a test that is killed leaves its children behind.
#[cfg(not(target_os = "linux"))]
pub fn die_with_parent(_: &mut Command) {}

/// Returns the URL parameter that selects RESP2, if `PORTALOCK_RESP2` is set. Then each member has
/// two connections.
fn wanted_protocol() -> &'static str {
    match std::env::var_os("PORTALOCK_RESP2") {
        Some(_) => "?protocol=resp2",
        None => "",
    }
}

fn is_over(child: &mut Child) -> bool {
    child.try_wait().unwrap().is_some()
}

/// Stops a process, and returns when all of its threads stand still. The signal wakes only one
/// thread. On a busy machine the others run on for a while.
pub fn stop(pid: i32) {
    signal(pid, libc::SIGSTOP);
    let stands = |stat: String| stat.rsplit(") ").next().is_some_and(|rest| rest.starts_with('T'));
    let all_stand = || {
        let threads =
            std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let mut stats = threads.map(|thread| std::fs::read_to_string(thread.path().join("stat")));
        // A thread that has just ended has no `stat`.
        stats.all(|stat| stat.map_or(true, stands))
    };
    assert!(wait_until(Duration::from_secs(10), all_stand), "process {pid} does not stop");
}

/// Tells whether a process exists and has not ended.
pub fn is_alive(pid: i32) -> bool {
    process_state(pid).is_some_and(|state| !['Z', 'X'].contains(&state))
}

/// Returns the letter for the state of a process, as in `ps`.
pub fn process_state(pid: i32) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

pub fn signal(pid: i32, signal: i32) {
    // SAFETY: a plain system call.
    unsafe { libc::kill(pid, signal) };
}

/// Reports that this test, or a part of it, cannot run here. The test harness has no such result,
/// so `./dev` reads it from the file `PORTALOCK_SKIPS`, and does not count the test as passed. Call
/// it on the test's own thread, which has its name.
pub fn skip(why: &str) {
    let thread = std::thread::current();
    let test = thread.name().expect("only the thread of a test can skip it");
    let line = format!("{} {test}: {}\n", env!("CARGO_CRATE_NAME"), why.replace('\n', " "));
    // The harness hides what `eprint` prints in a test that passes.
    let _ = write!(std::io::stderr(), "SKIPPED: {line}");
    if let Some(path) = std::env::var_os("PORTALOCK_SKIPS") {
        let mut skips = std::fs::File::options().append(true).create(true).open(path).unwrap();
        skips.write_all(line.as_bytes()).unwrap();
    }
}

/// Polls until `done` returns `true`. Returns `false` if that takes longer than `limit`.
pub fn wait_until(limit: Duration, mut done: impl FnMut() -> bool) -> bool {
    let begun = Instant::now();
    while !done() {
        let waited = begun.elapsed();
        if waited > limit {
            return false;
        }
        // Many checks start a connection, so a long wait has longer pauses.
        let pause = (waited / 16).clamp(Duration::from_millis(2), Duration::from_millis(50));
        std::thread::sleep(pause);
    }
    true
}
