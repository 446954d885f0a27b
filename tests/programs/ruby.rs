//! Proves that the Ruby gem works. Each test runs one file of bindings/ruby/test with this library.
//! The files start redis-servers of their own.

use std::process::Stdio;
use std::time::Duration;

use crate::examples::assert_a_cut_off_leader_stops_first;
use crate::support::die_with_parent;
use crate::support::process::succeed;
use crate::support::program::{Program, ruby};
use crate::support::ruby::passes;

#[test]
fn locks_work_as_documented() {
    passes("test_lock.rb");
}

#[test]
fn locks_work_where_memory_cannot_be_made_executable() {
    let sandbox = Program::compile("tests/c/deny_write_execute.c", &[]);
    let plain = ruby("bindings/ruby/test/test_lock.rb");
    let mut command = sandbox.command();
    command.arg(plain.get_program()).args(plain.get_args());
    command.envs(plain.get_envs().map(|(name, value)| (name, value.unwrap())));
    succeed("test_lock.rb", &mut command, Duration::from_secs(600));
}

#[test]
fn interrupted_waits_leave_no_member_behind() {
    passes("test_interrupts.rb");
}

#[test]
fn an_interrupt_leaks_no_object_of_the_library() {
    passes("test_leaks.rb");
}

#[test]
fn no_method_fails_half_way_in_a_signal_handler() {
    passes("test_traps.rb");
}

#[test]
fn calls_in_odd_order_cause_no_crash_or_hang() {
    passes("test_trouble.rb");
}

#[test]
fn another_thread_can_disturb_a_lock_at_every_step() {
    passes("test_races.rb");
}

#[test]
fn a_loss_is_reported() {
    passes("test_loss.rb");
}

#[test]
fn a_loss_is_reported_whatever_happens_to_the_callback_thread() {
    passes("test_callbacks.rb");
}

#[test]
fn the_statistics_count_all_operations() {
    passes("test_stats.rb");
}

#[test]
fn memory_locks_need_no_server() {
    passes("test_memory.rb");
}

#[test]
fn semaphores_sets_and_elections_keep_exclusion() {
    passes("test_recipes.rb");
}

#[test]
fn a_period_is_shown_and_stays_only_if_its_job_may_have_started() {
    passes("test_period.rb");
}

#[test]
fn a_hung_thread_loses_its_hold_at_the_time_limit() {
    passes("test_time_limit.rb");
}

#[test]
fn a_late_thread_never_uses_a_newer_hold() {
    passes("test_holds.rb");
}

#[test]
fn a_busy_lock_names_reentrancy_only_where_it_can_be_the_cause() {
    passes("test_reentry.rb");
}

#[test]
fn locks_take_few_calls_and_no_growing_memory() {
    passes("test_costs.rb");
}

#[test]
fn a_hold_outlives_its_connection() {
    passes("test_reconnect.rb");
}

#[test]
fn credentials_can_change() {
    needs!(ChannelRules);
    passes("test_credentials.rb");
}

#[test]
fn the_tls_options_take_effect() {
    needs!(Tls);
    passes("test_tls.rb");
}

#[test]
fn relative_paths_survive_a_daemon() {
    needs!(Tls);
    passes("test_paths.rb");
}

#[test]
fn utf8_is_taken_under_any_label() {
    passes("test_encodings.rb");
}

/// `./dev` sets a locale, but cron and most containers have none.
#[test]
fn the_gem_works_without_a_locale() {
    for file in ["test_encodings.rb", "test_job_data.rb"] {
        let mut command = ruby(&format!("bindings/ruby/test/{file}"));
        command.env_remove("LANG").env_remove("LC_ALL").env_remove("LC_CTYPE");
        succeed(file, &mut command, Duration::from_secs(600));
    }
}

#[test]
fn json_shows_a_short_description_and_no_password() {
    passes("test_json.rb");
}

#[test]
fn a_flag_warns_of_a_string_and_stays_on() {
    passes("test_flags.rb");
}

#[test]
fn any_number_of_events_arrives() {
    passes("test_events.rb");
}

#[test]
fn a_child_does_not_touch_the_parents_locks() {
    passes("test_fork.rb");
}

#[test]
fn threads_that_share_a_lock_object_never_hold_together() {
    passes("test_threads.rb");
}

#[test]
fn requests_under_puma_never_hold_together() {
    passes("test_puma.rb");
}

#[test]
fn a_wait_does_not_block_other_fibers() {
    passes("test_fibers.rb");
}

#[test]
fn unreferenced_objects_are_freed() {
    passes("test_gc.rb");
}

#[test]
fn the_log_reaches_a_logger_or_standard_error() {
    passes("test_log.rb");
}

#[test]
fn the_default_client_follows_its_settings() {
    passes("test_default_client.rb");
}

#[test]
fn jobs_in_killed_and_cut_off_workers_never_hold_beyond_their_limit() {
    passes("test_jobs.rb");
}

#[test]
fn parked_jobs_start_in_their_order_when_a_place_is_free() {
    passes("test_job_parking.rb");
}

#[test]
fn backlogs_of_parked_jobs_drain_in_order() {
    passes("test_job_backlogs.rb");
}

#[test]
fn parked_jobs_mislead_no_middleware_and_hold_up_no_other_jobs() {
    passes("test_job_neighbours.rb");
}

#[test]
fn a_postponed_job_is_stored_as_fetched_and_leaves_nothing_to_the_next() {
    passes("test_job_middleware.rb");
}

#[test]
fn interrupted_and_retried_jobs_keep_their_turns() {
    passes("test_job_turns.rb");
}

#[test]
fn an_error_that_postpones_jobs_for_ever_reaches_the_error_handlers() {
    passes("test_job_reports.rb");
}

#[test]
fn a_rails_application_loses_no_update() {
    passes("test_job_records.rb");
}

#[test]
fn a_job_gets_the_row_that_was_looked_up() {
    passes("test_job_shards.rb");
}

#[test]
fn limits_hold_on_a_queue_that_cannot_park_jobs() {
    passes("test_job_queues.rb");
}

#[test]
fn a_job_says_whether_it_keeps_its_data() {
    passes("test_job_data.rb");
}

#[test]
fn limits_of_jobs_are_checked_and_work_in_the_tests_of_an_application() {
    passes("test_job_limits.rb");
}

#[test]
fn a_worker_warns_if_its_limits_fall_back_to_localhost() {
    passes("test_job_server.rb");
}

#[test]
fn the_examples_run() {
    passes("test_examples.rb");
}

#[test]
fn a_cut_off_leader_and_the_next_never_hold_together() {
    let mut leader = ruby("examples/ruby/leader.rb");
    die_with_parent(&mut leader);
    assert_a_cut_off_leader_stops_first(|args| {
        leader.args(args).stdout(Stdio::piped()).spawn().unwrap()
    });
}
