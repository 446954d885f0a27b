//! Carries out what the router decides: starts its workers and look-ups, and answers its callers.
//! Each worker is a thread. With sentinels, one worker asks one sentinel at a time; with
//! `reconnect`, each sentinel can have its own worker. In a cluster, two workers run while the
//! client asks for the slots.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use super::cluster::{ask_node_timeout, ask_slots};
use super::router::{Need, NodeStep, Output, Poller, Router, SPACING, SentinelRoutes, Worker};
use super::sentinel_poller::SentinelPoller;
use super::sentinels::SentinelListener;
use super::shared_router::Caller;
use super::target::Target;
use crate::base::cancellation::Cancellation;
use crate::base::error::Result;
use crate::base::oneshot::Oneshot;
use crate::base::threads::{sleep, spawn_finder};
use crate::redis::server::Server;
use crate::redis::transport::{Address, Location};

impl Target {
    /// Finds the addresses for a new connection, in the order in which to try them. `then` may run
    /// at once, or on a thread that serves others too, so it must not block. [`Need`] explains the
    /// other arguments.
    pub(crate) fn route(
        self: &Arc<Self>,
        slot: Option<u16>,
        reserves: bool,
        then: impl FnOnce(Result<Vec<Address>>) + Send + 'static,
    ) {
        let need = Need { slot, reserves, login: self.login().revision() };
        self.drive(|router, now| router.request(need, Box::new(then), now));
    }

    /// Like [`route`](Self::route), but blocks until the result is there, the timeout has passed,
    /// or the query is cancelled.
    pub(crate) fn route_within(
        self: &Arc<Self>,
        slot: Option<u16>,
        reserves: bool,
        timeout: Duration,
        cancellation: &Cancellation,
    ) -> Result<Vec<Address>> {
        let (sender, addresses) = Oneshot::with_sender();
        self.route(slot, reserves, |found| sender.send(found));
        let until = Instant::now() + timeout;
        while addresses.has_sender() && Instant::now() < until {
            cancellation.check()?;
            if let Some(found) = addresses.wait_for(cancellation.next_wait(until)) {
                return found;
            }
        }
        addresses.wait_for(Duration::ZERO).unwrap_or_else(|| Err(self.not_found_in_time()))
    }

    /// Keeps asking the sentinels, and tells the listener what they say. Fails if there is no
    /// thread for that.
    pub(crate) fn watch_sentinels(
        self: &Arc<Self>,
        listener: Weak<dyn SentinelListener>,
    ) -> Result<()> {
        let Some(sentinels) = self.sentinels() else { return Ok(()) };
        sentinels.listener.get_or_init(|| listener.clone());
        self.try_drive(|router, now| _ = router.sentinels().map(|sentinels| sentinels.watch(now)))
    }

    /// Tells the threads that poll the sentinels to end, and does not wait for them.
    pub(crate) fn leave_sentinels(self: &Arc<Self>) {
        let Some(sentinels) = self.sentinels() else { return };
        self.drive(|router, now| _ = router.sentinels().map(|sentinels| sentinels.close(now)));
        sentinels.wake_pollers();
    }

    fn drive(self: &Arc<Self>, input: impl FnOnce(&mut Router<Caller>, Instant)) {
        // If a worker could not be started, the router has already passed that error to the callers
        // that wait.
        let _ = self.try_drive(input);
    }

    /// Gives the router an input, and carries out its outputs. Fails if a worker could not be
    /// started.
    fn try_drive(self: &Arc<Self>, input: impl FnOnce(&mut Router<Caller>, Instant)) -> Result<()> {
        let (mut router, mut outputs, mut outcome) = (self.router.lock(), Vec::new(), Ok(()));
        input(&mut router, Instant::now());
        while let Some(output) = router.poll() {
            // Start the thread while the router is still locked. Otherwise another caller could
            // rely on a worker that then fails to start.
            if let Output::Start(worker) = &output
                && let Err(error) = self.start(worker.clone())
            {
                router.not_started(worker, &error);
                outcome = Err(error);
            }
            outputs.push(output);
        }
        drop(router);
        self.warn_of_too_few_sentinels();
        for output in outputs {
            self.perform(output);
        }
        outcome
    }

    fn perform(self: &Arc<Self>, output: Output<Caller>) {
        let listener = self.sentinels().and_then(|sentinels| sentinels.listener.get()?.upgrade());
        match (output, listener) {
            (Output::Route(caller, addresses), _) => caller(addresses),
            (Output::LookUp(lookup), _) => {
                let (target, location) = (self.clone(), lookup.location.clone());
                location.look_up(move |found| {
                    target.drive(|router, now| router.looked_up(*lookup, found, now))
                });
            }
            (Output::MasterNamed, Some(listener)) => listener.master_named(),
            (Output::CutOff(error), Some(listener)) => listener.cut_off(&error),
            (Output::Start(_) | Output::MasterNamed | Output::CutOff(_), _) => {}
        }
    }

    fn start(self: &Arc<Self>, worker: Worker) -> Result<()> {
        let target = self.clone();
        spawn_finder("portalock-route", "find the master", move || match &worker {
            Worker::Slots => target.refresh_slots(),
            Worker::Sentinel(poller) => target.poll_sentinels(*poller),
            Worker::NodeTimeout(node, _) => {
                // Sleep before reporting a failure, so that callers who come meanwhile wait for
                // this worker. A refused connection fails at once, so each caller would otherwise
                // start a new thread.
                let timeout = ask_node_timeout(&target.node(node)).inspect_err(|_| sleep(SPACING));
                target.drive(|router, now| router.node_timeout_reported(&worker, timeout, now));
            }
        })
    }

    pub(super) fn node(&self, location: &Location) -> Server {
        Server::named(location.clone(), self.access.clone())
    }

    fn refresh_slots(self: &Arc<Self>) {
        loop {
            let Some(step) = self.router.lock().next_node(Instant::now()) else { return };
            match step {
                NodeStep::Wait(until) => sleep(until.saturating_duration_since(Instant::now())),
                NodeStep::Ask(question) => {
                    let ranges = ask_slots(&self.node(&question.node));
                    self.drive(|router, now| router.slots_reported(&question, ranges, now));
                }
            }
        }
    }

    fn poll_sentinels(self: &Arc<Self>, poller: Poller) {
        let Some(sentinels) = self.sentinels() else { return };
        let mut connection = SentinelPoller::new(sentinels, poller);
        let next = || self.router.lock().next_sentinel(poller);
        while let Some((index, due)) = next() {
            connection.listen(index, due);
            // Ask the router again: the client may have been dropped during the wait.
            let Some((index, _)) = next() else { return };
            let reply = connection.ask(index);
            self.drive(|router, now| router.sentinel_replied(poller, index, reply, now));
        }
    }

    fn warn_of_too_few_sentinels(&self) {
        if let Some(sentinels) = self.sentinels()
            && self.router.sentinels(SentinelRoutes::has_too_few) == Some(true)
            && !sentinels.has_warned.swap(true, Ordering::Relaxed)
        {
            log::warn!(
                target: "portalock::setup",
                "the URL names too few sentinels for a majority: with reconnect, one that has just restarted \
                 can vouch for a master that was replaced"
            );
        }
    }
}
