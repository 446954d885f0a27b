//! What `portalock run` does after the job: it keeps the lock for `--hold-at-least`, and begins anew for `--campaign`.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Instant;

use rustix::process::Signal;

use super::job::stop_here;
use super::orphans;
use crate::exit;
use crate::failure::Failure;
use crate::news::{Inbox, News};
use crate::output::{quote, say};
use crate::voice;

/// Waits until this time, a signal that ends the run, or a loss. A loss now has done no harm to the job.
pub fn keep_until(end: Instant, name: &str, inbox: &mut Inbox) {
    while !inbox.was_asked_to_end() {
        match inbox.next(Some(end)) {
            None => return,
            Some(News::Lost(loss)) => {
                let (name, why) = (quote(name), loss.message);
                return say(&format!("{name} is lost after the end of the command: {why}"));
            }
            Some(News::Signal(notice)) if notice.signal == Signal::TSTP => stop_here(),
            Some(_) => _ = orphans::reap(),
        }
    }
}

/// Replaces this process by a new run with the same arguments: a guard can only be started without threads.
pub fn campaign_again() -> Failure {
    say("the run campaigns again");
    voice::finish();
    let mut words = std::env::args_os();
    let called = words.next().unwrap_or_default();
    // After an update of the program, its old file is gone.
    let own = std::env::current_exe().ok().filter(|path| path.exists());
    let program = own.map_or_else(|| called.clone(), Into::into);
    let error = Command::new(program).arg0(called).args(words).exec();
    Failure::of_system(&error, exit::LOST, "cannot campaign again")
}
