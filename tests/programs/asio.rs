//! The example with asio and `co_await`.

use crate::support::Server;
use crate::support::process::Running;
use crate::support::program::{Program, Recipe};

#[test]
fn coroutines_on_one_thread_take_turns_and_a_loss_cancels_their_work() {
    let recipe =
        Recipe { compiler: "c++", standard: "c++20", flags: &["-O0"], libraries: &["-lportalock"] };
    let jobs = Program::compile_by(&recipe, &["examples/asio/jobs.cpp"]);
    let server = Server::start();
    let start = |words: [&str; 2]| {
        Running::start(jobs.command().args([&server.url(), "turns"]).args(words))
    };

    let ended = start(["8", "5"]).wait();
    let lines: Vec<_> = ended.out.lines().collect();
    assert_eq!((ended.code(), lines.len()), (0, 16), "{ended:?}");
    assert!(lines.chunks(2).all(|two| two[0].replace("holds", "is done") == two[1]), "{lines:?}");

    let running = start(["1", "600000"]);
    running.await_out("holds");
    assert!(server.kill_client(&server.member("turns").unwrap()));
    assert_eq!(running.wait().out, "job 1 holds\njob 1 LOST the lock\n");

    // The waiters give up, and the holder releases, without an answer of the server.
    let running = start(["3", "600000"]);
    running.await_out("holds");
    server.stop();
    running.signal(libc::SIGTERM);
    let ended = running.wait();
    server.cont();
    assert!(ended.code() == 0 && ended.out.ends_with("is cancelled\n"), "{ended:?}");

    let url = format!("redis://nobody:wrong@127.0.0.1:{}", server.port());
    let ended = Running::start(jobs.command().args([&url, "turns", "3", "5"])).wait();
    assert!(
        ended.code() == 1 && ended.out.is_empty() && ended.err.contains("password"),
        "{ended:?}"
    );
}
