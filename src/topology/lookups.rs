//! Finds the server for callers that must not block. Their callbacks may run at once, or on a thread that serves others too.

use std::sync::{Arc, Mutex};

use super::shared_questions::start_thread;
use super::target::{Target, Topology};
use crate::base::error::Result;
use crate::base::mutex::lock;
use crate::transport::Address;

impl Target {
    /// Passes the result of [`addresses`](Self::addresses) to `then`.
    pub(crate) fn look_up(
        self: &Arc<Self>,
        slot: Option<u16>,
        then: impl FnOnce(Result<Vec<Address>>) + Send + 'static,
    ) {
        let (target, login) = (self.clone(), self.login().revision());
        match &self.topology {
            Topology::Single(_) => on_own_thread(move || target.addresses(slot), then),
            Topology::Sentinel(sentinels) => {
                sentinels.surveys.share((), move || target.addresses(None), then)
            }
            Topology::Cluster(cluster) => cluster.find_master(slot, login, |master| match master {
                Ok(master) if master.needs_lookup() => {
                    on_own_thread(move || master.addresses(), then)
                }
                master => then(master.and_then(|master| master.addresses())),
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

fn on_own_thread(
    find: impl FnOnce() -> Result<Vec<Address>> + Send + 'static,
    then: impl FnOnce(Result<Vec<Address>>) + Send + 'static,
) {
    // If the thread does not start, this one needs the callback back.
    let then = Arc::new(Mutex::new(Some(then)));
    let answer = move |found| {
        if let Some(then) = lock(&then).take() {
            then(found);
        }
    };
    let fail = answer.clone();
    if let Err(error) = start_thread(move || answer(find())) {
        fail(Err(error));
    }
}
