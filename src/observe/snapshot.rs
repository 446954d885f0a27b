//! Turns the answers of a name's locks into its holders and waiters. There is no I/O here.

use super::answers::{Answers, Statement};
use super::member::Member;
use crate::base::error::{Error, Result, Status};
use crate::protocol::shape::Shape;
use crate::protocol::{State, wire};

/// Who holds a name, and who waits for it.
pub(super) struct Snapshot {
    /// The holders in the order of their slots, those of the plain lock, and then the waiters in
    /// their order.
    pub(super) members: Vec<Member>,
    /// How many clients are silent and have no entry that identifies them. Silent clients at a slot
    /// with a known holder do not count: they are waiters, which wait at several locks and would be
    /// counted more than once.
    pub(super) silent: u64,
    /// Whether a slot has a holder or a period, or a silent client that may hold it.
    pub(super) may_hold_slot: bool,
    /// The error to return if some clients are silent and the caller needs all answers.
    pub(super) unclear: Option<Error>,
}

impl Snapshot {
    /// Reads the answers of the plain lock, and those of the slots with their numbers. Slots that
    /// nobody uses may be missing.
    ///
    /// Fails if the server could not say whether a holder is away.
    pub(super) fn new(shape: Shape, plain: &Answers, slots: &[(u32, &Answers)]) -> Result<Self> {
        let mut members = Vec::new();
        for (slot, answers) in slots {
            answers.check_holders()?;
            let holder = answers.first_holder();
            members.extend(holder.map(|(_, member)| Member { slot: Some(*slot), ..member }));
        }
        plain.check_holders()?;
        let hidden: Vec<_> = slots.iter().filter(|(_, answers)| answers.hides_holder()).collect();
        let may_hold_slot = !members.is_empty() || !hidden.is_empty();
        let mut of_plain = plain.members();
        match shape {
            Shape::Semaphore(_) if plain.holders().any(|one| is_unmarked_waiter(one, slots)) => {
                for Member { holder, .. } in
                    of_plain.iter_mut().filter(|one| one.holds() && !one.away)
                {
                    holder.state = State::Waiting;
                    holder.mode = None;
                }
            }
            Shape::Lock | Shape::Semaphore(_) => {}
            Shape::Places(1) if of_plain.iter().any(Member::holds) => members.clear(),
            Shape::Places(_) => {
                // In a job with limited concurrency, the holder of slot 0 also holds the lock with
                // the name itself. Show it once, at slot 0. If that slot shows no holder, use the
                // answer from the other lock.
                let holders: Vec<_> = of_plain.extract_if(.., |one| one.holds()).collect();
                if let Some(first) = holders.into_iter().next()
                    && members.first().is_none_or(|member| member.slot != Some(0))
                {
                    members.insert(0, Member { slot: Some(0), ..first });
                }
            }
        }
        members.extend(of_plain);
        // In a job with limited concurrency, the holder of slot 0 also holds the lock with the name
        // itself. If it is silent at both, count it once.
        let is_twice = |slot: u32| shape.holds_plain_with(slot) && plain.hides_holder();
        let hidden: Vec<_> =
            hidden.iter().map(|(slot, _)| *slot).filter(|slot| !is_twice(*slot)).collect();
        let silent = plain.unknown() + hidden.len() as u64;
        let unclear = (silent > 0).then(|| unclear(plain, hidden.first()));
        Ok(Self { members, silent, may_hold_slot, unclear })
    }

    /// Returns the members, if all have answered.
    pub(super) fn complete(self) -> Result<Vec<Member>> {
        self.unclear.map_or(Ok(self.members), Err)
    }
}

/// Whether `holder` holds only a semaphore's gate, and still waits for a permit. Clients of version
/// 0.4.0 or older do not say so in their pong. Such a waiter is recognized by two signs: its pong
/// lacks the field `client`, and its shared connection also answers at a slot.
fn is_unmarked_waiter(holder: &Statement, slots: &[(u32, &Answers)]) -> bool {
    let connection = holder.pong.record.shared_id;
    let mut at_slots = slots.iter().flat_map(|(_, answers)| &answers.pongs);
    connection.is_some()
        && wire::read_client(&holder.payload).is_none()
        && at_slots.any(|one| one.pong.record.shared_id == connection)
}

fn unclear(plain: &Answers, slot: Option<&u32>) -> Error {
    let (answered, asked) = (plain.pongs.len(), plain.channel.asked + plain.line.asked);
    let text = match slot {
        Some(slot) => format!("a client of slot {slot} does not answer, and may hold a permit"),
        None => format!("{answered} of {asked} clients of the lock answer"),
    };
    Error::new(Status::Unclear, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::answers::tests::answers;

    /// The state that is shown for the holder of the plain lock beside a full semaphore. Connection
    /// 7 waits at the slot.
    fn state_of_holder(fields: &str) -> State {
        let waiter = format!(r#""state":"waiting","link":"{:032x}""#, 7);
        let slot = answers(&[(1, r#""state":"held""#), (2, &waiter)]);
        let plain = answers(&[(3, &format!(r#""state":"held"{fields}"#))]);
        Snapshot::new(Shape::Semaphore(1), &plain, &[(0, &slot)]).unwrap().members[1].holder.state
    }

    #[test]
    fn the_first_waiter_of_any_release_is_told_from_the_holder_of_a_plain_lock() {
        let link = |id: u8| format!(r#","link":"{id:032x}""#);
        assert_eq!(state_of_holder(""), State::Held);
        assert_eq!(state_of_holder(&link(8)), State::Held);
        assert_eq!(state_of_holder(&(link(7) + r#","client":5"#)), State::Held);
        assert_eq!(state_of_holder(&link(7)), State::Waiting);
        assert_eq!(state_of_holder(&(link(7) + r#","gate":true,"client":5"#)), State::Waiting);
    }
}
