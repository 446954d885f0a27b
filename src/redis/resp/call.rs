//! The commands of the line: tickets and calls. `src/redis/memory/call.rs` has their scripts in
//! Rust.

use super::commands::{Commands, words};
use super::expect::Expect;
use super::writer::Word;
use crate::base::lua::{Script, lua};
use crate::protocol::{Call, Cause, Come, HolderId, Names, Ticket, wire};

/// Draws a ticket, and sets the expiry of the counter of tickets.
pub(crate) static DRAW_TICKET: Script = Script::new(lua!("tickets.lua", "draw_ticket.lua"));
/// Carries out a [`Call`].
pub(crate) static CALL: Script = Script::new(lua!("tickets.lua", "call.lua"));
/// Looks for waiters whose tickets do not come from the present
/// [`Counter`](crate::protocol::Counter). If there are any, publishes the counter's value to the
/// line.
pub(crate) static CALL_STRAYS: Script = Script::new(lua!("tickets.lua", "call_strays.lua"));

/// Only the waiter with ticket 1, and then with one ticket in this many, runs [`CALL_STRAYS`]. That
/// script searches the line for tickets from a lost counter or another database, which no call
/// would reach.
const STRAY_SEARCH_EVERY: u64 = 16;

impl Commands {
    pub(crate) fn draw_ticket(&mut self, names: &Names) {
        self.eval(Expect::Ticket, &DRAW_TICKET, words![names.ticket_key()], &[]);
    }

    /// Looks for waiters whose tickets are from a lost counter or another database, because no call
    /// would reach them. Does so only for one ticket in [`STRAY_SEARCH_EVERY`].
    pub(crate) fn look_for_strays(&mut self, names: &Names, drawn: Ticket) {
        if drawn.0 % STRAY_SEARCH_EVERY != 1 {
            return;
        }
        let arguments = words![names.line(), names.seats(), drawn.0];
        self.eval(Expect::BestEffort, &CALL_STRAYS, words![names.ticket_key()], arguments);
    }

    /// Calls the first waiter in the line if a seat is free, in one atomic step.
    pub(crate) fn call(&mut self, names: &Names, own: Option<Ticket>, call: Call) {
        self.push_call(Expect::Called, names, own, call);
    }

    /// Tells the waiter that follows the ticket `own` in the line to wait for the member `id`.
    /// Calls nobody to a seat.
    pub(crate) fn tell_successor(&mut self, names: &Names, own: Ticket, id: HolderId) {
        let come = Come { after: id, passed: None };
        let call = Call { seats: 0, count: 1, cause: Cause::Joined, come };
        self.push_call(Expect::BestEffort, names, Some(own), call);
    }

    fn push_call(&mut self, expect: Expect, names: &Names, own: Option<Ticket>, call: Call) {
        let come = wire::write_come(call.come);
        let (passed, resume) = call.come.passed.map_or((0, 0), |it| (it.head.0, it.until.0));
        let own = own.map_or(0, |ticket| ticket.0);
        let wait = if call.cause == Cause::Joined {
            wire::write_wait(call.come.after)
        } else {
            Vec::new()
        };
        let longest = if call.cause == Cause::Entered { Cause::NEW_LINE } else { Ticket::LIMIT };
        // A waiter that gives up need not call anybody while the waiter before it is still in the
        // line, so the script checks the ticket `before`. For other calls, `Ticket::LIMIT` turns
        // that check off, because nobody has that ticket.
        let before =
            Ticket(if call.cause == Cause::GaveUp && own > 1 { own - 1 } else { Ticket::LIMIT });
        // Pass the key of the ticket counter only if the script has to draw a ticket. While a
        // cluster moves a hash slot, it refuses scripts whose key has moved already, and a waiter
        // whose call is refused leaves the line.
        let keys: &[_] = if own == 0 { words![names.ticket_key()] } else { &[] };
        let arguments: [&[_]; 4] = [
            words![names.line(), names.seats(), names.channel(), names.ticket_channel(before)],
            words![&*come, &*wait],
            words![u64::from(call.seats), longest, u64::from(call.count)],
            words![own, passed, resume],
        ];
        self.evalsha(expect, &CALL, keys, &arguments.concat());
    }
}
