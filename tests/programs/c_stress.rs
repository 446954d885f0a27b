//! Proves that locks are kept and losses are told in a process under stress: with a slow resolver,
//! at a limit of threads, and with signals. The C programs describe their cases.

use std::time::Duration;

use crate::support::Server;
use crate::support::program::Program;
use crate::support::proxy::Proxy;
use crate::support::reconnect::settle;

fn run(source: &str, case: &str) {
    let server = Server::start();
    settle(&server);
    let url = format!("redis://localhost:{}", server.port());
    let program = Program::compile(source, &["-lportalock", "-ldl"]);
    program.run(&server, &[case, &url, &server.pid().to_string()]);
}

#[test]
fn acquires_and_observers_of_all_clients_share_their_lookups() {
    run("tests/c/lookups.c", "crowd");
}

#[test]
fn questions_on_a_pooled_connection_need_few_lookups() {
    run("tests/c/lookups.c", "questions");
}

#[test]
fn a_lookup_without_an_answer_is_repeated() {
    run("tests/c/lookups.c", "lost");
}

#[test]
fn a_name_that_is_gone_does_not_lead_to_its_old_address() {
    run("tests/c/lookups.c", "gone");
}

#[test]
fn a_fork_waits_for_a_lookup_but_not_for_a_silent_name_server() {
    run("tests/c/lookups.c", "slow fork");
    run("tests/c/lookups.c", "silent fork");
}

#[test]
fn a_process_that_was_frozen_past_the_idle_timeout_connects_anew() {
    run("tests/c/thawed.c", "own");
    run("tests/c/thawed.c", "shared");
}

#[test]
fn a_stall_before_a_write_is_not_taken_for_a_silent_server() {
    let program = Program::compile("tests/c/stalled.c", &["-lportalock"]);
    for (case, query) in [
        ("try", ""),
        ("release", ""),
        ("join", ""),
        ("heartbeat", ""),
        ("heartbeat", "?protocol=resp2"),
    ] {
        let server = Server::start();
        let path = Proxy::far(server.port(), Duration::from_millis(50));
        program.run(&server, &[case, &format!("{}{query}", path.url())]);
    }
}

#[test]
fn only_the_first_client_reads_the_environment() {
    run("tests/c/environment.c", "");
}

#[test]
fn a_loss_is_told_while_no_thread_can_start() {
    run("tests/c/thread_limit.c", "loss");
}

#[test]
fn a_callback_waits_for_its_thread() {
    run("tests/c/thread_limit.c", "late");
}

#[test]
fn a_campaign_outlasts_a_limit_of_threads() {
    run("tests/c/thread_limit.c", "campaign");
}

#[test]
fn acquires_without_any_thread_leave_no_descriptors() {
    run("tests/c/thread_limit.c", "first");
}

#[test]
fn first_acquires_on_a_shared_connection_fail_together_if_no_thread_can_start() {
    let server = Server::start();
    let program = Program::compile("tests/c/thread_limit.c", &["-lportalock", "-ldl"]);
    // A host name would need a thread before the connection opens.
    program.run(&server, &["together", &server.tcp_url(), &server.pid().to_string()]);
}

#[test]
fn callbacks_and_the_log_handler_take_only_synchronous_signals() {
    run("tests/c/thread_signals.c", "mask");
}

#[test]
fn a_suspended_caller_does_not_stop_a_shared_connection() {
    run("tests/c/thread_signals.c", "reader");
}
