//! An *abandoned* member: a member on a shared connection whose request has ended during a reap scan. It finishes the scan, so
//! that the requests that wait after it need not start again.

use super::{Abandoned, Membership};
use crate::connection::session::context::Context;
use crate::connection::session::events::{RequestEvent, WaitChange};
use crate::protocol::{Time, hold};
use crate::redis::transport::Transport;

impl Membership {
    /// Ends the request, but stays on the lock channel to finish the reap scan. Returns `false`, and does nothing, if no pong is
    /// missing.
    pub(in crate::connection::session) fn abandon<T: Transport>(
        &mut self,
        cx: &mut Context<T>,
    ) -> bool {
        if !self.contender.abandon() {
            return false;
        }
        self.tell(None, hold::Input::Leaves, cx);
        let mut abandoned = Abandoned::default();
        // The lock object must not wait for the end of the scan to learn that its entry is gone.
        if self.request.hold.may_have_entry() {
            self.ask_alive(cx);
            abandoned.unreserved_at = Some(cx.stream.timeline.time(cx.now));
        }
        self.abandoned = Some(Box::new(abandoned));
        self.repeat_silence();
        true
    }

    pub(in crate::connection::session) fn is_abandoned(&self) -> bool {
        self.abandoned.is_some()
    }

    /// Tells the ended request that its entry is removed, if the server has answered a command sent at that time or later.
    pub(super) fn confirm_abandoned(&mut self, sent: Time) {
        if let Some(abandoned) = &mut self.abandoned
            && abandoned.unreserved_at.take_if(|at| *at <= sent).is_some()
        {
            self.request.notify(RequestEvent::Departed);
        }
    }

    /// Lets a request that has just become the next one know whether members are silent.
    pub(in crate::connection::session) fn repeat_silence(&mut self) {
        if let Some(abandoned) = &mut self.abandoned
            && self.contender.suspects_silence()
        {
            let silence = [WaitChange::Unanswered, WaitChange::Scanning(true)];
            abandoned.causes.extend(silence.map(RequestEvent::Waits));
        }
    }

    /// Reports why the lock is not granted. An abandoned member keeps the event for the next request.
    pub(super) fn report_cause(&mut self, event: RequestEvent) {
        match &mut self.abandoned {
            Some(abandoned) => abandoned.causes.push(event),
            None => self.request.notify(event),
        }
    }

    pub(in crate::connection::session) fn pass_on_causes(&mut self, next: &Self) {
        if let Some(abandoned) = &mut self.abandoned {
            abandoned.causes.drain(..).for_each(|event| next.request.notify(event));
        }
    }
}
