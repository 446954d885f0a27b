//! The examples for cron and systemd. The tests run their command lines.

use std::path::{Path, PathBuf};

use crate::process::{Program, Running};
use crate::support::Server;
use crate::support::program::root;

fn example(path: &str) -> String {
    std::fs::read_to_string(root().join("examples").join(path)).unwrap()
}

/// The folder of the portalock binary.
fn folder() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_portalock")).parent().unwrap().to_owned()
}

/// A shell as cron starts it, with the settings of the file. Only the server and the report differ.
fn start_by_cron(table: &str, server: &Server, report: &Path) -> Running {
    let settings = table.lines().filter(|line| !line.starts_with(['#', '0']));
    let settings: Vec<_> = settings.filter_map(|line| line.split_once('=')).collect();
    let names: Vec<_> = settings.iter().map(|(name, _)| *name).collect();
    assert_eq!(names, ["SHELL", "PATH", "PORTALOCK_URL", "REPORT"]);
    let job = table.lines().last().unwrap();
    // Five fields of time, and the user.
    let line = job.splitn(7, ' ').nth(6).unwrap();
    assert!(!line.contains('%'), "cron turns % into a newline");
    let mut program = Program::new(settings[0].1).arg("-c").arg(line);
    program.command().env_clear();
    program.env("SHELL", settings[0].1).env("HOME", "/").env("LOGNAME", "nobody");
    program.env("PATH", &format!("{}:{}", folder().display(), settings[1].1));
    program.env("PORTALOCK_URL", &server.url()).env("REPORT", report.to_str().unwrap());
    program.start()
}

#[test]
fn one_of_several_hosts_runs_the_cron_job_once() {
    let server = Server::start();
    // Without -n, the hosts that come too late would wait for two minutes.
    let table = example("cron/nightly-report").replace("portalock run ", "portalock run -n ");
    let dir = tempfile::tempdir().unwrap();
    let report = dir.path().join("report");
    let runs: Vec<_> = (0..4).map(|_| start_by_cron(&table, &server, &report)).collect();
    for run in runs {
        let ended = run.wait();
        // Without output cron sends no mail.
        assert_eq!((ended.code(), ended.out.as_str(), ended.err.as_str()), (0, "", ""));
    }
    assert_eq!(std::fs::read_to_string(&report).unwrap(), "begun\ndone\n");
    start_by_cron(&table, &server, &report).wait();
    assert_eq!(std::fs::read_to_string(&report).unwrap(), "begun\ndone\n");
}

#[test]
fn the_recommended_nightly_lines_run_the_job_once_after_an_outage() {
    let mut server = Server::start();
    let files = ["docs/choosing.md", "docs/containers.md", "examples/container/cronjob.yaml"];
    let pairs = files.map(|file| {
        let text = std::fs::read_to_string(root().join(file)).unwrap().replace("\", \"", " ");
        let options = text.lines().find_map(|line| {
            Some(line.split_once("portalock run ")?.1.split_once(" nightly-report")?.0)
        });
        let options = Vec::from_iter(options.unwrap().split(' '));
        [(); 2].map(|()| {
            crate::portalock(&server).arg("run").args(&options).args(&[file, "echo", "ran"])
        })
    });
    server.kill();
    let pairs = pairs.map(|hosts| hosts.map(Program::start));
    for host in pairs.iter().flatten() {
        host.await_err("keeps trying");
    }
    server.restart();
    for hosts in pairs {
        let out = || hosts.iter().map(Running::out).collect::<String>();
        assert!(crate::support::wait_until(crate::process::LONG, || !out().is_empty()));
        // The other host must not run the job too.
        std::thread::sleep(std::time::Duration::from_secs(1));
        assert_eq!(out(), "ran\n");
    }
}

const UNIT: &str = "systemd/portalock-worker.service";

/// The words of the unit's command, split as systemd splits them.
fn exec_start(unit: &str) -> Vec<String> {
    let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
    let mut words = Vec::new();
    for (number, part) in line.split('\'').enumerate() {
        match number % 2 {
            0 => words.extend(part.split_whitespace().map(str::to_owned)),
            _ => words.push(part.to_owned()),
        }
    }
    words
}

#[test]
fn the_systemd_unit_works_on_one_host_at_a_time() {
    let server = Server::start();
    let words = exec_start(&example(UNIT));
    assert_eq!(words[0], "portalock");
    let start = |host: &str| {
        let mut program = Program::new(env!("CARGO_BIN_EXE_portalock"));
        for word in &words[1..] {
            program = program.arg(word.replace("%H", host));
        }
        program.env("PORTALOCK_URL", &server.url());
        program.start()
    };
    let one = start("one");
    one.await_out("works");
    let two = start("two");
    assert!(crate::support::wait_until(crate::process::LONG, || server.members("worker") == 2));
    assert_eq!(two.out(), "");
    // What `systemctl stop` sends with KillMode=mixed.
    one.signal(libc::SIGTERM);
    assert_eq!(one.wait().code(), 143);
    two.await_out("works");
    two.signal(libc::SIGTERM);
    assert_eq!(two.wait().code(), 143);
}
