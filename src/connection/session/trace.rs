//! The trace: a log line for each input and output of the protocol's machines, for the locks that
//! `PORTALOCK_TRACE` selects. `docs/internals/hand-over.md` says how to read it.

use std::ffi::OsString;
use std::fmt::Debug;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;

use crate::base::glob;
use crate::base::once::OnceBox;
use crate::protocol::shape::Role;
use crate::protocol::{Contender, HolderId, Names};

const TARGET: &str = "portalock::trace";

static PATTERN: OnceBox<Option<OsString>> = OnceBox::new();

/// Reads the variable, once in a process. This belongs on a thread of the program, because a
/// thread of the library could meet the program's `setenv`.
pub(crate) fn read_pattern() {
    PATTERN.get_or_init(|| std::env::var_os("PORTALOCK_TRACE"));
}

/// Whether the pattern fits the name of a lock, or that of the semaphore which it belongs to, with
/// or without the client's prefix.
pub(crate) fn selects(names: &Names, prefix: &str) -> bool {
    let Some(Some(pattern)) = PATTERN.get() else { return false };
    let matches = |name: &str| glob::matches(pattern.as_bytes(), name.as_bytes());
    let fits = |name: &str| matches(name) || name.strip_prefix(prefix).is_some_and(matches);
    fits(names.channel()) || Role::of(names).is_some_and(|(_, whole)| fits(whole.channel()))
}

/// Writes the lines of one request, or nothing. Values are written with `Debug`, which escapes the
/// control characters in a peer's texts.
#[derive(Default)]
pub(crate) struct Trace(Option<Box<Subject>>);

struct Subject {
    names: Arc<Names>,
    holder: HolderId,
}

impl Trace {
    pub(crate) fn of(names: Arc<Names>, holder: HolderId) -> Self {
        Self(Some(Box::new(Subject { names, holder })))
    }

    pub(super) fn contender_input(&self, contender: &Contender, input: &dyn Debug) {
        if let Some(subject) = &self.0 {
            subject.write_contender(contender, '<', input);
        }
    }

    pub(super) fn contender_output(&self, contender: &Contender, output: &dyn Debug) {
        if let Some(subject) = &self.0 {
            subject.write_contender(contender, '>', output);
        }
    }

    pub(super) fn hold_input(&self, input: &dyn Debug) {
        if let Some(subject) = &self.0 {
            subject.write_hold('<', input);
        }
    }

    pub(super) fn hold_output(&self, output: &dyn Debug) {
        if let Some(subject) = &self.0 {
            subject.write_hold('>', output);
        }
    }
}

impl Subject {
    #[cold]
    fn write_contender(&self, contender: &Contender, direction: char, value: &dyn Debug) {
        log::debug!(
            target: TARGET,
            channel = self.names.channel(), holder:% = self.holder,
            member:% = contender.id(), phase:? = contender.phase();
            "contender {direction} {value:?}"
        );
    }

    #[cold]
    fn write_hold(&self, direction: char, value: &dyn Debug) {
        log::debug!(
            target: TARGET,
            channel = self.names.channel(), holder:% = self.holder;
            "hold {direction} {value:?}"
        );
    }
}
