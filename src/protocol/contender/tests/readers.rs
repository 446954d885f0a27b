//! The timers of a reader in a crowd.

use super::*;

fn reader_after(others: u32) -> Bench {
    let mut bench = Bench::new(Mode::Shared);
    bench.on(joined(2, 0));
    bench.contender.note_other_readers(others);
    bench.run_ping(0, 1);
    bench
}

#[test]
fn a_later_reader_counts_less_often_until_the_earlier_ones_have_left() {
    let gap = |bench: &Bench| bench.contender.due(Timer::Count).unwrap();
    assert_eq!(gap(&reader_after(0)), TIMING.count_every);
    assert_eq!(gap(&reader_after(2)), TIMING.count_every * 3);
    let mut bench = reader_after(100);
    bench.contender.note_other_readers(105);
    assert_eq!(gap(&bench), TIMING.check_interval);
    bench.contender.note_other_readers(0);
    assert_eq!(gap(&bench), TIMING.count_every);
}

#[test]
fn the_scan_of_another_reader_puts_off_the_own_one_for_a_limited_time() {
    let mut bench = reader_after(10);
    bench.fire_only(Timer::AskAgain);
    bench.run_ping(1, 1);
    assert!(bench.contender.suspects_silence() && !bench.contender.is_scanning());
    let asker = Asker::Member { id: LOW, wants: Mode::Shared, shared_id: None, ticket: None };
    let scan = Input::Ping(Ping::new(ReplyTo::Token(LOW.0), asker, ALL));
    let due = |bench: &Bench| bench.contender.due(Timer::ReapScan).unwrap();
    let alone = due(&bench);
    bench.on(scan.clone());
    assert!(due(&bench) > alone);
    bench.now = TIMING.unavailable * 21;
    bench.on(scan);
    assert!(due(&bench) < bench.now);
}
