//! The login of a client, which the program can change at any time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::base::mutex::lock;
use crate::redis::resp::Login;

/// The login that the connections of a client use now.
#[derive(Default)]
pub(crate) struct CurrentLogin {
    login: Mutex<Login>,
    revision: AtomicU32,
}

impl CurrentLogin {
    pub(crate) fn get(&self) -> Login {
        lock(&self.login).clone()
    }

    pub(crate) fn set(&self, login: Login) {
        *lock(&self.login) = login;
        self.revision.fetch_add(1, Ordering::SeqCst);
    }

    /// A number that changes after each [`set`](Self::set).
    pub(crate) fn revision(&self) -> u32 {
        self.revision.load(Ordering::SeqCst)
    }
}

impl From<Login> for CurrentLogin {
    fn from(login: Login) -> Self {
        Self { login: Mutex::new(login), revision: AtomicU32::new(0) }
    }
}
