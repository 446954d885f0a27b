//! A copy of a log line, which can wait in an event queue after the call that logged it has returned.

/// A copy of a record of the `log` crate.
#[derive(Clone, Debug)]
pub struct LogEntry {
    pub(crate) level: log::Level,
    /// A number that all lines have in common that report the same thing, whatever the lock.
    pub(crate) kind: u64,
    /// The text without the fields.
    pub(crate) text: String,
    /// The text with the fields.
    pub(crate) line: String,
    pub(crate) fields: Vec<LogField>,
}

/// One `name=value` pair of a log line.
#[derive(Clone, Debug)]
pub(crate) struct LogField {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) is_integer: bool,
}
