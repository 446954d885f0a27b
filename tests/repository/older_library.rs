//! A binding beside a shared library that is older than itself. It works if the library has what it
//! needs. Otherwise it says so before the first lock.

use std::process::Command;

use tempfile::TempDir;

use crate::support::go::{build, output, text};
use crate::support::program::{Program, library, root, ruby};

/// The functions of the library, each with the minor version of the release that has added it.
fn functions() -> Vec<(String, u32)> {
    let list = root().join("packaging/debian/libportalock0.symbols");
    let list = std::fs::read_to_string(list).unwrap();
    let entries = list.lines().filter_map(|line| line.trim().split_once("@Base 0."));
    let minor = |rest: &str| rest.split('.').next().unwrap().parse().unwrap();
    entries.map(|(name, rest)| (name.to_owned(), minor(rest))).collect()
}

/// Returns the minor version of the first release that has all functions which this text names.
fn needed_by(text: &str) -> u32 {
    let words: Vec<_> = text.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
    let used = functions().into_iter().filter(|(name, _)| words.contains(&name.as_str()));
    used.map(|(_, minor)| minor).max().unwrap()
}

/// Makes a copy of the library that has only the functions of the release 0.`minor`.0, and reports
/// that version. A build of that release would take minutes.
fn older(minor: u32) -> TempDir {
    let today = env!("CARGO_PKG_VERSION");
    let version = format!("0.{minor}.0");
    let padding = r"\x00".repeat(today.len() - version.len());
    let mut edits = format!(r"s/{}\x00/{version}{padding}\x00/g", today.replace('.', r"\."));
    for (name, _) in functions().into_iter().filter(|(_, added)| *added > minor) {
        edits += &format!(r";s/{name}\x00/{}\x00/g", name.to_uppercase());
    }
    let dir = TempDir::new().unwrap();
    let copy = dir.path().join("libportalock.so.0");
    std::fs::copy(library(), &copy).unwrap();
    output(Command::new("sed").env("LC_ALL", "C").args(["-i", &edits]).arg(copy));
    dir
}

/// Returns all that the program prints with the library of this release.
fn said_with(minor: u32, program: &mut Command) -> String {
    let dir = older(minor);
    program.env("LD_LIBRARY_PATH", dir.path());
    program.env("PORTALOCK_LIBRARY", dir.path().join("libportalock.so.0"));
    text(&program.arg("memory://older").output().unwrap())
}

fn assert_only_older_ones_are_refused(needed: u32, program: impl Fn() -> Command) {
    assert_eq!(said_with(needed, &mut program()), "holds\n");
    let said = said_with(needed - 1, &mut program());
    assert!(said.contains(&format!("libportalock 0.{}.0 ", needed - 1)), "{said}");
    assert!(said.contains("is too old") && !said.contains("holds"), "{said}");
}

#[test]
fn go_refuses_only_a_library_that_lacks_its_functions() {
    let dir = TempDir::new().unwrap();
    let program = dir.path().join("program");
    build("tests/install/go", ".", &program);
    let symbols = output(Command::new("nm").arg("-Du").arg(&program));
    // A weak symbol, which nm marks with `w`, may be missing.
    let required: Vec<_> = symbols.lines().filter(|line| line.contains(" U ")).collect();
    let needed = needed_by(&required.join("\n"));
    assert_only_older_ones_are_refused(needed, || Command::new(&program));
}

#[test]
fn ruby_refuses_only_a_library_that_lacks_its_functions() {
    let native = root().join("bindings/ruby/lib/portalock/native.rb");
    let native = std::fs::read_to_string(native).unwrap();
    let required: Vec<_> = native.lines().filter(|line| !line.contains("optional :pl_")).collect();
    let needed = needed_by(&required.join("\n"));
    assert_only_older_ones_are_refused(needed, || ruby("tests/install/consumer.rb"));
}

#[test]
fn go_refuses_pem_texts_with_the_library_of_0_6_0() {
    let dir = TempDir::new().unwrap();
    let program = dir.path().join("program");
    build("tests/install/go", "./pem", &program);
    let said = said_with(6, &mut Command::new(&program));
    let is_refusal =
        |line: &&str| line.starts_with("true ") && line.contains("libportalock 0.10.0");
    assert_eq!(said.lines().filter(is_refusal).count(), 2, "{said}");
}

#[test]
fn ruby_refuses_pem_texts_with_the_library_of_0_6_0() {
    let said = said_with(6, &mut ruby("tests/install/pem.rb"));
    assert_eq!(said.matches("libportalock 0.6.0 lacks the option tls_").count(), 2, "{said}");
}

#[test]
fn ruby_recognises_the_time_limit_with_the_library_of_0_7_0() {
    assert_eq!(said_with(7, &mut ruby("tests/install/overrun.rb")), "overrun\n");
}

#[test]
fn readers_in_cpp_share_a_lock_with_the_library_of_0_6_0() {
    let program = Program::compile("tests/cpp/readers.cpp", &["-lportalock"]);
    assert_eq!(said_with(6, &mut program.command()), "holds\n");
}
