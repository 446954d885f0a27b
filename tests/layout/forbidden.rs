//! Rules for threads that hold only if all code goes through one function.

use std::path::Path;

/// Fails if a file below `folder` has one of the `words`, outside its tests.
pub fn forbid(folder: &str, exempt: &[&str], words: &[&str], cure: &str) {
    let mut ahead = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)];
    while let Some(path) = ahead.pop() {
        if exempt.iter().any(|exempt| path.ends_with(exempt)) {
            continue;
        }
        if path.is_dir() {
            ahead.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let code = text.split("\nmod tests {").next().unwrap();
        for word in words {
            assert!(!code.contains(word), "{path:?} has {word}: {cure}");
        }
    }
}

#[test]
fn all_threads_of_the_command_start_through_one_function() {
    let starts = ["thread::spawn", "thread::scope", ".spawn("];
    forbid("src/bin", &["threads.rs"], &starts, "use threads::start");
}

#[test]
fn the_order_of_mutexes_is_checked_for_each_locking_and_each_cell() {
    let exempt = ["src/bin", "src/base/mutex.rs", "src/base/once.rs"];
    forbid("src", &exempt, &[".lock().unwrap", "once_cell::race"], "use base::mutex or base::once");
}

/// `check_may_block` sees only the sleeps and joins of that module. The sleep in src/base/mutex.rs
/// waits for a mutex, so the order of mutexes covers it.
#[test]
fn the_library_starts_joins_and_suspends_threads_through_one_module() {
    let exempt = ["src/bin", "src/base/mutex.rs", "src/base/pthread.rs", "src/base/threads.rs"];
    forbid("src", &exempt, &["std::thread", "thread::sleep", "JoinHandle"], "use base::threads");
}
