//! The cost of locks that are held and do nothing.
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{Bench, time};
use crate::process::Worker;

const BARE: &str = "the same checks on bare sockets";

/// Returns the processor time of a process so far, in seconds.
pub(super) fn processor_time(pid: i32) -> f64 {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: both calls only fill local values.
    unsafe {
        assert_eq!(libc::clock_getcpuclockid(pid, &mut clock), 0);
        assert_eq!(libc::clock_gettime(clock, &mut time), 0);
    }
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// What an idle process does.
struct Load {
    percent_of_core: f64,
    checks_a_second: f64,
    busiest_second: u64,
}

impl Bench {
    /// Measures held locks: each with its own connection, and all on one shared connection.
    pub fn held(&mut self) {
        let (count, many) = self.pick((5000, 50_000), (200, 2000));
        self.report.table("one process with");
        self.report.details(&[BARE, "health checks"]);
        let (own, kilobytes) =
            self.held_by(&format!("{count} locks, each on its own connection"), count, false);
        self.report.target("at most 12 KB a lock on its own connection", kilobytes <= 12.0);
        let spread = (1.0..=2.0 * own.checks_a_second).contains(&(own.busiest_second as f64));
        self.report.target("no second has more than twice the mean of the checks", spread);

        let mut sockets = Worker::own(&["check-sockets", &self.server.url, &count.to_string()]);
        assert!(sockets.json::<bool>());
        let bare = self.load(BARE, &sockets);
        drop(sockets);
        let met = own.percent_of_core <= 2.5 * bare.percent_of_core;
        self.report.target("at most 2.5 times the processor time of bare sockets", met);

        let (shared, kilobytes) =
            self.held_by(&format!("{many} locks on a shared connection"), many, true);
        self.report.target("at most 2.5 KB a lock on a shared connection", kilobytes <= 2.5);
        let met = shared.checks_a_second.round() == 1.0;
        self.report.target("one check a second for all locks of a shared connection", met);
    }

    /// Returns the load, and the memory of each lock in KB.
    fn held_by(&mut self, row: &str, count: u64, shared: bool) -> (Load, f64) {
        let mut holder =
            Worker::own(&["hold", &self.server.url, &count.to_string(), &shared.to_string()]);
        let (bytes, threads): (u64, usize) = holder.json();
        let load = self.load(row, &holder);
        holder.go();
        assert!(holder.json::<bool>(), "a held lock was lost");
        let kilobytes = bytes as f64 / 1024.0;
        self.report.cell(row, "memory per lock", format!("{kilobytes:.2} KB"));
        self.report.target("one thread for all locks", threads == 1);
        (load, kilobytes)
    }

    fn load(&mut self, row: &str, process: &Worker) -> Load {
        let (settling, seconds) = self.pick((2, 8), (0, 2));
        sleep(Duration::from_secs(settling));
        let checks = || -> u64 {
            let counts = self.server.command_counts();
            ["publish", "ping"].iter().filter_map(|name| counts.get(*name)).sum()
        };
        let mut counts = vec![checks()];
        let (begun, before) = (Instant::now(), processor_time(process.pid()));
        for _ in 0..seconds {
            sleep(Duration::from_secs(1));
            counts.push(checks());
        }
        let span = begun.elapsed().as_secs_f64();
        let load = Load {
            percent_of_core: (processor_time(process.pid()) - before) / span * 100.0,
            checks_a_second: (counts[seconds] - counts[0]) as f64 / span,
            busiest_second: counts.windows(2).map(|two| two[1] - two[0]).max().unwrap(),
        };
        self.report.cell(row, "share of a core", format!("{:.2} %", load.percent_of_core));
        self.report.cell(row, "health checks", format!("{:.1} /s", load.checks_a_second));
        load
    }

    pub fn cost_of_is_held(&mut self) {
        let trace = tempfile::NamedTempFile::new().unwrap();
        let count = self.pick("100000", "1000");
        let mut command = Command::new("strace");
        command.arg("-o").arg(trace.path()).arg(std::env::current_exe().unwrap());
        command.args(["own", "is-held", &self.server.url, count]);
        let mut traced = Worker::spawn(command);
        let each: f64 = traced.json();
        // The trace is complete when the output ends.
        assert_eq!(traced.line(), "");
        let trace = std::fs::read_to_string(trace.path()).unwrap();
        let parts: Vec<_> = trace.split("getppid()").collect();
        let [.., _, between, _] = parts[..] else { panic!("the trace has no marks: {trace}") };
        let calls = between.lines().count() - 1;
        self.report.table_of_details("call");
        self.report.cell("`is_held`", "mean time", time(each));
        self.report.cell("`is_held`", &format!("system calls in {count} calls"), calls.to_string());
        self.report.target("`is_held` makes no system call", calls == 0);
    }
}
