//! The login of a client, which the program can change at any time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use crate::base::mutex::lock;
use crate::redis::resp::Login;

/// The login that the connections of a client use now.
#[derive(Default)]
pub(crate) struct CurrentLogin {
    login: Mutex<Login>,
    revision: AtomicU32,
    /// Whether the URL comes from an enclosing `portalock run`, which removes passwords.
    is_from_run: AtomicBool,
}

impl CurrentLogin {
    pub(crate) fn get(&self) -> Login {
        lock(&self.login).clone()
    }

    pub(crate) fn set(&self, login: Login) {
        *lock(&self.login) = login;
        self.revision.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn note_from_run(&self) {
        self.is_from_run.store(true, Ordering::Relaxed);
    }

    /// Whether there is no password, and an enclosing `portalock run` may have removed it.
    pub(super) fn lacks_password_of_run(&self) -> bool {
        self.is_from_run.load(Ordering::Relaxed) && lock(&self.login).password.is_none()
    }

    /// A number that changes after each [`set`](Self::set).
    pub(crate) fn revision(&self) -> u32 {
        self.revision.load(Ordering::SeqCst)
    }
}

impl From<Login> for CurrentLogin {
    fn from(login: Login) -> Self {
        Self { login: Mutex::new(login), ..Self::default() }
    }
}
