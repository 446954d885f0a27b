//! A member of a shared connection that finishes its reap scan after its request has ended, for the requests behind it.

use super::Membership;
use crate::connection::session::context::Context;
use crate::connection::session::events::RequestEvent;
use crate::protocol::{Time, hold};
use crate::redis::transport::Transport;

/// What such a member still has to report.
#[derive(Default)]
pub(super) struct Abandoned {
    /// Why the lock is not granted. The next request has yet to hear that.
    causes: Vec<RequestEvent>,
    /// When it sent the removal of its entry, until the server has confirmed that.
    unreserved_at: Option<Time>,
}

impl Membership {
    /// Ends its request, but keeps looking for silent members. Returns `false`, and does nothing, if no answer is missing.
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

    /// Handles the server's answer to a command that was sent at this time.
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
            abandoned.causes.extend([RequestEvent::Unanswered, RequestEvent::Scanning(true)]);
        }
    }

    /// Reports why the lock is not granted. After its own request has ended, that concerns the next one.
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
