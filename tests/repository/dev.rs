//! Tests `./dev` in a copy of its scripts, without git.

use std::path::Path;
use std::process::Command;

use crate::support::fake::{Fake, answer};
use crate::support::program::{remove_test_variables, root};

/// Runs a script in such a copy, with the functions of `./dev`. Returns whether it has succeeded,
/// and all its output.
pub fn run(script: &str) -> (bool, String) {
    let dir = tempfile::tempdir().unwrap();
    let start = r#"exec 2>&1; cp -r "$ROOT"/{dev,dev.d,.config} .; . ./dev help >/dev/null"#;
    let mut bash = Command::new("bash");
    bash.args(["-c", &format!("{start}\n{script}")]).current_dir(&dir);
    remove_test_variables(&mut bash);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("NEXTEST")) {
        bash.env_remove(name);
    }
    bash.env("ROOT", root()).env_remove("CARGO_TARGET_DIR");
    bash.env("WITH_TOOLS", Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap());
    let outcome = bash.output().unwrap();
    (outcome.status.success(), String::from_utf8_lossy(&outcome.stdout).into_owned())
}

#[test]
fn each_linter_finds_a_fault_in_a_new_file_and_leaves_older_files_alone() {
    let (passed, said) = run(r#"
        mkdir tests
        echo 'unused = 1' | tee new.rb >older.rb
        echo 'int main(void) { int *none = 0; return *none; }' | tee new.c new.cpp >older.c
        echo 'def untyped(): return unknown' | tee new.py >older.py
        echo 'def untyped(): pass' >tests/helper.py
        printf '%s\n' older.* >>.config/unlinted.txt
        CARGO_TARGET_DIR=$WITH_TOOLS ./dev lint rubocop clang-tidy ruff mypy"#);
    assert!(!passed && said.ends_with("failed: rubocop clang-tidy ruff mypy\n"), "{said}");
    for finding in ["new.rb:1", "new.c:1", "new.cpp:1", "F821", "no-untyped-def"] {
        assert!(said.contains(finding), "{finding}: {said}");
    }
    assert!(!said.contains("older.") && !said.contains("helper.py"), "{said}");
}

#[test]
fn the_last_lines_name_each_failed_test_and_how_to_repeat_it() {
    let nextest = std::env::var_os("NEXTEST").map(|_| "nextest run");
    for runner in std::iter::once("test").chain(nextest) {
        let (passed, said) = run(&format!(
            "rm .config/nextest.toml
            cargo init -q --lib --name sample --vcs none
            echo '#[test] fn good() {{}} mod some {{ #[test] fn bad() {{ panic!() }} }}' >src/lib.rs
            count_steps
            skip other reason
            tests step cargo {runner} --no-fail-fast
            check build false"
        ));
        let end = "== failed\nstep: some::bad\n    ./dev quick some::bad\nbuild\n    ./dev help\n\n1 passed, 2 failed\n";
        assert!(!passed && said.ends_with(end), "{said}");
        assert!(!said.contains("good"), "a test that has passed is shown: {said}");
    }
}

#[test]
fn a_step_in_the_background_reports_its_own_time() {
    let (_, said) = run(r#"
        count_steps
        begin step sleep 2
        tail --pid "${RUNNING[step]}" -f /dev/null
        SECONDS=$((SECONDS + 1000))
        finish check step"#);
    let seconds = said.split_once("1 passed, 0 failed (").expect(&said).1.split(' ').next();
    assert!((2..1000).contains(&seconds.unwrap().parse().unwrap()), "{said}");
}

/// Ends a script as soon as its step has started, and asserts that the step ends too. The script
/// runs `preparation` first.
fn assert_that_the_step_is_stopped(preparation: &str) {
    let (passed, said) = run(&format!(
        r#"
        mkfifo started
        (
            count_steps
            {preparation}
            begin step sh -c 'echo $$ >started; exec sleep 120'
            read -r pid <started && echo "$pid" >pid
        )
        timeout 60 tail --pid "$(<pid)" -f /dev/null"#
    ));
    assert!(passed, "{said}");
}

#[test]
fn the_end_of_the_script_stops_its_steps() {
    assert_that_the_step_is_stopped("");
}

#[test]
fn a_step_is_stopped_if_its_subshell_is_slow_to_set_a_trap() {
    assert_that_the_step_is_stopped(r#"trap() { sleep 2; builtin trap "$@"; }"#);
}

#[test]
fn a_step_is_stopped_if_timeout_does_not_pass_the_signal_on() {
    // The real `timeout` behaves like this one if the signal arrives just after its fork.
    assert_that_the_step_is_stopped(r#"timeout() { exec setsid sh -c '"$@" & wait' - "${@:3}"; }"#);
}

#[test]
fn a_soak_lists_a_test_that_has_failed_in_one_round() {
    let (passed, said) = run(r#"
        cargo init -q --lib --name sample --vcs none
        echo '#[test] fn shaky() { assert!(std::fs::create_dir("tried").is_err()) }' >src/lib.rs
        build_tests() { :; }
        tests_in_real_time() { tests step cargo test --lib; }
        soak_tests 3"#);
    let end = "== 1 of 3 rounds failed\n\n== failed\nstep: shaky\n    ./dev quick shaky\n\n2 passed, 1 failed\n";
    assert!(!passed && said.ends_with(end), "{said}");
}

#[test]
fn a_test_that_cannot_run_is_listed_and_not_counted() {
    // Without tools, the first of these tests cannot run. The second needs none.
    let program = std::env::current_exe().unwrap();
    let (passed, said) = run(&format!(
        "count_steps
        tests step env PATH= {program:?} abi::incompatible_changes abi::the_symbol_list"
    ));
    let end = "== 1 skipped, and not counted as passed\n\
        step: repository abi::incompatible_changes_of_the_header_are_found: the comparison needs abidiff and x86-64\n\n\
        1 passed, 0 failed\n";
    assert!(passed && said.ends_with(end), "{said}");
}

#[test]
fn a_lock_file_that_lacks_a_dependency_is_found() {
    let (passed, said) = run(r#"
        for name in library inner needed; do cargo new -q --lib --vcs none $name; done
        echo 'library.path = "../library"' >>inner/Cargo.toml
        cargo generate-lockfile -q --manifest-path inner/Cargo.toml
        ./dev lint lock-files || exit 0
        echo 'needed.path = "../needed"' >>library/Cargo.toml
        ./dev lint lock-files"#);
    assert!(!passed && said.contains("to bring inner/Cargo.lock up to date"), "{said}");
}

#[test]
fn missing_parts_of_the_toolchain_are_named_and_not_downloaded() {
    let (_, said) = run(r#"
        unset PORTALOCK_RUST_SRC
        rustc() { echo "$PWD/empty"; }
        cargo() { false; }
        rustup() { echo UNEXPECTED download >&3; }
        apt-get() { rustup; }
        exec 3>&1
        for step in need_rust_src find_miri "need_std some-target"; do
            $step && echo UNEXPECTED success
        done"#);
    for part in ["rust-src", "miri", "the standard library for some-target"] {
        assert!(said.contains(&format!("lacks {part}")), "{part}: {said}");
    }
    assert!(!said.contains("UNEXPECTED"), "{said}");
}

#[test]
fn the_gem_for_musl_is_made_from_the_archive_for_musl() {
    let (passed, said) = run(r#"
        cp "$ROOT/Cargo.toml" .
        archive=$PACKING/x86_64-linux-musl/portalock-$(package_version)-x86_64-linux-musl
        mkdir -p "$PACKAGES" "$archive"/{lib,share/doc/portalock}
        touch "$archive"/{lib/libportalock.so,share/doc/portalock/THIRD-PARTY}
        ln -s "$ROOT" "$PACKING/source"
        package_part gem-x86_64-linux-musl && gem specification "$PACKAGES"/*-x86_64-linux-musl.gem"#);
    assert!(passed && said.contains("platform: x86_64-linux-musl"), "{said}");
    assert!(said.contains("- lib/portalock/libportalock.so"), "{said}");
}

#[test]
fn a_filter_builds_only_the_suites_that_can_have_its_tests() {
    let (passed, said) = run(r#"
        ln -s "$ROOT"/{src,tests} .
        prepare() { :; }
        tests() { echo "plain ${*:2}"; }
        optimised_tests() { echo "optimised $*"; }
        for filter in capture::a_hand_over sim a_replay_of_a_seed; do
            RUN=(cargo test)
            matching_tests $filter
        done
        matching_tests 'a b'"#);
    let chosen = "plain cargo test --no-tests=pass --test=redis -- capture::a_hand_over\n\
        optimised --test=sim -- \n\
        optimised --test=sim -- a_replay_of_a_seed\n\
        dev: a filter is the name of a suite";
    assert!(!passed && said.starts_with(chosen), "{said}");
}

#[test]
fn a_user_without_root_gets_one_command_for_all_missing_packages() {
    let (passed, said) = run("
        can_be_root() { false; }
        needs() { need no-such-program one sh dash && need nor-this two; }
        name_missing needs");
    assert!(!passed && said.ends_with(" one two\n") && said.lines().count() == 1, "{said}");
}

/// Runs a script on a host whose Debian mirror answers each request with this HTTP status. Without
/// a status, the mirror closes the connection instead.
fn run_with_mirror(status: Option<&'static str>, script: &str) -> (bool, String) {
    let mirror = Fake::talking(move |stream| {
        if let Some(status) = status {
            let headers = "Content-Length: 1\r\nConnection: close";
            answer(&stream, &format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n."));
        }
    });
    // The path contains 404, which must not be taken for the status.
    run(&format!(
        r#"echo 'Acquire::Retries "0"; Acquire::http::Proxy::127.0.0.1 "DIRECT";' >apt.conf
        export APT_CONFIG=$PWD/apt.conf
        host_mirror() {{ echo http://{}/404/; }}
        {script}"#,
        mirror.address
    ))
}

#[test]
fn a_release_of_debian_that_the_mirror_lacks_comes_from_the_archive() {
    let (passed, said) = run_with_mirror(Some("200 OK"), "debian_mirror new");
    assert!(passed && said.ends_with("/404/\n"), "{said}");
    let (passed, said) = run_with_mirror(Some("404 Not Found"), "debian_mirror old");
    assert!(passed && said.ends_with("http://archive.debian.org/debian\n"), "{said}");
}

#[test]
fn a_fault_of_the_debian_mirror_is_reported_and_installs_nothing() {
    let installation = r#"
        need() { :; }
        as_root() { [ "$1" != mmdebstrap ] || echo UNEXPECTED "$@"; }
        SYSTEMS=$PWD/systems
        need_system new-amd64"#;
    for status in [Some("503 Service Unavailable"), Some("403 Forbidden"), None] {
        for script in ["debian_mirror new", installation] {
            let (passed, said) = run_with_mirror(status, script);
            assert!(!passed && said.contains("/404/dists/new/InRelease"), "{status:?}: {said}");
            assert!(!said.contains("archive.debian.org") && !said.contains("UNEXPECTED"), "{said}");
        }
    }
}

#[test]
fn the_commands_get_a_locale_where_there_is_none() {
    let (_, said) = run("unset LANG LC_ALL LC_CTYPE; . ./dev help >/dev/null; locale charmap");
    assert_eq!(said, "UTF-8\n");
}

#[test]
fn another_system_than_linux_is_told_at_once_how_to_build() {
    let (passed, said) = run(r"
        printf '#!/bin/sh\necho Darwin\n' >uname && chmod +x uname
        PATH=$PWD:$PATH ./dev help");
    assert!(!passed && said.lines().count() == 1, "{said}");
    assert!(said.contains("needs Linux") && said.contains("CMake"), "{said}");
}
