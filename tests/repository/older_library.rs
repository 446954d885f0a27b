//! A binding beside a shared library that is older than itself says so before the first lock.

use std::process::Command;

use tempfile::TempDir;

use crate::support::go::{build, output, text};
use crate::support::program::{library, root, ruby};

/// Makes a copy of the library without the functions of its latest release. A build of the release
/// before that would take minutes.
fn older() -> TempDir {
    let list = root().join("packaging/debian/libportalock0.symbols");
    let list = std::fs::read_to_string(list).unwrap();
    let minor = |rest: &str| rest.split('.').next().unwrap().parse::<u32>().unwrap();
    let entries = list.lines().filter_map(|line| line.trim().split_once("@Base 0."));
    let latest = entries.clone().map(|(_, rest)| minor(rest)).max().unwrap();
    let edits = entries
        .filter(|(_, rest)| minor(rest) == latest)
        .map(|(name, _)| format!(r"s/{name}\x00/{}\x00/g;", name.to_uppercase()));
    let dir = TempDir::new().unwrap();
    let copy = dir.path().join("libportalock.so.0");
    std::fs::copy(library(), &copy).unwrap();
    output(
        Command::new("sed").env("LC_ALL", "C").arg("-i").arg(String::from_iter(edits)).arg(copy),
    );
    dir
}

fn assert_refuses_an_older_library(program: &mut Command) {
    let dir = older();
    program.env("LD_LIBRARY_PATH", dir.path());
    program.env("PORTALOCK_LIBRARY", dir.path().join("libportalock.so.0"));
    let said = text(&program.arg("memory://older").output().unwrap());
    assert!(said.contains("is too old") && !said.contains("holds"), "{said}");
}

#[test]
fn go_refuses_a_library_that_lacks_its_functions() {
    let dir = TempDir::new().unwrap();
    let program = dir.path().join("program");
    build("tests/install/go", ".", &program);
    assert_refuses_an_older_library(&mut Command::new(&program));
}

#[test]
fn ruby_refuses_a_library_that_lacks_its_functions() {
    assert_refuses_an_older_library(&mut ruby("tests/install/consumer.rb"));
}
