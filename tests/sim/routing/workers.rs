//! Carries out what the router decides, as `src/routing/driver.rs` does with threads, and checks
//! its bounds in every run. The sentinels announce nothing, so a poller learns of a failover as
//! late as it can.

use std::collections::BTreeMap;
use std::time::Instant;

use portalock::Result;
use portalock::simulation::{Address, Need, NodeStep, Output, Poller, Router, Worker};

use super::deployment::{DNS_TIMEOUT, DOWN_AFTER, Deployment, MASTERS, PATIENCE, SERVERS};
use crate::agenda::{Moment, SECOND, span};
use crate::clock::Clock;

/// A search through silent servers, the wait for a majority, and a look-up each before and after a
/// failover.
const ANSWER_WITHIN: Moment = SERVERS as Moment * PATIENCE + SECOND + 2 * DNS_TIMEOUT;
/// Two for the slots, and one for the node timeout of each master and of one that was replaced.
/// Sentinels need fewer.
const MOST_WORKERS: usize = 2 + MASTERS + 1;

type Task = Box<dyn FnOnce(&mut Workers, &Deployment)>;

/// What the router tells the rest of the client.
pub enum News {
    Route(Option<usize>, Result<Vec<Address>>),
    MasterNamed,
    CutOff,
}

pub struct Workers {
    pub router: Router<u64>,
    pub running: usize,
    /// How often a sentinel or a node was asked.
    pub questions: u64,
    /// The requests without an answer, with their time and their lock.
    callers: BTreeMap<u64, (Moment, Option<usize>)>,
    tasks: BTreeMap<(Moment, u64), Task>,
    serial: u64,
    clock: Clock,
    now: Moment,
}

impl Workers {
    pub fn new(router: Router<u64>, clock: Clock) -> Self {
        let (callers, tasks) = Default::default();
        Self { router, running: 0, questions: 0, callers, tasks, serial: 0, clock, now: 0 }
    }

    pub fn is_idle(&self) -> bool {
        self.running == 0 && self.callers.is_empty() && self.tasks.is_empty()
    }

    pub fn request(&mut self, need: Need, lock: Option<usize>) {
        self.serial += 1;
        self.callers.insert(self.serial, (self.now, lock));
        self.router.request(need, self.serial, self.instant());
    }

    /// Does all that is due, until there is news.
    pub fn poll(&mut self, deployment: &Deployment, now: Moment) -> Option<News> {
        self.now = now;
        if let Some((since, _)) = self.callers.values().next() {
            assert!(now <= since + ANSWER_WITHIN, "a caller gets no answer");
        }
        loop {
            match self.router.poll() {
                Some(Output::Route(caller, addresses)) => {
                    let (_, lock) = self.callers.remove(&caller).expect("one answer for a caller");
                    return Some(News::Route(lock, addresses));
                }
                Some(Output::MasterNamed) => return Some(News::MasterNamed),
                Some(Output::CutOff(_)) => return Some(News::CutOff),
                Some(Output::LookUp(lookup)) => {
                    let (delay, found) = deployment.look_up(&lookup.location, self.instant());
                    self.at(now + delay, move |workers, _| {
                        workers.router.looked_up(*lookup, found, workers.instant())
                    });
                }
                Some(Output::Start(worker)) => self.start(worker, deployment),
                None => {
                    let task = self.tasks.first_entry().filter(|task| task.key().0 <= now)?;
                    task.remove()(self, deployment);
                }
            }
        }
    }

    fn instant(&self) -> Instant {
        self.clock.instant(self.now)
    }

    fn at(&mut self, time: Moment, task: impl FnOnce(&mut Self, &Deployment) + 'static) {
        self.serial += 1;
        self.tasks.insert((time, self.serial), Box::new(task));
    }

    fn start(&mut self, worker: Worker, deployment: &Deployment) {
        self.running += 1;
        assert!(self.running <= MOST_WORKERS, "{} workers run", self.running);
        match &worker {
            Worker::Slots => self.refresh_slots(deployment),
            Worker::Sentinel(poller) => self.listen(*poller),
            Worker::NodeTimeout(node, _) => {
                self.questions += 1;
                let (delay, timeout) = deployment.ask_node(node, span(DOWN_AFTER));
                self.at(self.now + delay, move |workers, _| {
                    workers.running -= 1;
                    workers.router.node_timeout_reported(&worker, timeout, workers.instant());
                });
            }
        }
    }

    fn refresh_slots(&mut self, deployment: &Deployment) {
        match self.router.next_node(self.instant()) {
            None => self.running -= 1,
            Some(NodeStep::Wait(until)) => self.at(self.clock.moment(until), Self::refresh_slots),
            Some(NodeStep::Ask(question)) => {
                self.questions += 1;
                let (delay, ranges) = deployment.ask_slots(&question.node);
                self.at(self.now + delay, move |workers, deployment| {
                    workers.router.slots_reported(&question, ranges, workers.instant());
                    workers.refresh_slots(deployment);
                });
            }
        }
    }

    fn listen(&mut self, poller: Poller) {
        match self.router.next_sentinel(poller) {
            None => self.running -= 1,
            Some((_, due)) => self.at(self.clock.moment(due), move |workers, deployment| {
                workers.ask_sentinel(poller, deployment)
            }),
        }
    }

    fn ask_sentinel(&mut self, poller: Poller, deployment: &Deployment) {
        let Some((index, _)) = self.router.next_sentinel(poller) else {
            self.running -= 1;
            return;
        };
        self.questions += 1;
        let (delay, reply) = deployment.ask_sentinel(index, self.instant());
        self.at(self.now + delay, move |workers, _| {
            workers.router.sentinel_replied(poller, index, reply, workers.instant());
            workers.listen(poller);
        });
    }
}
