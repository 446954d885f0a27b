//! Writes the log of the library to standard error.

use std::io::{self, Write};
use std::time::{Duration, SystemTime};

use env_logger::{Builder, Env, Logger, Target};
use log::{LevelFilter, Log, Metadata, Record};

use crate::output::plain;
use crate::pages::LOG_VARIABLE;
use crate::run::{deferral, silence};
use crate::voice;

/// The target of the line that reports the pause of a new master.
const PAUSE: &str = "portalock::pause";
/// The target of the line that reports members that do not answer.
const SILENCE: &str = "portalock::silence";

/// Starts the log at the level that the environment names. Without it there are only warnings of an unsafe setup,
/// because the command itself reports what else the user has to know. `acquires` says that it also needs
/// to hear of pauses and of silent members.
pub fn start(acquires: bool) {
    let mut builder =
        Builder::from_env(Env::new().filter_or(LOG_VARIABLE, "portalock::setup=warn"));
    builder.format(|buffer, record| {
        let time = humantime::format_rfc3339_millis(SystemTime::now());
        let level = record.level().as_str().to_ascii_lowercase();
        let line = plain(&portalock::log_line(record));
        writeln!(buffer, "portalock: {time} {level}: {line}")
    });
    builder.target(Target::Pipe(Box::new(Lines)));
    let logger = builder.build();
    log::set_max_level(logger.filter().max(if acquires {
        LevelFilter::Info
    } else {
        LevelFilter::Off
    }));
    // This is the only logger of the process.
    let _ = log::set_boxed_logger(Box::new(Listener(logger)));
}

/// Passes pauses on to the wait and reports silent members, whatever the level of the log.
struct Listener(Logger);

impl Log for Listener {
    fn enabled(&self, metadata: &Metadata) -> bool {
        [PAUSE, SILENCE].contains(&metadata.target()) || self.0.enabled(metadata)
    }

    fn log(&self, record: &Record) {
        if record.target() == PAUSE
            && let Some(left) = record.key_values().get("wait_ms".into()).and_then(|it| it.to_u64())
        {
            deferral::hear(Duration::from_millis(left));
        }
        if record.target() == SILENCE
            && let Some(lock) = record.key_values().get("channel".into())
        {
            silence::tell(&lock.to_string(), &record.args().to_string());
        }
        self.0.log(record);
    }

    fn flush(&self) {}
}

/// Passes lines on to the thread that writes them. The library's threads keep locks alive, so they must not block.
struct Lines;

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        voice::line(String::from_utf8_lossy(bytes).into_owned());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
