//! Counts the instructions with which this process acquires and releases a free lock. Unlike times, these counts are
//! nearly the same in each run, so that a change which makes pairs slower is noticed.

use std::process::Command;

use crate::support::Server;
use crate::support::program::Program;

/// The functions, and the most instructions for each call. Measured are 143,000 and 63,000, and 200,000 for an acquire on
/// a busy machine. The library is built without optimisation here. With it, both need a tenth.
const MOST: [(&str, u64); 2] = [("pl_lock_acquire", 230_000), ("pl_lock_release", 80_000)];

/// The instructions of all calls of each function.
fn count(program: &Program, url: &str, pairs: u64) -> [u64; 2] {
    let dir = tempfile::tempdir().unwrap();
    let profile = dir.path().join("profile");
    let functions = MOST.map(|(function, _)| format!("--toggle-collect={function}"));
    run(Command::new("valgrind")
        .arg("--tool=callgrind")
        .arg(format!("--callgrind-out-file={}", profile.display()))
        .args(functions)
        .arg(program.command().get_program())
        .args([url, &pairs.to_string()]));
    let said = run(Command::new("callgrind_annotate").arg("--inclusive=yes").arg(&profile));
    MOST.map(|(function, _)| {
        let end = format!(":{function} ");
        let line = said.lines().find(|line| line.contains(&end)).expect("the function is missing");
        line.split_whitespace().next().unwrap().replace(',', "").parse().unwrap()
    })
}

fn run(command: &mut Command) -> String {
    let output = command.output().expect("a tool is missing: `./dev test` installs it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_free_lock_costs_few_instructions() {
    let server = Server::start();
    let program = Program::compile("tests/c/pairs.c", &["-lportalock"]);
    // The difference leaves out the first pairs, which connect.
    let [few, many] = [50, 250].map(|pairs| count(&program, &server.url(), pairs));
    for (at, (function, most)) in MOST.into_iter().enumerate() {
        let each = (many[at] - few[at]) / 200;
        assert!(each <= most, "{function}: {each} instructions, not {most}");
        println!("{function}: {each} instructions");
    }
}

#[test]
fn a_warm_acquire_makes_three_system_calls_and_none_in_vain() {
    let server = Server::start();
    let program = Program::compile("tests/c/pairs.c", &["-lportalock"]);
    let trace = run(Command::new("strace")
        .args(["-o", "/dev/stdout"])
        .arg(program.command().get_program())
        .args([&server.tcp_url(), "500"]));
    let is_cheap = |pair: &&str| {
        let calls = pair.lines().skip(1).take_while(|call| !call.starts_with("getp"));
        calls.clone().count() <= 3 && !calls.clone().any(|call| call.contains("EAGAIN"))
    };
    // On a busy machine, many acquires come after a pause, and then check the connection first.
    let cheap = trace.split("getppid").skip(1).filter(is_cheap).count();
    assert!(cheap >= 50, "{cheap} of 500: {trace}");
    println!("{cheap} of 500");
}
