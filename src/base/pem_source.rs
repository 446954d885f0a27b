//! Where certificates or a key come from: a file, or a text in memory.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The source of certificates or of a key in PEM format. It never prints a text, which may contain
/// a key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum PemSource {
    File(PathBuf),
    Text {
        /// What messages call the text.
        name: &'static str,
        bytes: Arc<[u8]>,
    },
}

impl PemSource {
    pub(crate) fn file(path: impl AsRef<Path>) -> Self {
        Self::File(path.as_ref().to_owned())
    }

    pub(crate) fn text(name: &'static str, bytes: impl AsRef<[u8]>) -> Self {
        Self::Text { name, bytes: bytes.as_ref().into() }
    }
}

impl fmt::Display for PemSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The program has passed a text to the option for a file, so the path may be a key.
            Self::File(path) if path.to_string_lossy().contains("-----BEGIN") => {
                f.write_str("a file whose path is PEM text (the options for texts end in _pem)")
            }
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Text { name, .. } => f.write_str(name),
        }
    }
}

impl fmt::Debug for PemSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}
