//! Writes the log of the library to standard error.

use std::io::{self, Write};
use std::time::SystemTime;

use env_logger::{Builder, Env, Target};

use crate::output::plain;
use crate::pages::LOG_VARIABLE;
use crate::voice;

/// Starts the log at the level that `PORTALOCK_LOG` names. By default the log has only warnings of
/// an unsafe setup, because the command itself reports what else the user has to know.
pub fn start() {
    let mut builder =
        Builder::from_env(Env::new().filter_or(LOG_VARIABLE, "portalock::setup=warn"));
    builder.format(|buffer, record| {
        let time = humantime::format_rfc3339_millis(SystemTime::now());
        let level = record.level().as_str().to_ascii_lowercase();
        let line = plain(&portalock::log_line(record));
        writeln!(buffer, "portalock: {time} {level}: {line}")
    });
    builder.target(Target::Pipe(Box::new(Lines)));
    // `try_init` fails only if the process already has a logger, and nothing else sets one.
    let _ = builder.try_init();
}

/// Runs `work` without the log, for a command that reports the same problems itself.
pub fn muted<T>(work: impl FnOnce() -> T) -> T {
    let level = log::max_level();
    log::set_max_level(log::LevelFilter::Off);
    let result = work();
    log::set_max_level(level);
    result
}

/// Passes log lines to the thread that writes to standard error. A direct write could block a
/// thread of the library that keeps locks alive.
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
