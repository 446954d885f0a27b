//! Connections that stay open between questions which a program repeats all the time.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::base::mutex::lock;
use crate::base::options::ClientOptions;
use crate::server::IdleDialogue;
use crate::transport::Address;

/// At most `pool_size`, the latest first. No thread serves them, so an old one is closed by the next question, or with its client.
pub(crate) struct KeptDialogues {
    all: Mutex<Vec<Kept>>,
    most: usize,
    idle_timeout: Duration,
}

struct Kept {
    dialogue: IdleDialogue,
    /// The revision of the login that it has used.
    login: u32,
    since: Instant,
    /// How long its latest question has taken.
    took: Duration,
}

impl KeptDialogues {
    pub(super) fn new(options: &ClientOptions) -> Self {
        Self { all: Mutex::default(), most: options.pool_size, idle_timeout: options.idle_timeout }
    }

    /// Returns a connection that can be expected to answer `within` this time. A slower one is closed.
    pub(crate) fn take(
        &self,
        address: &Address,
        login: u32,
        within: Duration,
    ) -> Option<IdleDialogue> {
        let mut all = lock(&self.all);
        let is_recent =
            |kept: &Kept| self.idle_timeout.is_zero() || kept.since.elapsed() < self.idle_timeout;
        all.retain(|kept| kept.login == login && is_recent(kept));
        let at = all.iter().position(|kept| kept.dialogue.address() == address)?;
        let kept = all.remove(at);
        (kept.took < within).then_some(kept.dialogue)
    }

    pub(crate) fn clear(&self) {
        lock(&self.all).clear();
    }

    pub(crate) fn keep(&self, dialogue: IdleDialogue, login: u32, took: Duration) {
        let mut all = lock(&self.all);
        all.insert(0, Kept { dialogue, login, since: Instant::now(), took });
        all.truncate(self.most);
    }
}
