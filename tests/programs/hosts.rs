//! The library in a harsh host, which unloads plug-ins, has fork handlers of its own, cancels
//! threads, and has a log that blocks.

use crate::support::Server;
use crate::support::program::{Program, Recipe, library};

const SHARED: &[&str] = &["-lportalock"];

fn run(program: &Program, further: &[&str]) {
    let server = Server::with(&[("requirepass", "secret")]);
    let url = server.tcp_url().replace("//", "//:secret@");
    program.run(&server, &[&[url.as_str()], further].concat());
}

#[test]
fn a_plugin_can_be_unloaded_after_it_has_freed_its_objects_in_any_state() {
    // `./dev sanitize` brings a tool of its own, and a process cannot have two.
    let is_watched = ["PORTALOCK_CFLAGS", "PORTALOCK_VALGRIND"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    // The sanitizer does not start at some of the random addresses that new kernels give a program.
    let flags: &[&str] = if is_watched { &[] } else { &["-fsanitize=address", "-no-pie"] };
    let recipe =
        Recipe { compiler: "cc", standard: "c11", flags, libraries: &["-lportalock", "-ldl"] };
    let host = Program::compile_by(&recipe, &["tests/c/plugin_host.c"]);
    let plugin = host.compile_plugin(&recipe, "tests/c/plugin.c");
    run(&host, &[plugin.to_str().unwrap()]);
}

#[test]
fn locks_work_and_report_their_loss_while_another_thread_is_inside_dlopen() {
    let recipe =
        Recipe { compiler: "cc", standard: "c11", flags: &[], libraries: &["-lportalock", "-ldl"] };
    let host = Program::compile_by(&recipe, &["tests/c/busy_loader_host.c"]);
    let plugin = host.compile_plugin(&recipe, "tests/c/busy_loader.c");
    run(&host, &[plugin.to_str().unwrap()]);
}

#[test]
fn an_older_child_handler_frees_objects_in_any_state_and_the_parent_keeps_them() {
    run(&Program::compile("tests/c/fork_handlers.c", SHARED), &["child"]);
}

#[test]
fn the_parent_also_keeps_its_objects_with_the_static_library() {
    let archive = library().with_extension("a");
    let libraries = [archive.to_str().unwrap(), "-ldl", "-lm"];
    run(&Program::compile("tests/c/fork_handlers.c", &libraries), &["child"]);
}

#[test]
fn an_older_prepare_or_parent_handler_frees_objects_in_any_state() {
    let program = Program::compile("tests/c/fork_handlers.c", SHARED);
    run(&program, &["prepare"]);
    run(&program, &["parent"]);
}

#[test]
fn two_threads_can_fork_while_an_older_handler_calls_the_library() {
    run(&Program::compile("tests/c/two_forks.c", SHARED), &[]);
}

#[test]
fn frees_do_not_each_wait_for_a_blocked_callback_thread() {
    run(&Program::compile("tests/c/blocked_drop.c", SHARED), &[]);
}

#[test]
fn a_free_without_a_drop_waits_only_for_a_callback_of_its_own_lock() {
    run(&Program::compile("tests/c/free_without_drop.c", SHARED), &[]);
}

#[test]
fn a_cancelled_thread_ends_after_its_calls() {
    run(&Program::compile("tests/c/cancelled_thread.c", SHARED), &[]);
}

#[test]
fn a_queued_log_handler_that_blocks_costs_no_lock_and_hides_no_loss() {
    run(&Program::compile("tests/c/blocked_log.c", SHARED), &[]);
}
