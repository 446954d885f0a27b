//! The parts of an event that is a line of the log.

use std::ffi::c_char;

use super::boundary::put_optional;
use super::event::{pl_event, read_event};
use super::log::{PL_LOG_OFF, pl_log_level};

/// A field of a log line. Its strings live until the event is freed.
#[repr(C)]
pub struct pl_log_field {
    /// The name, such as `channel`.
    pub name: *const c_char,
    /// The value as UTF-8, without quotes or escapes.
    pub value: *const c_char,
    /// Whether the value is a number that fits an `int64_t`, in decimal digits.
    pub is_integer: bool,
}

/// Returns the level of a `PL_EVENT_LOG`; `PL_LOG_OFF` for all other events.
#[unsafe(no_mangle)]
pub extern "C" fn pl_event_log_level(event: *const pl_event) -> pl_log_level {
    read_event(event, None, |event| event.log.as_ref().map(|log| log.level as pl_log_level))
        .unwrap_or(PL_LOG_OFF)
}

/// Returns the kind of a `PL_EVENT_LOG`; 0 for all other events. Lines that report the same thing have the same
/// kind, whatever their lock. Use it to show a warning only once. The numbers differ between versions.
#[unsafe(no_mangle)]
pub extern "C" fn pl_event_log_kind(event: *const pl_event) -> u64 {
    read_event(event, 0, |event| event.log.as_ref().map_or(0, |log| log.kind))
}

/// Returns a `PL_EVENT_LOG` as `pl_log_handler` gets it: the text of `pl_event_message`, followed by the fields. It is
/// empty for all other events. The string lives until the event is freed.
#[unsafe(no_mangle)]
pub extern "C" fn pl_event_log_line(event: *const pl_event) -> *const c_char {
    read_event(event, None, |event| event.log.as_ref().map(|log| log.line.as_ptr()))
        .unwrap_or(c"".as_ptr())
}

/// Reads a field of a `PL_EVENT_LOG`.
///
/// @param event  the event
/// @param index  the position of the field, from 0
/// @param field  receives the field; may be `NULL`
/// @return whether the event has a field at this position
#[unsafe(no_mangle)]
pub extern "C" fn pl_event_log_field(
    event: *const pl_event,
    index: usize,
    field: *mut pl_log_field,
) -> bool {
    let found = read_event(event, None, |event| {
        let found = event.log.as_ref()?.fields.get(index)?;
        let (name, value) = (found.name.as_ptr(), found.value.as_ptr());
        Some(pl_log_field { name, value, is_integer: found.is_integer })
    });
    found.map(|found| put_optional(field, found)).is_some()
}
