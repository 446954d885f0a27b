//! Commands beside the protocol.

use crate::base::error::{Error, Result, Status};
use crate::protocol::Names;
use crate::resp::{Answer, Commands, Dialogue, Frame, Said, refusal};

/// Sends a command, without waiting for its reply.
pub(super) fn send(dialogue: &mut Dialogue, words: &[&str]) {
    let mut commands = Commands::default();
    commands.question(words);
    dialogue.send(commands);
}

/// Asks which of these locks have members, without waiting for the reply. In a cluster they have to be in one slot.
pub(super) fn ask_followed(dialogue: &mut Dialogue, locks: &[Names]) {
    let Some(first) = locks.first() else { return };
    let mut commands = Commands::of(first);
    commands.which(&locks.iter().map(|names| names.channel().into()).collect::<Vec<_>>());
    dialogue.send(commands);
}

/// Waits for the reply to [`ask_followed`].
pub(super) fn followed(dialogue: &mut Dialogue) -> Result<Vec<bool>> {
    while let Some(frame) = dialogue.next()? {
        if let Frame::Answer(Answer::Followed(followed)) = frame {
            return Ok(followed);
        }
    }
    Err(dialogue.silence())
}

/// Fails if the reply is a refusal. `rule` is the ACL rule that allows the command.
pub(super) fn accepted(said: Said, rule: &str) -> Result<Said> {
    let Said::Refused { code, words } = said else { return Ok(said) };
    let (status, said) = (refusal::status_of(&code, &words), refusal::join(&code, &words));
    let hint =
        if status == Status::Denied { format!(" (missing rule: {rule})") } else { String::new() };
    Err(Error::new(status, format!("the server says: {said}{hint}")))
}

/// The texts in a reply that is a list.
pub(super) fn texts(said: Said) -> Vec<String> {
    let Said::Items(items) = said else { return Vec::new() };
    items.into_iter().filter_map(Said::text).collect()
}

/// The id and the name of each connection in the reply to `CLIENT LIST`.
pub(super) fn connections(list: &str) -> impl Iterator<Item = (&str, &str)> {
    list.lines().filter_map(|line| {
        let field = |key| line.split(' ').find_map(|field| field.strip_prefix(key));
        field("id=").zip(field("name="))
    })
}
