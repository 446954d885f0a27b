//! TLS over a non-blocking socket, with rustls.

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection, RootCertStore, SupportedCipherSuite};

use super::basic_constraints::is_end_entity;
use super::crypto::crypto_provider;
use super::pem::{self, authorities, directory, unreadable};
use super::system_roots;
pub(crate) use super::tls_fault::tls_error_text;
use super::tls_files::TlsFiles;
use super::unverified::AcceptAnyCertificate;
use super::validity::{HORIZON, Validity};
use super::verifier::Verifier;
use crate::base::descriptors;
use crate::base::error::{Error, Result, Status};
use crate::base::mutex::lock;
use crate::base::options::TlsOptions;
use crate::base::pem_source::{PemSource, may_be_key};

/// The TLS configuration of a client. Clones share it.
#[derive(Clone)]
pub(crate) struct Tls(Arc<Mutex<Arc<Loaded>>>);

impl Tls {
    /// Reads the files and texts of the options. Fails if one of them cannot be used.
    pub(crate) fn load(options: &TlsOptions) -> Result<Self> {
        Ok(Self(Arc::new(Mutex::new(Arc::new(Loaded::read(options)?)))))
    }

    /// Whether there are files that can change.
    pub(crate) fn has_files(&self) -> bool {
        self.loaded().files.is_some()
    }

    /// Reads the files again if they have changed. Blocks. After a failure, their old contents stay
    /// in use.
    pub(crate) fn reload(&self) -> Result<()> {
        if let Some(options) = self.loaded().files.as_ref().and_then(TlsFiles::changed) {
            let loaded = Arc::new(Loaded::read(options)?);
            *lock(&self.0) = loaded;
            log::info!("new connections use the changed TLS files");
        }
        Ok(())
    }

    fn loaded(&self) -> Arc<Loaded> {
        lock(&self.0).clone()
    }

    /// How long the client's own certificate stays valid, if it has one.
    pub(crate) fn own_validity(&self) -> Option<Validity> {
        let now = Duration::from_secs(UnixTime::now().as_secs());
        let left = self.loaded().own_end?.saturating_sub(now);
        Some(if left < HORIZON { Validity::Ends(left) } else { Validity::Good })
    }

    /// Begins a session with a host. Sends nothing.
    pub(super) fn begin(&self, host: &str) -> io::Result<TlsSession> {
        let loaded = self.loaded();
        let name = match &loaded.name {
            Some(name) => name.clone(),
            None => server_name(host).map_err(io::Error::other)?,
        };
        let connection =
            ClientConnection::new(loaded.config.clone(), name.clone()).map_err(failure)?;
        Ok(TlsSession { connection, name, verifier: loaded.verifier.clone(), steps: 0, records: 0 })
    }
}

/// The configuration from one reading of the files.
struct Loaded {
    files: Option<TlsFiles>,
    config: Arc<ClientConfig>,
    /// Checks the server's certificate. `None` if the user has turned the check off.
    verifier: Option<Arc<Verifier>>,
    /// The name that the certificate has to be valid for, if it is not the host.
    name: Option<ServerName<'static>>,
    /// When the first certificate of the client's own chain expires, since 1970.
    own_end: Option<Duration>,
}

impl Loaded {
    fn read(options: &TlsOptions) -> Result<Self> {
        // Note the state of the files before reading them. Otherwise a change during the reading
        // would never be noticed.
        let files = TlsFiles::of(options);
        let provider = crypto_provider();
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::new(Status::Internal, format!("no TLS: {error}")))?;
        let verifier = if options.unverified {
            None
        } else {
            let (roots, listed) = roots(options.ca.as_ref())?;
            Some(Arc::new(Verifier::new(roots, listed, provider.signature_verification_algorithms)))
        };
        let judge: Arc<dyn ServerCertVerifier> = match &verifier {
            Some(verifier) => verifier.clone(),
            None => Arc::new(AcceptAnyCertificate(provider.signature_verification_algorithms)),
        };
        let builder = builder.dangerous().with_custom_certificate_verifier(judge);
        let mut own_end = None;
        let config = match &options.client_certificate {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let identity = pem::identity(certificate, key)?;
                own_end = identity.cert.iter().filter_map(end_of).min();
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
        };
        let name = options.server_name.as_deref().map(server_name).transpose()?;
        Ok(Self { files, config: Arc::new(config), verifier, name, own_end })
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

/// Checks that a certificate can be issued for this name.
pub(crate) fn server_name(name: &str) -> Result<ServerName<'static>> {
    ServerName::try_from(name.to_owned()).map_err(|_| {
        let shown = if may_be_key(name) { "PEM text".to_owned() } else { format!("{name:?}") };
        Error::new(Status::Invalid, format!("{shown} is not a valid server name for a certificate"))
    })
}

/// Returns the trusted CAs, and the certificates that a server may show as they are.
fn roots(ca: Option<&PemSource>) -> Result<(RootCertStore, Vec<CertificateDer<'static>>)> {
    let found = match ca {
        None => system_certificates()?,
        Some(PemSource::File(path)) if path.is_dir() => directory(path)?,
        Some(source) => authorities(source)?,
    };
    if let Some(source) = ca
        && !found.iter().all(is_parsable)
    {
        return Err(unreadable("certificate", source, &"it has an invalid certificate"));
    }
    // webpki would take an end-entity certificate for a CA too, and one server's key could then
    // vouch for any other host. Systems list such certificates too, as Debian's `ssl-cert` does.
    let (end_entities, signers): (Vec<_>, Vec<_>) =
        found.iter().cloned().partition(|one| is_end_entity(one));
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(signers);
    Ok((roots, if ca.is_some() { found } else { end_entities }))
}

/// The system's certificates. Some systems have a few that cannot be parsed, which are left out.
fn system_certificates() -> Result<Vec<CertificateDer<'static>>> {
    let mut found = system_roots::load();
    found.retain(is_parsable);
    if found.is_empty() {
        let none = || Error::new(Status::Tls, system_roots::why_none());
        return Err(descriptors::lacking_now().unwrap_or_else(none));
    }
    Ok(found)
}

fn is_parsable(certificate: &CertificateDer<'_>) -> bool {
    webpki::anchor_from_trusted_cert(certificate).is_ok()
}

/// When a certificate expires. `None` if it never does. To avoid a parser for certificates, this
/// asks the verifier whether the certificate is valid in the year 9999. The verifier checks the
/// date first, and its error contains the expiry.
fn end_of(certificate: &CertificateDer<'static>) -> Option<Duration> {
    const LATE: Duration = Duration::from_secs(253_402_300_799); // The last second of the year 9999.
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).ok()?;
    let provider = crypto_provider();
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
    let (verifier, nobody) = (verifier.build().ok()?, server_name("nobody.invalid").ok()?);
    let late = UnixTime::since_unix_epoch(LATE);
    match verifier.verify_server_cert(certificate, &[], &nobody, &[], late) {
        Err(rustls::Error::InvalidCertificate(rustls::CertificateError::ExpiredContext {
            not_after,
            ..
        })) => Some(Duration::from_secs(not_after.as_secs())),
        _ => None,
    }
}

/// The most bytes of data in one record.
const RECORD_BYTES: usize = 16 * 1024;

/// The state of one TLS connection. No function blocks.
pub(super) struct TlsSession {
    connection: ClientConnection,
    /// The name that the certificate has to be valid for.
    name: ServerName<'static>,
    verifier: Option<Arc<Verifier>>,
    /// How many messages of the handshake the server has sent.
    steps: u32,
    /// How many records of data the client has sent.
    records: u64,
}

impl TlsSession {
    pub(super) fn steps(&self) -> u32 {
        self.steps
    }

    /// Whether half of the records that the cipher may protect with one key are used. TLS 1.2
    /// cannot renew a key, so rustls closes the connection after the last record.
    pub(super) fn is_worn(&self) -> bool {
        matches!(
            self.connection.negotiated_cipher_suite(),
            Some(SupportedCipherSuite::Tls12(suite))
                if self.records >= suite.common.confidentiality_limit / 2
        )
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// How long the certificate chain stays valid. `None` before the server has sent it. A binary
    /// search finds the latest time at which the verifier still accepts the chain. That covers all
    /// certificates of the chain, and needs no parser for their dates.
    pub(super) fn validity(&self) -> Option<Validity> {
        let Some(verifier) = &self.verifier else {
            return Some(Validity::Unverified);
        };
        let (certificate, chain) = self.connection.peer_certificates()?.split_first()?;
        let now = Duration::from_secs(UnixTime::now().as_secs());
        let holds = |ahead| {
            let later = UnixTime::since_unix_epoch(now + ahead);
            verifier.verify_server_cert(certificate, chain, &self.name, &[], later).is_ok()
        };
        if holds(HORIZON) {
            return Some(Validity::Good);
        }
        let (mut good, mut bad) = (Duration::ZERO, HORIZON);
        while bad - good > Duration::from_secs(60) {
            let middle = (good + bad) / 2;
            *if holds(middle) { &mut good } else { &mut bad } = middle;
        }
        Some(Validity::Ends(good))
    }

    pub(super) fn wants_write(&self) -> bool {
        self.connection.wants_write()
    }

    /// Continues the handshake as far as the socket allows.
    pub(super) fn shake_hands(&mut self, socket: &mut (impl Read + Write)) -> io::Result<()> {
        while self.connection.is_handshaking() {
            if !self.push(socket)? || !self.pull(socket)? {
                return Ok(());
            }
        }
        self.push(socket).map(drop)
    }

    /// Takes some bytes and writes as many as the socket takes. [`push`](Self::push) writes the
    /// rest.
    pub(super) fn send(
        &mut self,
        socket: &mut (impl Read + Write),
        bytes: &[u8],
    ) -> io::Result<usize> {
        let count = self.connection.writer().write(bytes)?;
        self.records += count.div_ceil(RECORD_BYTES) as u64;
        self.push(socket)?;
        match count {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }

    /// Reads decrypted bytes. If it returns fewer than the buffer takes, the socket can still have
    /// more.
    pub(super) fn receive(
        &mut self,
        socket: &mut (impl Read + Write),
        buffer: &mut [u8],
    ) -> io::Result<usize> {
        loop {
            match self.connection.reader().read(buffer) {
                // RESP replies carry their length. So an end without `close_notify` cannot cut one
                // off unnoticed.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                done => return done,
            }
            if !self.pull(socket)? {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            // TLS itself may have to answer, for example to a key update.
            self.push(socket)?;
        }
    }

    /// Writes the bytes that wait. Returns `false` if the socket takes no more.
    pub(super) fn push(&mut self, socket: &mut (impl Read + Write)) -> io::Result<bool> {
        while self.connection.wants_write() {
            match self.connection.write_tls(socket) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Reads once from the socket and decrypts. Returns `false` if there is nothing to read.
    fn pull(&mut self, socket: &mut (impl Read + Write)) -> io::Result<bool> {
        match self.connection.read_tls(socket) {
            Ok(0) if self.connection.is_handshaking() => {
                let text = "the server closed the connection during the TLS handshake";
                return Err(io::Error::new(io::ErrorKind::ConnectionReset, text));
            }
            Ok(_) => self.steps += u32::from(self.connection.is_handshaking()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(true),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        }
        self.connection.process_new_packets().map_err(|error| {
            // Sends the alert that tells the server the reason. A failure to do so changes nothing.
            let _ = self.connection.write_tls(socket);
            failure(error)
        })?;
        Ok(true)
    }

    /// Sends `close_notify`, if the socket takes it at once.
    pub(super) fn farewell(&mut self, socket: &mut (impl Read + Write)) {
        self.connection.send_close_notify();
        let _ = self.push(socket);
    }
}

fn failure(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use rustls::crypto::ring::cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 as AES;
    use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use rustls::version::TLS12;
    use rustls::{ServerConfig, ServerConnection, Tls12CipherSuite};

    use super::*;

    const LIMIT: u64 = 64;

    /// Connects with TLS 1.2 and a cipher that allows only `LIMIT` records.
    fn connect(near: &mut UnixStream, far: &mut UnixStream) -> TlsSession {
        let SupportedCipherSuite::Tls12(aes) = AES else { unreachable!() };
        let common = CipherSuiteCommon { confidentiality_limit: LIMIT, ..aes.common };
        let suite = Box::leak(Box::new(Tls12CipherSuite { common, ..*aes }));
        let provider = Arc::new(CryptoProvider {
            cipher_suites: vec![SupportedCipherSuite::Tls12(suite)],
            ..CryptoProvider::clone(&crypto_provider())
        });
        let any = AcceptAnyCertificate(provider.signature_verification_algorithms);
        let client =
            ClientConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS12]);
        let client = client.unwrap().dangerous().with_custom_certificate_verifier(Arc::new(any));
        let name = server_name("redis").unwrap();
        let connection =
            ClientConnection::new(Arc::new(client.with_no_client_auth()), name.clone()).unwrap();
        let mut session = TlsSession { connection, name, verifier: None, steps: 0, records: 0 };

        let identity = rcgen::generate_simple_self_signed(["redis".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
        let server = ServerConfig::builder_with_provider(crypto_provider());
        let server = server.with_protocol_versions(&[&TLS12]).unwrap().with_no_client_auth();
        let server = server.with_single_cert(vec![identity.cert.der().clone()], key.into());
        let mut server = ServerConnection::new(Arc::new(server.unwrap())).unwrap();
        for _ in 0..10 {
            session.shake_hands(near).unwrap();
            let _ = server.complete_io(far);
        }
        assert!(!session.is_handshaking());
        session
    }

    #[test]
    fn a_session_of_tls_1_2_is_worn_halfway_to_its_end() {
        for bytes in [vec![0; 1], vec![0; RECORD_BYTES + 1]] {
            let (mut near, mut far) = UnixStream::pair().unwrap();
            near.set_nonblocking(true).and(far.set_nonblocking(true)).unwrap();
            let mut session = connect(&mut near, &mut far);
            let mut is_worn = vec![session.is_worn()];
            while session.send(&mut near, &bytes).is_ok() {
                is_worn.push(session.is_worn());
                assert!(is_worn.len() <= LIMIT as usize, "rustls does not close");
                // The socket's buffer does not take all records.
                let _ = io::copy(&mut far, &mut io::sink());
            }
            let fresh = is_worn.iter().filter(|is_worn| !**is_worn).count();
            assert!(fresh.abs_diff(is_worn.len() / 2) <= 1, "{fresh} of {}", is_worn.len());
        }
    }
}
