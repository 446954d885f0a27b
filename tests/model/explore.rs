//! The breadth-first search. So the trace of the first fault is as short as possible.

use std::fmt::Write as _;
use std::io::Write as _;
use std::time::{Duration, Instant};

use portalock::protocol::MutantSwitch;

use crate::case::Case;
use crate::fingerprint::{Fingerprint, of_bytes};
use crate::live::Graph;
use crate::seen::Seen;
use crate::steps::{Choice, Property, Rules, Step, Violation};
use crate::world::World;

/// The limits of a search.
#[derive(Clone, Copy)]
pub struct Bounds {
    pub states: usize,
    pub time: Duration,
    /// The most states that the search goes on from at each depth. It leaves out some of the
    /// others. So it still reaches the end of each acquire.
    pub width: usize,
}

impl Bounds {
    pub const NONE: Self =
        Self { states: u32::MAX as usize, time: Duration::MAX, width: usize::MAX };
}

/// The result of a search.
pub struct Outcome {
    pub states: usize,
    pub transitions: usize,
    pub depth: usize,
    /// Whether the search has visited all states of the case.
    pub complete: bool,
    pub violation: Option<Violation>,
    /// The steps to the violation, one on each line.
    pub trace: String,
}

impl Outcome {
    pub fn property(&self) -> Option<Property> {
        self.violation.as_ref().map(|v| v.property)
    }
}

pub fn explore(case: &Case) -> Outcome {
    explore_within(case, Bounds::NONE)
}

pub fn explore_within(case: &Case, bounds: Bounds) -> Outcome {
    let _switch = MutantSwitch::new(case.mutant);
    let begun = Instant::now();
    let mut search = Search::new(case);
    let violation = search.run(bounds, begun);
    let outcome = search.outcome(violation);
    report(case, &outcome, search.rules.book.len(), begun.elapsed());
    outcome
}

/// Writes to the standard error directly, because the test harness hides the output of tests that
/// pass. The number of states shows how much a passed test means. `dev.d/steps.sh` sums up these
/// lines.
fn report(case: &Case, outcome: &Outcome, contenders: usize, spent: Duration) {
    let Outcome { states, transitions, depth, complete, .. } = outcome;
    let cut = if *complete { "" } else { ", cut short" };
    let rate = *states as f64 / spent.as_secs_f64().max(1e-6) / 1e6;
    let verdict = outcome.property().map_or("no fault".to_owned(), |p| format!("{p:?} violated"));
    let line = format!(
        "model: {}: {verdict}: {states} states, {transitions} transitions, depth {depth}, \
         {contenders} contenders, {:.1} s, {rate:.2} M states/s{cut}\n",
        case.name,
        spent.as_secs_f64(),
    );
    // A closed standard error is no reason to fail.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// The number of a state, the step from it, and whether that step is no failure.
type Parent = (u32, u16, bool);

/// A state that a step has reached.
struct Found {
    fingerprint: Fingerprint,
    parent: Parent,
    /// The end of its part of `Search::encoded`.
    end: usize,
}

/// This many states are looked up at a time (see [`Seen::fetch`]).
const AT_A_TIME: usize = 64;

struct Search<'a> {
    case: &'a Case,
    rules: Rules<'a>,
    seen: Seen,
    /// The state before each state, and the step between them.
    parents: Vec<Parent>,
    graph: Graph,
    transitions: usize,
    depth: usize,
    complete: bool,
    /// The encoded states of the next level.
    next: Vec<u8>,
    /// The latest states. Some of them may be known.
    found: Vec<Found>,
    /// The encoded form of the states in `found`.
    encoded: Vec<u8>,
    choices: Vec<Choice>,
    /// The step that broke a property, with the number of the state before it.
    last: Option<(u32, Choice)>,
}

impl<'a> Search<'a> {
    fn new(case: &'a Case) -> Self {
        Self {
            case,
            rules: Rules::new(case),
            seen: Seen::default(),
            parents: Vec::new(),
            graph: Graph::default(),
            transitions: 0,
            depth: 0,
            complete: true,
            next: Vec::new(),
            found: Vec::new(),
            encoded: Vec::new(),
            choices: Vec::new(),
            last: None,
        }
    }

    fn run(&mut self, bounds: Bounds, begun: Instant) -> Option<Violation> {
        let (mut world, mut after) = (World::new(self.case), World::default());
        self.find(&world, (0, 0, true));
        self.look_up();
        let mut number = 0;
        while !self.next.is_empty() {
            let level = std::mem::take(&mut self.next);
            let one_in = (self.parents.len() - number as usize).div_ceil(bounds.width);
            let mut rest = level.as_slice();
            while !rest.is_empty() {
                world.decode(self.case, &mut rest);
                if !is_chosen(number, one_in) {
                    self.leave_out();
                } else if let Err(violation) = self.expand(number, &world, &mut after) {
                    return Some(violation);
                }
                number += 1;
                let spent = number % 4096 == 0 && begun.elapsed() > bounds.time;
                if spent || self.parents.len() > bounds.states {
                    self.look_up();
                    self.complete = false;
                    return self.stuck();
                }
            }
            self.look_up();
            self.depth += 1;
        }
        self.stuck()
    }

    /// Does not go on from a state. For the graph it is final.
    fn leave_out(&mut self) {
        self.complete = false;
        if self.case.live {
            self.graph.state(0, true);
        }
    }

    fn expand(&mut self, number: u32, world: &World, after: &mut World) -> Result<(), Violation> {
        let mut choices = std::mem::take(&mut self.choices);
        self.rules.choices(world, &mut choices);
        for choice in &choices {
            after.copy_from(self.case, world);
            if let Err(violation) = self.rules.take(after, *choice) {
                self.last = Some((number, *choice));
                return Err(violation);
            }
            self.find(after, (number, choice.0.pack(), choice.1));
        }
        self.transitions += choices.len();
        if self.case.live {
            let edges = choices.iter().filter(|choice| choice.1).count();
            self.graph.state(edges, world.is_done(self.case));
        }
        self.choices = choices;
        if self.found.len() >= AT_A_TIME {
            self.look_up();
        }
        Ok(())
    }

    fn find(&mut self, world: &World, parent: Parent) {
        let from = self.encoded.len();
        world.encode(self.case, &mut self.encoded);
        let fingerprint = of_bytes(&self.encoded[from..]);
        self.found.push(Found { fingerprint, parent, end: self.encoded.len() });
    }

    /// Gives each new state a number, and adds it to the next level.
    fn look_up(&mut self) {
        self.seen.fetch(self.found.iter().map(|found| found.fingerprint));
        let mut from = 0;
        for Found { fingerprint, parent, end } in self.found.drain(..) {
            let next = self.parents.len() as u32;
            let number = self.seen.number(fingerprint, next);
            if number == next {
                self.parents.push(parent);
                self.next.extend_from_slice(&self.encoded[from..end]);
            }
            // Failures must not be needed for an acquire to end. The first state has no parent.
            if self.case.live && parent.2 && next != 0 {
                self.graph.edge(number);
            }
            from = end;
        }
        self.encoded.clear();
    }

    fn stuck(&mut self) -> Option<Violation> {
        if !self.case.live {
            return None;
        }
        let number = self.graph.first_stuck(self.parents.len())?;
        self.last = Some((number, (Step::Read(0), true)));
        let what = "from this state some acquires can never end".to_owned();
        Some(Violation { property: Property::Progress, what })
    }

    fn outcome(&mut self, violation: Option<Violation>) -> Outcome {
        let trace = match &violation {
            Some(violation) => self.trace(violation),
            None => String::new(),
        };
        Outcome {
            states: self.parents.len(),
            transitions: self.transitions,
            depth: self.depth,
            complete: self.complete,
            violation,
            trace,
        }
    }

    fn trace(&mut self, violation: &Violation) -> String {
        let (mut number, last) = self.last.expect("a violation has a last step");
        let mut steps = Vec::new();
        if violation.property != Property::Progress {
            steps.push(last);
        }
        while number != 0 {
            let (from, step, ordinary) = self.parents[number as usize];
            steps.push((Step::unpack(step), ordinary));
            number = from;
        }
        steps.reverse();
        let mut text =
            format!("{}: {:?} violated: {}\n", self.case.name, violation.property, violation.what);
        let mut world = World::new(self.case);
        for choice in steps {
            let line = describe(&world, choice);
            // The last step is the one that breaks the property.
            let _ = self.rules.take(&mut world, choice);
            let _ = writeln!(text, "  {line}{}", self.phases(&world));
        }
        text
    }

    fn phases(&self, world: &World) -> String {
        let phase = |who| {
            if world.is_active(who) {
                format!("{:?}", world.phase(&self.rules.book, who))
            } else {
                ["unstarted", "gone", "dead"][world.at(who).actor as usize].to_owned()
            }
        };
        let phases: Vec<String> = self.case.acquires().map(phase).collect();
        format!("  [{}]", phases.join(" "))
    }
}

/// Chooses about one in so many states. States with close numbers are alike, so it does not take
/// them at equal distances.
fn is_chosen(number: u32, one_in: usize) -> bool {
    let mixed = u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    mixed.is_multiple_of(one_in as u64)
}

fn describe(world: &World, (step, ordinary): Choice) -> String {
    let message = match step {
        Step::Serve(who) => world.at(who).commands.peek(),
        Step::Read(who) => world.at(who).inbox.peek(),
        Step::ReadReply(who) => world.at(who).replies.peek(),
        _ => None,
    };
    let mishap = if ordinary { "" } else { " (failure)" };
    let Some(m) = message else { return format!("{step:?}{mishap}") };
    let age = if m.stale { " stale" } else { "" };
    format!("{step:?} {:?} about #{} n={} m={}{age}", m.kind, m.who, m.n, m.m)
}
