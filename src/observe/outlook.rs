//! What happens next to a lock with clients that do not answer, and what an operator can do. There
//! is no I/O here.

use super::member::Member;
use super::reap::LONGEST_REAP;
use super::silence::Silence;

/// The result of [`outlook`](Silence::outlook), which the command and the doctor show.
#[derive(Clone, Debug)]
pub struct Outlook {
    /// What happens if nobody acts.
    pub next: String,
    /// What to do.
    pub remedy: &'static str,
}

impl Silence {
    /// Explains the worst reason why the lock is stuck. `None` if no client is silent, and none of
    /// `members` is away.
    pub fn outlook(&self, members: &[Member]) -> Option<Outlook> {
        let (next, remedy) = if self.unknown.refusal.is_some() {
            (
                "a waiter that cannot list connections cannot disconnect an unresponsive client, \
                 and never gets past it"
                    .into(),
                "end the unresponsive process, or let the clients run CLIENT LIST and CLIENT KILL",
            )
        } else if self.unknown.count > 0 {
            (
                "each subscriber to a lock's name may be a holder: no client can acquire the lock while it stays".into(),
                "end that subscription, with CLIENT KILL ID if necessary; to watch a channel, use PSUBSCRIBE",
            )
        } else if members.iter().any(Member::is_missing) {
            (
                "a disconnected holder keeps the lock until it reconnects, or until its reservation expires".into(),
                "wait, and check that holder's process and host",
            )
        } else if self.members.is_empty() {
            return None;
        } else {
            let time = self.announced.map_or_else(String::new, |time| {
                format!(" after its session timeout plus grace period ({} s)", time.as_secs_f32())
            });
            let remedy = match self.announced {
                Some(time) if time > LONGEST_REAP => {
                    "resume or end the unresponsive process; if nobody waits, run portalock reap with the lock's name and a --timeout of at least that time"
                }
                _ => {
                    "resume or end the unresponsive process; if nobody waits, run portalock reap with the lock's name"
                }
            };
            (
                format!(
                    "the next waiter disconnects an unresponsive client{time}, if it may run CLIENT KILL"
                ),
                remedy,
            )
        };
        Some(Outlook { next, remedy })
    }
}
