//! Variables in which a service manager gives the process id of portalock. The job must find its
//! own id there, or it would conclude that the manager's sockets are not meant for it.

use std::process::Command;

use crate::service::{MAIN_VARIABLE, names_this_process};

/// The process that may take the manager's sockets and stored descriptors, as in sd_listen_fds(3).
const LISTENER_VARIABLE: &str = "LISTEN_PID";
/// Identifies the process of `LISTEN_PID` by its pidfd. It is removed for the job, because it would
/// identify portalock. sd_listen_fds(3) skips that check if the variable is unset.
const LISTENER_ID_VARIABLE: &str = "LISTEN_PIDFDID";

/// The names of the variables that contain the process id of portalock.
pub struct PidVariables(Vec<&'static str>);

impl PidVariables {
    /// Finds the variables that contain the id of this process; `None` if there is none. Call this
    /// before the fork, because the guard has another id.
    pub(super) fn find() -> Option<Self> {
        let all = [LISTENER_VARIABLE, MAIN_VARIABLE].into_iter();
        let own: Vec<_> = all.filter(|variable| names_this_process(variable)).collect();
        (!own.is_empty()).then_some(Self(own))
    }

    /// Sets the variables of `job` to the id of the calling process, which is about to execute it.
    pub fn set_in(&self, job: &mut Command) {
        for variable in &self.0 {
            job.env(variable, std::process::id().to_string());
        }
        if self.0.contains(&LISTENER_VARIABLE) {
            job.env_remove(LISTENER_ID_VARIABLE);
        }
    }
}
