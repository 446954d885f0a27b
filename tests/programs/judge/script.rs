//! Makes a small program from a seed: a few threads that share one lock object, and a rival with
//! its own client.
//!
//! An actor reads programs as text. Times are milliseconds.
//!
//! ```text
//! program URL NAME HOLD_AT_MOST GRACE FAIL_WHEN_LOCKED SHARED_CONNECTION
//! thread
//! step ID PAUSE own|rival read|write wait|try|cancel|forever TIME plain|handle keep|cut WORK END
//! callback
//! step ...
//! last
//! step ...
//! ```
//!
//! The URL is that of the shared object's client. The steps of `callback` run inside the object's
//! first loss callback. The thread `last` starts when all others have ended. With `cut`, the holder
//! has the judge close its connection, and waits until the lock is no longer held. END is the name
//! of an [`End`] in lower case.

use std::fmt;

use super::Language;
use crate::support::dice::Dice;

/// The `hold_at_most` of a program that has one. It has to be well above the second that a C++
/// reader may lose.
const LIMIT: u64 = 1_600;
pub const GRACE: u64 = 200;
/// Steps that take about as long as the limit. More of them would only make a program slow.
const MOST_LONG_STEPS: usize = 3;
/// A timeout that a busy machine cannot use up.
pub const PATIENT: u64 = 60_000;

#[derive(Clone, Copy, PartialEq)]
pub enum Wait {
    Timeout(u64),
    Try,
    CancelAfter(u64),
    Forever,
}

#[derive(Clone, Copy, PartialEq)]
pub enum End {
    Release,
    /// A new thread does the work and releases.
    Hand,
    Forget,
    /// The thread's remaining steps run inside this hold, which is released afterwards.
    Nest,
    /// The holder closes or destroys the object without a release. After a cut it first waits for
    /// the report of the loss, because a closed object reports nothing.
    Close,
}

/// One acquire, and what becomes of its hold.
#[derive(Clone, Copy)]
pub struct Step {
    pub thread: usize,
    pub pause: u64,
    pub is_rival: bool,
    pub writes: bool,
    pub wait: Wait,
    pub has_handle: bool,
    pub is_cut: bool,
    pub work: u64,
    pub end: End,
}

impl Step {
    pub const WRITE: Self = Self {
        thread: 0,
        pause: 0,
        is_rival: false,
        writes: true,
        wait: Wait::Timeout(PATIENT),
        has_handle: false,
        is_cut: false,
        work: 0,
        end: End::Release,
    };
    pub const READ: Self = Self { writes: false, ..Self::WRITE };

    /// Whether another thread ends this hold with an unlock that names no hold.
    pub fn is_handed_without_handle(&self) -> bool {
        self.end == End::Hand && !self.has_handle
    }
}

/// The options are those of the object that the threads share. The rival has none of them.
#[derive(Default)]
pub struct Script {
    pub seed: u64,
    pub limit: Option<u64>,
    pub fails_when_locked: bool,
    pub shares_connection: bool,
    /// The thread whose steps the loss callback runs.
    pub callback: Option<usize>,
    /// Sorted by their threads.
    pub steps: Vec<Step>,
}

impl Script {
    pub fn new(seed: u64, language: Language) -> Self {
        // Where the readers of one object do not hold the lock together, the same reads take longer.
        let readers_join = language == Language::Cpp;
        let mut dice = Dice::with_seed(seed);
        let mut script = Self {
            seed,
            limit: dice.one_in(2).then_some(LIMIT),
            fails_when_locked: dice.one_in(4),
            shares_connection: dice.one_in(2),
            ..Self::default()
        };
        match seed % 4 {
            _ if seed % 64 >= 48 => script.add_incident(&mut dice, language),
            _ if seed % 16 == 15 => script.add_long_hold(seed / 16 % 2 == 1),
            0 => script.add_stream(&mut dice, if readers_join { 72 } else { 24 }),
            1 => script.add_threads(&mut dice, false),
            _ => script.add_threads(&mut dice, true),
        }
        // These two show that the lock is free afterwards, for another client and for the shared
        // object.
        let thread = script.threads();
        script.steps.push(Step { thread, is_rival: true, ..Step::WRITE });
        if script.steps.iter().all(|step| step.end != End::Close) {
            script.steps.push(Step { thread, ..Step::WRITE });
        }
        script
    }

    pub fn name(&self) -> String {
        format!("judged-{}", self.seed)
    }

    fn threads(&self) -> usize {
        self.steps.last().map_or(0, |step| step.thread + 1)
    }

    fn long_steps(&self) -> usize {
        self.steps.iter().filter(|step| step.end == End::Forget || step.work > LIMIT / 2).count()
    }

    /// Adds reads that always overlap, and one writer that has to get between them.
    fn add_stream(&mut self, dice: &mut Dice, reads: usize) {
        let wait = dice.pick(&[Wait::Timeout(PATIENT), Wait::Try]);
        let read = Step { wait, has_handle: dice.one_in(2), work: 160, ..Step::READ };
        if dice.one_in(2) {
            self.steps.extend(vec![Step { pause: 40, end: End::Hand, ..read }; reads]);
        } else {
            for thread in 0..4 {
                self.steps.push(Step { thread, pause: 40 * thread as u64, ..read });
                self.steps.extend(vec![Step { thread, pause: 5, ..read }; reads / 4]);
            }
        }
        let thread = self.threads();
        self.steps.push(Step { thread, pause: 300, is_rival: !dice.one_in(3), ..Step::WRITE });
    }

    /// Adds a hold that lasts far longer than the acquires behind it are meant to wait.
    fn add_long_hold(&mut self, is_rival: bool) {
        self.limit = None;
        self.fails_when_locked = false;
        self.steps.push(Step { is_rival, work: 8_000, ..Step::WRITE });
        for wait in [Wait::Timeout(200), Wait::CancelAfter(200)] {
            for writes in [false, true] {
                let thread = self.threads();
                self.steps.push(Step { thread, pause: 500, wait, writes, ..Step::WRITE });
            }
        }
    }

    /// Adds a thread that loses its connection, nests a read or closes the object, and others that
    /// compete with it. The seed chooses the incident, so that every batch of programs has them all.
    fn add_incident(&mut self, dice: &mut Dice, language: Language) {
        // Each cut has to find its hold, and be the only cause of a loss.
        self.limit = None;
        self.fails_when_locked = false;
        let is_cpp = language == Language::Cpp;
        let kept = Step {
            pause: dice.pick(&[0, 10, 100]),
            writes: dice.one_in(2),
            has_handle: dice.one_in(2),
            work: dice.pick(&[0, 5, 50]),
            ..Step::WRITE
        };
        let lone_cut = Step { is_cut: true, ..kept };
        // In Ruby, an acquire by the former holder or by the loss callback replaces a lost hold.
        // Only a handle still refers to the old one.
        let cut = Step { has_handle: kept.has_handle || language == Language::Ruby, ..lone_cut };
        let nests = |step| Step { writes: false, end: End::Nest, ..step };
        // A C++ guard must not outlive its object.
        let closes =
            |step: Step| Step { has_handle: step.has_handle && !is_cpp, end: End::Close, ..step };
        let brief_read = Step { wait: dice.pick(&[Wait::Try, Wait::Timeout(200)]), ..Step::READ };
        let endless_read = Step { wait: Wait::Forever, has_handle: dice.one_in(2), ..Step::READ };
        // Only C++ has reentrant reads.
        let inner_read = if is_cpp { endless_read } else { brief_read };
        let (steps, callback_locks) = match self.seed % 8 {
            0 => (vec![lone_cut, kept, lone_cut], false),
            1 => (vec![cut, cut], true),
            2 => (vec![nests(kept), inner_read], false),
            3 => (vec![nests(cut), inner_read], false),
            4 => (vec![nests(cut), brief_read], true),
            // This thread is a dispatcher. Its second read looks nested, but has to succeed.
            5 => {
                let handed = Step { writes: false, work: 400, end: End::Hand, ..cut };
                (vec![handed, endless_read], false)
            }
            6 => (vec![closes(kept)], false),
            _ => (vec![closes(cut)], true),
        };
        self.steps = steps;
        if callback_locks {
            self.callback = Some(1);
            self.steps.push(Step { thread: 1, writes: dice.one_in(2), ..endless_read });
        }
        // In C++, no thread but the callback may use an object that is being destroyed.
        let others = if is_cpp && self.steps[0].end == End::Close { 0 } else { dice.between(1, 2) };
        for other in 0..=others {
            let thread = self.threads();
            for _ in 0..2 {
                let step = self.random_step(dice, other == others);
                // A thread that hands a read on could time out behind another thread's nested read.
                self.steps.push(Step { thread, writes: dice.one_in(2), end: End::Release, ..step });
            }
        }
    }

    /// Adds threads with random steps. The last of them is the rival.
    fn add_threads(&mut self, dice: &mut Dice, has_writers: bool) {
        let rival = dice.between(2, 4) as usize;
        for thread in 0..=rival {
            for _ in 0..dice.between(2, 4) {
                let step = self.random_step(dice, thread == rival);
                self.steps.push(Step { thread, writes: has_writers && dice.one_in(2), ..step });
            }
        }
    }

    fn random_step(&self, dice: &mut Dice, is_rival: bool) -> Step {
        let short = dice.between(1, 300);
        let patient = Wait::Timeout(PATIENT);
        let wait = [patient, patient, Wait::Try, Wait::Timeout(short), Wait::CancelAfter(short)];
        let mut step = Step {
            pause: dice.pick(&[0, 0, 10, 100, 500]),
            is_rival,
            wait: dice.pick(&wait),
            has_handle: dice.one_in(2),
            work: dice.pick(&[0, 5, 50, 400]),
            end: if !is_rival && dice.one_in(4) { End::Hand } else { End::Release },
            ..Step::READ
        };
        if self.limit.is_some() && !is_rival && self.long_steps() < MOST_LONG_STEPS {
            match dice.below(10) {
                0 => step.end = End::Forget,
                1 | 2 => step.work = LIMIT - 200,
                // The manual says that a late unlock by another thread may end a newer hold. Only a
                // handle never does.
                3 if step.has_handle || step.end != End::Hand => step.work = LIMIT + 2 * GRACE,
                _ => {}
            }
        }
        step
    }
}

/// Leaves out `program URL`, because a script does not know its server.
impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let (name, limit) = (self.name(), self.limit.unwrap_or(0));
        let (fails, shares) = (u8::from(self.fails_when_locked), u8::from(self.shares_connection));
        writeln!(f, "{name} {limit} {GRACE} {fails} {shares}")?;
        let mut threads = 0;
        for (number, step) in self.steps.iter().enumerate() {
            if step.thread == threads {
                threads += 1;
                let kind = if self.callback == Some(step.thread) { "callback" } else { "thread" };
                writeln!(f, "{}", if threads == self.threads() { "last" } else { kind })?;
            }
            writeln!(f, "step {}/{number} {step}", self.seed)?;
        }
        Ok(())
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let object = if self.is_rival { "rival" } else { "own" };
        let mode = if self.writes { "write" } else { "read" };
        let (wait, time) = match self.wait {
            Wait::Timeout(time) => ("wait", time),
            Wait::Try => ("try", 0),
            Wait::CancelAfter(time) => ("cancel", time),
            Wait::Forever => ("forever", 0),
        };
        let style = if self.has_handle { "handle" } else { "plain" };
        let end = match self.end {
            End::Release => "release",
            End::Hand => "hand",
            End::Forget => "forget",
            End::Nest => "nest",
            End::Close => "close",
        };
        let connection = if self.is_cut { "cut" } else { "keep" };
        let Self { pause, work, .. } = self;
        write!(f, "{pause} {object} {mode} {wait} {time} {style} {connection} {work} {end}")
    }
}
