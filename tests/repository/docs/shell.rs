//! The examples on the pages of the command. Each runs in a folder of its own, with stand-ins for
//! the user's programs.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::markdown::{Block, Page};
use super::run::{SERVER, run, run_program};
use super::schedulers::is_crontab_line;
use crate::support::process::{LONG, Running};
use crate::support::{Server, die_with_parent, wait_until};

const PAGE: &str = "docs/command.md";
const RECIPES: &str = "docs/command-recipes.md";

/// An example that needs one of these programs is not run.
const MISSING: [&str; 2] = ["terraform", "unicorn"];

/// The URL of the server that the example for tests starts. The test's server takes its place.
const TEMPORARY_SERVER: &str = "redis://127.0.0.1:6390";

/// Stands in for a job. It refuses an empty argument, which is what a variable gives that the run
/// has not set. It works while the file `busy` exists, so it also ends when a failed test removes
/// the folder.
const JOB: &str = r#"#!/bin/sh -eu
if [ -z "${PORTALOCK_NAME-}" ]; then
    # Outside a lock, only the pause of a loop that polls is expected.
    [ "${0##*/}" = sleep ]
    command -p sleep 0.02
    exit
fi
for argument; do [ -n "$argument" ]; done
touch "$0.ran"
while [ -e busy ]; do command -p sleep 0.02; done
"#;

/// An example, with its server and its stand-ins.
struct Example {
    block: Block,
    server: Server,
    /// The stand-ins that the example has to start under a lock.
    jobs: Vec<PathBuf>,
}

impl Example {
    fn new(block: Block) -> Self {
        let server = Server::start();
        let dir = server.dir();
        symlink(env!("CARGO_BIN_EXE_portalock"), dir.join("portalock")).unwrap();
        write_program(&dir.join("redis-server"), "#!/bin/sh\n");
        let mut jobs = Vec::new();
        for word in block.body.split([' ', '\n', '\'']) {
            if word == "sleep" || word.starts_with("./") {
                jobs.push(dir.join(word));
                write_program(&dir.join(word), JOB);
            }
        }
        Self { block, server, jobs }
    }

    /// A shell that runs these commands, and stops at the first failure.
    fn shell(&self, commands: &str) -> Command {
        let commands = commands.replace(TEMPORARY_SERVER, SERVER);
        let is_alone = !commands.replace(SERVER, "").contains("://");
        assert!(is_alone, "{}: the block names another server", self.block.position());
        let (dir, url) = (self.server.dir(), self.server.tcp_url());
        let path = format!("{}:{}", dir.display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-ec", &commands.replace(SERVER, &url)]).current_dir(dir);
        shell.env_clear().env("PATH", path).env("PORTALOCK_URL", url);
        shell
    }

    fn jobs_have_run(&self) -> bool {
        self.jobs.iter().all(|job| Path::new(&format!("{}.ran", job.display())).exists())
    }
}

fn write_program(path: &Path, text: &str) {
    std::fs::write(path, text).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

/// The blocks with commands. A synopsis is no example, and shows its options in brackets on its
/// first line. A crontab is no shell script, so tests/repository/recipes.rs runs its command.
fn examples() -> Vec<Block> {
    let mut blocks = Page::read(Path::new(PAGE)).blocks();
    blocks.extend(Page::read(Path::new(RECIPES)).blocks());
    blocks.retain(|block| {
        let is_shell = ["", "sh"].contains(&block.language.as_str());
        let is_synopsis = block.body.lines().next().is_some_and(|line| line.contains(" ["));
        let is_missing = MISSING.iter().any(|program| block.body.contains(program));
        let is_crontab = block.body.lines().any(is_crontab_line);
        is_shell && !is_crontab && !is_synopsis && !is_missing && !block.is_not_run()
    });
    blocks
}

#[test]
fn the_examples_of_the_command_run_their_jobs() {
    let blocks = examples();
    assert!(blocks.len() >= 5, "{} examples found", blocks.len());
    for block in blocks {
        let example = Example::new(block);
        let mut commands = example.block.body.clone();
        if commands.contains("&\n") {
            // A job in the background works until the example is over, and then its run has to
            // succeed.
            commands = format!("touch busy\n{commands}rm busy\nwait $!\n");
        }
        let said = run_program(&example.block, &mut example.shell(&commands));
        assert!(example.jobs_have_run(), "{}: a job has not run: {said}", example.block.position());
    }
}

/// Follows the section "Testing your scripts", whose other commands stand in its sentences.
#[test]
fn the_example_for_tests_takes_a_lock_and_simulates_a_loss() {
    let [holders, evict] = ["portalock holders deploy", "portalock evict deploy"];
    let page = Page::read(Path::new(PAGE));
    assert!(page.text.contains(holders) && page.text.contains(evict));
    let block = examples().into_iter().find(|block| block.body.contains(TEMPORARY_SERVER));
    let example = Example::new(block.expect("no example starts a server"));
    let position = example.block.position();

    let mut shell = example.shell(&format!("touch busy\n{}wait $!\n", example.block.body));
    die_with_parent(shell.stdin(Stdio::null()));
    let holder = Running::start(&mut shell);
    assert!(wait_until(LONG, || example.jobs_have_run()), "{position}: {}", holder.err());
    run(&position, &mut example.shell(&format!("{holders} && exit 1; [ $? = 1 ]")));
    run(&position, &mut example.shell(evict));
    let ended = holder.wait();
    assert_eq!(ended.code(), 75, "{position}: {ended:?}");
}

/// The run's process still exists after the loss, as a zombie does in a container.
#[test]
fn the_check_of_a_ci_job_passes_only_while_its_own_run_holds_the_lock() {
    let text = Page::read(Path::new(RECIPES)).text;
    let check = text.split_once("so check `").unwrap().1.split('`').next().unwrap();
    let block = examples().into_iter().find(|block| block.body.contains("lock.held"));
    let example = Example::new(block.expect("no example for a CI job"));
    let start = |commands: &str| {
        let mut shell = example.shell(commands);
        die_with_parent(shell.stdin(Stdio::null()));
        Running::start(&mut shell)
    };
    let passes = || start(check).wait().code() == 0;
    assert!(!passes());

    // The program after `exec` collects no child.
    let step = start(&format!("touch busy\n{}echo held\nexec tail -f busy\n", example.block.body));
    step.await_out("held");
    assert!(passes());

    assert!(example.server.kill_client(&example.server.member("deploy").unwrap()));
    assert!(!passes());
    let rival = start("exec portalock run --label ci-other deploy -c 'echo held; exec sleep 60'");
    rival.await_out("held");
    assert!(!passes());
}

#[test]
fn old_links_to_the_recipes_of_the_command_lead_to_them() {
    let page = Page::read(Path::new(PAGE));
    let recipes = Page::read(Path::new(RECIPES)).anchors();
    for anchor in [
        "under-systemd",
        "jobs-with-periods-that-must-not-overlap",
        "terraform-and-opentofu",
        "a-lock-across-the-steps-of-a-ci-job",
        "a-command-that-replaces-itself",
    ] {
        let line = page.text.lines().find(|line| line.contains(&format!("<a id=\"{anchor}\">")));
        assert!(line.is_some_and(|line| line.ends_with(&format!(".md#{anchor})"))), "{anchor}");
        assert!(recipes.iter().any(|its| its == anchor), "{anchor}");
    }
}
