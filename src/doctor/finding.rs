//! The result of one check by the doctor.

/// How bad a finding is. Ordered from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// The check found no problem.
    Fine,
    /// The property could not be checked, which does not mean that it is fine.
    Unclear,
    /// Locks work, but are in danger under load, or when something else fails.
    Warning,
    /// Locks do not work, or are not safe.
    Danger,
}

/// One property of a server that matters to locks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The property: the name of a setting, the ACL rule for a permission, or a word such as
    /// `role`.
    pub subject: String,
    /// How bad the finding is.
    pub severity: Severity,
    /// What was found and, for a problem, at which server. One line.
    pub found: String,
    /// Why that matters to locks; empty if there is no problem.
    pub why: String,
    /// What to do; empty if there is no problem.
    pub fix: String,
}

impl Finding {
    pub(super) fn fine(subject: &str, found: impl Into<String>) -> Self {
        Self::new(subject, Severity::Fine, found, "", "")
    }

    pub(super) fn unclear(subject: &str, found: impl Into<String>, why: &str, fix: &str) -> Self {
        Self::new(subject, Severity::Unclear, found, why, fix)
    }

    pub(super) fn warning(subject: &str, found: impl Into<String>, why: &str, fix: &str) -> Self {
        Self::new(subject, Severity::Warning, found, why, fix)
    }

    pub(super) fn danger(subject: &str, found: impl Into<String>, why: &str, fix: &str) -> Self {
        Self::new(subject, Severity::Danger, found, why, fix)
    }

    pub(super) fn new(
        subject: &str,
        severity: Severity,
        found: impl Into<String>,
        why: &str,
        fix: &str,
    ) -> Self {
        let (subject, found) = (subject.to_owned(), found.into());
        Self { subject, severity, found, why: why.to_owned(), fix: fix.to_owned() }
    }

    /// Adds the names of the servers that have the problem.
    pub(super) fn at(self, servers: &str) -> Self {
        let found = format!("{} (on {servers})", self.found);
        Self { found, ..self }
    }
}
