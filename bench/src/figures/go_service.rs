//! What a lock for each request costs a Go service and its server.
use std::path::{Path, PathBuf};
use std::process::Command;

use super::idle::processor_time;
use super::{Bench, time};
use crate::ports::free_port;
use crate::process::{Worker, installed};

/// The argument of bench/service, and the row.
pub const OWN_KINDS: [(&str, &str); 2] =
    [("default", "portalock"), ("shared", "portalock, shared connection")];
const KEY: (&str, &str) = ("key", "a key, with redigo");

impl Bench {
    pub fn go_service(&mut self) {
        let folder = tempfile::TempDir::new().unwrap();
        let (tls_url, certificate) = self.open_tls_port(folder.path());
        self.report.table("200 requests at once");
        for (url, suffix) in [(self.server.url.clone(), ""), (tls_url, ", TLS")] {
            for (kind, row) in OWN_KINDS.into_iter().chain([KEY]) {
                let mut service = installed("service");
                service.args([kind, &url]).args(self.pick(["200", "4s"], ["20", "100ms"]));
                service.env("SSL_CERT_FILE", &certificate);
                self.measure_service(&format!("{row}{suffix}"), Worker::spawn(service));
            }
        }
    }

    fn measure_service(&mut self, row: &str, mut service: Worker) {
        assert_eq!(service.line(), "ready", "{row}");
        let pid = service.pid();
        let mut connection = self.server.connection();
        let mut totals = || {
            let info: redis::InfoDict = redis::cmd("INFO").query(&mut connection).unwrap();
            let number = |name| info.get::<f64>(name).unwrap();
            [
                processor_time(pid),
                processor_time(number("process_id") as i32),
                number("total_connections_received"),
            ]
        };
        let before = totals();
        service.go();
        let locks: f64 = service.json();
        let after = totals();
        let [client, server, opened] = std::array::from_fn(|at| (after[at] - before[at]) / locks);
        self.report.cell(row, "client", time(client * 1e9));
        self.report.cell(row, "server", time(server * 1e9));
        self.report.cell(row, "new connections for 1,000 locks", format!("{:.0}", opened * 1e3));
    }

    /// Lets the server listen for TLS too. Returns the URL, and the file of its certificate.
    pub(super) fn open_tls_port(&self, folder: &Path) -> (String, PathBuf) {
        const REQUEST: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench \
            -config /dev/null -addext subjectAltName=IP:127.0.0.1 -keyout key -out certificate";
        let made =
            Command::new("openssl").args(REQUEST.split(' ')).current_dir(folder).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        let certificate = folder.join("certificate");
        let port = free_port();
        for setting in [
            ("tls-cert-file", certificate.display().to_string()),
            ("tls-key-file", folder.join("key").display().to_string()),
            ("tls-auth-clients", "no".to_owned()),
            ("tls-port", port.to_string()),
        ] {
            redis::cmd("CONFIG")
                .arg("SET")
                .arg(setting)
                .exec(&mut self.server.connection())
                .unwrap();
        }
        (format!("rediss://127.0.0.1:{port}"), certificate)
    }
}
