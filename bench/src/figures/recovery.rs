//! How soon a Go service whose requests keep arriving recovers from a stall of its server.
use std::thread::sleep;
use std::time::Duration;

use super::Bench;
use super::go_service::OWN_KINDS;
use crate::process::{Worker, installed};

const STALL: Duration = Duration::from_secs(1);
/// For how many seconds after the stall the page shows the locks.
const SECONDS: usize = 3;

impl Bench {
    pub fn recovery(&mut self) {
        let folder = tempfile::TempDir::new().unwrap();
        let (url, certificate) = self.open_tls_port(folder.path());
        let (rate, second) = self.pick((2_000, "1s"), (100, "50ms"));
        self.report.table("locks a second, with TLS");
        for (kind, row) in OWN_KINDS {
            let mut service = installed("service");
            service.args([kind, &url, &rate.to_string(), second, "arriving"]);
            service.env("SSL_CERT_FILE", &certificate);
            self.measure_recovery(row, Worker::spawn(service), rate);
        }
    }

    fn measure_recovery(&mut self, row: &str, mut service: Worker, rate: u64) {
        let mut connection = self.server.connection();
        let mut accepted = || {
            let info: redis::InfoDict = redis::cmd("INFO").query(&mut connection).unwrap();
            info.get::<u64>("total_connections_received").unwrap()
        };
        assert_eq!(service.line(), "ready", "{row}");
        let mut next_second = || {
            service.go();
            service.json::<u64>()
        };
        self.report.cell(row, "before the stall", next_second().to_string());
        let before = accepted();
        self.server.signal(libc::SIGSTOP);
        sleep(self.pick(STALL, STALL / 10));
        self.server.signal(libc::SIGCONT);
        let after: [u64; SECONDS] = std::array::from_fn(|_| next_second());
        for (second, locks) in (1..).zip(after) {
            self.report.cell(row, &format!("second {second} after it"), locks.to_string());
        }
        self.report.cell(row, "new connections", (accepted() - before).to_string());
        let has_recovered = after.iter().all(|locks| locks * 10 >= rate * 9);
        self.report.target("90 % of the rate in each second after a stall", has_recovered);
    }
}
