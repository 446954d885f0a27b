//! Figures that only portalock has.
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::{Bench, OURS, quantile, time};
use crate::process::Worker;

fn read_json(path: std::path::PathBuf) -> Value {
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// Returns the processor time of a process so far, in seconds.
fn processor_time(pid: i32) -> f64 {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: both calls only fill local values.
    unsafe {
        assert_eq!(libc::clock_getcpuclockid(pid, &mut clock), 0);
        assert_eq!(libc::clock_gettime(clock, &mut time), 0);
    }
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// Returns the share of a core that a process takes during `wait`, in percent.
fn share_of_core(process: &Worker, wait: impl FnOnce()) -> f64 {
    let (begun, before) = (Instant::now(), processor_time(process.pid()));
    wait();
    (processor_time(process.pid()) - before) / begun.elapsed().as_secs_f64() * 100.0
}

impl Bench<'_> {
    fn plain_row(&mut self, figure: &str, value: String, target: &str, met: Option<bool>) {
        self.row(figure, OURS, [value, String::new(), String::new()], target, met);
    }

    /// Measures functions of the C interface with criterion. Each sample has many calls.
    pub fn in_process(&mut self) {
        let folder = tempfile::TempDir::new().unwrap();
        let span_ms = self.pick("3000", "100");
        let words =
            ["own", "in-process", &self.server.url, folder.path().to_str().unwrap(), span_ms];
        let mut child = Command::new(std::env::current_exe().unwrap());
        let status = child.args(words).stdout(Stdio::null()).status().unwrap();
        assert!(status.success(), "{status}");
        self.function_row(folder.path(), "a read of the clock", None);
        for name in ["pl_lock_is_held", "pl_lock_verified_age"] {
            self.function_row(folder.path(), name, Some(("<= 20 ns", 20.0)));
        }
    }

    /// Adds the row of a function that criterion has measured.
    fn function_row(&mut self, folder: &Path, name: &str, target: Option<(&str, f64)>) {
        let found = folder.join(name).join("new");
        let median = read_json(found.join("estimates.json"))["median"]["point_estimate"].clone();
        let median = median.as_f64().unwrap();
        let sample = read_json(found.join("sample.json"));
        let list = |key: &str| sample[key].as_array().unwrap().iter().map(|v| v.as_f64().unwrap());
        // The times are in picoseconds, because the quantiles need whole numbers.
        let mut spans: Vec<u64> =
            list("times").zip(list("iters")).map(|(t, n)| (t / n * 1e3) as u64).collect();
        let p99 = quantile(&mut spans, 0.99) / 1e3;
        let (words, most) = target.unwrap_or_default();
        let met = target.map(|_| median <= most);
        self.row(name, OURS, [time(median), time(p99), String::new()], words, met);
    }

    /// Measures held locks: each with its own connection, and all on one shared connection.
    pub fn held(&mut self) {
        let (count, many, seconds) = self.pick((5000, 50_000, 30), (200, 2000, 2));
        let bare = self.checked_sockets(count, seconds);
        self.held_in_c(count, seconds, bare);
        self.held_by(count, (false, 12.0, 2.5 * bare), seconds);
        self.held_by(many, (true, 1.5, 0.5), seconds.min(10));
    }

    /// Measures the same health checks on sockets. Returns the share of a core in percent.
    fn checked_sockets(&mut self, count: u64, seconds: u32) -> f64 {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["own", "check-sockets", &self.server.url, &count.to_string()]);
        let mut checker = Worker::spawn(command);
        assert!(checker.json::<bool>());
        // The first round also reads the replies to the subscriptions.
        sleep(Duration::from_secs(self.pick(11, 1)));
        let share = share_of_core(&checker, || sleep(Duration::from_secs(seconds.into())));
        let cells = [format!("{share:.2} %"), String::new(), String::new()];
        let figure = format!("{count} held locks: a core when idle");
        self.row(&figure, "its health checks on sockets", cells, "", None);
        share
    }

    /// Measures held locks with the library of the packages. `bare` is the result of [`Self::checked_sockets`].
    fn held_in_c(&mut self, count: u64, seconds: u32, bare: f64) {
        crate::own::raise_file_limit();
        let mut holder = Worker::start(
            "C",
            "hold",
            &self.server.url,
            "in-c",
            count as usize,
            self.pick(10_000_000, 1_000_000),
        );
        assert!(holder.json::<bool>());
        sleep(Duration::from_secs(1));
        let share = share_of_core(&holder, || sleep(Duration::from_secs(seconds.into())));
        holder.go();
        assert!(holder.json::<bool>(), "a held lock was lost");
        let cells =
            [format!("{share:.2} %"), String::new(), format!("{:.2} x sockets", share / bare)];
        let figure = format!("{count} held locks: a core when idle");
        self.row(&figure, "portalock, as packaged", cells, "<= 0.50 %", Some(share <= 0.5));
    }

    /// `most` is the limit for the memory of each lock in KB, and `busy` for the share of a core in percent.
    fn held_by(&mut self, count: u64, (shared, most, busy): (bool, f64, f64), seconds: u32) {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["own", "hold", &self.server.url, &count.to_string(), &shared.to_string()]);
        let mut holder = Worker::spawn(command);
        let (bytes, threads): (u64, usize) = holder.json();
        sleep(Duration::from_secs(1));
        let mut checks = Vec::new();
        let taken = share_of_core(&holder, || {
            for _ in 0..seconds {
                let so_far = self.server.command_counts()["publish"];
                sleep(Duration::from_secs(1));
                checks.push(self.server.command_counts()["publish"] - so_far);
            }
        });
        holder.go();
        assert!(holder.json::<bool>(), "a held lock was lost");
        let mean = checks.iter().sum::<u64>() as f64 / checks.len() as f64;
        let busiest = quantile(&mut checks, 1.0);
        let on_one = if shared { " on one connection" } else { "" };
        let figure = |what: &str| format!("{count} held locks{on_one}: {what}");
        self.plain_row(
            &figure("threads of the library"),
            threads.to_string(),
            "1",
            Some(threads == 1),
        );
        let kilobytes = bytes as f64 / 1024.0;
        let (target, met) = (format!("<= {most} KB"), Some(kilobytes <= most));
        self.plain_row(&figure("resident each"), format!("{kilobytes:.2} KB"), &target, met);
        let (target, met) = (format!("<= {busy:.2} %"), Some(taken <= busy));
        self.plain_row(&figure("a core when idle"), format!("{taken:.2} %"), &target, met);
        let text = format!("{mean:.0} /s");
        let cells = [text, String::new(), format!("busiest second {busiest:.0}")];
        self.row(
            &figure("health checks"),
            OURS,
            cells,
            "spread",
            (mean > 0.0 && !shared).then_some(busiest <= 2.0 * mean),
        );
    }

    pub fn allocations(&mut self) {
        let program = std::env::current_exe().unwrap().with_file_name("allocations");
        let mut command = Command::new(program);
        command.args([self.server.url.as_str(), self.pick("1000", "100")]);
        let (acquire, pair): (f64, f64) = Worker::spawn(command).json();
        self.plain_row("allocations per acquire, its thread", format!("{acquire:.1}"), "", None);
        self.plain_row("allocations per pair, all threads", format!("{pair:.1}"), "", None);
    }
}
