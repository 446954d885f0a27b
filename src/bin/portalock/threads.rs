//! Starts the command's threads.

use std::io;
use std::thread::{Builder, JoinHandle};

use crate::signals;

/// Starts a thread that runs no signal handler. A guard that is forked while another thread is in a
/// handler would wait for that handler's end for ever.
///
/// # Errors
/// The system allows no more threads.
pub fn start(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    signals::with_handlers_blocked(|| Builder::new().name(name.to_owned()).spawn(work))
}
