//! A line of the log that outlives the call that has logged it.

/// A copy of a record of the `log` crate.
#[derive(Clone, Debug)]
pub struct LogEntry {
    pub(crate) level: log::Level,
    /// The same for lines that report the same thing, whatever the lock.
    pub(crate) kind: u64,
    /// The text without the fields.
    pub(crate) text: String,
    /// The text with the fields.
    pub(crate) line: String,
    pub(crate) fields: Vec<LogField>,
}

/// A field of a line.
#[derive(Clone, Debug)]
pub(crate) struct LogField {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) is_integer: bool,
}
