//! Warns if the times in the URL file change. A client keeps the times with which it was made,
//! because its holders have announced them. An operator who does not know that would shorten the
//! pause of new clients while old holders still need the long one.

use std::path::PathBuf;

use super::login_file::{first_line, rereadable};
use super::target::Target;
use super::url::UrlTimes;
use crate::base::options::ClientOptions;

pub(crate) struct TimesFile {
    path: PathBuf,
    in_use: UrlTimes,
    /// The times of the latest reading, so that each change is reported once.
    latest: UrlTimes,
}

impl TimesFile {
    /// `None` unless the URL came from a file that can be read again.
    pub(crate) fn open(target: &Target, options: &ClientOptions) -> Option<Self> {
        let path = rereadable(options.url_file.as_ref()?)?;
        let max_pause = target.max_pause().map(|pause| pause.span);
        let in_use = UrlTimes { max_pause, least: target.least_reservation_time() };
        Some(Self { path, in_use, latest: in_use })
    }

    /// Reads the file again. Blocks. A file without a valid URL shows no change: it may be half
    /// written.
    pub(crate) fn warn_if_changed(&mut self) {
        let Ok(line) = first_line(&self.path) else { return };
        let Ok(times) = UrlTimes::of_url(line.trim()) else { return };
        if times != self.latest && times != self.in_use {
            log::warn!(
                target: "portalock::setup",
                "max_pause or reservation_time has changed in {}, but this process keeps its old values: restart it",
                self.path.display()
            );
        }
        self.latest = times;
    }
}
