//! Each recipe for `portalock run` in the manual keeps its promise beside a rival, through a closed
//! connection, and through a restart. The server is set up by the steps of docs/operations.md.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::support::cut_off::side_by_side;
use crate::support::locks::client;
use crate::support::process::{LONG, Running};
use crate::support::program::root;
use crate::support::tls::{Authority, borrowed};
use crate::support::{Server, die_with_parent, field, wait_until};

const PAGES: [&str; 4] = [
    "docs/choosing.md",
    "docs/command.md",
    "docs/command-recipes.md",
    "examples/systemd/portalock-worker.service",
];

/// What the text of a recipe promises.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Promise {
    /// One job at a time. A fault ends it with status 75, and the rival's job runs.
    Turns,
    /// The same, but after a fault the run waits for the lock again.
    Campaign,
    /// One job at a time, and it outlasts a fault.
    Survival,
    /// The rival skips its job, also after a fault.
    Once,
    /// Both jobs run together.
    Sharing,
}

/// A part of each recipe, and its promise, in the order of the pages.
const PROMISES: [(&str, Promise); 20] = [
    ("nightly-report", Promise::Once),
    ("/bin/sh -c 'exec portalock", Promise::Once),
    ("report-$(date", Promise::Once),
    ("5s --label \"$(hostname)\" scheduler", Promise::Survival),
    ("migrate.sh", Promise::Survival),
    ("cleanup.sh", Promise::Once),
    ("hello", Promise::Turns),
    ("./report.sh", Promise::Turns),
    ("import.sh", Promise::Turns),
    ("write.sh", Promise::Turns),
    ("read.sh", Promise::Sharing),
    ("rebuild.sh", Promise::Turns),
    ("--campaign --label \"", Promise::Campaign),
    ("%H scheduler", Promise::Campaign),
    ("backup.sh", Promise::Once),
    ("reindex.sh", Promise::Once),
    ("terraform", Promise::Survival),
    ("lock.held", Promise::Turns),
    ("unicorn", Promise::Campaign),
    ("%H worker", Promise::Turns),
];

/// The wait that this period implies has to outlast the recovery pause.
const BRIEF_PERIOD: &str = "150s --session-timeout=6s --grace=1s";
/// Shorter times, a date that does not change at midnight, and the programs in the working directory.
const CHANGES: [(&str, &str); 9] = [
    ("20h", BRIEF_PERIOD),
    ("24h", BRIEF_PERIOD),
    ("$(date ", "$(date -d @0 "),
    ("60s", "12s"),
    ("--grace 30s", "--grace 3s"),
    ("--grace 5m", "--grace 3s"),
    ("/opt/", "./"),
    ("/usr/local/bin/", "./"),
    (" >lock.log 2>&1 &", ""),
];

const JOBS: &str = "report.sh migrate.sh import.sh write.sh read.sh rebuild.sh backup.sh reindex.sh \
                    cleanup.sh scheduler terraform unicorn sleep";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    ClosedConnection,
    Restart,
}

fn page(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// The `portalock run` command in a line, together with the shell that a unit starts for it.
fn command_in(line: &str) -> Option<&str> {
    let run = line.find("portalock run ")?;
    Some(&line[line[..run].find("/bin/sh -c ").unwrap_or(run)..])
}

fn recipes() -> Vec<String> {
    let text = PAGES.map(page).concat();
    // That section is about a temporary server.
    let (before, tests) = text.split_once("\n## Testing").unwrap();
    let lines = before.lines().chain(tests.split_once("\n## ").unwrap().1.lines());
    let code = lines.filter(|line| line.starts_with("    ") || line.starts_with("ExecStart="));
    let runs = code.filter_map(command_in);
    runs.filter(|line| !line.contains("[OPTIONS]")).map(str::to_owned).collect()
}

fn recipe_with(part: &str) -> String {
    recipes().into_iter().find(|recipe| recipe.contains(part)).expect(part)
}

struct Production {
    server: Server,
    authority: Authority,
}

impl Production {
    fn start() -> Self {
        let authority = Authority::new();
        std::fs::write(authority.file("password"), "secret\n").unwrap();
        std::fs::write(authority.file("users"), "").unwrap();
        let mut settings = authority.settings_among_others();
        settings.extend([
            ("aclfile", authority.file("users").display().to_string()),
            ("maxmemory-policy", "noeviction".to_owned()),
            ("appendonly", "yes".to_owned()),
        ]);
        let server = Server::with(&borrowed(&settings));
        let steps = page("docs/operations.md");
        for step in ["ACL SETUSER portalock on", "ACL SAVE"] {
            let command = steps[steps.find(step).expect(step)..].split(['\n', '`']).next().unwrap();
            server.run::<()>(&Vec::from_iter(command.split(' ')));
        }
        Self { server, authority }
    }

    fn url(&self, prefix: &str) -> String {
        format!(
            "rediss://portalock@127.0.0.1:{}?prefix=jobs-{prefix}:&tls_ca_file={}&password_file={}",
            self.server.open_port(),
            self.authority.ca().display(),
            self.authority.file("password").display()
        )
    }

    fn subscribers(&self) -> Vec<String> {
        let list: String = self.server.run(&["CLIENT", "LIST", "TYPE", "pubsub"]);
        list.lines().map(|line| field(line, "id").to_owned()).collect()
    }
}

/// The hosts `a` and `b`. Their jobs write to a common log.
struct Hosts {
    dir: TempDir,
    url: String,
}

impl Hosts {
    fn new(url: String) -> Self {
        let dir = TempDir::new().unwrap();
        for job in JOBS.split_whitespace() {
            symlink(root().join("tests/repository/job.sh"), dir.path().join(job)).unwrap();
        }
        Self { dir, url }
    }

    fn start(&self, host: &str, recipe: &str) -> Running {
        let line =
            CHANGES.iter().fold(recipe.to_owned(), |line, (old, new)| line.replace(old, new));
        let programs = Path::new(env!("CARGO_BIN_EXE_portalock")).parent().unwrap();
        let path = format!("{}:{}:/usr/bin:/bin", self.dir.path().display(), programs.display());
        let mut command = Command::new("/bin/sh");
        command.args(["-c", &format!("exec {line}")]).current_dir(&self.dir).stdin(Stdio::null());
        command.env_clear().env("PATH", path).env("PORTALOCK_URL", &self.url).env("HOST", host);
        die_with_parent(&mut command);
        Running::start(&mut command)
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    fn await_log(&self, words: &str, run: &Running) {
        let is_logged = wait_until(LONG * 2, || self.log().contains(words));
        assert!(is_logged, "no {words:?} in {:?}: {}", self.log(), run.err());
    }

    fn await_holder_and_waiter(&self) {
        let client = client(&self.url);
        assert!(wait_until(LONG, || {
            let locks = client.list("*", LONG).unwrap_or_default();
            locks.iter().any(|lock| lock.away == [false] && lock.waiters == 1)
        }));
    }

    fn let_jobs_finish(&self) {
        std::fs::write(self.dir.path().join("finish"), "").unwrap();
    }
}

fn check(production: &mut Production, recipe: &str, promise: Promise, fault: Fault) {
    let hosts = Hosts::new(production.url(&format!("{fault:?}")));
    let first = hosts.start("a", recipe);
    hosts.await_log("a starts", &first);
    let connections = production.subscribers();
    let rival = hosts.start("b", recipe);
    if promise == Promise::Sharing {
        hosts.await_log("b starts", &rival);
    } else {
        hosts.await_holder_and_waiter();
    }
    match fault {
        Fault::None => {}
        Fault::ClosedConnection => {
            let mut kills = redis::pipe();
            for id in &connections {
                kills.cmd("CLIENT").arg(&["KILL", "ID", id]);
            }
            kills.exec(&mut production.server.connection()).unwrap();
        }
        Fault::Restart => production.server.restart(),
    }
    let is_lost = fault != Fault::None && promise != Promise::Survival;
    if is_lost {
        hosts.await_log("a is ended", &first);
    } else if promise == Promise::Survival {
        hosts.await_holder_and_waiter();
    }
    hosts.let_jobs_finish();
    let ended = [first, rival].map(Running::wait);
    let log = hosts.log();
    let is_kept = match (promise, is_lost) {
        (Promise::Once, false) => log == "a starts, a finishes, ",
        (Promise::Once, true) => log == "a starts, a is ended, ",
        (Promise::Sharing, _) => log.starts_with("a starts, b starts, "),
        (_, false) => log == "a starts, a finishes, b starts, b finishes, ",
        (Promise::Campaign, true) => log.contains("a finishes") && log.contains("b finishes"),
        (_, true) => log.contains("b finishes"),
    };
    assert!(is_kept, "{fault:?}: {log} {ended:?}");
    let have_failed = [
        is_lost && promise != Promise::Campaign,
        promise == Promise::Sharing && fault == Fault::Restart,
    ];
    let statuses = have_failed.map(|has_failed| if has_failed { 75 } else { 0 });
    assert_eq!(ended.each_ref().map(|run| run.code()), statuses, "{fault:?}: {ended:?}");
}

#[test]
fn each_recipe_keeps_its_promise_on_a_production_server() {
    needs!(Tls, ChannelRules);
    let recipes = recipes();
    assert_eq!(recipes.len(), PROMISES.len(), "a promise is missing: {recipes:#?}");
    let cases = Vec::from_iter(recipes.iter().zip(PROMISES));
    side_by_side(&cases, |(recipe, (part, promise)), _| {
        assert!(recipe.contains(part), "the promise for {part:?} does not belong to {recipe:?}");
        let mut production = Production::start();
        for fault in [Fault::None, Fault::ClosedConnection, Fault::Restart] {
            check(&mut production, recipe, promise, fault);
        }
    });
}

#[test]
fn the_two_nightly_jobs_take_turns_with_a_password_in_the_url() {
    needs!(Tls, ChannelRules);
    let production = Production::start();
    let url = production.url("nightly").replace("portalock@", "portalock:secret@");
    let hosts = Hosts::new(url.split_once("&password_file").unwrap().0.to_owned());
    let backup = hosts.start("a", &recipe_with("backup.sh"));
    hosts.await_log("a starts", &backup);
    let reindex = hosts.start("b", &recipe_with("reindex.sh"));
    hosts.await_holder_and_waiter();
    hosts.let_jobs_finish();
    assert_eq!([backup, reindex].map(|run| run.wait().code()), [0, 0]);
    assert_eq!(hosts.log(), "a starts, a finishes, b starts, b finishes, ");
}
