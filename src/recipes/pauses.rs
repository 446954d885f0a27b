//! Finds the pauses under a name, which may be that of a lock or of a semaphore, and ends those that are stored.

use std::time::Duration;

use super::question::{accepted, send};
use super::semaphore_names::{MAX_PERMITS, SemaphoreNames};
use crate::api::{Client, Pause};
use crate::base::error::{Error, Result};
use crate::protocol::{Mode, Names};
use crate::resp::{Commands, Dialogue, PauseLeft, Said, rule};

impl Client {
    /// Returns the pause of a lock or a semaphore. `None` if no acquire has met one, or if the user may not ask. Pings
    /// nobody, and changes nothing.
    ///
    /// # Errors
    /// The name is invalid, or the server cannot be used.
    pub fn pause(&self, name: &str, timeout: Duration) -> Result<Option<Pause>> {
        let semaphore = SemaphoreNames::new(self, name)?;
        self.converse(semaphore.gate.slot(), timeout, |dialogue| {
            dialogue.observe(&semaphore.gate);
            Signs::ask(dialogue, &semaphore);
            Ok(Signs::read(dialogue)?.follow(dialogue, &semaphore, 0)?.longest())
        })
    }
}

/// What one round trip shows. A semaphore has too many possible locks to ask each of them every time.
pub(super) struct Signs {
    plain: PauseLeft,
    /// How many keys the sizes have that only a pause makes.
    of_sizes: usize,
    /// How many slots have a key. It is that of a holder or of a pause.
    of_slots: usize,
}

impl Signs {
    /// Sends the questions. Others may follow before [`read`](Self::read).
    pub(super) fn ask(dialogue: &mut Dialogue, semaphore: &SemaphoreNames) {
        let mut commands = Commands::of(&semaphore.gate);
        commands.ask_pause(&semaphore.gate);
        dialogue.send(commands);
        let writer = |names: &Names| names.reservation_key(Mode::Exclusive).to_string();
        let (sizes, slots) = (semaphore.all_sizes(), semaphore.slots(MAX_PERMITS));
        let sizes = sizes.iter().flatten().flat_map(|it| [it.pause_key().to_string(), writer(it)]);
        for keys in [Vec::from_iter(sizes), slots.iter().flatten().map(writer).collect()] {
            let words = ["EXISTS"].into_iter().chain(keys.iter().map(String::as_str));
            send(dialogue, &Vec::from_iter(words));
        }
    }

    /// Waits for the answers. A refusal is no sign: the user may lack a right, or no semaphore can have the name.
    pub(super) fn read(dialogue: &mut Dialogue) -> Result<Self> {
        let count = |said| match said {
            Said::Number(count) => usize::try_from(count).unwrap_or(0),
            _ => 0,
        };
        let plain = dialogue.pause_left()?;
        Ok(Self { plain, of_sizes: count(dialogue.answer()?), of_slots: count(dialogue.answer()?) })
    }

    /// Whether a semaphore with this name may pause, if so many of its permits are held.
    pub(super) fn may_pause(&self, held: usize) -> bool {
        self.of_sizes > 0 || self.of_slots > held
    }

    /// Asks the locks of the semaphore, if there are more signs than the `held` permits explain.
    pub(super) fn follow(
        self,
        dialogue: &mut Dialogue,
        semaphore: &SemaphoreNames,
        held: usize,
    ) -> Result<Pauses> {
        let mut inner = Vec::new();
        if self.may_pause(held) {
            inner.extend(
                semaphore.all_sizes().into_iter().chain(semaphore.slots(MAX_PERMITS)).flatten(),
            );
        }
        let mut pauses = Pauses::ask(dialogue, inner)?;
        pauses.0.push((semaphore.gate.clone(), self.plain));
        Ok(pauses)
    }
}

/// What is left of the pauses of some locks.
pub(super) struct Pauses(Vec<(Names, PauseLeft)>);

impl Pauses {
    /// Asks these locks.
    pub(super) fn ask(dialogue: &mut Dialogue, locks: Vec<Names>) -> Result<Self> {
        for names in &locks {
            let mut commands = Commands::of(names);
            commands.ask_pause(names);
            dialogue.send(commands);
        }
        let read = |names| Ok((names, dialogue.pause_left()?));
        locks.into_iter().map(read).collect::<Result<_>>().map(Self)
    }

    /// All of them together.
    pub(super) fn longest(&self) -> Option<Pause> {
        Pause::of_all(self.0.iter().filter_map(|(_, left)| Pause::of(*left)))
    }

    /// What the members' own times need. Nobody can end that.
    pub(super) fn ordinary(&self) -> Option<Pause> {
        let own = |left: &PauseLeft| Pause::of(PauseLeft { stored: Duration::ZERO, ..*left });
        Pause::of_all(self.0.iter().filter_map(|(_, left)| own(left)))
    }

    /// Ends the stored pauses, and returns what they were together.
    pub(super) fn end_stored(&self, dialogue: &mut Dialogue) -> Result<Option<Pause>> {
        let stored = || self.0.iter().filter(|(_, left)| !left.stored.is_zero());
        for (names, _) in stored() {
            let mut commands = Commands::of(names);
            commands.end_stored_pause(names);
            dialogue.send(commands);
        }
        for _ in stored() {
            accepted(dialogue.answer()?, rule::END_PERIOD).map_err(|error| {
                Error::new(error.status(), format!("no hold is left, but a pause stays: {error}"))
            })?;
        }
        Ok(Pause::of_all(stored().filter_map(|(_, left)| Pause::of(*left))))
    }
}
