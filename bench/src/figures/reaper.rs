//! What `portalock reap --all --watch` costs the server.
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::Bench;
use crate::process::{Worker, installed};

impl Bench {
    /// Measures from the start of one round to that of the next.
    pub fn reaper(&mut self) {
        let count = self.pick("1000", "20");
        let hold = |host| {
            let url = format!("{}?prefix={host}-", self.server.url);
            let mut holder = Worker::own(&["hold", &url, count, "true"]);
            holder.json::<(u64, usize)>();
            holder
        };
        let _holders = Vec::from_iter((0..10).map(hold));
        let mut command = installed("portalock");
        command.args(["--url", &self.server.url, "reap", "--all", "--watch"]);
        let begun = Instant::now();
        let before = self.processor_time_of_server();
        let _watch = Worker::spawn(command);
        let mut used = 0.0;
        loop {
            let so_far = self.processor_time_of_server() - before;
            if self.server.command_counts().get("pubsub channels") >= Some(&2) {
                break;
            }
            assert!(begun.elapsed().as_secs() < 300, "there is no second round");
            used = so_far;
            sleep(Duration::from_secs(1));
        }
        let percent = used / begun.elapsed().as_secs_f64() * 100.0;
        let row = format!("10 clients with {count} healthy locks each");
        self.report.table("`reap --all --watch` beside");
        self.report.cell(&row, "share of the server's time", format!("{percent:.1} %"));
        self.report.target("the watch takes under 2 % of the server's time", percent < 2.0);
    }

    fn processor_time_of_server(&self) -> f64 {
        let info: redis::InfoDict =
            redis::cmd("INFO").arg("cpu").query(&mut self.server.connection()).unwrap();
        ["used_cpu_sys", "used_cpu_user"].iter().map(|name| info.get::<f64>(name).unwrap()).sum()
    }
}
