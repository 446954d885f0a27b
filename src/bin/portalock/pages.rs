//! The exit statuses, variables and examples for `--help` and the manual pages. The build script
//! reads this file too.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::exit;

/// The longest line of `--help`, in columns. On a narrower terminal, lines are shorter.
const WIDEST: usize = 80;
/// The narrowest layout. Below this width there is no room for two columns.
const NARROWEST: usize = 50;
static WIDTH: AtomicUsize = AtomicUsize::new(WIDEST);

/// Sets the width of the texts to that of the terminal, so that the terminal does not wrap them
/// again.
pub fn fit(columns: usize) {
    WIDTH.store(columns.clamp(NARROWEST, WIDEST), Ordering::Relaxed);
}

/// The sections at the end of a subcommand's `--help` and of its manual page.
pub struct Page {
    /// Exit statuses and their meaning. Those of [`COMMON`] are added.
    pub exits: &'static [(u8, &'static str)],
    /// Variables that the subcommand reads or sets.
    pub environment: &'static [(&'static str, &'static str)],
    /// Command lines, each with its purpose.
    pub examples: &'static [(&'static str, &'static str)],
}

/// Exit statuses of every subcommand.
const COMMON: &[(u8, &str)] = &[
    (exit::USAGE, "the command line or the server's URL is invalid"),
    (exit::NO_INPUT, "the file given to --url-file cannot be read"),
    (
        exit::UNAVAILABLE,
        "the Redis server is unreachable or unusable, or this process has too many open files",
    ),
    (exit::SOFTWARE, "an internal error occurred in portalock"),
    (exit::NO_OUTPUT, "writing to standard output failed"),
    (exit::NO_PERMISSION, "Redis rejected the login, or the Redis user lacks a permission"),
];

const URL: (&str, &str) = (
    "PORTALOCK_URL",
    "the server's URL, if neither --url nor --url-file is used; the default is redis://127.0.0.1:6379",
);

/// The variable that sets the level of the log.
pub const LOG_VARIABLE: &str = "PORTALOCK_LOG";

const LOG: (&str, &str) = (
    LOG_VARIABLE,
    "how much to log to standard error: off, error, warn, info or debug; by default, only warnings \
     about an unsafe setup are logged",
);

const TRACE: (&str, &str) = (
    "PORTALOCK_TRACE",
    "a pattern of lock names, such as 'jobs*'; with PORTALOCK_LOG=debug, every protocol step of \
     the matching locks is logged",
);

/// The page of the whole command.
pub const ALL: Page = Page {
    exits: &[],
    environment: &[URL, LOG],
    examples: &[
        ("portalock run report -- ./report.sh", "run the report on one host at a time"),
        ("portalock holders report", "show who holds the lock and who is waiting for it"),
        ("portalock doctor", "check the configuration of the Redis server"),
        ("portalock help run", "show all options of portalock run, with more examples"),
    ],
};

pub const RUN: Page = Page {
    exits: &[
        (exit::OK, "the command succeeded; if it fails, portalock exits with the command's status"),
        (
            exit::CONFLICT,
            "the lock was taken, and portalock gave up because of -n or -w; use -E to choose \
             another status",
        ),
        (exit::DATA, "with --fence-env: the fencing counter is not a number, or has overflowed"),
        (
            exit::LOST,
            "the lock was lost while the command ran, or the server did not confirm the release",
        ),
        (exit::NOT_EXECUTABLE, "the command could not be executed"),
        (exit::NOT_FOUND, "the command was not found"),
        (exit::SIGNALLED, "+ n: signal n killed the command, or interrupted the wait for the lock"),
    ],
    environment: &[
        (
            "PORTALOCK_URL",
            "the server's URL, if neither --url nor --url-file is used; the default is \
             redis://127.0.0.1:6379. Also set for the command, without the password unless you use \
             --keep-url",
        ),
        (
            "PORTALOCK_RUN_URL",
            "set for the command: the URL in use, without its password, if it differs from the \
             inherited PORTALOCK_URL in more than the password",
        ),
        ("PORTALOCK_NAME", "set for the command: the name of the lock"),
        (
            "PORTALOCK_NAMES",
            "set for the command: a JSON array of the lock names of this and any enclosing \
             portalock run, up to 128 KiB",
        ),
        (
            "PORTALOCK_FENCING_TOKEN",
            "set for the command with --fence-env: the fencing token; otherwise unset",
        ),
        (
            "PORTALOCK_SLOT",
            "set for the command with --permits: its slot number, counted from 0; otherwise unset",
        ),
        (
            "PORTALOCK_SLOTS",
            "set for the command with --permits: all its slot numbers, such as 0,3 with --take 2; \
             otherwise unset",
        ),
        (
            "NOTIFY_SOCKET",
            "set by systemd: portalock reports its status to this socket, and forwards the \
             command's notifications",
        ),
        ("SHELL", "the shell for -c; the default is /bin/sh"),
        LOG,
        TRACE,
    ],
    examples: &[
        (
            "portalock run -n report -- ./report.sh",
            "run the report, unless it is already running on any host",
        ),
        (
            "portalock run --once-per 20h backup -- ./backup.sh",
            "in a nightly cron job on every host: make only one backup each night",
        ),
        (
            "portalock run -w 2.5 -E 75 db -c 'pg_dump shop >shop.sql'",
            "exit with status 75 if the lock is not acquired within 2.5 s",
        ),
        (
            "portalock run --permits 4 gpu -- ./train.sh",
            "run at most four of these commands at a time",
        ),
        (
            "portalock run --permits 8 --take 2 gpu -- ./train.sh",
            "use two of the semaphore's eight permits",
        ),
        (
            "portalock run --with audit ledger -- ./close.sh",
            "hold both the ledger lock and the audit lock",
        ),
        (
            "portalock run -s cache -- ./read.sh",
            "run alongside other readers, but not alongside a writer",
        ),
        (
            "portalock run --fence-env store -- ./write.sh",
            "pass a fencing token, so that the store can refuse a late writer",
        ),
        (
            "portalock run --url-file /etc/portalock.url -v db -- ./migrate",
            "keep the password out of the process list",
        ),
    ],
};

pub const HOLDERS: Page = Page {
    exits: &[
        (exit::OK, "no lock has a holder or waiter, although a recovery pause may be in effect"),
        (exit::CONFLICT, "at least one lock has a holder or waiter"),
        (exit::UNCLEAR, "the state is unclear, because some clients of the lock are unresponsive"),
    ],
    environment: &[URL, LOG],
    examples: &[
        ("portalock holders report db", "show the holders and waiters of two locks"),
        ("portalock holders --watch db", "refresh the output every second"),
        (
            "portalock holders --json db | jq '.[0].members[].host'",
            "print the hosts of the holders and waiters",
        ),
    ],
};

pub const LIST: Page = Page {
    exits: &[(exit::OK, "the locks were listed, or none is in use")],
    environment: &[URL, LOG],
    examples: &[
        ("portalock list 'reports:*'", "show the locks whose names begin with reports:"),
        ("portalock list --json | jq '.[] | select(.waiters > 0)'", "print the locks with waiters"),
    ],
};

pub const LEADER: Page = Page {
    exits: &[
        (exit::OK, "there is a leader"),
        (exit::CONFLICT, "there is no leader"),
        (exit::UNCLEAR, "an unresponsive client may be the leader"),
    ],
    environment: &[URL, LOG],
    examples: &[
        ("portalock leader scheduler", "show the current leader"),
        (
            "portalock leader --watch --json scheduler",
            "print a line of JSON whenever the leader changes",
        ),
    ],
};

pub const EVICT: Page = Page {
    exits: &[
        (
            exit::OK,
            "all previous holders have lost the lock, and no extended recovery pause remains",
        ),
        (exit::CONFLICT, "there was no holder to evict, and no extended recovery pause to end"),
        (
            exit::UNCLEAR,
            "a holder did not confirm its eviction, or an unresponsive subscriber remains",
        ),
    ],
    environment: &[URL, LOG],
    examples: &[("portalock evict report", "take the lock away from a hung job")],
};

pub const WAIT: Page = Page {
    exits: &[
        (exit::OK, "the lock was free"),
        (
            exit::CONFLICT,
            "the lock was not free, and portalock gave up because of -n or -w; use -E to choose \
             another status",
        ),
        (exit::UNCLEAR, "the state is unclear, because some clients of the lock are unresponsive"),
    ],
    environment: &[URL, LOG],
    examples: &[(
        "portalock wait -w 60 migration && ./start.sh",
        "wait up to a minute for the migration to finish, then start",
    )],
};

pub const REAP: Page = Page {
    exits: &[
        (exit::OK, "all remaining holders and waiters have answered"),
        (
            exit::UNCLEAR,
            "portalock cannot tell who is unresponsive, because it does not receive its own pings. \
             Without --all, this status can also mean that another program subscribes to the \
             lock's channel, or that an unresponsive client's session timeout plus grace period \
             exceeds a minute",
        ),
    ],
    environment: &[URL, LOG],
    examples: &[
        ("portalock reap report", "free a lock held by a stalled process"),
        (
            "portalock reap --all --watch",
            "keep disconnecting unresponsive clients of all locks, until interrupted",
        ),
    ],
};

pub const DOCTOR: Page = Page {
    exits: &[
        (exit::OK, "no problems were found"),
        (
            exit::CONFLICT,
            "locks work, but are at risk under load or during a failure; or a client of the lock \
             given to --lock is unresponsive",
        ),
        (exit::UNCLEAR, "no problems were found, but some checks could not be completed"),
        (exit::DANGER, "locks do not work, or are not safe"),
    ],
    environment: &[URL, LOG],
    examples: &[
        (
            "portalock doctor --stats",
            "check the server, and show metrics for about twenty test acquisitions",
        ),
        (
            "portalock doctor --url-file /etc/portalock.url --lock report",
            "also check this lock, and whether the user in that URL may use it",
        ),
        (
            "portalock doctor --json | jq '.findings[] | select(.severity != \"fine\")'",
            "print only the problems",
        ),
    ],
};

/// The pages of the subcommands. Only the build script uses this list.
#[allow(dead_code)]
pub const SUBCOMMANDS: &[(&str, &Page)] = &[
    ("run", &RUN),
    ("holders", &HOLDERS),
    ("list", &LIST),
    ("leader", &LEADER),
    ("wait", &WAIT),
    ("reap", &REAP),
    ("evict", &EVICT),
    ("doctor", &DOCTOR),
];

impl Page {
    /// All exit statuses of the subcommand, in rising order.
    pub fn exits(&self) -> Vec<(u8, &'static str)> {
        let mut all = [self.exits, COMMON].concat();
        all.sort_by_key(|(code, _)| *code);
        all
    }

    /// The text at the end of `--help`.
    pub fn text(&self) -> String {
        let exits: Vec<_> =
            self.exits().iter().map(|(code, what)| (code.to_string(), *what)).collect();
        let exits = exits.iter().map(|(code, what)| (code.as_str(), *what));
        let mut text = section("Exit status", exits);
        text += &section("Environment", self.environment.iter().copied());
        text += "\nExamples:\n";
        for (line, what) in self.examples {
            text += &format!("  {line}\n      {what}\n");
        }
        text.trim().to_owned()
    }
}

/// Formats a heading and rows with two columns.
fn section<'a>(heading: &str, rows: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let rows: Vec<_> = rows.collect();
    let wide = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    if rows.is_empty() {
        return String::new();
    }
    let width = WIDTH.load(Ordering::Relaxed) - 4 - wide;
    let mut text = format!("\n{heading}:\n");
    for (name, what) in rows {
        for (number, line) in wrapped(what, width).iter().enumerate() {
            let name = if number == 0 { name } else { "" };
            text += &format!("  {name:wide$}  {line}\n");
        }
    }
    text
}

/// Breaks a text between words into lines that are shorter than `width`.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().filter(|line| line.len() + word.len() < width);
        match line {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) => *line += &format!(" {word}"),
            None => lines.push(word.to_owned()),
        }
    }
    lines
}
