//! Prints the library's trace between the simulator's own lines, for a seed that is repeated.

use log::{LevelFilter, Log, Metadata, Record};

use crate::runs::setting;

struct Printer;

impl Log for Printer {
    fn enabled(&self, _: &Metadata) -> bool {
        true
    }

    fn log(&self, record: &Record) {
        println!("    {}", portalock::log_line(record));
    }

    fn flush(&self) {}
}

/// The seed in `PORTALOCK_SIM_SEED`. If there is one, the trace is on from now.
pub fn repeated_seed() -> Option<u64> {
    let seed = setting("PORTALOCK_SIM_SEED")?;
    if log::set_logger(&Printer).is_ok() {
        log::set_max_level(LevelFilter::Debug);
    }
    Some(seed)
}
