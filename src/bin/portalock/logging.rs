//! Writes the log of the library to standard error.

use std::io::{self, Write};
use std::time::SystemTime;

use env_logger::{Builder, Target};
use log::LevelFilter;

use crate::output::{plain, say};
use crate::pages::LOG_VARIABLE;
use crate::voice;

/// The default log has only warnings of an unsafe setup, because the CLI itself reports what else
/// the user has to know.
const DEFAULT_FILTER: &str = "portalock::setup=warn";

/// Starts the log with the filter in `PORTALOCK_LOG`, or with the default if that has none.
pub fn start() {
    let mut builder = Builder::new();
    builder.parse_filters(filter_of(&setting()).unwrap_or(DEFAULT_FILTER));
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

/// Warns if [`start`] has ignored the value of `PORTALOCK_LOG`. An empty variable counts as unset.
pub fn warn_of_ignored_setting() {
    let setting = setting();
    if !setting.trim().is_empty() && filter_of(&setting).is_none() {
        say(&format!(
            "{LOG_VARIABLE} is ignored, because its value is not a log level; set it to off, error, warn, info or debug"
        ));
    }
}

fn setting() -> String {
    std::env::var(LOG_VARIABLE).unwrap_or_default()
}

/// The filter for env_logger that a setting stands for, or `None` if the setting says nothing about
/// the library's log. env_logger would take an unknown word for the name of a module, and hide the
/// lines of all other modules.
fn filter_of(setting: &str) -> Option<&str> {
    if ["none", "0", "false"].iter().any(|word| setting.trim().eq_ignore_ascii_case(word)) {
        return Some("off");
    }
    // A filter has directives, which may be followed by a slash and a text to search for.
    let is_filter = match setting.split('/').collect::<Vec<_>>()[..] {
        ["", _] => true,
        [directives] | [directives, _] => directives.split(',').map(str::trim).any(is_directive),
        _ => false,
    };
    is_filter.then_some(setting)
}

/// Whether the text is a level, a module of the library, or both as `module=level`.
fn is_directive(text: &str) -> bool {
    let is_level = |word: &str| word.parse::<LevelFilter>().is_ok();
    // env_logger selects each module whose name begins with the word.
    let is_module = |word: &str| "portalock::".starts_with(word) || word.starts_with("portalock::");
    match text.split_once('=') {
        Some((module, level)) => is_module(module) && (level.is_empty() || is_level(level.trim())),
        None => !text.is_empty() && (is_level(text) || is_module(text)),
    }
}

/// Runs `work` without the log, for a command that reports the same problems itself.
pub fn muted<T>(work: impl FnOnce() -> T) -> T {
    let level = log::max_level();
    log::set_max_level(LevelFilter::Off);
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
