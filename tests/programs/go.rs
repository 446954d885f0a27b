//! Proves that the Go module and the Go examples work. The `go` command builds and tests them with
//! this library, against redis-servers that the tests start.
//!
//! `PORTALOCK_SERVER` names another server program.

use std::io::BufReader;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::examples::assert_a_cut_off_leader_stops_first;
use crate::support::go::{build, command as go, home, output, text};
use crate::support::program::{await_line, root};
use crate::support::timing::at_most;
use crate::support::{Server, die_with_parent, effort, signal, skip, wait_until};

/// Runs Go tests. Panics if fewer than `at_least` of them passed, because the filter may match
/// nothing.
fn run_tests(command: &mut Command, at_least: usize) {
    // tests/repository runs vet.
    let said = output(command.args(["-count=1", "-timeout=480s", "-vet=off", "-v", "."]));
    let passed = said.lines().filter(|line| line.starts_with("--- PASS: ")).count();
    assert!(passed >= at_least, "{passed} tests passed: {said}");
    if said.contains("--- SKIP: ") {
        skip("Go has skipped a test");
    }
}

/// No module can be downloaded here. So this uses the sources that Debian installs, without
/// modules.
#[test]
fn the_collector_works_with_the_client_of_prometheus() {
    // Go's cache knows a package by its path, so that stays the same.
    let path = home().join("collector");
    let owner = path.join("src/github.com/portalock");
    std::fs::create_dir_all(&owner).unwrap();
    let _ = std::fs::remove_file(owner.join("portalock"));
    std::os::unix::fs::symlink(root(), owner.join("portalock")).unwrap();
    let folder = owner.join("portalock/bindings/go/portalockprom");
    let mut command = go(folder.to_str().unwrap());
    command.env("GOPATH", format!("{}:/usr/share/gocode", path.display()));
    command.env("GO111MODULE", "off").env("PWD", &folder);
    run_tests(
        command.args([
            "test",
            "-vet=off",
            "-gcflags=google.golang.org/...=-N -l",
            "-gcflags=github.com/prometheus/...=-N -l",
        ]),
        2,
    );
}

/// Returns a `go test` command for the module that strictly checks the pointers that C gets.
fn strict_test(filter: &str) -> Command {
    let mut command = go("bindings/go");
    // From Go 1.21 on, a build setting turns on the stricter check of pointers.
    match minor_version() {
        ..=20 => command.env("GODEBUG", "cgocheck=2"),
        _ => command.env("GOEXPERIMENT", "cgocheck2"),
    };
    command.args(["test", "-vet=off", &format!("-run={filter}")]);
    command
}

/// A full run also has the race detector, and constant garbage collection.
#[test]
fn the_tests_pass_with_all_checks() {
    // This matches all tests but those of TLS. Go 1.19 has no flag that skips a test.
    let mut command = strict_test("^Test([^T]|T[^L]|TL[^S])");
    if !effort::is_brief() {
        // The compiler is written in Go too, and must not get this setting.
        command.args(["-race", "-exec=env GOGC=1"]);
    }
    run_tests(&mut command, 20);
}

#[test]
fn the_examples_of_the_documentation_print_what_they_say() {
    run_tests(&mut strict_test("^Example"), 6);
}

/// This test is not in the run with all checks, because a build for the race detector lacks it.
#[test]
fn the_tls_options_take_effect() {
    needs!(Tls);
    run_tests(&mut strict_test("^TestTLS"), 1);
}

/// 19 of `go1.19.8`.
fn minor_version() -> u32 {
    let version = output(go(".").args(["env", "GOVERSION"]));
    version.split('.').nth(1).unwrap().trim().parse().unwrap()
}

/// A folder with built programs of examples/go.
struct Examples {
    dir: TempDir,
}

impl Examples {
    fn build(name: &str) -> Self {
        let dir = TempDir::new().unwrap();
        build("examples/go", &format!("./{name}"), dir.path());
        Self { dir }
    }

    fn start(&self, name: &str, args: &[&str]) -> Child {
        let mut command = Command::new(self.dir.path().join(name));
        command.env("LD_LIBRARY_PATH", home().join("lib")).args(args).stdout(Stdio::piped());
        die_with_parent(&mut command);
        command.spawn().unwrap()
    }
}

/// Waits until a process has succeeded, and returns its lines.
fn finish(child: Child) -> Vec<String> {
    let outcome = child.wait_with_output().unwrap();
    assert!(outcome.status.success(), "{outcome:?}");
    text(&outcome).lines().map(str::to_owned).collect()
}

#[test]
fn guarded_jobs_take_turns_and_stop_after_a_loss() {
    let server = Server::start();
    let examples = Examples::build("guarded_job");
    let url = server.url();
    let start = |ms, label| examples.start("guarded_job", &[&url, "job", ms, label]);
    let first = start("1000", "one");
    assert!(wait_until(at_most(Duration::from_secs(5)), || server.members("job") == 1));
    let second = start("10", "two");
    let first = finish(first).join("\n");
    let second = finish(second).join("\n");
    assert!(first.contains("holds") && first.contains("done"), "{first}");
    for words in ["waits", "sees one", "holds", "done"] {
        assert!(second.contains(words), "{second}");
    }

    let mut third = start("60000", "three");
    let mut said = BufReader::new(third.stdout.take().unwrap());
    await_line(&mut said, "holds");
    assert!(server.kill_client(&server.member("job").unwrap()));
    await_line(&mut said, "LOST");
    assert_eq!(third.wait().unwrap().code(), Some(3));
}

#[test]
fn leaders_take_turns_and_report_a_loss() {
    let server = Server::start();
    let examples = Examples::build("leader");
    let url = server.url();
    let candidates = [0; 3].map(|_| examples.start("leader", &[&url, "office", "3", "20"]));
    for candidate in candidates {
        let pid = candidate.id();
        let term = [format!("leader {pid} leads"), format!("leader {pid} steps down")];
        assert_eq!(finish(candidate), [&term[..]; 3].concat());
    }
    let mut last = examples.start("leader", &[&url, "office", "1", "60000"]);
    let mut said = BufReader::new(last.stdout.take().unwrap());
    await_line(&mut said, "leads");
    assert!(server.kill_client(&server.member("office").unwrap()));
    let lines = await_line(&mut said, "lost it: ");
    assert_eq!(lines.len(), 1, "{lines:?}");
    await_line(&mut said, "leads");
    last.kill().unwrap();
    last.wait().unwrap();
}

#[test]
fn a_cut_off_leader_and_the_next_never_hold_together() {
    let examples = Examples::build("leader");
    assert_a_cut_off_leader_stops_first(|args| examples.start("leader", args));
}

#[test]
fn one_process_refills_the_cache() {
    let server = Server::start();
    let examples = Examples::build("cache_refill");
    let url = server.url();
    let file = server.dir().join("cache");
    for _ in 0..3 {
        let start = || examples.start("cache_refill", &[&url, "cache", file.to_str().unwrap()]);
        let processes = [0; 6].map(|_| start());
        let said = processes.map(|process| finish(process).join("\n"));
        let value = std::fs::read_to_string(&file).unwrap();
        let reads = format!(" reads {}", value.trim());
        let count = |words: &str| said.iter().filter(|line| line.ends_with(words)).count();
        assert_eq!((count(" refills"), count(&reads)), (1, 5), "{said:?}");
        std::fs::remove_file(&file).unwrap();
    }
}

#[test]
fn an_event_loop_takes_over_a_hundred_locks() {
    let mut server = Server::start();
    let examples = Examples::build("event_loop");
    let url = server.url();
    let start = || {
        let mut process = examples.start("event_loop", &[&url, "shard", "100"]);
        let said = BufReader::new(process.stdout.take().unwrap());
        (process, said)
    };
    let (mut first, mut first_said) = start();
    await_line(&mut first_said, "owns 100 of 100 shards");
    let (mut second, mut second_said) = start();
    let all_wait = || (0..100).all(|shard| server.members(&format!("shard-{shard}")) == 2);
    assert!(wait_until(at_most(Duration::from_secs(10)), all_wait));
    first.kill().unwrap();
    first.wait().unwrap();
    await_line(&mut second_said, "owns 100 of 100 shards");
    // A waiting goroutine uses no thread. The library has one, and the Go runtime a few, on a busy
    // machine some more.
    let threads = std::fs::read_dir(format!("/proc/{}/task", second.id())).unwrap().count();
    assert!(threads < 50, "{threads}");
    server.restart();
    let lines = await_line(&mut second_said, "owns 100 of 100 shards");
    let lost = lines.iter().filter(|line| line.contains("is lost: ")).count();
    assert_eq!(lost, 100, "{lines:?}");
    signal(second.id() as i32, libc::SIGTERM);
    await_line(&mut second_said, "has left");
    assert!(second.wait().unwrap().success());
    assert!(wait_until(at_most(Duration::from_secs(1)), || server.members("shard-0") == 0));
}

/// The values of the text exposition format. The key is the name with its labels.
type Metrics = std::collections::BTreeMap<String, f64>;

/// Reads a page, and checks the strict rules of the format: each metric is described before its
/// first value, all its values are together, and none occurs twice.
fn metrics(page: &str) -> Metrics {
    let (mut found, mut seen) = (Metrics::new(), Vec::new());
    let mut lines = page.lines().peekable();
    while let Some(help) = lines.next() {
        let (name, words) = help.strip_prefix("# HELP ").unwrap().split_once(' ').unwrap();
        assert!(!words.is_empty() && !seen.contains(&name), "{help}");
        let is_word = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
        assert!(name.bytes().all(is_word) && name.starts_with("portalock_"), "{name}");
        seen.push(name);
        let kind = lines.next().unwrap().strip_prefix(&format!("# TYPE {name} ")).unwrap();
        assert!(["counter", "gauge", "histogram"].contains(&kind), "{kind}");
        assert_eq!(name.ends_with("_total"), kind == "counter", "{name}");
        while let Some(line) = lines.next_if(|line| !line.starts_with('#')) {
            let (key, value) = line.rsplit_once(' ').unwrap();
            let series = key.split('{').next().unwrap();
            let rest = series.strip_prefix(name).unwrap_or_else(|| panic!("{line}"));
            let wanted: &[&str] =
                if kind == "histogram" { &["_bucket", "_sum", "_count"] } else { &[""] };
            assert!(wanted.contains(&rest), "{line}");
            assert!(found.insert(key.to_owned(), value.parse().unwrap()).is_none(), "{line}");
        }
    }
    found
}

fn scrape(address: &str) -> Metrics {
    use std::io::{Read, Write};
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    write!(stream, "GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, page) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.0 200 "), "{head}");
    assert!(head.contains("Content-Type: text/plain; version=0.0.4"), "{head}");
    assert!(page.ends_with('\n'));
    metrics(page)
}

#[test]
fn the_exporter_serves_valid_metrics() {
    let server = Server::start();
    let examples = Examples::build("exporter");
    let url = server.url();
    let start = || {
        let mut process = examples.start("exporter", &[&url, "exported", "127.0.0.1:0"]);
        let mut said = BufReader::new(process.stdout.take().unwrap());
        let lines = await_line(&mut said, "/metrics");
        let address =
            lines.last().unwrap().trim_end_matches("/metrics").rsplit('/').next().unwrap();
        (process, address.to_owned())
    };
    let (mut first, address) = start();
    let (mut second, _) = start();
    let contended = || scrape(&address)["portalock_hand_overs_total"] > 0.0;
    assert!(wait_until(Duration::from_secs(30), contended));
    let all = scrape(&address);
    let granted = all["portalock_acquires_total{outcome=\"granted\"}"];
    let waits = all["portalock_wait_seconds_count"];
    assert!(granted >= waits && waits > 0.0, "{all:?}");
    assert_eq!(all["portalock_wait_seconds_bucket{le=\"+Inf\"}"], waits);
    assert!(all["portalock_wait_seconds_sum"] > 0.0 && all["portalock_connections_total"] >= 1.0);
    let bucket = |le: &str| all[&format!("portalock_wait_seconds_bucket{{le=\"{le}\"}}")];
    let buckets = ["0.001", "0.0025", "0.025", "0.5", "10", "300"].map(bucket);
    assert!(buckets.is_sorted() && buckets[5] == waits, "{all:?}");
    for process in [&mut first, &mut second] {
        signal(process.id() as i32, libc::SIGTERM);
        assert!(process.wait().unwrap().success());
    }
}
