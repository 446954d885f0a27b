//! Reads /proc. A missing file means that a process has ended or is hidden, so a transient error
//! must not look like one: the process could miss a signal.

use std::path::{Path, PathBuf};

use portalock::retry_at_once;

pub fn read(path: impl AsRef<Path>) -> Option<Vec<u8>> {
    retry_at_once(|| std::fs::read(&path)).ok()
}

/// The text of a file, which is empty if the file is missing.
pub fn text(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&read(path).unwrap_or_default()).into_owned()
}

/// The paths in a folder.
pub fn list(folder: &str) -> Vec<PathBuf> {
    let paths = || std::fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect();
    retry_at_once(paths).unwrap_or_default()
}

pub fn link(path: &str) -> Option<PathBuf> {
    retry_at_once(|| std::fs::read_link(path)).ok()
}
