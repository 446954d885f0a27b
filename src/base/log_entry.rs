//! A copy of a log line, which can wait in an event queue after the call that logged it has
//! returned.

/// A copy of a record of the `log` crate.
#[derive(Clone, Debug)]
pub struct LogEntry {
    pub(crate) level: log::Level,
    /// Identifies what the line reports. Lines that report the same thing have the same number,
    /// even for different locks.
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
