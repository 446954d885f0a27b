//! Programs that run beside the test. It reads their output from files.

use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::features::{Feature, has};
use super::{die_with_parent, signal, wait_until};

/// Longer than any working program takes on a busy machine.
pub const LONG: Duration = Duration::from_secs(30);

/// A program that runs. Dropping this value kills it.
pub struct Running {
    child: Child,
    dir: TempDir,
    /// When the program had started.
    begun: Instant,
}

/// How a program has ended.
#[derive(Debug)]
pub struct Ended {
    pub status: ExitStatus,
    pub out: String,
    pub err: String,
    /// How long it ran, without the test's own work on files, which may take long under load.
    pub took: Duration,
}

/// Runs a command, checks that it succeeds within `limit`, and returns its output. `what` tells
/// where the command comes from.
pub fn succeed(what: &str, command: &mut Command, limit: Duration) -> String {
    command.stdin(Stdio::null());
    die_with_parent(command);
    let mut running = Running::start(command);
    let over = running.ends_within(limit);
    if !over {
        // Ruby prints where it hangs when it gets SIGTERM.
        running.signal(libc::SIGTERM);
        running.ends_within(Duration::from_secs(5));
    }
    let status = running.child.try_wait().unwrap();
    let said = running.out() + &running.err();
    let succeeds = over && status.is_some_and(|status| status.success());
    assert!(succeeds, "{what}: {command:?}: {status:?}\n{said}");
    said
}

/// Runs the body of a test in a process of its own. Plain cargo runs all tests in one process, so a
/// test needs this if it counts threads, descriptors or log lines, or stalls a thread that all
/// clients share. Call it on the test's own thread.
pub fn alone(body: impl FnOnce()) {
    const IS_ALONE: &str = "PORTALOCK_ALONE";
    if std::env::var_os(IS_ALONE).is_some() {
        return body();
    }
    let thread = std::thread::current();
    let test = thread.name().expect("only the thread of a test has its name");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", test, "--nocapture"]).env(IS_ALONE, "1");
    let said = succeed(test, &mut command, 20 * LONG);
    assert!(said.contains(" 1 passed;"), "{test} has not run: {said}");
}

/// A directory for the output. In memory, because a busy disk would delay the programs.
fn in_memory() -> TempDir {
    TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap()
}

impl Running {
    /// Its output goes to files, so that orphans that keep it open do not block the test.
    pub fn start(command: &mut Command) -> Self {
        let dir = in_memory();
        command.stdout(File::create(dir.path().join("out")).unwrap());
        command.stderr(File::create(dir.path().join("err")).unwrap());
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Self { child, dir, begun: Instant::now() }
    }

    pub fn pid(&self) -> i32 {
        self.child.id() as i32
    }

    /// Its standard input, which must be a pipe.
    pub fn input(&mut self) -> std::process::ChildStdin {
        self.child.stdin.take().unwrap()
    }

    pub fn signal(&self, number: i32) {
        signal(self.pid(), number);
    }

    pub fn out(&self) -> String {
        self.text("out")
    }

    /// Its standard error, without the warning that every client gives on a server that garbles
    /// RESP3 by default.
    pub fn err(&self) -> String {
        let is_usual = |line: &str| line.contains("garbles RESP3") && !has(Feature::Resp3);
        self.text("err").split_inclusive('\n').filter(|line| !is_usual(line)).collect()
    }

    fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(&std::fs::read(self.dir.path().join(name)).unwrap()).into_owned()
    }

    /// Waits until standard output contains these words.
    pub fn await_out(&self, words: &str) {
        let said = wait_until(LONG, || self.out().contains(words));
        assert!(said, "no {words:?} in {:?}, {:?}", self.out(), self.err());
    }

    pub fn await_err(&self, words: &str) {
        let said = wait_until(LONG, || self.err().contains(words));
        assert!(said, "no {words:?} in {:?}", self.err());
    }

    pub fn is_over(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    pub fn ends_within(&mut self, limit: Duration) -> bool {
        wait_until(limit, || self.is_over())
    }

    pub fn wait(mut self) -> Ended {
        let over = self.ends_within(LONG);
        assert!(over, "the program does not end: {:?}, {:?}", self.out(), self.err());
        let (status, took) = (self.child.wait().unwrap(), self.begun.elapsed());
        Ended { status, out: self.out(), err: self.err(), took }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Ended {
    /// Its exit status. Panics if a signal ended it.
    pub fn code(&self) -> i32 {
        let code = self.status.code();
        code.unwrap_or_else(|| panic!("ended by signal {:?}: {self:?}", self.status.signal()))
    }
}
