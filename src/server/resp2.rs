//! Two sockets instead of one, for servers that speak only RESP2.

use std::collections::VecDeque;

use super::framed::Framed;
use crate::resp::{Asked, Commands, Side};
use crate::transport::Transport;

/// The second socket of a connection to a server that speaks only RESP2. There, a connection with subscriptions cannot
/// send other commands.
///
/// A command is sent only when all earlier commands on the other socket are answered. So the server executes all
/// commands in order, as on one socket. The order of what comes back is not kept: a message and an answer can overtake
/// each other. The explorer of the protocol covers that case (`two_streams`).
pub(super) struct CommandSocket<T> {
    pub(super) framed: Framed<T>,
    turns: VecDeque<Turn>,
}

/// Successive commands for the same socket.
struct Turn {
    side: Side,
    unsent: Vec<u8>,
    owed: usize,
}

impl<T: Transport> CommandSocket<T> {
    pub(super) fn new(transport: T) -> Self {
        Self { framed: Framed::new(transport), turns: VecDeque::new() }
    }

    /// Adds commands, and sends those whose turn it is.
    pub(super) fn ask(&mut self, commands: &Commands, main: &mut Framed<T>) {
        let mut from = 0;
        for Asked { side, end, .. } in &commands.asked {
            self.add(*side, &commands.bytes[from..*end]);
            from = *end;
        }
        self.release(main);
    }

    fn add(&mut self, side: Side, command: &[u8]) {
        match self.turns.back_mut().filter(|turn| turn.side == side) {
            Some(turn) => {
                turn.unsent.extend_from_slice(command);
                turn.owed += 1;
            }
            None => self.turns.push_back(Turn { side, unsent: command.to_vec(), owed: 1 }),
        }
    }

    /// Sends the commands whose turn it is. `main` is the first socket.
    fn release(&mut self, main: &mut Framed<T>) {
        if let Some(turn) = self.turns.front_mut() {
            let framed = if turn.side == Side::Channels { main } else { &mut self.framed };
            framed.out.append(&mut turn.unsent);
        }
    }

    /// The socket that owes the next reply.
    pub(super) fn side(&self) -> Option<Side> {
        self.turns.front().map(|turn| turn.side)
    }

    /// Notes that one command is answered.
    pub(super) fn answered(&mut self, main: &mut Framed<T>) {
        let Some(turn) = self.turns.front_mut() else {
            return;
        };
        turn.owed -= 1;
        if turn.owed == 0 {
            self.turns.pop_front();
            self.release(main);
        }
    }

    /// Whether commands wait for answers on the other socket.
    pub(super) fn has_unsent(&self) -> bool {
        self.turns.len() > 1
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.turns.is_empty() && self.framed.out.is_empty()
    }
}
