//! The log of the library, for programs that are not written in Rust.

use std::ffi::{c_char, c_int, c_void};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use log::{LevelFilter, Log, Metadata, Record};

use super::boundary::{Context, check_place, guard, put};
use super::error::{c_string, pl_error};
use super::event::{fetch, pl_event};
use super::sanitizer;
use super::shield::invalid;
use super::status::pl_status;
use crate::api::log_line::{log_entry, log_line};
use crate::api::{Event, EventKind};
use crate::base::error::{Error, Result, Status};
use crate::base::fork::PerProcess;
use crate::base::mutex::lock;
use crate::lock::driver::Events;
use crate::runtime::dispatch;

/// The level of a log line: one of the `PL_LOG_…` numbers, the most urgent first.
pub type pl_log_level = i32;

/// No lines.
pub const PL_LOG_OFF: pl_log_level = 0;
/// A held lock is lost, or the keep-alive thread has a problem.
pub const PL_LOG_ERROR: pl_log_level = 1;
/// A problem that a person should know of: a waiter cannot use the server, or a silent member was reaped. As long as
/// nothing goes wrong, there are no lines of this level or above.
pub const PL_LOG_WARN: pl_log_level = 2;
/// Large steps: a lock is acquired or released, or an acquire fails.
pub const PL_LOG_INFO: pl_log_level = 3;
/// Small steps: a wait begins or moves on, a health check comes back, a connection is made.
pub const PL_LOG_DEBUG: pl_log_level = 4;

/// The handler of log lines.
///
/// A line is a text, followed by its fields as ` key=value`. The fields include `channel`, the name of the
/// lock; `holder`, the holder id of the acquire; and `state`, the state of that acquire (`waiting`, `held`,
/// `released`, `lost` or `failed`). A value with spaces, quotes, `=` or non-ASCII characters is in double
/// quotes, and escaped as in Rust. Later versions may add fields and lines.
///
/// `call` may run on any thread, and on several threads at the same time. It must not call the library. It
/// must be quick, because the keep-alive thread may run it. It must not throw an exception, and must not
/// leave by `longjmp`. `drop` is called exactly once, when the library will not call `call` again, and never
/// on the keep-alive thread.
#[repr(C)]
pub struct pl_log_handler {
    /// The first argument of both functions. They may run on any thread.
    pub context: *mut c_void,
    /// Called with one line of UTF-8, which lives until `call` returns; `NULL` for no handler.
    pub call:
        Option<extern "C" fn(context: *mut c_void, level: pl_log_level, message: *const c_char)>,
    /// Called when the library no longer needs the context; may be `NULL`.
    pub drop: Option<extern "C" fn(context: *mut c_void)>,
}

type LogFunction = extern "C" fn(*mut c_void, pl_log_level, *const c_char);

struct Handler {
    context: Context,
    call: LogFunction,
}

impl Handler {
    fn handle(self: Arc<Self>, record: &Record) {
        let message = c_string(&log_line(record));
        self.context.enter(|context| (self.call)(context, record.level() as i32, message.as_ptr()));
        // If the handler was replaced during the call, run its `drop` on the callback thread. The current thread may be
        // the keep-alive thread, where a slow `drop` could cause the loss of locks.
        if let Some(replaced) = Arc::into_inner(self) {
            dispatch(Box::new(move || drop(replaced)));
        }
    }
}

/// A receiver of log lines, which is the handler or the queue, with the least urgent level that it wants.
struct Sink<T> {
    level: LevelFilter,
    taker: Arc<T>,
}

impl<T> Sink<T> {
    fn taker_of(&self, record: &Record) -> Option<Arc<T>> {
        (record.level() <= self.level).then(|| self.taker.clone())
    }
}

/// Where the lines go. A handler and the queue can be active together, so that a binding's queue does not displace the
/// program's handler.
#[derive(Default)]
struct Sinks {
    handler: Option<Sink<Handler>>,
    queue: Option<Sink<Events>>,
}

impl Sinks {
    /// Sets the level of the `log` crate to the most detailed one that a sink wants, so that other lines are not even
    /// formatted.
    fn announce_level(&self) {
        let handler = self.handler.as_ref().map(|sink| sink.level);
        let queue = self.queue.as_ref().map(|sink| sink.level);
        log::set_max_level(handler.max(queue).unwrap_or(LevelFilter::Off));
    }
}

/// Connects the `log` crate with the sinks. A forked child starts without any, because another thread
/// of the parent may have held the mutex during the fork.
struct Bridge {
    sinks: PerProcess<Mutex<Sinks>>,
}

static BRIDGE: Bridge = Bridge { sinks: PerProcess::new() };

/// The queue drops the events of a lock object whose "closed" flag is set. Log lines belong to no lock object, so they
/// pass this flag instead.
static NEVER_CLOSED: AtomicBool = AtomicBool::new(false);

impl Bridge {
    fn sinks(&self) -> Result<MutexGuard<'static, Sinks>> {
        let (sinks, _) = self.sinks.get_or_make(|_| true, || Ok(Mutex::default()))?;
        Ok(lock(sinks))
    }
}

impl Log for Bridge {
    fn enabled(&self, metadata: &Metadata) -> bool {
        metadata.level() <= log::max_level()
    }

    fn log(&self, record: &Record) {
        let Ok(sinks) = self.sinks() else { return };
        let handler = sinks.handler.as_ref().and_then(|sink| sink.taker_of(record));
        let queue = sinks.queue.as_ref().and_then(|sink| sink.taker_of(record));
        drop(sinks);
        if let Some(queue) = queue {
            let kind = EventKind::Log(Box::new(log_entry(record)));
            queue.push(Event { kind, name: String::new(), tag: 0 }, &NEVER_CLOSED);
        }
        if let Some(handler) = handler {
            handler.handle(record);
        }
    }

    fn flush(&self) {}
}

/// Sets the log handler of this process, and replaces the one before. Without a call of this function or
/// of `pl_log_event_fd` the library logs nothing. A forked child has to call it again. Thread-safe.
///
/// @param level    the least urgent level to log: `PL_LOG_OFF` to `PL_LOG_DEBUG`
/// @param handler  the handler; its `drop` is called also if this function fails
/// @param error    receives the error; may be `NULL`
/// @retval PL_OK           the handler is set
/// @retval PL_INVALID      the level is not valid
/// @retval PL_UNSUPPORTED  the program already has a logger for Rust's `log` crate
#[unsafe(no_mangle)]
pub extern "C" fn pl_set_log_handler(
    level: pl_log_level,
    handler: pl_log_handler,
    error: *mut *mut pl_error,
) -> pl_status {
    let _order = sanitizer::exchange();
    guard(error, || {
        let context = Context::new(handler.context, handler.drop);
        let level = level_of(level)?;
        install()?;
        let taker = handler.call.map(|call| Arc::new(Handler { context, call }));
        let mut sinks = BRIDGE.sinks()?;
        let old = std::mem::replace(&mut sinks.handler, taker.map(|taker| Sink { level, taker }));
        sinks.announce_level();
        drop(sinks);
        drop(old);
        Ok(())
    })
}

/// Starts the event queue for the log of this process, and returns its file descriptor. This suits programs that
/// cannot run a handler on a thread of the library. A handler continues to work. Further calls change the level, and
/// return the same descriptor. A forked child has to call it again, and gets a queue of its own. Thread-safe.
///
/// The descriptor is readable as long as `pl_log_next_event` has an event to return. Do not read from it, and do not
/// close it. It is close-on-exec.
///
/// The queue is full at 4096 lines. Then it drops lines, and counts them in a `PL_EVENT_OVERFLOW`. The queues of
/// clients are not affected.
///
/// @param level  the least urgent level to log: `PL_LOG_OFF` to `PL_LOG_DEBUG`
/// @param fd     receives the descriptor
/// @param error  receives the error; may be `NULL`
/// @retval PL_OK              the queue keeps the lines of this level and above
/// @retval PL_INVALID         an argument is not valid
/// @retval PL_TOO_MANY_FILES  this process, or the system, can open no more files
/// @retval PL_UNSUPPORTED     the program already has a logger for Rust's `log` crate
#[unsafe(no_mangle)]
pub extern "C" fn pl_log_event_fd(
    level: pl_log_level,
    fd: *mut c_int,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        check_place("fd", fd)?;
        let level = level_of(level)?;
        install()?;
        let mut sinks = BRIDGE.sinks()?;
        let taker = match &sinks.queue {
            Some(sink) => sink.taker.clone(),
            None => Arc::new(Events::new()?),
        };
        let descriptor = taker.descriptor();
        sinks.queue = Some(Sink { level, taker });
        sinks.announce_level();
        put("fd", fd, descriptor)
    })
}

/// Fetches the oldest event of the queue for the log: a `PL_EVENT_LOG` or a `PL_EVENT_OVERFLOW`. Several threads may
/// call this at the same time: each event goes to one of them.
///
/// @param timeout_ms  as in `pl_client_next_event`
/// @param event       receives the event, or `NULL` if there was none in time; free it with `pl_event_free`
/// @param error       receives the error; may be `NULL`
/// @retval PL_OK       also if there was no event
/// @retval PL_INVALID  an argument is not valid, or this process has not called `pl_log_event_fd`
#[unsafe(no_mangle)]
pub extern "C" fn pl_log_next_event(
    timeout_ms: i64,
    event: *mut *mut pl_event,
    error: *mut *mut pl_error,
) -> pl_status {
    guard(error, || {
        fetch(timeout_ms, event, |timeout| {
            let queue = BRIDGE.sinks()?.queue.as_ref().map(|sink| sink.taker.clone());
            let queue =
                queue.ok_or_else(|| invalid("the log has no queue: call pl_log_event_fd"))?;
            queue.next(timeout.map(|timeout| Instant::now() + timeout))
        })
    })
}

fn install() -> Result<()> {
    let _ = log::set_logger(&BRIDGE);
    if std::ptr::addr_eq(log::logger(), &raw const BRIDGE) {
        Ok(())
    } else {
        Err(Error::new(Status::Unsupported, "the program already has a Rust logger"))
    }
}

fn level_of(level: pl_log_level) -> Result<LevelFilter> {
    match level {
        PL_LOG_OFF => Ok(LevelFilter::Off),
        PL_LOG_ERROR => Ok(LevelFilter::Error),
        PL_LOG_WARN => Ok(LevelFilter::Warn),
        PL_LOG_INFO => Ok(LevelFilter::Info),
        PL_LOG_DEBUG => Ok(LevelFilter::Debug),
        _ => Err(invalid(format!("{level} is not a log level"))),
    }
}
