//! The file with the sentinels' password, which can change while the client lives.

use std::path::PathBuf;
use std::sync::Arc;

use super::login_file::{first_line, first_password, rereadable, unusable};
use super::sentinels::{SENTINEL_WAIT, Sentinels};
use super::target::Target;
use crate::base::error::Result;
use crate::base::options::ClientOptions;
use crate::redis::resp::Login;
use crate::redis::server::{BlockingConnection, Server};

pub(crate) struct SentinelPasswordFile {
    /// An absolute path, because the program may change its working directory.
    path: PathBuf,
    sentinels: Vec<Server>,
}

impl SentinelPasswordFile {
    /// Reads the file, if there is one, into the sentinels' logins. Returns it unless it is a pipe.
    pub(crate) fn open(target: &Target, options: &ClientOptions) -> Result<Option<Self>> {
        let Some(path) = &options.sentinel_password_file else { return Ok(None) };
        let password = first_password(path)?;
        let sentinels = target.sentinels().map(Sentinels::sentinels).unwrap_or_default().to_vec();
        for sentinel in &sentinels {
            sentinel.access.login.set(login_with(sentinel, &password));
        }
        Ok(rereadable(path).map(|path| Self { path, sentinels }))
    }

    /// Sentinels get a new password one after the other. So the client keeps the old one for each
    /// sentinel until that accepts the new one. Blocks.
    pub(crate) fn read_again(&self) -> Result<()> {
        let password = first_line(&self.path)?;
        let mut outcome = Ok(());
        for sentinel in &self.sentinels {
            let login = login_with(sentinel, &password);
            if login == sentinel.access.login.get() {
                continue;
            }
            match try_login(sentinel.clone(), login.clone()) {
                Ok(()) => sentinel.access.login.set(login),
                Err(error) => outcome = Err(unusable(&self.path, error.message())),
            }
        }
        outcome
    }
}

fn login_with(sentinel: &Server, password: &str) -> Login {
    Login { password: Some(password.to_owned()), ..sentinel.access.login.get() }
}

fn try_login(mut sentinel: Server, login: Login) -> Result<()> {
    sentinel.access.login = Arc::new(login.into());
    // A distant sentinel with TLS needs several round trips.
    BlockingConnection::connect_and_run(&sentinel, SENTINEL_WAIT * 4, |mut connection| {
        connection.round_trip().map(drop)
    })
}
