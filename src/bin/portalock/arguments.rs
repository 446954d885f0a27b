//! The command line. The build script reads this file too, and makes completions and manual pages
//! from it.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{ArgGroup, Args, Parser, Subcommand, ValueEnum, ValueHint};

use crate::pages;

/// Distributed locks held by a live Redis subscription
///
/// Runs commands under a lock that many hosts share, and shows who holds a lock. A lock is free as
/// soon as the process that holds it exits.
///
/// SECONDS is a number, such as 2.5, or a time with a unit: 500ms, 5s, 5m, 1h.
#[derive(Debug, Parser)]
#[command(name = "portalock", version, args_override_self = true, max_term_width = 100)]
#[command(after_long_help = pages::ALL.text())]
pub struct Arguments {
    /// The server that has the locks.
    #[command(flatten)]
    pub server: Server,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The server that has the locks.
#[derive(Debug, Args)]
#[command(next_help_heading = "Server")]
pub struct Server {
    /// The server: redis[s]://[USER[:PASSWORD]@]HOST[:PORT][/DB],
    /// unix:///PATH[?db=N&user=USER&pass=PASSWORD], redis[s]-sentinel://HOST[:PORT][,...]/MASTER or
    /// redis[s]-cluster://HOST[:PORT][,...]
    ///
    /// Every user on this host can see the URL in the process list. If it has a password, put the
    /// URL in a file (--url-file) or in PORTALOCK_URL.
    #[arg(long, global = true, value_name = "URL", value_hint = ValueHint::Url)]
    pub url: Option<String>,
    /// Read the server's URL from the first line of this file; - is standard input
    ///
    /// If the user or the password in the file changes, portalock logs in again and keeps its lock.
    /// Other changes need a restart.
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(conflicts_with = "url")]
    pub url_file: Option<PathBuf>,
    /// Read the password from the first line of this file, and again when it changes
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub password_file: Option<PathBuf>,
    /// Add this prefix to each lock name on the server
    #[arg(long, global = true, value_name = "TEXT")]
    pub prefix: Option<String>,
    #[command(flatten)]
    pub tls: Tls,
}

/// The TLS settings, for a URL that asks for TLS.
#[derive(Debug, Args)]
#[command(next_help_heading = "TLS, with a rediss://, rediss-sentinel:// or rediss-cluster:// URL")]
pub struct Tls {
    /// Trust the CAs in this PEM file instead of the system's CAs
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub tls_ca: Option<PathBuf>,
    /// The client's certificate, a PEM file
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub tls_cert: Option<PathBuf>,
    /// The private key for --tls-cert, if it is in another PEM file
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub tls_key: Option<PathBuf>,
    /// The name in the server's certificate, if it is not the host in the URL
    #[arg(long, global = true, value_name = "NAME")]
    pub tls_server_name: Option<String>,
    /// Accept any certificate. An attacker on the network can then read and change everything
    #[arg(long, global = true)]
    pub tls_insecure: bool,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a command under a lock
    ///
    /// Waits for the lock, runs the command, and releases the lock when the command exits. By
    /// default no other client holds the lock meanwhile, on any host. The short options match
    /// flock(1).
    ///
    /// SECONDS is a number, such as 2.5, or a time with a unit: 500ms, 5s, 5m, 1h.
    #[command(after_long_help = pages::RUN.text())]
    Run(Box<Run>),
    /// Show who holds a lock and who waits for it
    ///
    /// Lists the holders of each lock, then its waiters in queue order. Each client describes
    /// itself, and its times come from its own clock. This command does not join the queue. It also
    /// shows the pause in which a new server grants no lock with --reconnect, once a client has
    /// tried to acquire it. It leaves out waiters behind the first on a shared connection.
    #[command(after_long_help = pages::HOLDERS.text())]
    Holders(Holders),
    /// Show all locks that are in use
    ///
    /// Lists each lock with its holder, the age of the hold, and the number of waiters; in a
    /// cluster, across all masters. It sends nothing to other programs' channels. The table also
    /// shows locks in a new master's pause.
    #[command(after_long_help = pages::LIST.text())]
    List(List),
    /// Show who leads an election
    ///
    /// Prints the label, the host and the process of the leader, which is the holder of the lock.
    /// Any number of clients can watch: together they ask the leader as often as one does.
    #[command(after_long_help = pages::LEADER.text())]
    Leader(Leader),
    /// Wait until a lock is free, without taking it
    ///
    /// Checks at least once a second, until no client holds the lock or waits for it. Another
    /// client may have the lock by the time this command exits. To hold the lock, use
    /// `portalock run`.
    #[command(after_long_help = pages::WAIT.text())]
    Wait(Wait),
    /// Disconnect holders and waiters that do not answer
    ///
    /// Asks the holders and waiters of the lock for a sign of life, and disconnects each one that
    /// does not answer. Its process has stalled, or its host has vanished and the server has not
    /// noticed. Waiters do this by themselves, so this is for locks that have no waiters, and for
    /// programs whose user may not run CLIENT KILL.
    ///
    /// It first waits out a silent client's session timeout and grace, so that the client has
    /// stopped working.
    #[command(after_long_help = pages::REAP.text())]
    Reap(Reap),
    /// Take a lock from a job that hangs
    ///
    /// Tells each holder that it has lost the lock. The holder gets its grace before the next
    /// grant, and keeps its other locks. A holder that does not answer is disconnected. The user
    /// needs permission to run CLIENT KILL.
    ///
    /// It also ends a stored pause: the longer wait on a new server that a client has asked for,
    /// because it knows of a holder with a longer session timeout or grace. That holder may still
    /// be running, so make sure it has exited. A new server's ordinary pause is not affected.
    #[command(after_long_help = pages::EVICT.text())]
    Evict(Evict),
    /// Check a server for problems that endanger locks
    ///
    /// Checks the kind of server, its settings, the user's permissions, and the round-trip time.
    /// For each problem it says why it matters, and how to fix it. It also takes and releases a
    /// trial lock with an unused name. It changes no keys or settings.
    #[command(after_long_help = pages::DOCTOR.text())]
    Doctor(Doctor),
}

impl Command {
    /// The lock names on the command line.
    pub fn names(&self) -> Vec<&String> {
        match self {
            Self::Run(run) => run.names().collect(),
            Self::Holders(Holders { names, .. }) => names.iter().collect(),
            Self::List(_) => Vec::new(),
            Self::Leader(Leader { name, .. })
            | Self::Wait(Wait { name, .. })
            | Self::Evict(Evict { name, .. }) => vec![name],
            Self::Reap(Reap { name, .. }) | Self::Doctor(Doctor { lock: name, .. }) => {
                name.iter().collect()
            }
        }
    }
}

/// The arguments of `portalock run`. The help keeps the order of the fields, so the everyday
/// options come first.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("period").multiple(true))]
pub struct Run {
    /// Do not wait, whatever -w says. If another client holds the lock, exit with the conflict exit
    /// code
    #[arg(short, long, visible_alias = "nb")]
    pub nonblock: bool,
    /// Wait at most this long, then exit with the conflict exit code; 0 is the same as -n
    ///
    /// Without -w and -n the wait has no limit, but it ends if the server cannot be reached at the
    /// start. With -w, portalock tries to reach the server during this time.
    #[arg(short, long, visible_alias = "timeout", value_name = "SECONDS")]
    #[arg(value_parser = seconds)]
    wait: Option<Duration>,
    /// The exit status if -n or -w ends the wait, 0 to 255
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = 1)]
    #[arg(default_value_if("once_per", ArgPredicate::IsPresent, "0"))]
    pub conflict_exit_code: u8,
    /// Run the job on one host, and at most once in this time; for cron
    ///
    /// This is short for --hold-at-least SECONDS --no-linger -E 0, and -w with a tenth of that
    /// period, at most 2 minutes. -w, -n, -E and --hold-at-least override it. Choose a period that
    /// is shorter than the time between two runs.
    ///
    /// The locks of --with and --with-shared get the same period, so other jobs that need them are
    /// skipped or have to wait. To hold a second lock only while the job runs, start a second
    /// `portalock run` inside the first.
    #[arg(long, value_name = "SECONDS", value_parser = positive_seconds, group = "period")]
    #[arg(allow_negative_numbers = true, conflicts_with = "shared")]
    once_per: Option<Duration>,
    /// Hold the lock together with others that use -s
    #[arg(short, long, overrides_with = "exclusive")]
    pub shared: bool,
    /// Hold one of N permits of a semaphore, 1 to 256; PORTALOCK_SLOT says which
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=256))]
    #[arg(conflicts_with_all = ["shared", "with", "with_shared"])]
    #[arg(allow_negative_numbers = true)]
    pub permits: Option<u32>,
    /// Count the lock as lost this long after the grant, so that a command that hangs does not keep
    /// it; 0 is no limit
    ///
    /// --on-lost, --grace and --campaign apply as after any loss. A longer --hold-at-least still
    /// keeps the lock.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    #[arg(allow_negative_numbers = true)]
    pub hold_at_most: Option<Duration>,
    /// Keep the lock through a reset, a restart or a failover, if a master answers within the
    /// session timeout
    ///
    /// In return, the next command waits for the session timeout and the grace if this host dies,
    /// and after a server's start or a failover. portalock reports that pause. Give all clients of
    /// the lock this option, and the same times.
    #[arg(long)]
    pub reconnect: bool,
    /// Get a fencing token, a number that increases with each exclusive grant, for
    /// PORTALOCK_FENCING_TOKEN
    #[arg(long)]
    pub fence_env: bool,
    /// Run this with the shell: $SHELL -c, or /bin/sh -c
    #[arg(short = 'c', long = "command", value_name = "COMMAND", conflicts_with = "program")]
    #[arg(value_hint = ValueHint::CommandString)]
    pub shell_command: Option<OsString>,
    /// Say when the wait begins and ends, and why it failed
    #[arg(short, long)]
    pub verbose: bool,
    /// Hold the lock exclusively; this is the default
    #[arg(short = 'x', visible_short_alias = 'e', long, overrides_with = "shared")]
    #[arg(help_heading = "More about the lock")]
    pub exclusive: bool,
    /// With --permits: hold K of them, all or none; PORTALOCK_SLOTS says which
    ///
    /// The run waits its turn for the permits. While it is first in the queue, it may already hold
    /// some of them.
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=256))]
    #[arg(requires = "permits", conflicts_with_all = ["shared", "with", "with_shared"])]
    #[arg(allow_negative_numbers = true, help_heading = "More about the lock")]
    pub take: Option<u32>,
    /// With --permits: accept holders with a different N, and take only slots below this run's N
    ///
    /// The holders never exceed the greatest N in use. Without this option, a different N is an
    /// error.
    #[arg(long, requires = "permits", conflicts_with_all = ["shared", "with", "with_shared"])]
    #[arg(help_heading = "More about the lock")]
    pub resizable: bool,
    /// Hold this lock too, exclusively: all locks or none, without a deadlock; can be repeated
    #[arg(long, value_name = "NAME", help_heading = "More about the lock")]
    pub with: Vec<String>,
    /// Like --with, but shared with other readers
    #[arg(long, value_name = "NAME", help_heading = "More about the lock")]
    pub with_shared: Vec<String>,
    /// Keep the lock for at least this long after the grant, even if the command exits earlier
    ///
    /// With -n, a short job that several hosts start at about the same time runs once. The server
    /// keeps the lock even if portalock is killed. portalock exits when the period is over.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, group = "period")]
    #[arg(allow_negative_numbers = true, help_heading = "More about the lock")]
    hold_at_least: Option<Duration>,
    /// With a period: exit with the command, and let the server keep the lock for the rest of the
    /// period
    #[arg(long, requires = "period", help_heading = "More about the lock")]
    #[arg(default_value_if("once_per", ArgPredicate::IsPresent, "true"))]
    pub no_linger: bool,
    /// After a loss, wait for the lock again and restart the command; stop when the command exits
    /// on its own
    #[arg(long, conflicts_with = "shared", help_heading = "More about the lock")]
    pub campaign: bool,
    /// How long the lock counts as held while the server does not answer, from 0.1 seconds to a
    /// year
    ///
    /// After this time the lock is lost. Other clients wait for this time plus --grace before they
    /// take the lock from a silent holder. The default is 10 seconds, and with --reconnect at least
    /// the time of a failover, or what fits into the URL's max_pause.
    #[arg(long, value_name = "SECONDS", value_parser = session_seconds)]
    #[arg(allow_negative_numbers = true, help_heading = "More about the lock")]
    pub session_timeout: Option<Duration>,
    /// A label shown to clients that ask who holds the lock, up to 256 bytes
    #[arg(long, value_name = "TEXT", help_heading = "More about the lock")]
    pub label: Option<String>,
    /// Like --fence-env, with a token that is at least the server's time in microseconds
    ///
    /// Tokens then increase even if the server loses its counter.
    #[arg(long, help_heading = "More about the lock")]
    pub fence_clock: bool,
    /// Let the fencing counter expire this long after the latest token; all clients of the lock
    /// need --fence-clock
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "fence_clock")]
    #[arg(allow_negative_numbers = true, help_heading = "More about the lock")]
    pub fence_expiry: Option<Duration>,
    /// What happens to the command if the lock is lost
    #[arg(long, value_enum, value_name = "WHAT", default_value_t = OnLost::Kill)]
    #[arg(help_heading = "More about the command")]
    pub on_lost: OnLost,
    /// How long the command has to exit before it is killed, with --on-lost=kill or stop
    ///
    /// After the session timeout, SIGKILL comes up to a second earlier, so that the command has
    /// ended before the next one starts. The default is 10 seconds, or with --reconnect what fits
    /// into the URL's max_pause.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    #[arg(allow_negative_numbers = true, help_heading = "More about the command")]
    pub grace: Option<Duration>,
    /// Forward signals only to the command, and not to the processes that it has started
    ///
    /// This is for a command that stops its own workers. Processes that outlast it still get
    /// SIGTERM. After a loss all of them get it at once, unless --on-lost=stop is used.
    #[arg(long, help_heading = "More about the command")]
    pub signal_command_only: bool,
    /// Hold the lock until every process that the command has started has exited too; needs Linux
    ///
    /// This is for a server that replaces itself, or puts itself into the background. Signals and
    /// losses reach the processes that remain. The exit status is still that of the command.
    #[arg(long, help_heading = "More about the command")]
    pub hold_for_job: bool,
    /// Leave the password in the command's PORTALOCK_URL; it is removed otherwise
    #[arg(long, help_heading = "More about the command")]
    pub keep_url: bool,
    /// Has no effect: the command never gets the lock's connection
    #[arg(short = 'o', long, help_heading = "More about the command")]
    pub close: bool,
    #[arg(short = 'u', long, hide = true)]
    unlock: bool,
    #[arg(short = 'F', long, hide = true)]
    no_fork: bool,
    /// The lock
    pub name: String,
    /// The command with its arguments; -- before it is optional
    #[arg(value_name = "CMD", required_unless_present = "shell_command", trailing_var_arg = true)]
    #[arg(value_hint = ValueHint::CommandWithArguments)]
    pub program: Vec<OsString>,
}

/// The longest wait that `--once-per` chooses. It outlasts a restart or a failover of the server.
const ONCE_PER_WAIT: Duration = Duration::from_secs(120);

impl Run {
    /// The longest wait; `None` for no limit.
    pub fn limit(&self) -> Option<Duration> {
        if self.nonblock {
            return Some(Duration::ZERO);
        }
        // `--once-per` waits only a tenth of the period: a host that starts late and still waits at
        // the end of the period would run the job again.
        let within_period = (self.period().unwrap_or_default() / 10).min(ONCE_PER_WAIT);
        self.wait.or(self.once_per.map(|_| within_period))
    }

    /// How long the lock stays taken after its grant; `None` for no period.
    pub fn period(&self) -> Option<Duration> {
        self.hold_at_least.or(self.once_per).filter(|span| !span.is_zero())
    }

    /// The period of a run with `--once-per`.
    pub fn once_per(&self) -> Option<Duration> {
        self.once_per.and(self.period())
    }

    /// The names of all locks of the run, each once.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        let mut seen = std::collections::HashSet::new();
        let all = std::iter::once(&self.name).chain(&self.with).chain(&self.with_shared);
        all.filter(move |name| seen.insert(*name))
    }

    /// Whether the run takes one ordinary lock, and neither a semaphore nor a lock set.
    pub fn is_plain(&self) -> bool {
        self.permits.is_none() && self.names().count() == 1
    }

    /// Why portalock refuses an option of flock(1), if one is used.
    pub fn refusal(&self) -> Option<&'static str> {
        if self.unlock {
            return Some(
                "-u is not supported: portalock releases the lock when the command ends; --url sets the server",
            );
        }
        let text =
            "-F is not supported: portalock holds the lock, and has to run alongside the command";
        self.no_fork.then_some(text)
    }
}

/// What happens to a command whose lock is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OnLost {
    /// Send SIGTERM, then SIGKILL to any process left after --grace
    Kill,
    /// Send only SIGTERM
    Term,
    /// Let the command continue, and exit with its status
    Ignore,
    /// Like kill, but the other processes get SIGTERM only when the command has exited
    Stop,
}

impl OnLost {
    /// Whether the job gets SIGKILL at the end of its grace.
    pub fn kills(self) -> bool {
        matches!(self, Self::Kill | Self::Stop)
    }
}

/// The arguments of `portalock holders`.
#[derive(Debug, Args)]
pub struct Holders {
    /// The locks
    #[arg(value_name = "NAME", required = true)]
    pub names: Vec<String>,
    /// Print one line of JSON, an array with an object for each lock
    #[arg(long)]
    pub json: bool,
    /// Repeat this every second until interrupted
    #[arg(long)]
    pub watch: bool,
    /// How long holders and waiters have to answer
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = positive_seconds)]
    pub timeout: Duration,
}

/// The arguments of `portalock list`.
#[derive(Debug, Args)]
pub struct List {
    /// The names to show: a Redis glob pattern, with *, ?, [a-z] and \
    #[arg(default_value = "*")]
    pub pattern: String,
    /// Print one line of JSON, an array with an object for each lock
    #[arg(long)]
    pub json: bool,
    /// How long to wait for each reply from a server
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = positive_seconds)]
    pub timeout: Duration,
}

/// The arguments of `portalock leader`.
#[derive(Debug, Args)]
pub struct Leader {
    /// The election's lock
    pub name: String,
    /// Print JSON, an object on one line
    #[arg(long)]
    pub json: bool,
    /// Print a line at each change until interrupted
    #[arg(long)]
    pub watch: bool,
}

/// The arguments of `portalock evict`.
#[derive(Debug, Args)]
pub struct Evict {
    /// The lock
    pub name: String,
    /// How long holders have to confirm
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = positive_seconds)]
    pub timeout: Duration,
}

/// The arguments of `portalock wait`.
#[derive(Debug, Args)]
pub struct Wait {
    /// The lock
    pub name: String,
    /// Check only once, whatever -w says
    #[arg(short, long, visible_alias = "nb")]
    pub nonblock: bool,
    /// Wait at most this long, then exit with the conflict exit code; 0 is the same as -n
    #[arg(short, long, visible_alias = "timeout", value_name = "SECONDS", value_parser = seconds)]
    pub wait: Option<Duration>,
    /// The exit status if -n or -w ends the wait, 0 to 255
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = 1)]
    pub conflict_exit_code: u8,
}

impl Wait {
    /// The longest wait; `None` for no limit.
    pub fn limit(&self) -> Option<Duration> {
        if self.nonblock { Some(Duration::ZERO) } else { self.wait }
    }
}

/// The arguments of `portalock reap`.
#[derive(Debug, Args)]
pub struct Reap {
    /// The lock
    #[arg(required_unless_present = "all", conflicts_with_all = ["all", "watch"])]
    pub name: Option<String>,
    /// Check all locks under the prefix, and print each connection that is ended
    ///
    /// A client that no waiter is seen to wait for has at least 60 seconds to answer.
    #[arg(long)]
    pub all: bool,
    /// With --all: repeat the check until interrupted, also through restarts and failovers
    #[arg(long, requires = "all")]
    pub watch: bool,
    /// How long holders and waiters have to answer; with --all the default is 5
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = positive_seconds)]
    #[arg(default_value_if("all", "true", "5"))]
    pub timeout: Duration,
}

/// The arguments of `portalock doctor`.
#[derive(Debug, Args)]
pub struct Doctor {
    /// The server's URL, instead of --url
    #[arg(value_name = "URL", value_hint = ValueHint::Url)]
    #[arg(conflicts_with_all = ["url", "url_file"])]
    pub server: Option<String>,
    /// Also check this lock: whether its clients answer, and whether the user may use its channels
    /// and keys
    #[arg(short, long, value_name = "NAME")]
    pub lock: Option<String>,
    /// Also check what the options reconnect and fencing_clock need, and how long the next acquire
    /// would wait
    #[arg(long)]
    pub reconnect: bool,
    /// With --reconnect: check that this session timeout outlasts a failover
    #[arg(long, value_name = "SECONDS", value_parser = session_seconds, requires = "reconnect")]
    pub session_timeout: Option<Duration>,
    /// Print one line of JSON
    #[arg(long)]
    pub json: bool,
    /// Take a lock that no other client uses, about twenty times, and show this process's
    /// statistics
    #[arg(long)]
    pub stats: bool,
    /// How long the whole check may take. By default it goes on until the server is silent for 5
    /// seconds
    #[arg(long, value_name = "SECONDS", value_parser = positive_seconds)]
    pub timeout: Option<Duration>,
}

/// The longest time that the library accepts: a year.
pub const MAX_SECONDS: f64 = 366.0 * 24.0 * 3600.0;

fn seconds(text: &str) -> Result<Duration, String> {
    time_from(text, 0.0, "0 seconds")
}

fn positive_seconds(text: &str) -> Result<Duration, String> {
    time_from(text, 0.001, "a millisecond")
}

fn session_seconds(text: &str) -> Result<Duration, String> {
    time_from(text, 0.1, "100 milliseconds")
}

/// Parses a time from `least` seconds to a year: a number of seconds, or a time with units.
fn time_from(text: &str, least: f64, in_words: &str) -> Result<Duration, String> {
    // humantime reads `5M` as five months, where a user probably means minutes. So `M` is refused.
    let with_units = if text.contains('M') { None } else { humantime::parse_duration(text).ok() };
    let number = text.parse().ok().or(with_units.map(|span| span.as_secs_f64()));
    let number = number.ok_or("not a number of seconds, nor a time such as 500ms, 5s, 5m or 1h")?;
    if (least..=MAX_SECONDS).contains(&number) {
        Ok(Duration::from_secs_f64(number))
    } else {
        Err(format!("the time must be from {in_words} to a year"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The wait and the period in seconds, the conflict exit code, and whether the run exits with
    /// its job.
    fn cron_settings(options: &str) -> (Option<u64>, Option<u64>, u8, bool) {
        let line = format!("portalock run {options} x true");
        let Command::Run(run) = Arguments::try_parse_from(line.split(' ')).unwrap().command else {
            unreachable!()
        };
        let [limit, period] = [run.limit(), run.period()].map(|span| Some(span?.as_secs()));
        (limit, period, run.conflict_exit_code, run.no_linger)
    }

    #[test]
    fn once_per_stands_for_four_options_that_can_each_be_set() {
        for (short, long) in [
            ("20h", "-w 2m -E 0 --hold-at-least 20h"),
            ("50s", "-w 5 -E 0 --hold-at-least 50"),
            ("20h -w 1h", "-w 1h -E 0 --hold-at-least 20h"),
            ("20h -n", "-n -E 0 --hold-at-least 20h"),
            ("20h -E 1", "-w 2m --hold-at-least 20h"),
            ("20h --hold-at-least 1m", "-w 6 -E 0 --hold-at-least 1m"),
            ("20h --no-linger", "-w 2m -E 0 --hold-at-least 20h"),
        ] {
            let wanted = cron_settings(&format!("{long} --no-linger"));
            assert_eq!(cron_settings(&format!("--once-per {short}")), wanted, "{short}");
        }
        assert_eq!(cron_settings("--hold-at-least 1m"), (None, Some(60), 1, false));
    }

    #[test]
    fn a_time_with_units_equals_its_seconds() {
        for (text, ms) in
            [("0.1", 100), ("100ms", 100), ("1.5s", 1500), ("5m", 300_000), ("1h30m", 5_400_000)]
        {
            assert_eq!(session_seconds(text), Ok(Duration::from_millis(ms)), "{text}");
        }
    }
}
