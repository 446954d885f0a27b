//! Finds the server's URL, and makes a client for it.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use portalock::{Client, ClientOptions, MAX_TEXT_BYTES};

use crate::arguments::{Arguments, Command, Doctor, Server, Tls};
use crate::default_url::{self, DEFAULT_URL};
use crate::exit;
use crate::failure::Failure;

/// The variable that has the URL if no option names one.
pub const URL_VARIABLE: &str = "PORTALOCK_URL";

/// The server's URL in its normalized form. It includes `--prefix`, so that a command that inherits
/// the URL uses the same locks.
pub fn url(arguments: &Arguments) -> Result<String, Failure> {
    let url = portalock::normalize_url(&written_url(arguments)?)?;
    let Some(prefix) = &arguments.server.prefix else { return Ok(url) };
    let mark = if url.contains('?') { '&' } else { '?' };
    Ok(format!("{url}{mark}prefix={}", utf8_percent_encode(prefix, NON_ALPHANUMERIC)))
}

/// The URL of the server that the arguments name: from the options, else from the environment, else
/// the default.
///
/// # Errors
/// The file cannot be read, or the variable is empty or not valid UTF-8.
fn written_url(arguments: &Arguments) -> Result<String, Failure> {
    if let Command::Doctor(Doctor { server: Some(url), .. }) = &arguments.command {
        return Ok(url.clone());
    }
    let server = &arguments.server;
    if let Some(url) = &server.url {
        return Ok(url.clone());
    }
    if let Some(path) = &server.url_file {
        return read(path);
    }
    match std::env::var(URL_VARIABLE) {
        // An empty variable most often comes from a script that has failed to set it. Falling back
        // to the default could take the lock on the wrong server.
        Ok(url) if url.is_empty() => {
            let why = format!(
                "{URL_VARIABLE} is set but empty; set it to the server's URL, or unset it to use {DEFAULT_URL}"
            );
            Err(Failure::new(exit::USAGE, why))
        }
        Ok(url) => {
            default_url::note_inherited(&url);
            Ok(url)
        }
        Err(std::env::VarError::NotUnicode(_)) => {
            Err(Failure::new(exit::USAGE, format!("{URL_VARIABLE} is not valid UTF-8")))
        }
        Err(std::env::VarError::NotPresent) => Ok(default_url::choose()),
    }
}

/// A client for this server. This does not connect yet.
pub fn client(url: &str, arguments: &Arguments) -> Result<Client, Failure> {
    if url.starts_with("memory:") {
        let why = "a memory:// URL works only inside one process: no other process would see the lock; \
            use the URL of a server";
        return Err(Failure::new(exit::USAGE, why.to_owned()));
    }
    let server = &arguments.server;
    let mut options = options(&server.tls)?;
    if let Some(file) = &server.password_file {
        options.password_file(file);
    }
    let is_overruled = matches!(arguments.command, Command::Doctor(Doctor { server: Some(_), .. }));
    if let Some(file) =
        server.url_file.as_ref().filter(|file| !is_overruled && file.as_os_str() != "-")
    {
        options.url_file(file);
    }
    Ok(Client::new(url, options)?)
}

/// A client for the guard, which removes the reservations of a killed portalock. `None` if a
/// password or TLS file cannot be read a second time, as with a pipe.
pub fn second_client(url: &str, arguments: &Arguments) -> Option<Client> {
    let Server { password_file, tls, .. } = &arguments.server;
    let mut files = [password_file, &tls.tls_ca, &tls.tls_cert, &tls.tls_key].into_iter().flatten();
    files.all(|file| file.is_file()).then(|| client(url, arguments).ok())?
}

fn options(tls: &Tls) -> Result<ClientOptions, Failure> {
    let mut options = ClientOptions::new();
    if let Some(file) = &tls.tls_ca {
        options.tls_ca_file(file);
    }
    if let Some(certificate) = &tls.tls_cert {
        options.tls_client_certificate(certificate, tls.tls_key.as_ref().unwrap_or(certificate));
    } else if tls.tls_key.is_some() {
        return Err(Failure::new(exit::USAGE, "--tls-key needs --tls-cert".to_owned()));
    }
    if let Some(name) = &tls.tls_server_name {
        options.tls_server_name(name);
    }
    options.tls_insecure_no_verification(tls.tls_insecure);
    Ok(options)
}

/// Reads the URL from the first line of a file, or of standard input for `-`.
fn read(path: &Path) -> Result<String, Failure> {
    let words = format!("cannot read the server's URL from {}", path.display());
    let failed = |why: &str| Failure::new(exit::NO_INPUT, format!("{words}: {why}"));
    let line = match path.to_str() {
        Some("-") => first_line(io::stdin()),
        _ => File::open(path).and_then(first_line),
    };
    let line = line.map_err(|error| Failure::of_system(&error, exit::NO_INPUT, &words))?;
    if line.len() > MAX_TEXT_BYTES {
        return Err(failed(&format!("its first line is longer than {MAX_TEXT_BYTES} bytes")));
    }
    let line = String::from_utf8(line).map_err(|_| failed("it is not valid UTF-8"))?;
    match line.trim() {
        "" => Err(failed("its first line is empty")),
        url => Ok(url.to_owned()),
    }
}

/// Reads byte by byte, because the rest of standard input belongs to the command. Stops one byte
/// after the limit.
fn first_line(source: impl AsFd) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    let mut byte = [0];
    while line.len() <= MAX_TEXT_BYTES && rustix::io::read(&source, &mut byte)? == 1 {
        if byte == *b"\n" {
            break;
        }
        line.push(byte[0]);
    }
    Ok(line)
}
