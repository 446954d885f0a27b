//! The scripts at the simulated node. Most runs use their Rust versions, which are faster. The
//! others run the library's Lua files beside those, and compare each reply and each effect.

use std::collections::BTreeSet;

use portalock::simulation::{
    Reply, Reservations, SCRIPTS, ScriptHost, run_call, run_call_strays, run_ping, script_of,
};

use crate::agenda::{MS, SECOND};
use crate::dice::Dice;
use crate::keys::Keys;
use crate::lua;
use crate::setup::Setup;
use crate::world::World;

/// How a node runs scripts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    #[default]
    Rust,
    Both,
    /// Only the Lua, with the second text in place of the first.
    Mutant(&'static str, &'static str),
}

impl Engine {
    pub fn of_seed(seed: u64) -> Self {
        if seed.is_multiple_of(7) { Self::Both } else { Self::Rust }
    }
}

/// The scripts that a node knows by their hashes.
#[derive(Default)]
pub struct ScriptCache {
    loaded: BTreeSet<&'static str>,
    runs: u64,
    pub fault: Option<CacheFault>,
}

#[derive(Clone, Copy, Debug)]
pub enum CacheFault {
    /// Somebody sends `SCRIPT FLUSH` after every so many scripts.
    FlushEvery(u64),
    /// The user may not run `EVALSHA`.
    Forbidden,
}

impl CacheFault {
    pub const ALL: [Self; 4] =
        [Self::FlushEvery(1), Self::FlushEvery(7), Self::FlushEvery(50), Self::Forbidden];

    pub fn of_seed(seed: u64) -> Option<Self> {
        Self::ALL.get((seed % 11) as usize).copied()
    }
}

impl ScriptCache {
    pub fn flush(&mut self) {
        self.loaded.clear();
    }

    /// Returns the error for a hash that the node does not take.
    pub fn refusal(&mut self, words: &[&[u8]]) -> Option<&'static [u8]> {
        let [command @ (b"EVAL" | b"EVALSHA"), script, ..] = *words else { return None };
        let (name, _) = script_of(script).expect("the script is one of the library");
        if command == b"EVAL" {
            self.loaded.insert(name);
        } else if let Some(CacheFault::Forbidden) = self.fault {
            return Some(b"-NOPERM this user has no permissions to run the 'evalsha' command\r\n");
        } else if !self.loaded.contains(name) {
            return Some(b"-NOSCRIPT No matching script. Please use EVAL.\r\n");
        }
        self.runs += 1;
        if matches!(self.fault, Some(CacheFault::FlushEvery(runs)) if self.runs.is_multiple_of(runs))
        {
            self.flush();
        }
        None
    }
}

/// What a script can read and change.
#[derive(Clone)]
pub struct Data<'a> {
    pub keys: Keys,
    pub reservations: Reservations,
    /// The channels and the messages, in their order.
    pub published: Vec<(Vec<u8>, Vec<u8>)>,
    pub count: &'a dyn Fn(&[u8]) -> u64,
}

impl ScriptHost for Data<'_> {
    fn subscribers(&self, channel: &[u8]) -> u64 {
        (self.count)(channel)
    }

    fn send(&mut self, channel: &[u8], payload: &[u8]) {
        self.published.push((channel.to_vec(), payload.to_vec()));
    }

    fn draw(&mut self, key: &[u8]) -> u64 {
        let ticket = self.keys.increment(key) as u64;
        if ticket % 16 == 1 {
            self.keys.expire(key, 7 * 24 * 3_600);
        }
        ticket
    }
}

impl Data<'_> {
    /// Executes `EVAL` or `EVALSHA`.
    pub fn eval(&mut self, engine: Engine, words: &[&[u8]]) -> Reply {
        let (name, script) = script_of(words[1]).expect("the script is one of the library");
        match engine {
            // Only a cluster needs this one, so it has no Rust version.
            Engine::Rust | Engine::Both if name == "anchor" => lua::run(script, &words[2..], self),
            Engine::Rust => self.in_rust(name, words),
            Engine::Mutant(right, wrong) => {
                lua::run(&script.replace(right, wrong), &words[2..], self)
            }
            Engine::Both => {
                let mut other = self.clone();
                let (of_lua, of_rust) =
                    (lua::run(script, &words[2..], &mut other), self.in_rust(name, words));
                assert_eq!(
                    other.shown(&of_lua),
                    self.shown(&of_rust),
                    "Lua and Rust differ in {name}"
                );
                of_rust
            }
        }
    }

    fn shown(&mut self, reply: &Reply) -> (Reply, Keys, Reservations, Vec<(String, String)>) {
        let now = self.keys.now();
        self.reservations.hashes.retain(|_, hash| hash.expires >= now && !hash.fields.is_empty());
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let published =
            self.published.iter().map(|(channel, payload)| (text(channel), text(payload)));
        (reply.clone(), self.keys.clone(), self.reservations.clone(), published.collect())
    }

    fn in_rust(&mut self, name: &str, words: &[&[u8]]) -> Reply {
        let (now, count) = (self.keys.now(), self.count);
        let reply = match (name, &words[2..]) {
            ("call", words) => run_call(self, words).map(|numbers| {
                Reply::List(numbers.into_iter().map(|it| Reply::Number(it as i64)).collect())
            }),
            ("call_strays", words) => {
                run_call_strays(self, words).map(|it| Reply::Number(it.into()))
            }
            ("draw_ticket", [_, key]) => Some(Reply::Number(self.draw(key) as i64)),
            ("exact_ping" | "writers_ping", rest) => run_ping(self, words[1], rest),
            ("draw_by_clock", [_, key, b"0"]) => {
                let token = self.keys.increment(key).max(now as i64 * 1_000);
                self.keys.set(key, token);
                Some(Reply::Text(token.to_string().into()))
            }
            // A server in memory needs none of the next two.
            ("note", [_, key, presence, message, life, old_below]) => {
                let is_there = count(presence) > 0;
                let is_old = is_there && self.keys.prolong(key, number(old_below));
                if is_there && self.keys.increment(key) == 1 {
                    self.send(presence, message);
                    self.keys.expire(key, number(life));
                }
                Some(Reply::Number(is_old.into()))
            }
            ("restore_token", [_, key, token, b"0"]) => {
                if self.keys.get(key).unwrap_or(0) < number(token) as i64 {
                    self.keys.set(key, number(token) as i64);
                }
                Some(Reply::List(Vec::new()))
            }
            _ => self.reservations.execute(words, now, |channel| count(channel) as usize),
        };
        reply.unwrap_or_else(|| lua::run(script_of(words[1]).unwrap().1, &words[2..], self))
    }
}

pub fn number(word: &[u8]) -> u64 {
    String::from_utf8_lossy(word).parse().expect("the argument is a number")
}

#[test]
fn every_lua_file_is_known_here_and_none_calls_info() {
    let files =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/redis/scripts")).unwrap();
    let files = files.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    for name in files.filter_map(|file| Some(file.strip_suffix(".lua")?.to_owned())) {
        let is_part = ["named_errors", "term", "tickets"].contains(&&*name);
        assert!(is_part || SCRIPTS.iter().any(|(its, _)| *its == name), "{name} is not in SCRIPTS");
    }
    for (name, script) in SCRIPTS.iter() {
        assert!(!script.to_lowercase().contains("'info'"), "{name}");
    }
}

/// No run has a semaphore in a pause.
#[test]
fn the_size_of_a_semaphore_records_a_pause_and_does_not_wait_for_it() {
    let (keys, reservations, published) = Default::default();
    let mut data = Data { keys, reservations, published, count: &|_| 0 };
    data.keys.advance(std::time::Duration::from_secs(9));
    let script = SCRIPTS.iter().find(|(its, _)| *its == "reserve").unwrap().1;
    for (mode, verdict) in [("shared", "too-new"), ("size", "kept")] {
        let keys =
            format!("5 {mode}-r {mode}-w portalock-master portalock-master {mode}-lock-hold-pause");
        let rest = format!("{keys} new 01 {{}} {mode} 1000 3000 ab sure 0 0 0");
        let words: Vec<_> = ["EVAL", script].into_iter().chain(rest.split(' ')).collect();
        let reply = data.eval(Engine::Both, &Vec::from_iter(words.iter().map(|it| it.as_bytes())));
        assert!(matches!(reply, Reply::List(items) if items[0] == Reply::Text(verdict.into())));
        let record = data.reservations.record(format!("{mode}-lock-hold-pause").as_bytes(), 9_000);
        assert_eq!(record, "ab 10000 12000");
    }
}

/// [`lua::run`] checks the keys of all others in the simulated runs.
#[test]
fn the_scripts_that_no_run_needs_declare_their_keys() {
    let (keys, reservations, published) = Default::default();
    let mut data = Data { keys, reservations, published, count: &|_| 1 };
    data.keys.advance(std::time::Duration::from_secs(9));
    let mut run = |name, words: &str| {
        let script = SCRIPTS.iter().find(|(its, _)| *its == name).unwrap().1;
        lua::run(script, &words.split(' ').map(str::as_bytes).collect::<Vec<_>>(), &mut data)
    };
    let text = |text: &str| Reply::Text(text.into());
    assert_eq!(run("draw_by_clock", "1 fence 5"), text("9000000"));
    run("restore_token", "1 fence 9500000 5");
    assert_eq!(run("draw_by_clock", "1 fence 5"), text("9500001"));
    assert_eq!(
        run("anchor", "1 {1}portalock-master ab"),
        Reply::List(vec![text("ab"), Reply::Number(0)])
    );
    for _ in 0..3 {
        run("offer_turn", "1 turns events turn 2 2");
    }
    assert_eq!(data.published.len(), 2);
}

#[test]
fn a_line_keeps_its_pace_and_its_cost_when_hashes_are_refused() {
    for seed in 1..=2 {
        let run = |fault| {
            let mut dice = Dice::with_seed(seed);
            let mut setup = Setup {
                faults: Vec::new(),
                faults_until: 0,
                acquires_until: SECOND / 2,
                is_resp2: seed == 2,
                ..Setup::long_line(&mut dice)
            };
            setup.actors.truncate(12);
            for role in &mut setup.actors {
                role.think = (0, MS);
            }
            let mut world = World::new(setup, dice);
            world.node.scripts.fault = fault;
            let outcome = world.run();
            assert_eq!(outcome.violation, None, "seed {seed}, {fault:?}");
            (outcome.longest_idle, outcome.stats.commands / outcome.stats.sections)
        };
        let (usual_idle, usual_commands) = run(None);
        for fault in CacheFault::ALL {
            let (idle, commands) = run(Some(fault));
            assert!(
                idle <= usual_idle + 20 * MS,
                "seed {seed}, {fault:?}: {idle}, not {usual_idle}"
            );
            assert!(
                commands <= usual_commands + 6,
                "seed {seed}, {fault:?}: {commands}, not {usual_commands}"
            );
        }
    }
}
