//! Pins measured processes to a processor, and keeps the processors awake.

use std::sync::{Arc, Weak};

/// Does this work while the process and its new children run only on this processor. The first has
/// the number 0.
pub fn on_core<T>(number: usize, work: impl FnOnce() -> T) -> T {
    // SAFETY: an empty set is valid. The system refuses the set if there is no such processor, and
    // that changes nothing.
    let one = unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        libc::CPU_SET(number, &mut set);
        set
    };
    let all = run_on(one);
    let result = work();
    run_on(all);
    result
}

/// Lets a thread spin on each processor while nothing else wants to run there, until the result is
/// dropped. A virtual processor that sleeps has to wait for its host when it wakes, and that time
/// would decide most figures.
pub fn keep_awake() -> Arc<()> {
    let is_wanted = Arc::new(());
    for number in 0..std::thread::available_parallelism().map_or(1, usize::from) {
        let is_wanted = Arc::downgrade(&is_wanted);
        std::thread::spawn(move || on_core(number, || spin_while(&is_wanted)));
    }
    is_wanted
}

fn spin_while(is_wanted: &Weak<()>) {
    // SAFETY: a plain call with a local value of the right type. It changes only this thread.
    let is_idle =
        unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) } == 0;
    assert!(is_idle, "{}", std::io::Error::last_os_error());
    while is_wanted.strong_count() > 0 {
        std::hint::spin_loop();
    }
}

/// Lets this process and its future children run only on the processors of `set`. Returns those
/// before.
fn run_on(set: libc::cpu_set_t) -> libc::cpu_set_t {
    // SAFETY: plain calls on local sets of the right size. An empty set is valid.
    unsafe {
        let mut before: libc::cpu_set_t = std::mem::zeroed();
        libc::sched_getaffinity(0, size_of_val(&before), &mut before);
        libc::sched_setaffinity(0, size_of_val(&set), &set);
        before
    }
}
