//! Notices changes of the files for TLS.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::pem::files_in;
use crate::base::options::TlsOptions;
use crate::base::pem_source::PemSource;

/// The inode, the size and the time of the last change. `None` for a missing file.
type Stamp = Option<(u64, u64, i64, i64)>;

/// The TLS files of a client, with their state when they were last read.
pub(super) struct TlsFiles {
    /// The options with absolute paths, because the program may change its working directory.
    options: TlsOptions,
    paths: Vec<PathBuf>,
    stamps: Vec<Stamp>,
}

impl TlsFiles {
    /// Notes the present state of the files. `None` if the options name no file, or one that cannot
    /// be read twice, such as a pipe.
    pub(super) fn of(options: &TlsOptions) -> Option<Self> {
        let (mut options, mut paths) = (options.clone(), Vec::new());
        let own =
            options.client_certificate.iter_mut().flat_map(|(certificate, key)| [certificate, key]);
        for source in own.chain(&mut options.ca) {
            let PemSource::File(path) = source else { continue };
            if path.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir()) {
                return None;
            }
            *path = std::path::absolute(&path).ok()?;
            paths.push(path.clone());
        }
        (!paths.is_empty()).then(|| Self { options, stamps: stamps(&paths), paths })
    }

    /// The options that name the files, if one of the files has changed.
    pub(super) fn changed(&self) -> Option<&TlsOptions> {
        (stamps(&self.paths) != self.stamps).then_some(&self.options)
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Stamp> {
    let inner = paths.iter().flat_map(|path| files_in(path));
    inner.chain(paths.iter().cloned()).map(|path| stamp(&path)).collect()
}

fn stamp(path: &Path) -> Stamp {
    path.metadata().ok().map(|file| (file.ino(), file.size(), file.ctime(), file.ctime_nsec()))
}
