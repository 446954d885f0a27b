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
    (exit::USAGE, "the command line or the server's URL is wrong"),
    (exit::NO_INPUT, "the file given to --url-file cannot be read"),
    (exit::UNAVAILABLE, "the server cannot be used, or this process can open no more files"),
    (exit::SOFTWARE, "an error in portalock itself"),
    (exit::NO_OUTPUT, "standard output cannot be written to"),
    (exit::NO_PERMISSION, "the server refuses the user, the password, or a command"),
];

const URL: (&str, &str) = (
    "PORTALOCK_URL",
    "the server's URL, if neither --url nor --url-file is used; the default is redis://127.0.0.1:6379",
);

/// The variable that sets the level of the log.
pub const LOG_VARIABLE: &str = "PORTALOCK_LOG";

const LOG: (&str, &str) = (
    LOG_VARIABLE,
    "the library's log level on standard error: off, error, warn, info or debug; by default it only warns of an \
     unsafe setup",
);

const TRACE: (&str, &str) = (
    "PORTALOCK_TRACE",
    "a pattern of lock names, such as 'jobs*'; at the level debug, the log then has each step of these locks",
);

/// The page of the whole command.
pub const ALL: Page = Page {
    exits: &[],
    environment: &[URL, LOG],
    examples: &[
        ("portalock run report -- ./report.sh", "run the report on one host at a time"),
        ("portalock holders report", "show who holds the lock and who waits for it"),
    ],
};

pub const RUN: Page = Page {
    exits: &[
        (exit::OK, "the command succeeded; its other exit statuses are passed on too"),
        (
            exit::CONFLICT,
            "another client holds the lock, and -n or -w ended the wait; -E sets another status",
        ),
        (exit::DATA, "with --fence-env: the fencing counter is not a number, or has overflowed"),
        (
            exit::LOST,
            "the lock was lost while the command ran, or the server has not confirmed the release",
        ),
        (exit::NOT_EXECUTABLE, "the command cannot be run"),
        (exit::NOT_FOUND, "the command does not exist"),
        (exit::SIGNALLED, "+ n: signal n ended the command, or the wait"),
    ],
    environment: &[
        (
            "PORTALOCK_URL",
            "the server's URL, if neither --url nor --url-file is used; the default is redis://127.0.0.1:6379. \
          The command gets the URL without its password, or with it if --keep-url is used",
        ),
        (
            "PORTALOCK_RUN_URL",
            "set for the command if portalock has changed more of PORTALOCK_URL than the password: that URL, without a password",
        ),
        ("PORTALOCK_NAME", "set for the command: the name of the lock"),
        (
            "PORTALOCK_NAMES",
            "set for the command: a JSON array with the names of the outer runs and of this one, up to 128 KiB",
        ),
        (
            "PORTALOCK_FENCING_TOKEN",
            "set for the command with --fence-env: the fencing token; otherwise removed",
        ),
        (
            "PORTALOCK_SLOT",
            "set for the command with --permits: its slot, from 0; otherwise removed",
        ),
        (
            "PORTALOCK_SLOTS",
            "set for the command with --permits: all slots of --take, such as 0,3; otherwise removed",
        ),
        (
            "NOTIFY_SOCKET",
            "set by systemd: portalock shows its status there, and passes on what the command sends",
        ),
        ("SHELL", "the shell for -c; the default is /bin/sh"),
        LOG,
        TRACE,
    ],
    examples: &[
        (
            "portalock run -n report -- ./report.sh",
            "run the report, unless it already runs on some host",
        ),
        (
            "portalock run --once-per 20h backup -- ./backup.sh",
            "from cron on every host: make one backup a night",
        ),
        (
            "portalock run -w 2.5 -E 75 db -c 'pg_dump shop >shop.sql'",
            "wait at most 2.5 s for the lock, then exit with status 75",
        ),
        (
            "portalock run --permits 4 gpu -- ./train.sh",
            "run at most four at a time, each with a slot",
        ),
        ("portalock run --permits 8 --take 2 gpu -- ./train.sh", "run with two of eight slots"),
        ("portalock run --with audit ledger -- ./close.sh", "hold two locks, both or none"),
        ("portalock run -s cache -- ./read.sh", "read together with other readers"),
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
        (exit::OK, "every lock is free, or only paused"),
        (exit::CONFLICT, "a lock is held or waited for"),
        (exit::UNCLEAR, "unclear: some clients of the lock do not answer"),
    ],
    environment: &[URL, LOG],
    examples: &[
        ("portalock holders report db", "show the holders and waiters of two locks"),
        ("portalock holders --watch db", "show them again every second"),
        (
            "portalock holders --json db | jq '.[0].members[].host'",
            "print the hosts of the holders and waiters",
        ),
    ],
};

pub const LIST: Page = Page {
    exits: &[(exit::OK, "the list is complete")],
    environment: &[URL, LOG],
    examples: &[
        ("portalock list 'reports:*'", "show the locks whose names begin with reports:"),
        ("portalock list --json | jq '.[] | select(.waiters > 0)'", "print the locks with waiters"),
    ],
};

pub const LEADER: Page = Page {
    exits: &[
        (exit::OK, "there is a leader"),
        (exit::CONFLICT, "nobody leads"),
        (exit::UNCLEAR, "a client does not answer, and may be the leader"),
    ],
    environment: &[URL, LOG],
    examples: &[
        ("portalock leader scheduler", "show who leads"),
        ("portalock leader --watch --json scheduler", "print a line of JSON at each change"),
    ],
};

pub const EVICT: Page = Page {
    exits: &[
        (exit::OK, "all holds from before the call have ended, and no stored pause remains"),
        (exit::CONFLICT, "nobody holds the lock, and no pause is stored"),
        (exit::UNCLEAR, "a holder has not confirmed its eviction, or a silent subscriber remains"),
    ],
    environment: &[URL, LOG],
    examples: &[("portalock evict report", "take the lock from a job that hangs")],
};

pub const WAIT: Page = Page {
    exits: &[
        (exit::OK, "the lock was free"),
        (
            exit::CONFLICT,
            "the lock was not free when -n or -w ended the wait; -E sets another status",
        ),
        (exit::UNCLEAR, "unclear: some clients of the lock do not answer"),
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
            "portalock's own messages do not come back; or, without --all, another program subscribes to the lock's name, or a silent client's session timeout plus grace is above a minute",
        ),
    ],
    environment: &[URL, LOG],
    examples: &[
        ("portalock reap report", "free a lock held by a stalled process"),
        ("portalock reap --all --watch", "do that for all locks, until interrupted"),
    ],
};

pub const DOCTOR: Page = Page {
    exits: &[
        (exit::OK, "no problem"),
        (
            exit::CONFLICT,
            "locks work, but are at risk under load or when something else fails; or a client of --lock does not answer",
        ),
        (exit::UNCLEAR, "no problem is known, but the doctor could not check everything"),
        (exit::DANGER, "locks do not work, or are not safe"),
    ],
    environment: &[URL, LOG],
    examples: &[
        (
            "portalock doctor --stats",
            "check the server, and show statistics of about twenty acquires",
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
