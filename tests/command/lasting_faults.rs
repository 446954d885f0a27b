//! A wait that a fault blocks for 10 s says so once. A wait for a holder, a period or a pause does
//! not.

use std::time::Duration;

use crate::portalock;
use crate::process::{LONG, Program, Running};
use crate::support::sentinel::Estate;
use crate::support::{Server, wait_until};

const BLOCKED: &str = "the wait has been blocked";

fn holding(server: &Server, words: &[&str]) -> Running {
    let job = ["-c", "echo in; exec sleep 600"];
    let holder =
        portalock(server).args(&["run", "--session-timeout=60"]).args(words).args(&job).start();
    holder.await_out("in");
    holder
}

/// All waits run side by side, so that the test takes the 10 s only once.
#[test]
fn only_a_fault_that_blocks_a_wait_is_reported_and_only_once() {
    let server = Server::start();
    let run = |words: &[&str]| portalock(&server).arg("run").args(words).arg("true").start();
    let _holders = [holding(&server, &["held"]), holding(&server, &["--permits=1", "full"])];
    assert_eq!(run(&["--once-per=1h", "done"]).wait().code(), 0);
    let unhindered = [
        run(&["held"]),
        run(&["--with=held", "free"]),
        run(&["--permits=1", "full"]),
        run(&["done"]),
        run(&["--reconnect", "--session-timeout=600", "paused"]),
        portalock(&server).args(&["wait", "held"]).start(),
    ];

    let mut dying = Server::start();
    let _holder = holding(&dying, &["job"]);
    let subscriptions = || dying.command_counts().get("subscribe").copied().unwrap_or(0);
    let before = subscriptions();
    let watcher = portalock(&dying).args(&["wait", "job"]).start();
    // `wait` outlasts a fault only after a complete check. Each check subscribes to a few channels.
    assert!(wait_until(LONG, || subscriptions() >= before + 6));
    dying.kill();
    let told_at_once = portalock(&dying).args(&["run", "--campaign", "job", "true"]).start();

    // One address stands for three sentinels. The master answers a ping, but `max_pause` needs a
    // majority.
    let estate = Estate::start();
    let url = format!("{}?max_pause=8", estate.url_of(&[0]));
    let blocked = [&["a"][..], &["--campaign", "b"], &["--permits=2", "c"], &["--with=d", "e"]]
        .map(|words| {
            let program = Program::new(env!("CARGO_BIN_EXE_portalock"));
            program.args(&["--url", &url, "run", "--reconnect"]).args(words).arg("true").start()
        });

    for waiting in blocked.iter().chain([&watcher]) {
        waiting.await_err("keeps trying");
    }
    // No report may be repeated.
    std::thread::sleep(Duration::from_millis(1_500));
    for said in blocked.iter().map(Running::err) {
        // On a busy machine the ping may fail too, and the run then reports the fault at once.
        assert!(said.matches(BLOCKED).count() <= 1, "{said}");
        assert!(!said.contains(BLOCKED) || said.contains("sentinels"), "{said}");
    }
    assert_eq!(watcher.err().matches(BLOCKED).count(), 1, "{}", watcher.err());
    assert!(told_at_once.err().contains("keeps trying"), "{}", told_at_once.err());
    for mut waiting in unhindered.into_iter().chain([told_at_once]) {
        assert!(!waiting.is_over() && !waiting.err().contains(BLOCKED), "{}", waiting.err());
    }
}
