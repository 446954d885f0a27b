//! A try (an acquire that does not wait) at a crowded lock asks the holder before it joins (section 4.9). If many tries joined,
//! each would have to answer the pings of all others.
//!
//! Only a holder's answer makes the try fail. A count is not enough, because it includes a holder whose release is on its way.

use std::collections::VecDeque;

use super::io::Output;
use super::stage::Stage;
use super::state::Contender;
use crate::protocol::Time;
use crate::protocol::holder_query::HolderQuery;
use crate::protocol::message::{Audience, Mode};
use crate::protocol::mutant::Mutant;

/// A try waits for the holder's answer for three round trips (two are needed), plus this time for the holder's thread to wake.
const WAKE: Time = Time::from_millis(5);

impl Contender {
    /// Makes a writer that does not wait ask the holder first. Use this after [`Output::MetCrowd`]. A free lock then takes
    /// one more round trip. Call this before any input.
    #[must_use]
    pub fn expecting_crowd(mut self) -> Self {
        if self.is_trying_writer() {
            self.stage = Stage::AskingHolder { query: None, joins_at: None };
            self.outputs = VecDeque::from([Output::Count(Audience::All)]);
        }
        self
    }

    pub(super) fn is_trying_writer(&self) -> bool {
        self.wants == Mode::Exclusive && self.timing.non_blocking
    }

    /// Returns the token of the channel on which the try expects a holder's answer.
    pub fn holder_query(&self) -> Option<u128> {
        if let Stage::AskingHolder { query, .. } = self.stage {
            query.map(HolderQuery::token)
        } else {
            None
        }
    }

    pub(super) fn ask_holder(&mut self, now: Time, members: u64) {
        if members == 0 {
            return self.join_unrefused(now);
        }
        if self.is_mutant(Mutant::RefuseByCount) {
            return self.tell_place(0);
        }
        let query = HolderQuery::new(self.id, members);
        let patience = (now.saturating_sub(self.begun_at).saturating_mul(3) + WAKE)
            .min(self.timing.unavailable);
        self.stage = Stage::AskingHolder {
            query: Some(query),
            joins_at: Some(now.saturating_add(patience)),
        };
        self.outputs.push_back(Output::AskHolder(query.token()));
    }

    pub(super) fn on_holder_answered(&mut self) {
        if let Stage::AskingHolder { joins_at, .. } = &mut self.stage
            && joins_at.take().is_some()
        {
            self.outputs.push_back(Output::MetCrowd(true));
            self.tell_place(0);
        }
    }

    /// Joins the lock channel, because no holder has answered. The try goes on like any other, and so can find a silent holder.
    pub(super) fn join_unrefused(&mut self, now: Time) {
        let query = self.holder_query();
        self.begun_at = now;
        self.join_first();
        if let Some(token) = query {
            // RESP2 allows the join's `CLIENT SETNAME` only without a subscription.
            self.outputs.push_front(Output::StopAskingHolder(token));
        }
        self.outputs.push_back(Output::MetCrowd(false));
    }

    /// Tells whether this member has to answer the query. Only holders do, and of the readers among them only a sample.
    pub(super) fn answers(&self, query: HolderQuery) -> bool {
        self.is_held() && (self.wants == Mode::Exclusive || query.picks(self.jitter()))
    }
}
