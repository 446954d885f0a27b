//! Watches the sentinels for a new master.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::master_report::{self, News};
use super::sentinels::{LookupFailure, PATIENCE, Sentinels};
use crate::base::error::Status;
use crate::server::Dialogue;
use crate::transport::OwnSocket;

/// The time between two questions. A subscription reports a new master earlier. The question also finds a sentinel that
/// is isolated or does not answer.
const EVERY: Duration = Duration::from_secs(1);
/// The shortest and the longest pause before all sentinels are asked again. The pause doubles each time.
const PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(800));

/// Receives what the sentinels report.
pub(crate) trait SentinelListener {
    /// A sentinel has confirmed the known master.
    fn heard(&self);
    /// No sentinel can name the master.
    fn doubts(&self, doubt: LookupFailure);
    /// Passes on the socket that the monitor waits for. Another thread can shut it down to wake the monitor.
    fn listens(&self, socket: Option<Arc<OwnSocket>>);
    /// Sleeps for this time. Returns `false` when the monitor has to end.
    fn rest(&self, span: Duration) -> bool;
}

impl Sentinels {
    /// Watches the sentinels until the listener ends it.
    pub(crate) fn watch(&self, listener: &impl SentinelListener) {
        let mut pause = PAUSE.0;
        while listener.rest(pause) {
            pause = match self.survey() {
                Ok((dialogue, _)) => {
                    listener.heard();
                    listener.listens(Some(dialogue.socket()));
                    self.attend(dialogue, listener);
                    listener.listens(None);
                    PAUSE.0
                }
                Err(doubt) => {
                    listener.doubts(doubt);
                    (pause * 2).min(PAUSE.1)
                }
            };
        }
    }

    /// Stays with one sentinel as long as it confirms the master.
    fn attend(&self, mut dialogue: Dialogue, listener: &impl SentinelListener) {
        if self.subscribes.load(Ordering::Relaxed) {
            master_report::follow(&mut dialogue);
        }
        loop {
            let next = Instant::now() + EVERY;
            dialogue.set_deadline(next);
            match master_report::listen(&mut dialogue, self.name(), next) {
                Ok(News::Switched | News::None) => {}
                Err(error) => {
                    // The sentinel refuses the subscription. It can still answer questions.
                    let denied = matches!(
                        error.status(),
                        Status::Denied | Status::Server | Status::Unsupported
                    );
                    self.subscribes.fetch_and(!denied, Ordering::Relaxed);
                    return;
                }
            }
            dialogue.set_deadline(Instant::now() + PATIENCE);
            let Ok(Some(report)) = master_report::ask(&mut dialogue, self.name()) else { return };
            if !self.is_current(&report) || self.note(report).is_err() {
                return;
            }
            listener.heard();
        }
    }
}
