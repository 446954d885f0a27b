//! An *abandoned* membership stays on the lock channel after its request has ended, until all members have answered or are reaped.
//! Otherwise a series of short requests on a shared connection would never finish a reap scan. The next request then joins by
//! itself, with its own id. Other waiters cannot see it until then, so a later one may get the lock first.

use std::time::Instant;

use super::{Abandoned, Membership};
use crate::connection::session::context::SessionContext;
use crate::connection::session::events::{RequestEvent, WaitChange};
use crate::protocol::{Uptime, hold};
use crate::redis::transport::Transport;

impl Membership {
    /// Whether this membership should stay for the sake of `next` if its request gives up.
    pub(in crate::connection::session) fn may_scan_for(&self, next: &Self, now: Instant) -> bool {
        // An ended request would never learn whether a new master pauses, and the requests after it have to know.
        !self.request.is_undecided(now) && self.contender.may_scan_for(&next.contender)
    }

    /// Ends the request, but stays on the lock channel.
    pub(in crate::connection::session) fn abandon<T: Transport>(
        &mut self,
        cx: &mut SessionContext<T>,
    ) {
        self.contender.abandon();
        self.tell(hold::Input::Leaves, cx);
        let mut abandoned = Abandoned::default();
        // The lock object must not wait for the end of the scan to learn that its entry is gone.
        if self.request.hold.may_have_entry() {
            self.ask_alive(cx);
            abandoned.unreserved_at = Some(cx.stream.timeline.time(cx.now));
        }
        self.abandoned = Some(Box::new(abandoned));
        self.repeat_silence();
    }

    pub(in crate::connection::session) fn is_abandoned(&self) -> bool {
        self.abandoned.is_some()
    }

    /// Tells the ended request that its entry is gone, if the command that the server has answered was `sent` with the removal or
    /// after it.
    pub(super) fn confirm_abandoned(&mut self, sent: Uptime) {
        if let Some(abandoned) = &mut self.abandoned
            && abandoned.unreserved_at.take_if(|at| *at <= sent).is_some()
        {
            self.request.notify(RequestEvent::Departed);
        }
    }

    /// Notes for the next request that members are silent. Call this whenever another request becomes the next one.
    pub(in crate::connection::session) fn repeat_silence(&mut self) {
        if let Some(abandoned) = &mut self.abandoned
            && self.contender.suspects_silence()
        {
            let silence = [WaitChange::Unanswered, WaitChange::Scanning(true)];
            abandoned.causes.extend(silence.map(RequestEvent::Waits));
        }
    }

    /// Reports why the lock is not granted. An abandoned membership keeps the event for the next request.
    pub(super) fn report_cause(&mut self, event: RequestEvent) {
        match &mut self.abandoned {
            Some(abandoned) => abandoned.causes.push(event),
            None => self.request.notify(event),
        }
    }

    pub(in crate::connection::session) fn pass_on_causes(&mut self, next: &Self) {
        let Some(abandoned) = &mut self.abandoned else { return };
        for event in abandoned.causes.drain(..) {
            next.request.notify(event);
        }
    }
}
