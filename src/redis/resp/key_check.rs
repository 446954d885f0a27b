//! The commands that look for reservations and periods.

use super::answer::{Expect, LookPart};
use super::commands::Commands;
use crate::protocol::{Mode, Names};

impl Commands {
    /// Asks whether an entry excludes a member that wants this mode. With `is_split`, each key gets its own command.
    pub(crate) fn look(&mut self, names: &Names, wants: Mode, is_split: bool) {
        let [writer, readers] = [Mode::Exclusive, Mode::Shared].map(|of| names.reservation_key(of));
        let words = ["EXISTS".into(), writer.into(), readers.into()];
        match wants {
            Mode::Shared => self.push(Expect::Looked(LookPart::Whole), &words[..2]),
            Mode::Exclusive if is_split => {
                self.push(Expect::Looked(LookPart::First), &words[..2]);
                self.push(Expect::Looked(LookPart::Second), &["EXISTS".into(), readers.into()]);
            }
            Mode::Exclusive => self.push(Expect::Looked(LookPart::Whole), &words),
        }
        // With two commands, no reply is usual.
        self.expected.unreserved();
    }
}
