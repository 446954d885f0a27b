//! Proves that the C++ header works with gcc and clang, as C++17 and C++20, with and without
//! exceptions. The programs of tests/cpp run against a redis-server that each test starts.
//!
//! `PORTALOCK_SERVER` names another server program. tests/programs/c_api.rs lists the variables for
//! compiling.

use std::os::unix::process::ExitStatusExt;
use std::process::{Output, Stdio};

use crate::support::Server;
use crate::support::program::{Program, Recipe, attend};
use crate::support::tls::{Authority, Secure};

const GCC: &str = "g++";
const CLANG: &str = "clang++";
const STRICT: &[&str] = &["-Wshadow", "-Wconversion", "-Wnon-virtual-dtor"];
const BARE: &[&str] = &["-fno-exceptions", "-fno-rtti"];

/// Without optimisation the compilers need two thirds of the time.
fn build(compiler: &str, standard: &str, flags: &[&str], sources: &[&str]) -> Program {
    let flags = &[&["-O0"], flags].concat();
    let recipe = Recipe { compiler, standard, flags, libraries: &["-lportalock"] };
    Program::compile_by(&recipe, sources)
}

fn run_program(compiler: &str, standard: &str, flags: &[&str], source: &str) {
    let program = build(compiler, standard, flags, &[source]);
    let server = Server::start();
    program.run(&server, &[&server.url()]);
}

#[test]
fn a_lock_is_created_acquired_released_and_freed_with_gcc() {
    run_program(GCC, "c++17", &[], "tests/cpp/lifecycle.cpp");
}

#[test]
fn a_lock_is_created_acquired_released_and_freed_with_clang() {
    run_program(CLANG, "c++20", &[], "tests/cpp/lifecycle.cpp");
}

#[test]
fn threads_share_a_lock_with_gcc() {
    run_program(GCC, "c++20", &[], "tests/cpp/threads.cpp");
}

#[test]
fn threads_share_a_lock_with_clang() {
    run_program(CLANG, "c++20", &[], "tests/cpp/threads.cpp");
}

#[test]
fn callables_are_called_and_destroyed_with_gcc() {
    run_program(GCC, "c++20", &[], "tests/cpp/callbacks.cpp");
}

#[test]
fn callables_are_called_and_destroyed_with_clang() {
    run_program(CLANG, "c++17", &[], "tests/cpp/callbacks.cpp");
}

#[test]
fn calls_in_odd_order_cause_no_crash_or_hang_with_gcc() {
    run_program(GCC, "c++20", &[], "tests/cpp/trouble.cpp");
}

#[test]
fn calls_in_odd_order_cause_no_crash_or_hang_with_clang() {
    run_program(CLANG, "c++17", &[], "tests/cpp/trouble.cpp");
}

#[test]
fn after_a_loss_no_thread_waits_for_itself_and_dispatchers_recover() {
    run_program(GCC, "c++17", STRICT, "tests/cpp/after_loss.cpp");
}

#[test]
fn a_hold_that_has_to_be_unlocked_keeps_others_out_after_a_restart() {
    let program = build(GCC, "c++17", STRICT, &["tests/cpp/covers.cpp"]);
    let mut server = Server::start();
    let mut talk = program.talk(&[&server.url()]);
    talk.expect("restart");
    server.restart();
    talk.done();
    talk.ends();
}

#[test]
fn abandoning_respects_the_turns_of_threads() {
    run_program(GCC, "c++17", &[], "tests/cpp/abandon.cpp");
}

#[test]
fn the_header_works_without_exceptions_with_gcc() {
    run_program(GCC, "c++17", BARE, "tests/cpp/nothrow.cpp");
}

#[test]
fn the_header_works_without_exceptions_with_clang() {
    run_program(CLANG, "c++20", BARE, "tests/cpp/nothrow.cpp");
}

#[test]
fn semaphores_sets_and_elections_keep_exclusion() {
    run_program(GCC, "c++17", STRICT, "tests/cpp/recipes.cpp");
}

#[test]
fn threads_get_past_a_hung_holder_and_a_short_list_says_so() {
    let program = build(GCC, "c++17", STRICT, &["tests/cpp/limits.cpp"]);
    let (server, crowded) = (Server::start(), Server::start());
    crowded.run::<()>(&["EVAL", "for i = 1, 150000 do redis.call('SET', i, '') end", "0"]);
    program.run(&server, &[&server.url(), &crowded.url()]);
}

#[test]
fn a_guard_keeps_to_its_own_grant_and_a_missed_unlock_is_forgiven() {
    run_program(CLANG, "c++20", &[], "tests/cpp/guards.cpp");
}

#[test]
fn a_reader_joins_unless_a_writer_waits_and_a_hand_over_wakes_few() {
    run_program(GCC, "c++20", STRICT, "tests/cpp/turns.cpp");
}

#[test]
fn a_stall_gives_one_of_two_readers_the_result_of_a_single_reader() {
    run_program(GCC, "c++17", &[], "tests/cpp/stalled_readers.cpp");
}

#[test]
fn a_reader_that_gives_up_is_told_of_an_outage_that_has_just_ended() {
    run_program(GCC, "c++17", &[], "tests/cpp/ending_outage.cpp");
}

#[test]
fn a_child_cannot_use_inherited_objects() {
    run_program(GCC, "c++20", &[], "tests/cpp/fork.cpp");
}

#[test]
fn the_tls_options_take_effect() {
    needs!(Tls, ChannelRules);
    let [authority, distrusted] = [(); 2].map(|()| Authority::new());
    let secure = Secure::start(&authority, "yes");
    let (certificate, key) = authority.certify("client", |_| {});
    secure.server.run_acl(&[
        "ACL",
        "SETUSER",
        "ann",
        "on",
        ">first",
        "resetchannels",
        "&staging:*",
        "+@all",
    ]);
    let files = [authority.ca(), certificate, key, distrusted.ca()];
    let program = build(GCC, "c++17", &[], &["tests/cpp/tls.cpp"]);
    let status = program.command().arg(secure.url()).args(files).status().unwrap();
    assert!(status.success(), "{status}");
}

fn fatal(flags: &[&str]) -> Program {
    build(GCC, "c++17", flags, &["tests/cpp/fatal.cpp"])
}

fn end_of(program: &Program, what: &str) -> Output {
    let server = Server::start();
    let mut command = program.command();
    command.args([&server.url(), what]).stderr(Stdio::piped());
    if what != "callback" {
        return command.output().unwrap();
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    attend(command.spawn().unwrap(), &server)
}

#[test]
fn a_callback_that_throws_ends_the_program() {
    let program = fatal(&[]);
    for what in ["callback", "acquired", "log"] {
        let outcome = end_of(&program, what);
        assert_eq!(outcome.status.signal(), Some(libc::SIGABRT), "{what}: {outcome:?}");
        // The C++ runtime ends the program at the throw. The exception does not pass through C
        // code.
        let said = String::from_utf8_lossy(&outcome.stderr);
        assert!(said.contains("terminate called after throwing"), "{what}: {said}");
    }
}

#[test]
fn without_exceptions_an_error_aborts_with_a_message() {
    let outcome = end_of(&fatal(BARE), "error");
    assert_eq!(outcome.status.signal(), Some(libc::SIGABRT), "{outcome:?}");
    let said = String::from_utf8_lossy(&outcome.stderr);
    assert!(said.contains("PL_ACTIVE"), "{said}");
}
