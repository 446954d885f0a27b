//! A file with the password, or with the whole URL, that can change while the client lives.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use super::target::Target;
use crate::base::descriptors;
use crate::base::error::{Error, Result, Status};
use crate::base::options::{ClientOptions, MAX_TEXT_BYTES};
use crate::base::pem_source::may_be_secret;
use crate::redis::resp::Login;

pub(crate) struct LoginFile {
    /// An absolute path, because the program may change its working directory.
    path: PathBuf,
    /// The line that was last accepted.
    line: Option<String>,
    options: ClientOptions,
}

impl LoginFile {
    /// Reads the password file, if there is one, into the target's login. Returns the password file
    /// or URL file to watch for changes. Only a regular file is returned, because a pipe can be
    /// read only once.
    pub(crate) fn open(target: &Target, options: &ClientOptions) -> Result<Option<Self>> {
        let Some(path) = options.password_file.as_ref().or(options.url_file.as_ref()) else {
            return Ok(None);
        };
        let line = options.password_file.as_deref().map(first_password).transpose()?;
        if line.is_some() {
            let login = target.login().get();
            if login.password.is_some() {
                let text = "the password is set twice: in the URL and by a password file";
                return Err(Error::new(Status::Invalid, text));
            }
            target.login().set(Login { password: line.clone(), ..login });
        }
        Ok(rereadable(path).map(|path| Self { path, line, options: options.clone() }))
    }

    /// Reads the file again, and returns the login if it has changed. The file may be half written,
    /// and only the server can tell half a password from a whole one. So a new login is returned
    /// only after `try_login` has succeeded with it. Blocks.
    pub(crate) fn read_again(
        &mut self,
        target: &Target,
        try_login: impl Fn(&Login) -> Result<()>,
    ) -> Result<Option<Login>> {
        let line = first_line(&self.path)?;
        if self.line.as_ref() == Some(&line) {
            return Ok(None);
        }
        let login = self
            .new_login(&line, target, try_login)
            .map_err(|error| unusable(&self.path, error.message()))?;
        self.line = Some(line);
        Ok(login)
    }

    fn new_login(
        &self,
        line: &str,
        target: &Target,
        try_login: impl Fn(&Login) -> Result<()>,
    ) -> Result<Option<Login>> {
        let current = target.login().get();
        let login = if self.options.password_file.is_some() {
            Login { password: Some(line.to_owned()), ..current.clone() }
        } else {
            let named = Target::parse(line.trim(), &self.options)?;
            if named.to_string() != target.to_string() {
                return Err(Error::new(Status::Invalid, "the URL names another server"));
            }
            Login { db: current.db, ..named.login().get() }
        };
        if login == current {
            return Ok(None);
        }
        // Refuse a new login that has no password if the present one has one: the file with the URL
        // may be only half written. `try_login` would not catch that, because the server may accept
        // the connection as its default user.
        if login.password.is_none() && current.password.is_some() {
            return Err(Error::new(Status::Invalid, "the URL has no password"));
        }
        try_login(&login)?;
        Ok(Some(login))
    }
}

/// The absolute path of a file that can be read again. `None` for a pipe.
pub(super) fn rereadable(path: &Path) -> Option<PathBuf> {
    std::path::absolute(path).ok().filter(|path| path.is_file())
}

/// Reads a password file for the first time.
pub(super) fn first_password(path: &Path) -> Result<String> {
    let password = first_line(path)?;
    if password.trim() != password {
        let file = path.display();
        log::warn!(target: "portalock::setup", "the white space around the password in {file} counts as part of it");
    }
    Ok(password)
}

pub(super) fn first_line(path: &Path) -> Result<String> {
    let mut line = String::new();
    File::open(path)
        .and_then(|file| BufReader::new(file).take(MAX_TEXT_BYTES as u64 + 1).read_line(&mut line))
        .map_err(|error| {
            descriptors::lacking_now().unwrap_or_else(|| unusable(path, &error.to_string()))
        })?;
    match line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
        _ if line.trim_end_matches('\n').len() > MAX_TEXT_BYTES => {
            Err(unusable(path, "its first line is too long"))
        }
        "" => Err(unusable(path, "its first line is empty")),
        line => Ok(line.to_owned()),
    }
}

pub(super) fn unusable(path: &Path, why: &str) -> Error {
    let path = path.to_string_lossy();
    // The program may have passed what the file should contain.
    let file =
        if may_be_secret(&path) { "a file whose path looks like a URL or a key" } else { &path };
    Error::new(Status::Invalid, format!("the password in {file} cannot be used: {why}"))
}
