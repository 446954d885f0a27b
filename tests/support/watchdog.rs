//! Ends a test that has failed and does not return. A scope waits for its threads, and these may
//! wait for a lock forever.

use std::cell::OnceCell;
use std::io::Write;
use std::sync::{Arc, Once};
use std::time::Duration;

/// How long a failed test may take to stop its servers and threads.
const CLEAN_UP: Duration = Duration::from_secs(15);

thread_local! {
    /// Lives as long as the thread of a watched test.
    static WATCHED: OnceCell<Arc<()>> = const { OnceCell::new() };
}

/// Ends the process if this thread panics, and is still there after `CLEAN_UP`.
pub fn watch_this_thread() {
    static HOOK: Once = Once::new();
    WATCHED.with(|watched| _ = watched.set(Arc::default()));
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            print(panic);
            let watched = WATCHED.try_with(|watched| watched.get().map(Arc::downgrade));
            let (Ok(Some(thread)), failure) = (watched, panic.to_string()) else { return };
            std::thread::spawn(move || {
                std::thread::sleep(CLEAN_UP);
                if thread.strong_count() > 0 {
                    // What `eprintln` prints is captured, and would be lost.
                    let _ = writeln!(std::io::stderr(), "the test hangs after it has {failure}");
                    std::process::exit(101);
                }
            });
        }));
    });
}
