//! Many acquires that begin at the same time.

use std::time::{Duration, Instant};

use portalock::{Lock, Mode, State, Wait};

use super::{NAME, held, meter, share_of_waiting, start};
use crate::support::crowd::Crowd;
use crate::support::timing::at_most;
use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, ms};

/// Far more than is needed on a quiet machine.
const JOIN_LIMIT: Duration = Duration::from_secs(10);

/// The holder answers an observer, and says that it holds. Returns the time that this takes.
fn check_holder_answers(server: &Server, holder: &Lock) -> Duration {
    let begun = Instant::now();
    holder.verify(LONG).unwrap();
    let found = client(&server.url()).holders(NAME, LONG).unwrap();
    assert_eq!(Some(&found[0].id), holder.holder_id().as_ref());
    assert_eq!((found[0].state, found[0].mode), (State::Held, Some(Mode::Exclusive)));
    begun.elapsed()
}

#[test]
fn a_thousand_acquires_at_once_join_with_few_commands() {
    let server = Server::start();
    let mut meter = meter(&server);
    let holder = held(&server);
    let begun = meter.begin();
    let mut crowd = Crowd::at(&server.url(), NAME, 1000);
    let answered = std::thread::scope(|scope| {
        let observer = scope.spawn(|| {
            assert!(wait_until(LONG, || server.members(NAME) > 100));
            check_holder_answers(&server, &holder)
        });
        crowd.begin(Mode::Exclusive, Wait::Forever);
        meter.settle(NAME, 1001);
        observer.join().unwrap()
    });
    let took = crowd.begun[0].elapsed();
    let each = meter.end(begun).each(1000);
    println!("all have joined after {took:?}, with {:.1} commands each", each.commands);
    println!("the holder answered meanwhile, after {answered:?}");
    assert!(took < at_most(JOIN_LIMIT), "{took:?}");
    assert!(each.commands <= 40.0 + share_of_waiting(1000, crowd.begun[0]), "{each:?}");
    // An observer sees all of them, and the holder first.
    check_holder_answers(&server, &holder);
    assert_eq!(client(&server.url()).holders(NAME, LONG).unwrap().len(), 1001);

    server.await_waiters(NAME, 1000);
    let later = start(&server, 100);
    meter.settle(NAME, 1101);
    let begun = Instant::now();
    holder.release().unwrap();
    let served = crowd.drain(1000);
    println!("a thousand are served in {:?}", begun.elapsed());
    let overtaken = crowd.overtaken_by(&served);
    println!("overtaken by {overtaken:?} at most");
    assert!(overtaken < took, "a waiter was overtaken by later ones");
    later.drain(100);
}

/// Each acquire begins while the one before it joins, or has just joined.
#[test]
fn acquires_at_short_intervals_are_served_in_order() {
    let server = Server::start();
    let holder = held(&server);
    let mut crowd = Crowd::at(&server.url(), NAME, 300);
    for _ in 0..300 {
        crowd.begin_next(Mode::Exclusive, Wait::Forever);
        std::thread::sleep(ms(3));
    }
    meter(&server).settle(NAME, 301);
    holder.release().unwrap();
    let served = crowd.drain(300);
    let overtaken = crowd.overtaken_by(&served);
    println!("{overtaken:?}");
    assert!(overtaken < ms(200), "{overtaken:?}: {served:?}");
}

#[test]
fn processes_that_start_together_join_with_few_commands() {
    const EACH: usize = 50;
    let server = Server::start();
    let mut meter = meter(&server);
    let holder = held(&server);
    let path = server.dir().join("turns");
    let mut workers: Vec<_> = (0..20).map(|_| Worker::spawn(&server.url(), NAME)).collect();
    for worker in &mut workers {
        worker.expect("hello", "hello");
    }
    let begun = (meter.begin(), Instant::now());
    // The second wave begins when the first one has joined.
    for (number, wave) in workers.chunks_mut(10).enumerate() {
        for worker in wave {
            worker.tell(&format!("crowd {EACH} 100000"));
        }
        let waiters = (number + 1) * 10 * EACH;
        meter.settle(NAME, waiters + 1);
        server.await_waiters(NAME, waiters as u64);
    }
    let each = meter.end(begun.0).each(20 * EACH);
    println!(
        "all have joined after {:?}, with {:.1} commands each",
        begun.1.elapsed(),
        each.commands
    );
    assert!(begun.1.elapsed() < at_most(JOIN_LIMIT), "{:?}", begun.1.elapsed());
    assert!(each.commands <= 40.0 + share_of_waiting(20 * EACH, begun.1), "{each:?}");
    check_holder_answers(&server, &holder);
    for worker in &mut workers {
        worker.await_line("begun", LONG);
        worker.tell(&format!("drain {}", path.display()));
    }
    holder.release().unwrap();
    for worker in &workers {
        worker.await_line("drained", LONG);
    }
    let first: Vec<_> = workers[..10].iter().map(|worker| worker.pid().to_string()).collect();
    let turns = std::fs::read_to_string(path).unwrap();
    let is_of_first = |turn: &str| first.iter().any(|pid| turn.split(' ').next() == Some(pid));
    let turns: Vec<_> = turns.lines().map(is_of_first).collect();
    assert_eq!(turns.len(), 20 * EACH);
    let overtaken = turns[..10 * EACH].iter().filter(|of_first| !**of_first).count();
    assert_eq!(overtaken, 0, "some of the second wave were served in the first");
}

/// Acquires that get no file descriptor report that when they time out. The others wait as usual.
#[test]
fn acquires_beyond_the_file_limit_report_it() {
    let server = Server::start();
    let holder = held(&server);
    let mut worker = Worker::spawn(&server.url(), NAME);
    worker.expect("files 100", "limited");
    worker.expect("crowd 150 3000", "begun");
    worker.tell("outcomes");
    let said = worker.line(LONG).unwrap();
    println!("{said}");
    let counts: Vec<_> = said.split(", ").map(|part| part.split_once(' ').unwrap()).collect();
    let [("Timeout", there), ("TooManyFiles", refused)] = counts[..] else { panic!("{said}") };
    let [there, refused]: [usize; 2] = [there, refused].map(|count| count.parse().unwrap());
    let each = server.connections_per_member();
    assert!(there + refused == 150 && there > 60 / each, "{said}");
    assert!(holder.is_held());
    holder.release().unwrap();
}
