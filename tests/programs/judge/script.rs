//! Makes a small program from a seed: a few threads that share one lock object, and a rival with
//! its own client.
//!
//! An actor reads programs as text. Times are milliseconds.
//!
//! ```text
//! program NAME HOLD_AT_MOST GRACE FAIL_WHEN_LOCKED SHARED_CONNECTION
//! thread
//! step ID PAUSE own|rival read|write wait|try|cancel TIME plain|handle WORK release|hand|forget
//! last
//! step ...
//! ```
//!
//! The thread `last` starts when all others have ended. With `hand`, a new thread does the work and
//! releases.

use std::fmt;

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
}

#[derive(Clone, Copy, PartialEq)]
pub enum End {
    Release,
    Hand,
    Forget,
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
        work: 0,
        end: End::Release,
    };
    pub const READ: Self = Self { writes: false, ..Self::WRITE };
}

/// The options are those of the object that the threads share. The rival has none of them.
#[derive(Default)]
pub struct Script {
    pub seed: u64,
    pub limit: Option<u64>,
    pub fails_when_locked: bool,
    pub shares_connection: bool,
    /// Sorted by their threads.
    pub steps: Vec<Step>,
}

impl Script {
    /// `readers_join` says whether the readers of one object hold the lock together. If not, the
    /// same reads take longer.
    pub fn new(seed: u64, readers_join: bool) -> Self {
        let mut dice = Dice::with_seed(seed);
        let mut script = Self {
            seed,
            limit: dice.one_in(2).then_some(LIMIT),
            fails_when_locked: dice.one_in(4),
            shares_connection: dice.one_in(2),
            steps: Vec::new(),
        };
        match seed % 4 {
            _ if seed % 16 == 15 => script.add_long_hold(seed / 16 % 2 == 1),
            0 => script.add_stream(&mut dice, if readers_join { 72 } else { 24 }),
            1 => script.add_threads(&mut dice, false),
            _ => script.add_threads(&mut dice, true),
        }
        // These two show that the lock is free afterwards, for another client and for the shared
        // object.
        let thread = script.threads();
        script.steps.push(Step { thread, is_rival: true, ..Step::WRITE });
        script.steps.push(Step { thread, ..Step::WRITE });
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

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let (name, limit) = (self.name(), self.limit.unwrap_or(0));
        let (fails, shares) = (u8::from(self.fails_when_locked), u8::from(self.shares_connection));
        writeln!(f, "program {name} {limit} {GRACE} {fails} {shares}")?;
        let mut threads = 0;
        for (number, step) in self.steps.iter().enumerate() {
            if step.thread == threads {
                threads += 1;
                writeln!(f, "{}", if threads == self.threads() { "last" } else { "thread" })?;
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
        };
        let style = if self.has_handle { "handle" } else { "plain" };
        let end = match self.end {
            End::Release => "release",
            End::Hand => "hand",
            End::Forget => "forget",
        };
        write!(f, "{} {object} {mode} {wait} {time} {style} {} {end}", self.pause, self.work)
    }
}
