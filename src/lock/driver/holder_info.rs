//! The information that a member publishes for observers.

use std::sync::Arc;

use once_cell::race::OnceBox;

use crate::base::fork::PerProcess;
use crate::base::options::LockOptions;
use crate::protocol::wire::HolderInfo;

static HOST: OnceBox<Arc<str>> = OnceBox::new();

/// The information about a lock, if its options allow it. The time comes later, because it changes.
pub(crate) fn of(options: &LockOptions) -> Option<HolderInfo> {
    options.disclose.then(|| HolderInfo {
        host: Some(HOST.get_or_init(|| Box::new(host_name())).clone()),
        pid: pid(),
        label: options.label.clone(),
        ..HolderInfo::default()
    })
}

/// The id of this process. It is kept, because the system call costs about as much as everything else here.
fn pid() -> Option<u64> {
    static PID: PerProcess<u64> = PerProcess::new();
    let made = PID.get_or_make(|_| true, || Ok(std::process::id().into()));
    made.ok().map(|(pid, _)| *pid)
}

fn host_name() -> Arc<str> {
    rustix::system::uname().nodename().to_string_lossy().into()
}
