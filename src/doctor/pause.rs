//! Says how long an acquire with `reconnect` would wait for a new master. A pause passes, so it is no problem.

use std::time::{Duration, Instant};

use super::finding::Finding;
use super::seen::span;
use crate::base::error::Result;
use crate::base::options::LockOptions;
use crate::observe::Pause;
use crate::protocol::Names;
use crate::routing::Target;
use crate::server::Dialogue;

/// The default session timeout of the command, and also its grace.
const OF_COMMAND: Duration = Duration::from_secs(10);

/// The wait of the next acquire. The target has to know the times of its failovers.
pub(super) fn of_master(
    dialogue: &mut Dialogue,
    target: &Target,
    names: &Names,
    options: &LockOptions,
) -> Result<Option<Finding>> {
    let quorum = target
        .router
        .sentinels(|routes| routes.ballot.quorum(&routes.whereabouts(), Instant::now()))
        .flatten();
    let Some(age) = dialogue.age_of_master(names, quorum)? else { return Ok(None) };
    let wait = |options: &mut LockOptions| {
        let options = options.reconnect(true);
        let life = target.needed_life(target.terms(options), options);
        life.max(target.least_reservation_time()).saturating_sub(age)
    };
    let own = wait(&mut options.clone());
    let of_command = wait(options.clone().least_session_timeout(OF_COMMAND).grace(OF_COMMAND)?);
    let says = |wait: Duration| match wait.is_zero() {
        true => "does not wait".to_owned(),
        false => format!("waits up to {}", span(wait)),
    };
    let found = match own.max(of_command).is_zero() {
        true => "the server has been the master for long enough: an acquire with reconnect does not wait".to_owned(),
        false => format!(
            "the server counts as a new master at this address, and lets holders return: the next acquire with \
             reconnect {}, and portalock run with its default grace {}",
            says(own),
            says(of_command)
        ),
    };
    Ok(Some(Finding::fine("pause", found)))
}

/// A finding if a member has stored the pause of this lock.
pub(super) fn of_lock(name: &str, pause: Pause) -> Option<Finding> {
    let found = format!(
        "{name:?} is granted to nobody for another {}, so that a holder with longer times can return; if that holder \
         has ended, portalock evict ends the pause",
        span(pause.left)
    );
    pause.is_stored.then(|| Finding::fine("stored pause", found))
}
