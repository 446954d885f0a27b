//! Shows that the checker notices each kind of fault.

use super::checker::Checker;
use super::script::{End, Script, Step, Wait};
use super::{Language, history};

const RIVAL: Step = Step { thread: 9, is_rival: true, ..Step::WRITE };
const SECOND_READ: Step = Step { thread: 1, ..Step::READ };

/// The events of a step that is granted at once. The times are milliseconds.
fn works(step: usize, from: u64, until: u64) -> String {
    format!(
        "{step} {from} asks, {step} {from} answer ok, {step} {from} held true, \
         {step} {until} releases, {step} {until} released ok, "
    )
}

fn faults(language: Language, script: &Script, events: &str) -> Vec<String> {
    let in_microseconds = |event: &str| {
        let [step, time, rest] = event.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!() };
        format!("{step} {time}000 {rest}")
    };
    let lines: Vec<_> = events.split_terminator(", ").map(in_microseconds).collect();
    let lines: Vec<_> = lines.iter().map(String::as_str).collect();
    Checker::faults(language, script, &history::read(script, &lines))
}

#[test]
fn a_writer_beside_a_late_reader_is_a_fault_within_the_limit_of_that_reader() {
    let steps = vec![Step::READ, SECOND_READ, RIVAL];
    let script = Script { limit: Some(6_000), steps, ..Script::default() };
    let with_writer_at =
        |time| works(0, 0, 5_500) + &works(1, 5_000, 12_000) + &works(2, time, 13_000);
    assert_eq!(
        faults(Language::Cpp, &script, &with_writer_at(6_500)),
        ["step 2 works beside step 1"]
    );
    assert!(faults(Language::Cpp, &script, &with_writer_at(10_500)).is_empty());
    assert_eq!(faults(Language::Go, &script, &with_writer_at(10_500)).len(), 1);
}

#[test]
fn a_loss_within_the_limit_is_a_fault() {
    let script = Script { limit: Some(2_000), steps: vec![Step::WRITE], ..Script::default() };
    let lost_at = |time| works(0, 0, 3_000) + &format!("0 {time} held false");
    assert_eq!(
        faults(Language::Go, &script, &lost_at(1_900)),
        ["step 0 loses the lock within its limit"]
    );
    assert!(faults(Language::Go, &script, &lost_at(2_100)).is_empty());
}

#[test]
fn only_a_late_unlock_by_another_thread_without_a_handle_may_end_a_newer_hold() {
    let count_faults = |first: Step, unlocks_at| {
        let steps = vec![first, Step { thread: 1, has_handle: true, ..Step::WRITE }];
        let script = Script { limit: Some(1_600), steps, ..Script::default() };
        let events = works(0, 0, unlocks_at)
            + "1 3000 asks, 1 3100 answer ok, 1 3100 held true, \
               1 3500 held false, 1 3500 releases, 1 3500 released not_held";
        faults(Language::Ruby, &script, &events).len()
    };
    let handed = Step { end: End::Hand, ..Step::WRITE };
    assert_eq!(count_faults(handed, 3_400), 0);
    assert_eq!(count_faults(Step { has_handle: true, ..handed }, 3_400), 1);
    assert_eq!(count_faults(Step::WRITE, 3_400), 1);
    // These unlocks come before the newer hold, and after its loss.
    assert_eq!(count_faults(handed, 2_900), 1);
    assert_eq!(count_faults(handed, 3_600), 1);
}

#[test]
fn an_unlock_may_fail_while_a_late_one_is_missing_even_if_that_one_succeeds_in_the_end() {
    let handed = Step { thread: 1, end: End::Hand, ..Step::READ };
    let count_faults = |second: Step, first_unlocks_at| {
        let steps = vec![Step::READ, second, Step { thread: 2, ..handed }];
        let script = Script { limit: Some(1_600), steps, ..Script::default() };
        let events = works(0, 0, first_unlocks_at)
            + &works(1, 500, 900)
            + "2 1850 asks, 2 1870 answer ok, 2 1870 held true, \
               2 1880 releases, 2 1880 released lost";
        faults(Language::Cpp, &script, &events).len()
    };
    assert_eq!(count_faults(handed, 2_080), 0);
    assert_eq!(count_faults(handed, 1_500), 1);
    assert_eq!(count_faults(SECOND_READ, 2_080), 1);
    assert_eq!(count_faults(Step { has_handle: true, ..handed }, 2_080), 1);
}

#[test]
fn a_reader_that_is_refused_for_a_reader_is_a_fault() {
    let steps = vec![Step::READ, SECOND_READ];
    let script = Script { fails_when_locked: true, steps, ..Script::default() };
    let events = works(0, 0, 100) + "1 10 asks, 1 11 answer locked";
    assert_eq!(
        faults(Language::Go, &script, &events),
        ["step 1 is refused without a reason: locked"]
    );
}

#[test]
fn only_an_impatient_thread_behind_a_long_acquire_may_blame_the_server() {
    let count_faults = |fails_when_locked, time| {
        let steps = vec![Step::WRITE, SECOND_READ];
        let script = Script { fails_when_locked, steps, ..Script::default() };
        let events = format!(
            "0 0 asks, 0 900 answer ok, 0 2000 releases, 0 2000 released ok, \
             1 {time} asks, 1 {time} answer unresponsive"
        );
        faults(Language::Go, &script, &events).len()
    };
    assert_eq!(count_faults(true, 600), 0);
    assert_eq!(count_faults(false, 600), 1);
    assert_eq!(count_faults(true, 400), 1);
    assert_eq!(count_faults(true, 1_000), 1);
}

/// Go reports the deadline of a context as a timeout, even if the server has never answered.
#[test]
fn the_silence_of_the_server_outlasts_an_acquire_that_times_out() {
    let steps = vec![Step { wait: Wait::Timeout(400), ..Step::WRITE }, SECOND_READ];
    let script = Script { fails_when_locked: true, steps, ..Script::default() };
    let blamed_at = |time| {
        format!("0 0 asks, 0 400 answer timeout, 1 {time} asks, 1 {time} answer unresponsive")
    };
    assert!(faults(Language::Go, &script, &blamed_at(510)).is_empty());
    assert_eq!(faults(Language::Go, &script, &blamed_at(1_500)).len(), 1);
}

#[test]
fn a_writer_that_many_readers_overtake_is_a_fault() {
    let mut steps = vec![RIVAL];
    let mut events = "0 0 asks, 0 9000 answer ok, 0 9000 releases, 0 9000 released ok, ".to_owned();
    for number in 1..=50 {
        steps.push(Step::READ);
        events += &works(number, 100 * number as u64, 100 * number as u64 + 300);
    }
    let script = Script { steps, ..Script::default() };
    assert_eq!(faults(Language::Cpp, &script, &events), ["step 0 is overtaken 40 times"]);
}

#[test]
fn a_handle_that_reaches_a_later_hold_is_a_fault() {
    let script = Script { steps: vec![Step::WRITE; 2], ..Script::default() };
    let events = works(0, 0, 10) + &works(1, 20, 30) + "0 1 token 7, 0 25 token 8, 0 26 again ok";
    let expected =
        ["the handle of step 0 releases twice", "the handle of step 0 gives another token"];
    assert_eq!(faults(Language::Ruby, &script, &events), expected);
}

#[test]
fn a_timeout_or_a_cancel_that_waits_for_the_release_is_a_fault() {
    for (wait, status) in [(Wait::Timeout(200), "timeout"), (Wait::CancelAfter(200), "cancelled")] {
        let script =
            Script { steps: vec![Step::WRITE, Step { wait, ..RIVAL }], ..Script::default() };
        let ended_at = |time| works(0, 0, 8_000) + &format!("1 500 asks, 1 {time} answer {status}");
        assert_eq!(
            faults(Language::Go, &script, &ended_at(8_001)),
            ["step 1 waits until a release"]
        );
        assert!(faults(Language::Go, &script, &ended_at(7_999)).is_empty());
    }
}

#[test]
fn a_call_that_does_not_return_is_a_fault() {
    let steps = vec![Step { end: End::Close, ..Step::WRITE }, SECOND_READ];
    let script = Script { steps, ..Script::default() };
    let events = "0 0 asks, 0 1 answer ok, 1 2 asks, 0 5 releases";
    let expected = ["the acquire of step 1 does not return", "the close of step 0 does not return"];
    assert_eq!(faults(Language::Cpp, &script, events), expected);
    let cancelled_at = |time| format!("{events}, 1 {time} answer cancelled, 0 7 released ok");
    assert!(faults(Language::Cpp, &script, &cancelled_at(6)).is_empty());
    assert_eq!(faults(Language::Cpp, &script, &cancelled_at(4)).len(), 1);
}

/// The events of a first step whose connection is cut, without the result of its release.
const CUT: &str = "0 0 asks, 0 1 answer ok, 0 1 held true, 0 10 cuts, 0 20 cut, 0 90 releases";

#[test]
fn a_loss_has_to_be_reported_once_and_by_the_release() {
    let script = Script { steps: vec![Step { is_cut: true, ..Step::WRITE }], ..Script::default() };
    let with = |reports, status| {
        let events = format!("{}{CUT}, 0 91 released {status}", "0 30 lost, ".repeat(reports));
        faults(Language::Ruby, &script, &events)
    };
    assert!(with(1, "lost").is_empty());
    assert_eq!(with(0, "lost"), ["a loss is not reported"]);
    assert_eq!(with(2, "lost"), ["there are more reports than losses"]);
    assert_eq!(with(1, "ok"), ["the release of step 0 hides its loss"]);
}

#[test]
fn a_cancelled_acquire_in_ruby_may_report_a_loss_only_if_it_outlasts_the_limit() {
    let steps = vec![Step { wait: Wait::CancelAfter(300), ..Step::WRITE }];
    let script = Script { limit: Some(1_600), steps, ..Script::default() };
    let count_faults = |language, time| {
        faults(language, &script, &format!("0 0 asks, 0 {time} lost, 0 {time} answer cancelled"))
            .len()
    };
    assert_eq!(count_faults(Language::Ruby, 1_500), 1);
    assert_eq!(count_faults(Language::Ruby, 3_900), 0);
    assert_eq!(count_faults(Language::Cpp, 3_900), 1);
}

#[test]
fn a_rival_may_work_beside_a_holder_only_after_the_cut() {
    let steps = vec![Step { is_cut: true, ..Step::WRITE }, RIVAL];
    let script = Script { steps, ..Script::default() };
    let rival_at = |time| works(1, time, 50) + CUT + ", 0 30 lost, 0 91 released lost";
    assert_eq!(faults(Language::Go, &script, &rival_at(9)), ["step 1 works beside step 0"]);
    assert!(faults(Language::Go, &script, &rival_at(11)).is_empty());
}

#[test]
fn a_loss_may_fail_a_nested_read_but_not_the_next_read_of_a_dispatcher() {
    let count_faults = |end| {
        let second = Step { wait: Wait::Forever, ..Step::READ };
        let steps = vec![Step { is_cut: true, end, ..Step::READ }, second];
        let events = format!("{CUT}, 0 30 lost, 1 40 asks, 1 50 answer lost, 0 91 released lost");
        faults(Language::Cpp, &Script { steps, ..Script::default() }, &events).len()
    };
    assert_eq!(count_faults(End::Nest), 0);
    assert_eq!(count_faults(End::Hand), 1);
}
