//! A run keeps the times with which it has started, and warns if its URL file gets other ones.

use std::path::Path;
use std::time::Duration;

use crate::process::{LONG, Program, Running};
use crate::support::sentinel::Estate;
use crate::support::{Server, wait_until};

const WARNING: &str = "keeps its old values: restart it";

fn replace(file: &Path, url: &str) {
    let new = file.with_extension("new");
    std::fs::write(&new, url).unwrap();
    std::fs::rename(new, file).unwrap();
}

/// Starts a run, and waits until it has read its URL.
fn start(file: &Path, words: &[&str]) -> Running {
    let program = Program::new(env!("CARGO_BIN_EXE_portalock")).arg("--url-file").arg(file);
    let running = program.args(&["run", "-v"]).args(words).args(&["sleep", "600"]).start();
    running.await_err("acquiring");
    running
}

#[test]
fn only_a_run_with_reconnect_warns_and_once_for_each_step_towards_max_pause() {
    let estate = Estate::start();
    let (file, url) = (estate.servers[0].dir().join("url"), estate.url());
    replace(&file, &url);
    let [plain, reconnecting] = [start(&file, &["plain"]), start(&file, &["--reconnect", "job"])];
    let warnings = || reconnecting.err().matches(WARNING).count();
    for (count, query) in [(1, "max_pause=8&reservation_time=58"), (2, "max_pause=8")] {
        replace(&file, &format!("{url}?{query}"));
        assert!(wait_until(LONG, || warnings() == count), "{}", reconnecting.err());
    }
    replace(&file, &format!("{url}?max_pause=8.0&client_name=other"));
    // The same times in another spelling must cause no warning when the runs read the file again.
    std::thread::sleep(Duration::from_millis(1_500));
    assert_eq!(warnings(), 2, "{}", reconnecting.err());
    assert!(!plain.err().contains(WARNING), "{}", plain.err());
}

#[test]
fn a_run_with_a_password_file_warns_of_changed_times_too() {
    let server = Server::with(&[("requirepass", "hunter2")]);
    let [file, password] = ["url", "password"].map(|name| server.dir().join(name));
    std::fs::write(&password, "hunter2").unwrap();
    let url = format!("redis://127.0.0.1:{}", server.port());
    replace(&file, &url);
    let running =
        start(&file, &["--password-file", password.to_str().unwrap(), "--reconnect", "job"]);
    replace(&file, &format!("{url}?reservation_time=60"));
    running.await_err(WARNING);
}
