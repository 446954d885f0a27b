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

/// Whether a text may contain a key, or a URL or a part of one, which may have a password.
pub fn may_be_secret(text: &str) -> bool {
    text.contains("://") || text.contains('@') || may_be_key(text)
}

/// Whether a path or a name looks like a key in PEM or in base64, which no message may show.
pub(crate) fn may_be_key(text: &str) -> bool {
    /// The shortest line that common encoders write. The smallest key has 64 characters.
    const LINE: usize = 60;
    // A long path can consist of the same characters, but has few capitals. Base64 has about 40 %.
    let is_base64 = |line: &[u8]| {
        let is_digit = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/-_%\\".contains(byte);
        let capitals = line.iter().filter(|byte| byte.is_ascii_uppercase()).count();
        line.iter().all(is_digit) && capitals >= LINE / 4
    };
    text.contains("-----BEGIN") || text.as_bytes().windows(LINE).any(is_base64)
}

impl fmt::Display for PemSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The program has passed a text to the option for a file, so the path may be a key.
            Self::File(path) if may_be_key(&path.to_string_lossy()) => f.write_str(
                "a file whose path is PEM text or base64 (the options that take PEM data end in _pem)",
            ),
            Self::File(path) if path.as_os_str().is_empty() => {
                f.write_str("a file whose path is empty")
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
