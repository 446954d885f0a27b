//! File descriptors: the error when none is left, and keeping new ones off the numbers of the
//! standard streams.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use rustix::process::{Resource, getrlimit};

use super::error::{Error, Status};

impl Error {
    /// Returns the error for a failed system call if this process, or the system, can open no more
    /// files. Returns `None` for any other failure. For programs that also open files of their own,
    /// and want the same message for them.
    pub fn too_many_files(error: &io::Error) -> Option<Self> {
        lacking(error)
    }
}

/// Returns the `TooManyFiles` error if the call has failed for lack of descriptors, and `None` for
/// any other failure.
pub(crate) fn lacking(error: &io::Error) -> Option<Error> {
    let text = match error.raw_os_error()? {
        libc::EMFILE => format!("this process may open no more files ({})", limit()),
        libc::ENFILE => "this system may open no more files".to_owned(),
        _ => return None,
    };
    Some(Error::new(Status::TooManyFiles, text))
}

/// Opens a file as a test, and returns the `TooManyFiles` error if no descriptor is left. Use this
/// after a failure with an unclear cause: the system's resolver, for example, reports a file that
/// it cannot open as missing.
pub(crate) fn lacking_now() -> Option<Error> {
    lacking(&File::open("/dev/null").err()?)
}

/// Returns the error for a failed system call: the one for too many open files, or else one with
/// the given status and text.
pub(crate) fn failure(error: &io::Error, otherwise: Status, words: &str) -> Error {
    lacking(error).unwrap_or_else(|| Error::new(otherwise, format!("{words}: {error}")))
}

/// Gives a new file a number above those of the standard streams. A program that has closed its
/// standard output could otherwise write into the file.
pub(crate) fn above_standard_streams<F>(file: F) -> io::Result<F>
where
    F: AsFd + From<OwnedFd>,
{
    if file.as_fd().as_raw_fd() > libc::STDERR_FILENO {
        return Ok(file);
    }
    Ok(rustix::io::fcntl_dupfd_cloexec(&file, libc::STDERR_FILENO + 1)?.into())
}

/// Occupies those of the descriptors 0 to 2 that are free, until the result is dropped. Files that
/// are opened meanwhile then get higher numbers, so the program cannot write into them by way of
/// its standard output.
pub(crate) fn take_standard_streams() -> Vec<File> {
    let files = std::iter::repeat_with(|| File::open("/dev/null")).map_while(io::Result::ok);
    files.take_while(|file| file.as_raw_fd() <= libc::STDERR_FILENO).collect()
}

fn limit() -> String {
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or_else(|| "limit unknown".to_owned(), |limit| format!("limit {limit}"))
}
