//! The commands that look for reservations and periods.

use super::commands::Commands;
use super::expect::{Expect, KeyCheckPart};
use crate::protocol::{Mode, Names};

impl Commands {
    /// Asks whether an entry excludes a member that wants this mode. With `is_split`, each key gets
    /// its own command.
    pub(crate) fn check_keys(&mut self, names: &Names, wants: Mode, is_split: bool) {
        let [writer, readers] = [Mode::Exclusive, Mode::Shared].map(|of| names.reservation_key(of));
        let words = ["EXISTS".into(), writer.into(), readers.into()];
        match wants {
            Mode::Shared => self.push(Expect::KeysChecked(KeyCheckPart::Whole), &words[..2]),
            Mode::Exclusive if is_split => {
                self.push(Expect::KeysChecked(KeyCheckPart::First), &words[..2]);
                self.push(
                    Expect::KeysChecked(KeyCheckPart::Second),
                    &["EXISTS".into(), readers.into()],
                );
            }
            Mode::Exclusive => self.push(Expect::KeysChecked(KeyCheckPart::Whole), &words),
        }
        // Predict the usual reply, "no entry", so that it need not be parsed. This predicts only
        // one reply. If the check was split into two commands above, the prediction is incomplete
        // and is not used: the parser reads the replies.
        self.expected.unreserved();
    }
}
