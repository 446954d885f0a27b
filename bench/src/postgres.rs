//! A real PostgreSQL, for its advisory locks.
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::process::die_with_parent;

/// The user and the group `nobody`. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// Returns the server when it is ready, or `None` if it has ended.
pub fn launch(port: u16, dir: &Path) -> Option<Child> {
    let is_root = dir.metadata().unwrap().uid() == 0;
    if is_root {
        chown(dir, Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let program = |name: &str| {
        let mut command = Command::new(name);
        command.current_dir(dir).env("LC_ALL", "C").args(["-D", "."]).stdout(Stdio::null());
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        die_with_parent(&mut command);
        command
    };
    let created = program("initdb").args(["--no-sync", "-U", "postgres", "-A", "trust"]).status();
    assert!(created.expect("cannot run initdb").success());
    let mut child = program("postgres")
        .args(["-h", "127.0.0.1", "-p", &port.to_string(), "-k", "", "-F"])
        .stderr(Stdio::piped())
        .spawn()
        .expect("cannot run postgres");
    let mut log = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    if log.any(|line| line.contains("ready to accept connections")) {
        return Some(child);
    }
    child.wait().unwrap();
    None
}
