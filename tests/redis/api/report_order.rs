//! A lock can be lost immediately after its grant. A program that learned of the loss first would
//! believe that it holds the lock.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Instant;

use portalock::{Client, EventKind, Lock, Status, Wait};

use crate::support::Server;
use crate::support::locks::{lock, sharing_client};
use crate::{LONG, ms};

#[derive(Debug, PartialEq)]
enum Report {
    Granted,
    Lost,
}

/// Many locks on one connection. So an acquire can find its end just after the grant of another
/// one.
struct Race {
    server: Server,
    client: Client,
    locks: Vec<Lock>,
    senders: Vec<Sender<Report>>,
}

impl Race {
    fn new() -> (Self, Vec<Receiver<Report>>) {
        let server = Server::start();
        let client = sharing_client(&server.url());
        let locks: Vec<_> = (0..24).map(|number| lock(&client, &number.to_string())).collect();
        let (senders, reports) = locks.iter().map(|_| channel()).unzip();
        (Self { server, client, locks, senders }, reports)
    }

    /// Uses each lock in a thread, while the server ends the connection again and again. `start`
    /// returns whether the lock is held without a report.
    fn run(&self, reports: Vec<Receiver<Report>>, start: fn(&Lock, &Sender<Report>) -> bool) {
        let end = Instant::now() + ms(4000);
        thread::scope(|scope| {
            for ((lock, sender), reports) in self.locks.iter().zip(&self.senders).zip(reports) {
                scope.spawn(move || contend(lock, &reports, end, || start(lock, sender)));
            }
            while Instant::now() < end {
                self.server.run::<usize>(&["CLIENT", "KILL", "TYPE", "pubsub"]);
                thread::sleep(ms(10));
            }
        });
    }
}

fn contend(lock: &Lock, reports: &Receiver<Report>, end: Instant, start: impl Fn() -> bool) {
    while Instant::now() < end {
        if !start() {
            assert_eq!(reports.recv_timeout(LONG), Ok(Report::Granted));
        }
        if let Err(error) = lock.release() {
            assert_eq!(error.status(), Status::Lost);
            assert_eq!(reports.recv_timeout(LONG), Ok(Report::Lost));
        }
    }
}

fn forward_events(client: &Client, senders: &[Sender<Report>]) {
    while let Ok(Some(event)) = client.next_event(None) {
        let report = match event.kind {
            EventKind::Acquired(Ok(())) => Report::Granted,
            EventKind::Lost(_) => Report::Lost,
            _ => continue,
        };
        let _ = senders[event.name.parse::<usize>().unwrap()].send(report);
    }
}

#[test]
fn the_event_of_a_grant_comes_before_that_of_its_loss() {
    let (race, reports) = Race::new();
    race.client.event_descriptor().unwrap();
    let (client, senders) = (race.client.clone(), race.senders.clone());
    thread::spawn(move || forward_events(&client, &senders));
    race.run(reports, |lock, _| lock.begin_acquire(None, Wait::Forever).unwrap());
    race.client.close_events();
}

#[test]
fn the_callback_of_a_grant_comes_before_that_of_its_loss() {
    let (race, reports) = Race::new();
    for (lock, sender) in race.locks.iter().zip(race.senders.clone()) {
        lock.on_lost(Some(Box::new(move |_| sender.send(Report::Lost).unwrap())));
    }
    race.run(reports, |lock, sender| {
        let sender = sender.clone();
        let done = Box::new(move |_: &_| sender.send(Report::Granted).unwrap());
        lock.start_acquire(None, Wait::Forever, Some(done)).unwrap();
        false
    });
}
