//! The operator's side of an eviction. `docs/protocol.md` has the messages.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::question::{accepted, connections, send};
use super::survey::survey;
use crate::api::{Client, Holder, holders};
use crate::base::error::{Error, Result, Status};
use crate::protocol::{MemberId, Names, eviction};
use crate::resp::{Answer, Commands, Dialogue, Frame, Said, rule};

/// How long members have to answer before they count as silent.
const PATIENCE: Duration = Duration::from_millis(500);
/// The time between two looks for witnesses.
const LOOK_EVERY: Duration = Duration::from_millis(50);

impl Client {
    /// Ends the holds of a lock, and returns their holders. Each is told of a loss with the reason `Evicted`, and has
    /// its grace before the next grant. Its other locks stay. The call does not wait for the grace.
    ///
    /// Members that do not answer are [reaped](Self::reap_silent), which can take longer than `timeout`.
    ///
    /// # Errors
    /// * `Denied`: the user may not list or end connections. No hold has ended.
    /// * `Unsupported`: a holder is portalocker, which cannot be told. No hold has ended.
    /// * `Unclear`: a holder has not confirmed its eviction within `timeout`, a holder is away, or silent members stay.
    /// * Any other status says why the server cannot be used.
    pub fn evict(&self, name: &str, timeout: Duration) -> Result<Evicted> {
        let names = self.names_of(name)?;
        self.converse(names.slot(), timeout, |dialogue| {
            dialogue.observe(&names);
            evict(dialogue, &names)
        })
    }
}

/// The result of [`evict`](Client::evict).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Evicted {
    /// The holders that were told.
    pub holders: Vec<Holder>,
    /// How many silent members were reaped.
    pub reaped: usize,
}

fn evict(dialogue: &mut Dialogue, names: &Names) -> Result<Evicted> {
    // No connection has this id. So a user without the right learns it before any holder is asked.
    send(dialogue, &["CLIENT", "KILL", "ID", &i64::MAX.to_string()]);
    accepted(dialogue.answer()?, rule::KILL)?;
    let patience = PATIENCE.min(dialogue.time_left() / 4);
    let answers = survey(dialogue, &[names], patience, drop)?.swap_remove(0);
    let mut holders = BTreeMap::new();
    for (_, pong, holder) in answers.holders() {
        let (MemberId::Hex(id), false) = (pong.record.id, holder.foreign) else {
            let text =
                "the holder is a client of portalocker, which cannot be told; end its process";
            return Err(Error::new(Status::Unsupported, text));
        };
        holders.insert(pong.record.shared_id.map_or(id.0, |shared| shared.0), holder);
    }
    let is_silent = answers.silent() > 0;
    let holders = tell(dialogue, names, holders)?;
    if !is_silent && answers.away().next().is_some() {
        let text = "a holder is away and cannot be told: it returns, or its reservation expires";
        return Err(unclear(text, &holders));
    }
    if !is_silent {
        return Ok(Evicted { holders, reaped: 0 });
    }
    let reaped = holders::reap_silent(dialogue, names)?.killed;
    if reaped == 0 && holders.is_empty() {
        return Err(Error::new(
            Status::Unclear,
            "the holder is unknown: a subscriber of the lock does not answer",
        ));
    }
    Ok(Evicted { holders, reaped })
}

/// Asks the holders, by the ids of their connections, and ends their witnesses until each has sent its receipt.
fn tell(
    dialogue: &mut Dialogue,
    names: &Names,
    mut holders: BTreeMap<u128, Holder>,
) -> Result<Vec<Holder>> {
    let receipt = |id: &u128| eviction::receipt_channel(names, *id).to_string();
    for id in holders.keys() {
        let mut commands = Commands::of(names);
        commands.subscribe(&[eviction::receipt_channel(names, *id)]);
        // Only once: after the grace, another hold may use the same connection.
        commands.publish_as_question(names.token_channel(*id), eviction::REQUEST);
        dialogue.send(commands);
    }
    let mut told = Vec::new();
    while !holders.is_empty() {
        if dialogue.is_over() {
            let text = "a holder has not confirmed its eviction: it may be an older version, or have just left";
            return Err(unclear(text, &told));
        }
        send(dialogue, &["CLIENT", "LIST"]);
        let until = Instant::now() + LOOK_EVERY;
        while let Some(frame) = dialogue.next_until(until)?.filter(|_| !holders.is_empty()) {
            match frame {
                Frame::Message { channel, .. } => {
                    let id = holders.keys().copied().find(|id| receipt(id).as_bytes() == channel);
                    told.extend(id.and_then(|id| holders.remove(&id)));
                }
                Frame::Answer(Answer::Said(said)) => {
                    let Said::Text(list) = accepted(said, rule::LIST)? else { continue };
                    let witnesses: Vec<_> =
                        holders.keys().map(|id| eviction::witness_name(names, *id)).collect();
                    for (id, _) in connections(&list)
                        .filter(|(_, name)| witnesses.iter().any(|one| one == name))
                    {
                        send(dialogue, &["CLIENT", "KILL", "ID", id]);
                    }
                }
                _ => {}
            }
        }
    }
    Ok(told)
}

/// The error of an eviction that is not complete. The holds of `told` have ended all the same.
fn unclear(text: &str, told: &[Holder]) -> Error {
    let ids: Vec<_> = told.iter().map(|holder| holder.id.as_str()).collect();
    let evicted = if ids.is_empty() { "no holder".to_owned() } else { ids.join(", ") };
    Error::new(Status::Unclear, format!("{text}; evicted so far: {evicted}"))
}
