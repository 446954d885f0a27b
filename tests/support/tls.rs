//! Certificates for the tests, and servers that use them.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;

use super::{Server, free_port};

/// The address of all servers.
const ADDRESS: &str = "127.0.0.1";

/// Names and values of server settings.
pub type Settings = Vec<(&'static str, String)>;

/// Returns the settings in the form in which servers are started with them.
pub fn borrowed(settings: &Settings) -> Vec<(&str, &str)> {
    settings.iter().map(|(name, value)| (*name, value.as_str())).collect()
}

/// A certificate authority, and the folder with its files.
pub struct Authority {
    dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
    /// The number of certificates so far. Each one has its own files, because a server may still
    /// read the files of the one before.
    count: AtomicU32,
    /// The time for which new certificates are valid. `None` means very long.
    pub lifetime: Option<Duration>,
    /// The host name or address in the certificates of servers that use TLS with each other.
    pub host: &'static str,
    /// Whether these servers ask clients for a certificate, too.
    pub asks_clients: bool,
}

impl Authority {
    pub fn new() -> Self {
        Self::with_constraint(IsCa::Ca(BasicConstraints::Unconstrained))
    }

    /// Signs certificates whether or not its own says that it is a CA.
    pub fn with_constraint(is_ca: IsCa) -> Self {
        let dir = TempDir::new().unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.is_ca = is_ca;
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        std::fs::write(dir.path().join("ca.pem"), certificate.pem()).unwrap();
        Self {
            dir,
            issuer: Issuer::new(params, key),
            count: AtomicU32::new(0),
            lifetime: None,
            host: ADDRESS,
            asks_clients: false,
        }
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn ca(&self) -> PathBuf {
        self.file("ca.pem")
    }

    /// Issues a certificate. Returns the files of the certificate and of its key.
    pub fn certify(
        &self,
        name: &str,
        change: impl Fn(&mut CertificateParams),
    ) -> (PathBuf, PathBuf) {
        self.certify_key(&KeyPair::generate().unwrap(), name, change)
    }

    /// Like [`certify`](Self::certify), for an existing key.
    pub fn certify_key(
        &self,
        key: &KeyPair,
        name: &str,
        change: impl Fn(&mut CertificateParams),
    ) -> (PathBuf, PathBuf) {
        self.issue(&self.issuer, key, name, change)
    }

    fn issue(
        &self,
        issuer: &Issuer<'static, KeyPair>,
        key: &KeyPair,
        name: &str,
        change: impl Fn(&mut CertificateParams),
    ) -> (PathBuf, PathBuf) {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = match self.lifetime {
            Some(span) => (SystemTime::now() + span).into(),
            None => params.not_after,
        };
        change(&mut params);
        let certificate = params.signed_by(key, issuer).unwrap();
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let file = |ending| self.file(&format!("{name}-{number}.{ending}"));
        let files = (file("pem"), file("key"));
        std::fs::write(&files.0, certificate.pem()).unwrap();
        std::fs::write(&files.1, key.serialize_pem()).unwrap();
        files
    }

    /// Issues three certificates that no client may accept: for another host, expired, and from an
    /// unknown authority. Returns each one with the expected part of the error message.
    pub fn certify_badly(&self) -> [((PathBuf, PathBuf), String); 3] {
        let past = |params: &mut CertificateParams| params.not_after = date_time_ymd(2020, 1, 1);
        let other = if self.has_names() { "elsewhere.example" } else { "127.0.0.9" };
        [
            (self.certify(other, |_| {}), format!("is not valid for {:?}", self.host)),
            (self.certify(self.host, past), "has expired".to_owned()),
            (
                self.issue(&Self::new().issuer, &KeyPair::generate().unwrap(), self.host, |_| {}),
                "is not signed by a trusted CA".to_owned(),
            ),
        ]
    }

    /// Tells whether the servers have host names.
    pub fn has_names(&self) -> bool {
        self.host != ADDRESS
    }

    /// Returns the settings of a server with this certificate on a free port.
    fn settings(&self, files: &(PathBuf, PathBuf), auth_clients: &str) -> Settings {
        let text = |path: &Path| path.to_str().unwrap().to_owned();
        vec![
            ("tls-port", free_port().to_string()),
            ("tls-cert-file", text(&files.0)),
            ("tls-key-file", text(&files.1)),
            ("tls-ca-cert-file", text(&self.ca())),
            ("tls-auth-clients", auth_clients.to_owned()),
        ]
    }

    /// Returns the settings of a server that also uses TLS with other servers.
    pub fn settings_among_others(&self) -> Settings {
        let auth_clients = if self.asks_clients { "yes" } else { "no" };
        let mut settings = self.settings(&self.certify(self.host, |_| {}), auth_clients);
        settings.push(("tls-replication", "yes".to_owned()));
        if self.has_names() {
            // The host name may lead to an IPv4 or an IPv6 address.
            settings.push(("bind", format!("{ADDRESS} -::1")));
        }
        settings
    }
}

/// Makes a running server use another certificate.
pub fn show(server: &Server, (certificate, key): &(PathBuf, PathBuf)) {
    let [certificate, key] = [certificate, key].map(|file| file.to_str().unwrap());
    let words = ["CONFIG", "SET", "tls-cert-file", certificate, "tls-key-file", key];
    server.run::<String>(&words);
}

/// Adds TLS to a running server. Returns the TLS port.
pub fn open(server: &Server, authority: &Authority) -> u16 {
    let settings = authority.settings(&authority.certify("127.0.0.1", |_| {}), "no");
    // The port is the first setting. The server can open it only after all the others are set.
    for (name, value) in settings.iter().rev() {
        server.run::<String>(&["CONFIG", "SET", name, value]);
    }
    settings[0].1.parse().unwrap()
}

/// A server with a TLS port.
pub struct Secure {
    pub server: Server,
}

impl Secure {
    pub fn start(authority: &Authority, auth_clients: &str) -> Self {
        Self::showing(authority, &authority.certify("127.0.0.1", |_| {}), auth_clients)
    }

    pub fn showing(authority: &Authority, files: &(PathBuf, PathBuf), auth_clients: &str) -> Self {
        Self { server: Server::with(&borrowed(&authority.settings(files, auth_clients))) }
    }

    pub fn port(&self) -> u16 {
        self.server.open_port()
    }

    pub fn url(&self) -> String {
        format!("rediss://127.0.0.1:{}", self.port())
    }
}
