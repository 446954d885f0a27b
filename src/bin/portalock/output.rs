//! Output on the terminal, and the form of texts in it.

use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use portalock::Client;
use rustix::termios::tcgetwinsize;

use crate::failure::Failure;
use crate::{exit, secret, voice};

/// Clears the screen, and goes to its first line. The scrollback of the terminal stays.
pub const CLEAR: &str = "\x1b[H\x1b[2J";

/// Writes lines of text or of JSON to standard output. Control characters are escaped, except for
/// newlines and a [`CLEAR`] at the start. Returns `false` if the reader has closed the pipe, which
/// is no error.
///
/// # Errors
/// Standard output cannot be written to, for example because the disk is full.
pub fn print(text: &str) -> Result<bool, Failure> {
    let lines = text.strip_prefix(CLEAR).unwrap_or(text);
    let text = text[..text.len() - lines.len()].to_owned() + &escaped(lines);
    let mut out = io::stdout().lock();
    is_read(out.write_all(text.as_bytes()).and_then(|()| out.flush()))
}

/// Interprets a write to standard output: `false` if the reader has closed the pipe, and a failure
/// for any other error.
pub fn is_read(outcome: io::Result<()>) -> Result<bool, Failure> {
    match outcome {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::new(
            exit::NO_OUTPUT,
            format!("standard output cannot be written to: {error}"),
        )),
    }
}

/// Writes a message to standard error, without passwords. Does not block.
pub fn say(text: &str) {
    voice::line(format!("portalock: {}\n", plain(&secret::conceal(text))));
}

/// Whether standard error is a terminal that can erase a line.
pub fn is_interactive() -> bool {
    io::stderr().is_terminal() && !is_dumb()
}

/// Whether standard output is a terminal that can erase a line.
pub fn stdout_is_interactive() -> bool {
    io::stdout().is_terminal() && !is_dumb()
}

/// A line that names the server and the prefix, because with the wrong ones every lock looks free.
/// Empty unless standard output is a terminal, so that scripts do not have to skip it.
pub fn scope_line(client: &Client) -> String {
    if io::stdout().is_terminal() { plain(&client.scope()) + "\n" } else { String::new() }
}

/// The terminal's width for `--help`, from a standard stream or else from `COLUMNS`. clap finds its
/// width in the same way.
pub fn columns() -> Option<usize> {
    let own = columns_of(io::stdout()).or_else(|| columns_of(io::stderr()));
    let variable = || std::env::var("COLUMNS").ok()?.parse().ok();
    own.or_else(|| columns_of(io::stdin())).or_else(variable)
}

fn columns_of(terminal: impl AsFd) -> Option<usize> {
    let size = tcgetwinsize(terminal).ok()?;
    (size.ws_col > 0 && size.ws_row > 0).then(|| size.ws_col.into())
}

fn is_dumb() -> bool {
    let term = std::env::var("TERM").unwrap_or_default();
    matches!(term.as_str(), "" | "dumb")
}

/// Replaces control characters, invisible characters, and characters that change the order of a
/// text.
///
/// Other hosts choose labels and names, and must not control this terminal.
pub fn plain(text: &str) -> String {
    text.chars().map(|c| if is_odd(c) { '\u{fffd}' } else { c }).collect()
}

/// Replaces the characters that [`plain`] would replace with JSON escapes, but keeps newlines. In
/// JSON such characters occur only inside strings, so the text keeps its meaning.
pub fn escaped(lines: &str) -> String {
    let mut text = String::with_capacity(lines.len());
    for c in lines.chars() {
        if c == '\n' || !is_odd(c) {
            text.push(c);
        } else {
            text.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        }
    }
    text
}

fn is_odd(c: char) -> bool {
    // Joiners (U+200C, U+200D) stay: some writing systems and some emoji need them.
    let is_unseen = matches!(c,
        '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}' | '\u{200e}' | '\u{200f}'
        | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
        | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}');
    c.is_control() || is_unseen
}

/// A lock's name in quotes, for messages.
pub fn quote(name: &str) -> String {
    format!("\"{}\"", plain(name))
}

/// A time as text, exact to the millisecond: `250ms`, `4.5s` or `1m 4.5s`.
pub fn span(span: Duration) -> String {
    let text = |seconds| humantime::format_duration(Duration::from_secs(seconds)).to_string();
    let seconds = span.as_secs();
    let millis = span.subsec_millis();
    if millis == 0 {
        return text(seconds);
    }
    let rest = f64::from((seconds % 60) as u32 * 1_000 + millis) / 1e3;
    match seconds {
        0 => format!("{millis}ms"),
        1..60 => format!("{rest}s"),
        _ => format!("{} {rest}s", text(seconds - seconds % 60)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_keeps_its_milliseconds() {
        for (millis, text) in [
            (0, "0s"),
            (250, "250ms"),
            (1_001, "1.001s"),
            (4_500, "4.5s"),
            (20_000, "20s"),
            (60_250, "1m 0.25s"),
            (3_600_000, "1h"),
        ] {
            assert_eq!(span(Duration::from_millis(millis)), text);
        }
    }

    #[test]
    fn control_characters_are_replaced() {
        assert_eq!(plain("a\x1b[2Jb\nc\u{9b}é"), "a\u{fffd}[2Jb\u{fffd}c\u{fffd}é");
    }

    #[test]
    fn invisible_and_reordering_characters_are_replaced() {
        let odd = "\u{202e}a\u{2028}b\u{2029}c\u{200b}d\u{2066}e\u{feff}f\u{e0041}";
        let shown = "\u{fffd}a\u{fffd}b\u{fffd}c\u{fffd}d\u{fffd}e\u{fffd}f\u{fffd}";
        assert_eq!(plain(odd), shown);
        for fine in ["日本", "e\u{301}", "\u{645}\u{200c}\u{627}", "👨\u{200d}👩"] {
            assert_eq!(plain(fine), fine);
        }
    }
}
