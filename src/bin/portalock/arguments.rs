//! The command line. The build script reads this file too, and makes completions and manual pages
//! from it.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{ArgGroup, Args, Parser, Subcommand, ValueEnum, ValueHint};

use crate::pages;

/// Distributed locks on Redis, like flock(1) across hosts
///
/// Use `portalock run NAME -- CMD` to run a command on only one host at a time. Use `portalock
/// holders NAME` to see who holds that lock, and `portalock doctor` to check your Redis
/// configuration. portalock connects to redis://127.0.0.1:6379 unless you set PORTALOCK_URL, --url
/// or --url-file.
///
/// A lock is a live pub/sub subscription, so there is no TTL to choose or renew. By default, the
/// lock is free as soon as its holder exits or crashes. Locks are fair: waiters are served in order
/// of arrival.
///
/// SECONDS is a number, such as 2.5, or a duration with a unit, such as 500ms, 5s, 5m or 1h.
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
    /// The Redis server's URL: redis[s]://[USER[:PASSWORD]@]HOST[:PORT][/DB],
    /// unix:///PATH[?db=N&user=USER&pass=PASSWORD], redis[s]-sentinel://HOST[:PORT][,...]/MASTER or
    /// redis[s]-cluster://HOST[:PORT][,...]
    ///
    /// Every user on this host can see the URL in the process list. If it has a password, put the
    /// URL in a file (--url-file) or in PORTALOCK_URL.
    #[arg(long, global = true, value_name = "URL", value_hint = ValueHint::Url)]
    pub url: Option<String>,
    /// Read the server's URL from the first line of this file (- for standard input)
    ///
    /// If you change the user name or password in the URL file, portalock logs in again without
    /// losing its lock. Changes to the rest of the URL take effect only when you restart portalock.
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(conflicts_with = "url")]
    pub url_file: Option<PathBuf>,
    /// Read the password from the first line of this file, and reload it when it changes
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub password_file: Option<PathBuf>,
    /// Add this prefix to every lock name, for example to separate staging from production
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
    /// Present the client certificate in this PEM file
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub tls_cert: Option<PathBuf>,
    /// Read the private key for --tls-cert from this PEM file, if it is stored separately
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub tls_key: Option<PathBuf>,
    /// Expect this name in the server's certificate, instead of the host in the URL
    #[arg(long, global = true, value_name = "NAME")]
    pub tls_server_name: Option<String>,
    /// Accept any certificate. An attacker on the network can then read and change everything
    #[arg(long, global = true)]
    pub tls_insecure: bool,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a command while holding a lock
    ///
    /// Waits for the lock NAME, runs the command, and releases the lock when the command exits. By
    /// default the lock is exclusive across all hosts that use the same Redis server. Use -n to
    /// give up if the lock is taken, -w to limit the wait, or --once-per for a cron job that is
    /// installed on several hosts. The short options match those of flock(1).
    ///
    /// If the lock is lost, for example because Redis becomes unreachable, portalock stops the
    /// command and the processes that it started, and exits with status 75. See --on-lost and
    /// --reconnect to change this.
    ///
    /// SECONDS is a number, such as 2.5, or a duration with a unit, such as 500ms, 5s, 5m or 1h.
    #[command(after_long_help = pages::RUN.text())]
    Run(Box<Run>),
    /// Show who holds a lock and who is waiting for it
    ///
    /// Use this to find out why you cannot get a lock. It lists the holders of each lock and then
    /// the waiters in queue order, without joining the queue itself. Each client reports its own
    /// details, so the times come from that client's clock. Waiters that share a connection, as
    /// those of a semaphore or of a client with many locks do, can be missing from the list.
    ///
    /// "no answer from" marks a client that is connected but unresponsive. A holder shown as "away"
    /// is disconnected or stalled, but keeps its lock because it uses --reconnect.
    ///
    /// After a restart or failover, clients that use --reconnect wait so that earlier holders can
    /// reconnect. This recovery pause is shown too, once a client has tried to acquire the lock.
    #[command(after_long_help = pages::HOLDERS.text())]
    Holders(Holders),
    /// Show all locks that are in use
    ///
    /// Lists each lock with its holder, how long it has been held, and the number of waiters. In a
    /// cluster, the list covers all masters. Without --json, it also includes locks that cannot be
    /// acquired yet because of the recovery pause after a restart or failover. Listing sends
    /// nothing to the pub/sub channels of other applications.
    #[command(after_long_help = pages::LIST.text())]
    List(List),
    /// Show the current leader of an election
    ///
    /// The leader is the client that holds the election's lock, for example through `portalock run
    /// --campaign`. This prints the leader's label, host and process ID. Any number of clients can
    /// use --watch, because together they query the leader only as often as a single watcher would.
    #[command(after_long_help = pages::LEADER.text())]
    Leader(Leader),
    /// Wait until a lock is free, without acquiring it
    ///
    /// Use this to wait for work on another host to finish. It checks at least once a second until
    /// the lock has no holders or waiters. Another client may acquire the lock right afterwards, so
    /// use `portalock run` if you need mutual exclusion.
    #[command(after_long_help = pages::WAIT.text())]
    Wait(Wait),
    /// Disconnect unresponsive holders and waiters
    ///
    /// Use this to free a lock whose holder has stalled, or whose holder's host has gone down
    /// without Redis noticing. Waiters normally do this automatically, so you need it only if a
    /// lock has no waiters, or if their Redis user may not run CLIENT KILL.
    ///
    /// portalock pings every holder and waiter of the lock. Before it disconnects a client that
    /// does not answer, it waits for that client's session timeout plus grace period, so that the
    /// client has time to stop its work. To take a lock from a holder that still answers, use
    /// `portalock evict`.
    #[command(after_long_help = pages::REAP.text())]
    Reap(Reap),
    /// Take a lock away from its holder, such as a hung job
    ///
    /// Notifies each holder that it has lost the lock. The holder gets its grace period to stop
    /// before another client acquires the lock, and keeps any other locks. An unresponsive holder
    /// is disconnected. Eviction also ends a hold period set by --once-per or --hold-at-least. Your
    /// Redis user needs permission to run CLIENT KILL.
    ///
    /// After a restart or failover, a client extends the recovery pause if it knows of an earlier
    /// holder with a longer session timeout or grace period. Eviction ends this extension, which
    /// the output calls a "stored pause", but not the ordinary recovery pause. The earlier holder
    /// may still be running, so first make sure that it has exited.
    #[command(after_long_help = pages::EVICT.text())]
    Evict(Evict),
    /// Check whether a Redis server is set up safely for locks
    ///
    /// Run this before you go to production, or when locks misbehave. It checks the type of server,
    /// its settings, your Redis user's permissions and the round-trip time, and explains why each
    /// problem matters and how to fix it. It also acquires and releases a test lock with an unused
    /// name. It changes no keys or settings.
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
    /// Give up at once if the lock is taken, and exit with the status set by -E; overrides -w
    #[arg(short, long, visible_alias = "nb")]
    pub nonblock: bool,
    /// Give up after waiting this long, and exit with the status set by -E; 0 is the same as -n
    ///
    /// Without -w or -n, portalock waits indefinitely for the lock, but fails if the server is
    /// unreachable at startup. With -w, it keeps trying to connect until the time is up.
    #[arg(short, long, visible_alias = "timeout", value_name = "SECONDS")]
    #[arg(value_parser = seconds)]
    wait: Option<Duration>,
    /// Exit with this status (0 to 255) when giving up because of -n or -w
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = 1)]
    #[arg(default_value_if("once_per", ArgPredicate::IsPresent, "0"))]
    pub conflict_exit_code: u8,
    /// Run the command at most once in this time across all hosts; intended for cron
    ///
    /// The first host to acquire the lock runs the command. The lock stays taken for SECONDS from
    /// that moment (the hold period), so the other hosts skip the command and exit with status 0.
    /// Choose a hold period shorter than the interval of your schedule, such as 20h for a daily
    /// job.
    ///
    /// This is short for --hold-at-least SECONDS --no-linger -E 0, plus -w with a tenth of the hold
    /// period, up to 2 minutes. A recovery pause extends that wait to at most half of the hold
    /// period. An explicit -w, -n, -E or --hold-at-least takes precedence.
    ///
    /// Locks added by --with and --with-shared get the same hold period, so other jobs that need
    /// them are skipped or have to wait. To hold a second lock only while the command runs, nest a
    /// second `portalock run` inside the first.
    #[arg(long, value_name = "SECONDS", value_parser = positive_seconds, group = "period")]
    #[arg(allow_negative_numbers = true, conflicts_with = "shared")]
    once_per: Option<Duration>,
    /// Acquire a shared (read) lock, which other readers can hold at the same time
    #[arg(short, long, overrides_with = "exclusive")]
    pub shared: bool,
    /// Let up to N commands (1 to 256) run at a time, by using NAME as a semaphore
    ///
    /// Each command holds one of the N permits, and finds its slot number, counted from 0, in
    /// PORTALOCK_SLOT.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=256))]
    #[arg(conflicts_with_all = ["shared", "with", "with_shared"])]
    #[arg(allow_negative_numbers = true)]
    pub permits: Option<u32>,
    /// Limit how long the lock is held, so that a hung command cannot keep it; 0 means no limit
    ///
    /// When the limit is reached, portalock treats the lock as lost, so --on-lost, --grace and
    /// --campaign apply. If --hold-at-least is longer, the lock still stays taken for that time.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    #[arg(allow_negative_numbers = true)]
    pub hold_at_most: Option<Duration>,
    /// Keep the lock through a dropped connection, a Redis restart or a failover
    ///
    /// The lock survives if portalock reaches a master again within the session timeout. The
    /// trade-off is that if portalock and its job-guard process are both killed, for example
    /// together with their container, the lock stays taken for about the session timeout plus the
    /// grace period. Clients also wait at least that long after a server start or a failover, so
    /// that earlier holders can reconnect. portalock tells you when it is waiting for this recovery
    /// pause.
    ///
    /// Use this option on all clients of the lock, with the same session timeout and grace period.
    #[arg(long)]
    pub reconnect: bool,
    /// Pass a fencing token to the command in PORTALOCK_FENCING_TOKEN
    ///
    /// The token is a number that increases each time the lock is acquired exclusively with
    /// fencing. Send it with every write, so that your database can reject late writes from a
    /// former holder. It is at least the server's time in microseconds, so it needs 64 bits.
    #[arg(long, visible_alias = "fence-clock", overrides_with = "fence_env")]
    pub fence_env: bool,
    /// Run this command line with $SHELL -c, or with /bin/sh -c if SHELL is not set
    #[arg(short = 'c', long = "command", value_name = "COMMAND", conflicts_with = "program")]
    #[arg(value_hint = ValueHint::CommandString)]
    pub shell_command: Option<OsString>,
    /// Report when the wait for the lock begins and ends, and why it failed
    #[arg(short, long)]
    pub verbose: bool,
    /// Acquire an exclusive (write) lock; this is the default
    #[arg(short = 'x', visible_short_alias = 'e', long, overrides_with = "shared")]
    #[arg(help_heading = "More lock options")]
    pub exclusive: bool,
    /// With --permits: acquire K permits instead of one
    ///
    /// The command starts only when portalock has all K permits, and finds their slot numbers in
    /// PORTALOCK_SLOTS. portalock waits its turn in the queue. Once it is first, it may hold some
    /// of the permits while it waits for the rest.
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u32).range(1..=256))]
    #[arg(requires = "permits", conflicts_with_all = ["shared", "with", "with_shared"])]
    #[arg(allow_negative_numbers = true, help_heading = "More lock options")]
    pub take: Option<u32>,
    /// With --permits: allow other holders to use a different N, so that you can change the limit
    ///
    /// Each client takes only slots below its own N, so the number of holders never exceeds the
    /// largest N in use. Without this option, a different N is an error.
    #[arg(long, requires = "permits", conflicts_with_all = ["shared", "with", "with_shared"])]
    #[arg(help_heading = "More lock options")]
    pub resizable: bool,
    /// Also acquire this lock exclusively; can be repeated
    ///
    /// portalock acquires all the locks or none, and avoids deadlocks whatever order you list them
    /// in.
    #[arg(long, value_name = "NAME", help_heading = "More lock options")]
    pub with: Vec<String>,
    /// Like --with, but acquire a shared (read) lock
    #[arg(long, value_name = "NAME", help_heading = "More lock options")]
    pub with_shared: Vec<String>,
    /// Keep the lock taken for at least this long (the hold period), even if the command exits
    /// earlier
    ///
    /// The hold period starts when the lock is acquired. Combine this with -n so that a short job
    /// runs only once when several hosts start it at about the same time. The lock stays taken even
    /// if portalock is killed. Unless you use --no-linger, portalock waits for the hold period to
    /// end before it exits.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, group = "period")]
    #[arg(allow_negative_numbers = true, help_heading = "More lock options")]
    hold_at_least: Option<Duration>,
    /// With --hold-at-least: exit as soon as the command does, and let the server keep the lock
    /// taken for the rest of the hold period
    #[arg(long, requires = "period", help_heading = "More lock options")]
    #[arg(default_value_if("once_per", ArgPredicate::IsPresent, "true"))]
    pub no_linger: bool,
    /// If the lock is lost, wait for it again and restart the command (leader election)
    ///
    /// Run this on several hosts to keep one instance of a service active while the others stand
    /// by. portalock exits when the command exits on its own.
    #[arg(long, conflicts_with = "shared", help_heading = "More lock options")]
    pub campaign: bool,
    /// Treat the lock as lost if the server answers no heartbeat for this long (0.1 seconds to a
    /// year)
    ///
    /// Other clients wait for this time plus the grace period (--grace) before they take the lock
    /// from an unresponsive holder. A longer timeout therefore tolerates longer stalls, but delays
    /// the takeover from a dead host.
    ///
    /// The default is 10 seconds. With --reconnect and a Sentinel or cluster URL, the default is
    /// long enough to outlast a failover. With --reconnect and max_pause in the URL, it is chosen
    /// to fit within that limit.
    #[arg(long, value_name = "SECONDS", value_parser = session_seconds)]
    #[arg(allow_negative_numbers = true, help_heading = "More lock options")]
    pub session_timeout: Option<Duration>,
    /// Describe this client in the output of `portalock holders`, in up to 256 bytes
    #[arg(long, value_name = "TEXT", help_heading = "More lock options")]
    pub label: Option<String>,
    /// Let the fencing counter's key expire this long after the last token was issued
    #[arg(long, value_name = "SECONDS", value_parser = seconds, requires = "fence_env")]
    #[arg(allow_negative_numbers = true, help_heading = "More lock options")]
    pub fence_expiry: Option<Duration>,
    /// What to do with the command and the processes that it started if the lock is lost
    #[arg(long, value_enum, value_name = "WHAT", default_value_t = OnLost::Kill)]
    #[arg(help_heading = "Process control")]
    pub on_lost: OnLost,
    /// The grace period: how long the command has to exit before it is killed, with --on-lost=kill
    /// or stop
    ///
    /// If the lock was lost because the session timeout expired, SIGKILL is sent up to a second
    /// early, so that the command has exited before the next holder starts. Without --reconnect, a
    /// closed connection frees the lock at once, so the next holder can start during the grace
    /// period.
    ///
    /// The default is 10 seconds. With --reconnect and max_pause in the URL, it is chosen to fit
    /// within that limit.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    #[arg(allow_negative_numbers = true, help_heading = "Process control")]
    pub grace: Option<Duration>,
    /// Forward signals only to the command, not to the processes that it started
    ///
    /// Use this for a command that shuts down its own workers. Processes that outlive the command
    /// still get SIGTERM. If the lock is lost, all processes get SIGTERM at once, unless you use
    /// --on-lost=stop.
    #[arg(long, help_heading = "Process control")]
    pub signal_command_only: bool,
    /// Hold the lock until all processes started by the command have exited too (Linux only)
    ///
    /// Use this for a daemon that forks into the background or replaces itself with a new process.
    /// Forwarded signals and --on-lost apply to the remaining processes. portalock still exits with
    /// the status of the original command.
    #[arg(long, help_heading = "Process control")]
    pub hold_for_job: bool,
    /// Keep the password in the PORTALOCK_URL passed to the command; by default it is removed
    #[arg(long, help_heading = "Process control")]
    pub keep_url: bool,
    /// Ignored, for compatibility with flock(1): the command never inherits the Redis connection
    #[arg(short = 'o', long, help_heading = "Process control")]
    pub close: bool,
    #[arg(short = 'u', long, hide = true)]
    unlock: bool,
    #[arg(short = 'F', long, hide = true)]
    no_fork: bool,
    /// The name of the lock
    pub name: String,
    /// The command to run and its arguments, optionally preceded by --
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

    /// The longest wait while a recovery pause blocks the lock, if that may exceed
    /// [`limit`](Self::limit). It stays well within the period for the same reason.
    pub fn limit_in_pause(&self) -> Option<Duration> {
        let is_implied = self.wait.is_none() && !self.nonblock;
        self.once_per().filter(|_| is_implied).map(|period| period / 2)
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
    /// Send SIGTERM to all processes, then SIGKILL to any that remain after --grace
    Kill,
    /// Send SIGTERM to all processes, but never SIGKILL
    Term,
    /// Let the command continue without the lock, and exit with its status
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
    /// The names of the locks
    #[arg(value_name = "NAME", required = true)]
    pub names: Vec<String>,
    /// Print one line of JSON, an array with an object for each lock
    #[arg(long)]
    pub json: bool,
    /// Refresh the output every second until interrupted
    #[arg(long)]
    pub watch: bool,
    /// How long to wait for holders and waiters to answer
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = positive_seconds)]
    pub timeout: Duration,
}

/// The arguments of `portalock list`.
#[derive(Debug, Args)]
pub struct List {
    /// Show only locks whose names match this Redis glob pattern, which can use *, ?, [a-z] and \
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
    /// The name of the election's lock
    pub name: String,
    /// Print a JSON object on one line
    #[arg(long)]
    pub json: bool,
    /// Print a line whenever the leader changes, until interrupted
    #[arg(long)]
    pub watch: bool,
}

/// The arguments of `portalock evict`.
#[derive(Debug, Args)]
pub struct Evict {
    /// The name of the lock
    pub name: String,
    /// How long to wait for holders to confirm the eviction
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = positive_seconds)]
    pub timeout: Duration,
}

/// The arguments of `portalock wait`.
#[derive(Debug, Args)]
pub struct Wait {
    /// The name of the lock
    pub name: String,
    /// Check once instead of waiting; overrides -w
    #[arg(short, long, visible_alias = "nb")]
    pub nonblock: bool,
    /// Give up after waiting this long, and exit with the status set by -E; 0 is the same as -n
    #[arg(short, long, visible_alias = "timeout", value_name = "SECONDS", value_parser = seconds)]
    pub wait: Option<Duration>,
    /// Exit with this status (0 to 255) when giving up because of -n or -w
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
    /// The name of the lock
    #[arg(required_unless_present = "all", conflicts_with_all = ["all", "watch"])]
    pub name: Option<String>,
    /// Check all locks (under the prefix, if one is set), and print each connection that is closed
    ///
    /// If an unresponsive client does not appear to be blocking any waiter, it gets at least 60
    /// seconds to answer.
    #[arg(long)]
    pub all: bool,
    /// With --all: keep checking until interrupted, even across Redis restarts and failovers
    #[arg(long, requires = "all")]
    pub watch: bool,
    /// How long to wait for holders and waiters to answer; with --all the default is 5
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
    /// Also check this lock: whether its clients answer, and whether your Redis user may use its
    /// channels and keys
    #[arg(short, long, value_name = "NAME")]
    pub lock: Option<String>,
    /// Also check the requirements of the reconnect and fencing options, and show how long
    /// the recovery pause would delay the next acquisition
    #[arg(long)]
    pub reconnect: bool,
    /// With --reconnect: check that this session timeout outlasts a failover
    #[arg(long, value_name = "SECONDS", value_parser = session_seconds, requires = "reconnect")]
    pub session_timeout: Option<Duration>,
    /// Print one line of JSON
    #[arg(long)]
    pub json: bool,
    /// Acquire an unused lock about twenty times, and show the resulting metrics
    #[arg(long)]
    pub stats: bool,
    /// Limit the total time for all checks. By default, portalock gives up only if the server is
    /// unresponsive for 5 seconds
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
