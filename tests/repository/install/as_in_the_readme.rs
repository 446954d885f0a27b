//! Runs the README's commands for the installation, and then its program in C and one in C++.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::{cmake, lock_folders, prefix, run, setting, work};
use crate::support::program::root;
use crate::support::{Server, skip};

const BUILD: &str = "cmake -S . -B build -DPORTALOCK_RPATH=ON && cmake --build build";
const INSTALL: &str = "cmake --install build";
const COMPILE: &str = "cc my_program.c -o my_program $(pkg-config --cflags --libs portalock)";
const COMPILE_CPP: &str =
    "c++ -std=c++17 my_program.cpp -o my_program $(pkg-config --cflags --libs portalock)";
const PROGRAM_CPP: &str = r#"
    #include <portalock.hpp>
    #include <cstdio>
    #include <cstdlib>
    #include <mutex>

    int main()
    {
        portalock::client client(std::getenv("PORTALOCK_URL"));
        portalock::lock lock(client, "hello");
        std::lock_guard guard(lock);
        std::puts("I am the only one here.");
    }"#;
const ALONE: &str = "I am the only one here.\n";
/// In a mount namespace, this keeps an installation in /usr/local from the rest of the machine.
const PRIVATE_SYSTEM: &str = r#"
    mkdir changes
    mount -t tmpfs tmpfs changes
    for folder in /usr/local /etc /var/cache; do
        own=$PWD/changes$folder
        mkdir -p "$own/upper" "$own/work"
        mount -t overlay overlay -o "lowerdir=$folder,upperdir=$own/upper,workdir=$own/work" "$folder"
    done"#;

fn readme() -> String {
    std::fs::read_to_string(root().join("README.md")).unwrap()
}

/// Runs these lines in a folder with a finished `build` and with the two programs. Returns their
/// output.
fn follow(shell: &mut Command, lines: &[&str]) -> String {
    prefix();
    let _guard = lock_folders();
    let (dir, server, readme) = (tempfile::tempdir().unwrap(), Server::start(), readme());
    let mut blocks = readme.split("```").filter_map(|block| block.strip_prefix("c\n"));
    let program = blocks.find(|block| block.contains("main(")).expect("no program in C");
    let program = program.replace("redis://127.0.0.1:6379", &server.url());
    std::fs::write(dir.path().join("my_program.c"), program).unwrap();
    std::fs::write(dir.path().join("my_program.cpp"), PROGRAM_CPP).unwrap();
    std::os::unix::fs::symlink(work().join("both"), dir.path().join("build")).unwrap();
    shell.env_remove("PKG_CONFIG_PATH").env("PORTALOCK_URL", server.url());
    run(shell.args(["-ec", &lines.join("\n")]).current_dir(&dir))
}

#[test]
fn the_readme_has_the_tested_commands() {
    for command in [BUILD, INSTALL, COMPILE, COMPILE_CPP] {
        assert!(readme().contains(command), "{command}");
    }
}

#[test]
fn programs_start_from_the_default_prefix() {
    let private_shell = || {
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "--propagation=private", "sh"]);
        unshare
    };
    let dir = tempfile::tempdir().unwrap();
    let trial = private_shell().args(["-ec", PRIVATE_SYSTEM]).current_dir(&dir).output();
    if !trial.as_ref().is_ok_and(|trial| trial.status.success()) {
        return skip(&format!("no mount namespace with overlays: {trial:?}"));
    }
    let lines = [
        PRIVATE_SYSTEM,
        INSTALL,
        COMPILE,
        "./my_program",
        // This one depends on the cache of the loader.
        "cc my_program.c -o plain -lportalock",
        "/usr/local/bin/portalock run outer -- ./plain",
    ];
    let said = follow(&mut private_shell(), &lines);
    assert!(said.ends_with(&ALONE.repeat(2)) && !said.contains("So that"), "{said}");
}

#[test]
fn another_prefix_needs_only_the_line_that_the_installation_prints() {
    let install = format!(r#"eval "$({INSTALL} --prefix mine | grep -o 'export .*')""#);
    let lines = [&install, COMPILE, "rm -r mine/lib/pkgconfig", "cd mine", "../my_program"];
    assert_eq!(follow(&mut Command::new("sh"), &lines), ALONE);
}

/// The default of clang 14 is C++14, so this fails there if the flags do not ask for C++17.
#[test]
fn both_compilers_build_a_cpp_program_with_the_flags_of_the_readme() {
    let install = format!(r#"eval "$({INSTALL} --prefix mine | grep -o 'export .*')""#);
    let with_clang = COMPILE_CPP.replacen("c++", "clang++", 1);
    let lines = [&install, COMPILE_CPP, "./my_program", &with_clang, "./my_program"];
    assert_eq!(follow(&mut Command::new("sh"), &lines), ALONE.repeat(2));
}

#[test]
fn a_rust_that_is_too_old_is_named_before_the_build() {
    let dir = tempfile::tempdir().unwrap();
    let cargo = dir.path().join("cargo");
    std::fs::write(&cargo, "#!/bin/sh\necho cargo 1.65.0\n").unwrap();
    std::fs::set_permissions(&cargo, PermissionsExt::from_mode(0o755)).unwrap();
    let mut configure = cmake(&[&"-S", &root(), &"-B", &dir.path(), &setting("CARGO", &cargo)]);
    let outcome = configure.output().unwrap();
    let said = String::from_utf8_lossy(&outcome.stderr);
    assert!(!outcome.status.success());
    assert!(said.contains("1.65.0") && said.contains(env!("CARGO_PKG_RUST_VERSION")), "{said}");
}
