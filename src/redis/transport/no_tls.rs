//! Replaces TLS in a build without it. These types have no values.

use std::io::{self, Read, Write};

use super::validity::Validity;
use crate::base::error::{Error, Result, Status};
use crate::base::options::TlsOptions;

/// The TLS configuration of a client. It cannot exist in this build.
#[derive(Clone, Debug)]
pub(crate) struct Tls(!);

impl Tls {
    pub(crate) fn load(_options: &TlsOptions) -> Result<Self> {
        let text = "this build of the library does not support TLS (its feature `tls` is off)";
        Err(Error::new(Status::Unsupported, text))
    }

    pub(crate) fn has_files(&self) -> bool {
        self.0
    }

    pub(crate) fn reload(&self) -> Result<()> {
        self.0
    }

    pub(crate) fn own_validity(&self) -> Option<Validity> {
        self.0
    }

    pub(super) fn begin(&self, _host: &str) -> io::Result<TlsSession> {
        self.0
    }
}

pub(super) struct TlsSession(!);

impl TlsSession {
    pub(super) fn steps(&self) -> u32 {
        self.0
    }

    pub(super) fn is_worn(&self) -> bool {
        self.0
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.0
    }

    pub(super) fn validity(&self) -> Option<Validity> {
        self.0
    }

    pub(super) fn wants_write(&self) -> bool {
        self.0
    }

    pub(super) fn shake_hands(&mut self, _socket: &mut (impl Read + Write)) -> io::Result<()> {
        self.0
    }

    pub(super) fn send(
        &mut self,
        _socket: &mut (impl Read + Write),
        _bytes: &[u8],
    ) -> io::Result<usize> {
        self.0
    }

    pub(super) fn receive(
        &mut self,
        _socket: &mut (impl Read + Write),
        _buffer: &mut [u8],
    ) -> io::Result<usize> {
        self.0
    }

    pub(super) fn push(&mut self, _socket: &mut (impl Read + Write)) -> io::Result<bool> {
        self.0
    }

    pub(super) fn farewell(&mut self, _socket: &mut (impl Read + Write)) {
        self.0
    }
}

pub(crate) fn tls_error_text(_error: &io::Error) -> Option<String> {
    None
}
