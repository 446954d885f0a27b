//! Records the library's log. A process has only one logger, and plain cargo runs all tests in one
//! process.

use std::cell::RefCell;
use std::sync::{Mutex, Once};

use log::kv::{Error, Key, Value, VisitSource};
use log::{Level, LevelFilter, Log, Metadata, Record};

static LINES: Mutex<Vec<Line>> = Mutex::new(Vec::new());

thread_local! {
    static HOOK: RefCell<Option<Hook>> = const { RefCell::new(None) };
}

static HOOK_OF_ANY_THREAD: Mutex<Option<Hook>> = Mutex::new(None);

struct Hook {
    message: &'static str,
    run: Box<dyn FnOnce() + Send>,
}

struct Line {
    level: Level,
    /// The message, and the fields as `key=value`.
    text: String,
}

impl VisitSource<'_> for Line {
    fn visit_pair(&mut self, key: Key, value: Value) -> Result<(), Error> {
        self.text += &format!(" {key}={value}");
        Ok(())
    }
}

struct Recorder;

impl Log for Recorder {
    fn enabled(&self, _: &Metadata) -> bool {
        true
    }

    fn log(&self, record: &Record) {
        let is_due = |hook: &mut Hook| record.args().as_str() == Some(hook.message);
        let own = HOOK.try_with(|hook| hook.borrow_mut().take_if(is_due)).ok().flatten();
        let hook = own.or_else(|| HOOK_OF_ANY_THREAD.lock().unwrap().take_if(is_due));
        if let Some(hook) = hook {
            (hook.run)();
        }
        // Other tests acquire and release without a pause. Their lines would fill the memory.
        if record.level() == Level::Info && record.key_values().get("channel".into()).is_some() {
            return;
        }
        let mut line = Line { level: record.level(), text: record.args().to_string() };
        record.key_values().visit(&mut line).unwrap();
        LINES.lock().unwrap().push(line);
    }

    fn flush(&self) {}
}

/// Records warnings and errors from now on, and the lines at `info` that are not about one lock.
pub fn begin() {
    static BEGUN: Once = Once::new();
    BEGUN.call_once(|| log::set_logger(&Recorder).unwrap());
    log::set_max_level(LevelFilter::Info);
}

/// Runs a function inside the library's call, when this thread next logs the message.
pub fn run_in_this_thread_at(message: &'static str, run: impl FnOnce() + Send + 'static) {
    HOOK.set(Some(Hook { message, run: Box::new(run) }));
}

/// Like [`run_in_this_thread_at`], but in whichever thread logs the message first. The test has to
/// run alone in its process.
pub fn run_in_any_thread_at(message: &'static str, run: impl FnOnce() + Send + 'static) {
    *HOOK_OF_ANY_THREAD.lock().unwrap() = Some(Hook { message, run: Box::new(run) });
}

/// The level of each line that has this text.
pub fn levels_of(text: &str) -> Vec<Level> {
    let lines = LINES.lock().unwrap();
    lines.iter().filter(|line| line.text.contains(text)).map(|line| line.level).collect()
}
