//! The variables by which a service manager names portalock, and which have to name the job.

use std::process::Command;

use crate::service::{MAIN_VARIABLE, names_this_process};

/// The process that may take the manager's sockets and stored descriptors, as in sd_listen_fds(3).
const LISTENER_VARIABLE: &str = "LISTEN_PID";
/// A second name of that process. It is checked only if it is set.
const LISTENER_ID_VARIABLE: &str = "LISTEN_PIDFDID";

/// The variables that have the number of portalock.
#[derive(Clone)]
pub struct Heritage(Vec<&'static str>);

impl Heritage {
    /// Only portalock itself can tell that. `None` if there is no such variable.
    pub(super) fn find() -> Option<Self> {
        let all = [LISTENER_VARIABLE, MAIN_VARIABLE].into_iter();
        let own: Vec<_> = all.filter(|variable| names_this_process(variable)).collect();
        (!own.is_empty()).then_some(Self(own))
    }

    /// Lets them name the calling process, which is about to become the job.
    pub fn take(&self, job: &mut Command) {
        for variable in &self.0 {
            job.env(variable, std::process::id().to_string());
        }
        if self.0.contains(&LISTENER_VARIABLE) {
            job.env_remove(LISTENER_ID_VARIABLE);
        }
    }
}
