//! Finds the server for callers that must not block. Their callbacks may run at once, or on a thread that serves others too.

use std::sync::Arc;

use super::shared_questions::SharedQuestions;
use super::target::{Target, Topology};
use crate::base::error::Result;
use crate::base::fork::PerProcess;
use crate::transport::{Address, Found, Location};

/// By host and port. They need no login, so all clients share them.
static LOOKUPS: PerProcess<SharedQuestions<String, Found<Address>>> = PerProcess::new();

impl Target {
    /// Passes the result of [`addresses`](Self::addresses) to `then`.
    pub(crate) fn look_up(
        self: &Arc<Self>,
        slot: Option<u16>,
        then: impl FnOnce(Result<Vec<Address>>) + Send + 'static,
    ) {
        let (target, login) = (self.clone(), self.login().revision());
        match &self.topology {
            Topology::Single(location) => {
                find(location.clone(), move |found| then(found.map(|found| target.remember(found))))
            }
            Topology::Sentinel(sentinels) => {
                sentinels.surveys.share((), move || target.addresses(None), then)
            }
            Topology::Cluster(cluster) => cluster.find_master(slot, login, |master| match master {
                Ok(master) => find(master, |found| then(found.map(|found| found.addresses))),
                Err(error) => then(Err(error)),
            }),
        }
    }

    /// Passes the addresses on to `then` after [`learn_overlap`](Self::learn_overlap).
    pub(crate) fn look_up_overlap(
        self: &Arc<Self>,
        addresses: Vec<Address>,
        then: impl FnOnce(Result<Vec<Address>>) + Send + 'static,
    ) {
        if self.knows_overlap() {
            return then(Ok(addresses));
        }
        let (target, question) = (self.clone(), (self.login().revision(), addresses.clone()));
        let ask = move || target.learn_overlap(&addresses).map(|()| addresses.clone());
        self.overlap_questions.share(question, ask, then);
    }
}

fn find(location: Location, then: impl FnOnce(Result<Found<Address>>) + Send + 'static) {
    if !location.needs_lookup() {
        return then(location.find());
    }
    // Each new connection needs a look-up. A pause between two would slow down a program that takes many locks in a row.
    match LOOKUPS.get_or_make(|_| true, || Ok(SharedQuestions::without_spacing())) {
        Ok((lookups, _)) => lookups.share(location.to_string(), move || location.find(), then),
        Err(error) => then(Err(error)),
    }
}
