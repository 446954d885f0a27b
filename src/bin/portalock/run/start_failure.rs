//! Explains why the command cannot start. The system reports several ordinary mistakes only as "No
//! such file or directory".

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use super::spawn::words;
use crate::arguments::Run;
use crate::exit;
use crate::failure::Failure;
use crate::output::quote;

/// How much of a script Linux reads to find its interpreter.
const HEAD_BYTES: u64 = 256;

/// The failure of a run whose command the system has refused with this error.
pub fn explain(arguments: &Run, error: &io::Error) -> Failure {
    let command = words(arguments);
    let program = command.get_program().to_string_lossy();
    let is_missing = error.kind() == ErrorKind::NotFound;
    let code = if is_missing { exit::NOT_FOUND } else { exit::NOT_EXECUTABLE };
    // Leave out the value of a variable, because it may be a password.
    let shown = variable_in(&program).map_or(program.to_string(), |name| format!("{name}=***"));
    let failure = Failure::of_system(error, code, &format!("cannot run {shown}"));
    let cause = match find(command.get_program().as_ref()) {
        Some(file) if is_missing => cause_in_script(&file),
        None if is_missing || error.kind() == ErrorKind::InvalidFilename => {
            cause_in_words(&program, command.get_args().len())
        }
        _ => None,
    };
    match cause {
        Some(cause) => Failure::new(failure.code, format!("{failure}; {cause}")),
        None => failure,
    }
}

/// Finds a program's file as the system does: a name without a slash is looked up in `PATH`.
fn find(program: &Path) -> Option<PathBuf> {
    if program.to_string_lossy().contains('/') {
        return program.is_file().then(|| program.to_owned());
    }
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders).map(|folder| folder.join(program)).find(|file| file.is_file())
}

/// Why a file that exists is reported as missing, if its `#!` line shows that.
fn cause_in_script(file: &Path) -> Option<String> {
    let mut head = Vec::new();
    File::open(file).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    let head = String::from_utf8_lossy(&head);
    let line = head.strip_prefix("#!")?.split('\n').next()?;
    if line.ends_with('\r') {
        let cause = "the script has Windows line endings (CRLF), which break its #! line: convert them to LF, for \
            example with dos2unix";
        return Some(cause.to_owned());
    }
    let interpreter = line.split_whitespace().next()?;
    (!Path::new(interpreter).exists()).then(|| {
        format!(
            "the script's #! line names the interpreter {}, which does not exist",
            quote(interpreter)
        )
    })
}

/// Why no program has this name, if the name is text that only a shell understands.
fn cause_in_words(program: &str, argument_count: usize) -> Option<String> {
    let cause = if program.ends_with('\r') {
        "the program's name ends in a carriage return: check the calling script for Windows line endings"
    } else if argument_count == 0 && program.contains([' ', '\t', '\n', ';', '&', '|', '<', '>']) {
        "portalock takes the whole argument as the program's name: to run it as a shell command, put -c before it"
    } else {
        let name = variable_in(program)?;
        return Some(format!(
            "to set a variable for the command, use env: env {name}=VALUE CMD..."
        ));
    };
    Some(cause.to_owned())
}

/// The variable's name, if the word is a shell assignment such as `RAILS_ENV=production`.
fn variable_in(word: &str) -> Option<&str> {
    let (name, _) = word.split_once('=')?;
    let is_name = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_name.then_some(name)
}
