//! A holder and its waiters, each in a process that a test can stop or kill.

use std::time::Duration;

use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, ms, soon};

/// The members of the lock `jobs`, on a server of their own.
pub struct Queue {
    pub server: Server,
    pub holder: Worker,
    /// In their order.
    pub waiters: Vec<Worker>,
    url: String,
}

impl Queue {
    pub fn new(waiters: usize) -> Self {
        Self::with(waiters, &[])
    }

    /// All members have these [options](Worker::spawn_with).
    pub fn with(waiters: usize, options: &[&str]) -> Self {
        let server = Server::start();
        let mut queue = Self::held_at(server.url(), server, options);
        for _ in 0..waiters {
            queue.add_waiter(options);
        }
        queue.server.await_answers("jobs");
        queue
    }

    /// Starts only the holder. All members reach the server by `url`.
    pub fn held_at(url: String, server: Server, options: &[&str]) -> Self {
        let mut holder = Worker::spawn_with(&url, "jobs", options);
        holder.expect("x", "got x");
        Self { server, holder, waiters: Vec::new(), url }
    }

    /// Returns when the new waiter has its place.
    pub fn add_waiter(&mut self, options: &[&str]) {
        let mut waiter = Worker::spawn_with(&self.url, "jobs", options);
        waiter.tell("x 60000");
        self.waiters.push(waiter);
        self.server.await_waiters("jobs", self.waiters.len() as u64);
    }

    /// The holder, and then the waiters.
    pub fn members(&self) -> impl Iterator<Item = &Worker> {
        std::iter::once(&self.holder).chain(&self.waiters)
    }

    /// Checks that these waiters get the lock in this order and alone, and that no member is left
    /// when they have released it.
    pub fn serve(&mut self, order: impl IntoIterator<Item = usize>) {
        for number in order {
            self.waiters[number].await_line("got x", LONG);
            // No other waiter may follow.
            std::thread::sleep(ms(20));
            assert!(self.is_silent(), "while waiter {number} holds the lock");
            self.waiters[number].expect("r", "released");
        }
        assert!(wait_until(soon(), || self.server.members("jobs") == 0));
    }

    /// Waiters that have to reconnect do so at different times, so their order is open.
    pub fn serve_in_any_order(&mut self) {
        while !self.waiters.is_empty() {
            let (number, _) = Worker::await_one(&self.waiters, "got x", LONG);
            self.waiters.remove(number).expect("r", "released");
        }
    }

    /// Whether no member has reported a grant or a loss that the test has not read.
    pub fn is_silent(&self) -> bool {
        let sender = self.members().position(|member| !member.is_silent(Duration::ZERO));
        if let Some(place) = sender {
            eprintln!("that worker had {place} members ahead of it");
        }
        sender.is_none()
    }
}
