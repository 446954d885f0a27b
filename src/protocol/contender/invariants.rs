//! What is true of a contender after every input, whatever the server and other members send. The
//! explorer, the simulator and the fuzz target stop at the first exception.

use super::stage::Stage;
use super::{Contender, Mode};

impl Contender {
    pub(super) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let line = &self.line;
        let has_place = line.is_seated() || line.is_visiting() || line.is_standing();
        let needs_place = self.wants == Mode::Exclusive && !self.is_scout;
        debug_assert!(needs_place || !has_place, "only a writer has a seat, or stands in the line");
        debug_assert!(
            line.ticket.is_some() || !(line.is_standing() || line.is_visiting()),
            "a place in the line needs a ticket"
        );
        debug_assert!(
            !line.is_standing() || matches!(self.stage, Stage::InLine),
            "a waiter in the line is off the lock channel"
        );
        debug_assert!(
            self.kept_pings.iter().all(|kept| *kept < self.number),
            "only earlier pings are kept"
        );
        match &self.stage {
            Stage::Waiting(waiting) => {
                debug_assert_eq!(has_place, needs_place, "a waiting writer has a seat, or visits");
                debug_assert!(
                    waiting.reap_scan.is_none() || !waiting.is_resolved(),
                    "a reap scan ends when all members have answered"
                );
            }
            Stage::InLine => {
                debug_assert!(!line.is_seated() && !line.is_visiting(), "no call could bring it");
            }
            Stage::Held(_) => debug_assert!(!line.is_visiting(), "a visitor never holds"),
            Stage::Leaving { .. } | Stage::AskingHolder { .. } | Stage::DrawingTicket => {
                debug_assert!(!has_place, "the place would block others");
            }
            _ => {}
        }
    }
}
