//! The text of a log line, and its copy for an event.

use std::fmt::Write;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use log::Record;
use log::kv::{Key, Value, VisitSource};

use crate::base::log_entry::{LogEntry, LogField};

/// Formats a log record as one line: its text, and then its fields as ` key=value`. A value with
/// spaces, quotes, `=` or non-ASCII characters is in double quotes, and escaped as in Rust.
pub fn log_line(record: &Record) -> String {
    let mut line = LogLine(record.args().to_string());
    let _ = record.key_values().visit(&mut line);
    line.0
}

struct LogLine(String);

impl<'kvs> VisitSource<'kvs> for LogLine {
    fn visit_pair(
        &mut self,
        key: Key<'kvs>,
        value: Value<'kvs>,
    ) -> std::result::Result<(), log::kv::Error> {
        let text = value.to_string();
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'=' | b'\\');
        // A lock's name may contain a newline, but the record must stay one line.
        let _ = if !text.is_empty() && text.bytes().all(is_plain) {
            write!(self.0, " {key}={text}")
        } else {
            write!(self.0, " {key}={text:?}")
        };
        Ok(())
    }
}

/// Copies a log record for the event queue. `kind` is a hash of the source line and the status, so
/// repeats of one message share it.
pub(crate) fn log_entry(record: &Record) -> LogEntry {
    let mut fields = Fields(Vec::new());
    let _ = record.key_values().visit(&mut fields);
    let status = fields.0.iter().find(|field| field.name == "status").map(|field| &field.value);
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    LogEntry {
        level: record.level(),
        kind: hasher.hash_one((record.file(), record.line(), status)),
        text: record.args().to_string(),
        line: log_line(record),
        fields: fields.0,
    }
}

struct Fields(Vec<LogField>);

impl<'kvs> VisitSource<'kvs> for Fields {
    fn visit_pair(
        &mut self,
        key: Key<'kvs>,
        value: Value<'kvs>,
    ) -> std::result::Result<(), log::kv::Error> {
        let is_integer = value.to_i64().is_some();
        self.0.push(LogField { name: key.to_string(), value: value.to_string(), is_integer });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_one_line_with_its_fields_at_the_end() {
        let fields = [
            ("channel", "nightly report\n"),
            ("holder", "0197a0"),
            ("state", "held"),
            ("none", ""),
        ];
        let line = log_line(
            &Record::builder()
                .args(format_args!("acquired"))
                .key_values(&fields.as_slice())
                .build(),
        );
        let wanted = r#"acquired channel="nightly report\n" holder=0197a0 state=held none="""#;
        assert_eq!(line, wanted);
    }
}
