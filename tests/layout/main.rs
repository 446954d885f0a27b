//! The folders of `src` use each other in one direction: there is no circle of folders, and no layer
//! reaches up.

mod forbidden;
mod parking;
mod retries;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use sources::{Arrow, arrows};

/// Each layer, and those that it may use. A layer is a folder at the top of `src`, or one of
/// [`INNER_LAYERS`]. What is not in here may use everything.
const LAYERS: [(&str, &str); 17] = [
    ("protocol", ""),
    ("base", "protocol"),
    ("transport", "base"),
    ("runtime", "transport protocol base"),
    ("reservations", "protocol base"),
    ("resp", "reservations protocol base"),
    ("server", "resp reservations transport protocol base"),
    ("memory", "resp reservations transport base"),
    ("routing", "memory server resp reservations transport protocol base"),
    ("session", "server resp reservations transport protocol base"),
    ("connection", "session routing runtime server resp transport protocol base"),
    ("state", "session protocol base"),
    ("lock", "state connection session runtime transport protocol base"),
    ("api", "lock state connection routing runtime server resp protocol base"),
    ("recipes", "api lock state connection session runtime resp protocol base"),
    ("observe", "api connection routing runtime server resp protocol base"),
    ("doctor", "observe api routing server resp transport protocol base"),
];

/// Where a folder of the second level is a layer.
const INNER_LAYERS: [&str; 3] = ["redis/", "connection/session/", "lock/state/"];

fn of_src(root: &str) -> Vec<Arrow> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |path: &str| std::fs::read_to_string(folder.join(path)).ok();
    arrows(root, &read)
}

fn layer_of(file: &str) -> &str {
    let below = file.strip_prefix("src/").unwrap_or(file);
    let is_inner = INNER_LAYERS.iter().any(|folder| below.starts_with(folder));
    below.split(['/', '.']).nth(usize::from(is_inner)).unwrap_or(below)
}

fn has(words: &str, word: &str) -> bool {
    words.split_whitespace().any(|one| one == word)
}

/// Those that run from a layer to one that it may not use.
fn upward<'a>(arrows: &'a [Arrow], layers: &[(&str, &str)]) -> Vec<&'a Arrow> {
    let is_wrong = |arrow: &&Arrow| {
        let (from, to) = (layer_of(&arrow.from), layer_of(&arrow.to));
        let layer = layers.iter().find(|(names, _)| has(names, from));
        layer.is_some_and(|(names, below)| !has(names, to) && !has(below, to))
    };
    arrows.iter().filter(is_wrong).collect()
}

/// The two folders with a common parent between which an arrow runs. `None` if both files are in
/// one folder, or if one file's folder contains the other's.
fn folders_of(arrow: &Arrow) -> Option<(&Path, &Path)> {
    let from = Path::new(&arrow.from).parent()?;
    let to = Path::new(&arrow.to).parent()?;
    let own_from = from.ancestors().take_while(|folder| !to.starts_with(folder)).last()?;
    let own_to = to.ancestors().take_while(|folder| !from.starts_with(folder)).last()?;
    Some((own_from, own_to))
}

/// The arrows that are part of a circle of folders.
fn circular(arrows: &[Arrow]) -> Vec<&Arrow> {
    let mut next: BTreeMap<&Path, BTreeSet<&Path>> = BTreeMap::new();
    for (from, to) in arrows.iter().filter_map(folders_of) {
        next.entry(from).or_default().insert(to);
    }
    let leads_back = |arrow: &&Arrow| {
        let Some((from, to)) = folders_of(arrow) else { return false };
        let mut seen = BTreeSet::new();
        let mut ahead = vec![to];
        while let Some(folder) = ahead.pop() {
            if seen.insert(folder) {
                ahead.extend(next.get(folder).into_iter().flatten());
            }
        }
        seen.contains(from)
    };
    arrows.iter().filter(leads_back).collect()
}

fn shown(arrows: &[&Arrow]) -> String {
    arrows.iter().map(|arrow| format!("\n  {arrow}")).collect()
}

#[test]
fn no_layer_uses_one_above_it() {
    let arrows = of_src("src/lib.rs");
    for name in LAYERS.iter().flat_map(|(names, _)| names.split_whitespace()) {
        let is_there = arrows.iter().any(|arrow| layer_of(&arrow.to) == name);
        assert!(is_there, "`LAYERS` has {name}, which is not there or not used");
    }
    let wrong = upward(&arrows, &LAYERS);
    assert!(wrong.is_empty(), "these run up, or past what `LAYERS` allows:{}", shown(&wrong));
}

#[test]
fn no_folders_use_each_other_in_a_circle() {
    let mut arrows = of_src("src/lib.rs");
    arrows.extend(of_src("src/bin/portalock/main.rs"));
    let circular = circular(&arrows);
    assert!(circular.is_empty(), "these folders use each other in a circle:{}", shown(&circular));
}

/// Asserts that the code in this file or folder of `src` has none of the words.
fn has_none(path: &Path, words: &[&str]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(path);
    if path.is_dir() {
        for entry in std::fs::read_dir(path).unwrap() {
            has_none(&entry.unwrap().path(), words);
        }
        return;
    }
    let text = std::fs::read_to_string(&path).unwrap();
    let code = text.split("#[cfg(test)]").next().unwrap().split("#[test]").next().unwrap();
    for word in words {
        assert!(!code.contains(word), "{} has {word}", path.display());
    }
}

const CLOCKS_AND_MUTEXES: [&str; 6] =
    ["::now(", ".elapsed()", "Mutex", "RwLock", "Once::", "thread::"];

#[test]
fn the_machines_have_no_clock_no_mutex_and_no_log() {
    has_none(Path::new("lock/state"), &[&CLOCKS_AND_MUTEXES[..], &["Atomic", "log::"]].concat());
    has_none(Path::new("lock/driver/composite/machine.rs"), &CLOCKS_AND_MUTEXES);
    has_none(Path::new("protocol"), &[&CLOCKS_AND_MUTEXES[..], &["log::"]].concat());
}

#[test]
fn the_codec_has_no_time_no_shared_state_and_no_log() {
    let more = ["Instant", "sync::atomic", "log::", "MasterTerm"];
    has_none(Path::new("redis/resp"), &[&CLOCKS_AND_MUTEXES[..], &more].concat());
}

#[test]
fn a_semaphore_has_no_clock_and_no_random_numbers_of_its_own() {
    has_none(
        Path::new("recipes/semaphore"),
        &[&CLOCKS_AND_MUTEXES[..], &["base::random"]].concat(),
    );
}

#[test]
fn a_session_has_no_clock_and_no_mutex() {
    let shared_state = [" lock(", "login.get(", "SentinelVotes", "ReservationTimes"];
    has_none(Path::new("connection/session"), &[&CLOCKS_AND_MUTEXES[..], &shared_state].concat());
}

/// A crate of these files.
fn of_text(files: &[(&str, &str)]) -> Vec<Arrow> {
    let read = |path: &str| {
        files.iter().find(|(name, _)| *name == path).map(|(_, text)| (*text).to_owned())
    };
    arrows("src/lib.rs", &read)
}

fn texts(arrows: &[&Arrow]) -> Vec<String> {
    arrows.iter().map(ToString::to_string).collect()
}

#[test]
fn an_arrow_is_found_in_whatever_form_it_is_written() {
    for body in [
        "use crate::high::Thing;",
        "use crate::{high::{Other, Thing}};",
        "use super::high as top; fn f() { top::run() }",
        "fn f() -> crate::high::Thing { todo!() }",
        "fn f() { println!(\"{}\", crate::high::NAME) }",
        "use crate::Thing;",
        "mod inner { use super::super::high::Thing; }",
    ] {
        let arrows = of_text(&[
            ("src/lib.rs", "mod high; mod low; pub use high::Thing;"),
            ("src/high.rs", "pub struct Thing;"),
            ("src/low.rs", body),
        ]);
        let wrong = upward(&arrows, &[("low", "")]);
        assert_eq!(wrong.len(), 1, "{body}: {:?}", texts(&wrong));
        assert!(wrong[0].to_string().starts_with("src/low.rs uses src/high.rs"), "{}", wrong[0]);
    }
}

#[test]
fn tests_and_other_crates_are_passed_over() {
    let arrows = of_text(&[
        ("src/lib.rs", "mod high; mod low;"),
        ("src/high.rs", "use crate::low::Part;"),
        (
            "src/low.rs",
            "use high::Other; pub(in crate::low) struct Part;
             #[cfg(test)] mod tests { use crate::high::Thing; }
             #[cfg(test)] use crate::high::Thing;",
        ),
    ]);
    let all: Vec<_> = arrows.iter().collect();
    assert_eq!(texts(&all), ["src/high.rs uses src/low.rs (crate::low::Part)"]);
}

#[test]
fn a_circle_is_found_over_several_folders_even_if_no_files_form_one() {
    let arrows = of_text(&[
        ("src/lib.rs", "mod a; mod b; mod d;"),
        ("src/a/mod.rs", "pub mod e; use crate::b::c::C;"),
        ("src/a/e.rs", "pub struct E;"),
        ("src/b/mod.rs", "pub mod c; pub use c::C;"),
        ("src/b/c/mod.rs", "use crate::d::D;"),
        ("src/d/mod.rs", "use crate::a::e::E;"),
    ]);
    let expected = [
        "src/a/mod.rs uses src/b/c/mod.rs (crate::b::c::C)",
        "src/b/c/mod.rs uses src/d/mod.rs (crate::d::D)",
        "src/d/mod.rs uses src/a/e.rs (crate::a::e::E)",
    ];
    assert_eq!(texts(&circular(&arrows)), expected);
}

#[test]
fn the_files_of_a_folder_and_of_its_subfolder_may_use_each_other() {
    let arrows = of_text(&[
        ("src/lib.rs", "mod a;"),
        ("src/a/mod.rs", "mod b; mod c; mod d;"),
        ("src/a/b.rs", "use super::c::C; use super::d::D;"),
        ("src/a/c.rs", "use super::b::B;"),
        ("src/a/d/mod.rs", "use super::b::B;"),
    ]);
    assert_eq!(arrows.len(), 4);
    assert_eq!(circular(&arrows).len(), 0);
}
