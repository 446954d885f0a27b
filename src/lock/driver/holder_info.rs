//! The information that a member publishes for observers.

use std::sync::Arc;

use crate::base::fork::PerProcess;
use crate::base::once::OnceBox;
use crate::base::options::LockOptions;
use crate::protocol::wire::HolderInfo;

static HOST: OnceBox<Arc<str>> = OnceBox::new();

/// The host, process id and label that observers see. `None` without `disclose`. The session adds
/// the time, which changes.
pub(crate) fn of(options: &LockOptions) -> Option<HolderInfo> {
    options.disclose.then(|| HolderInfo {
        host: Some(HOST.get_or_init(host_name).clone()),
        pid: pid(),
        label: options.label.clone(),
        ..HolderInfo::default()
    })
}

/// The id of this process. It is cached, because the system call would cost about as much as the
/// rest of `of`.
fn pid() -> Option<u64> {
    static PID: PerProcess<u64> = PerProcess::new();
    let made = PID.get_or_make(|| Ok(std::process::id().into()));
    made.ok().map(|(pid, _)| *pid)
}

fn host_name() -> Arc<str> {
    rustix::system::uname().nodename().to_string_lossy().into()
}
