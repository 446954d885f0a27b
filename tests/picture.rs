//! Proves that the picture of the protocol is true: `docs/pictures/acquire.dot` shows the states,
//! changes and messages that src/protocol has. The checked-in SVG file was drawn from it. Needs no
//! server.

#[path = "support/dice.rs"]
mod dice;
#[path = "picture/walk.rs"]
mod walk;

use std::collections::{BTreeMap, BTreeSet};

const SOURCE: &str = include_str!("../docs/pictures/acquire.dot");
const DRAWN: &str = include_str!("../docs/pictures/acquire.svg");
const STATES: &str = include_str!("../src/protocol/contender/io.rs");
const WIRE: &str = include_str!("../src/protocol/wire.rs");

type Set = BTreeSet<String>;

/// All nodes and edges of the source: the name, or `A -> B`, and the text between the brackets.
fn statements() -> Vec<(&'static str, &'static str)> {
    let lines = SOURCE.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    let all = lines.filter_map(|line| line.split_once(" ["));
    all.filter(|(name, _)| !["graph", "node", "edge"].contains(name)).collect()
}

/// The value of an attribute.
fn attribute<'a>(attributes: &'a str, name: &str) -> Option<&'a str> {
    let start = format!("{name}=\"");
    let at = attributes.find(&start).filter(|at| *at == 0 || attributes[..*at].ends_with(", "))?;
    let rest = &attributes[at + start.len()..];
    let mut before = ' ';
    let is_end = |c: char| std::mem::replace(&mut before, c) != '\\' && c == '"';
    Some(&rest[..rest.find(is_end)?])
}

fn words(text: &str) -> Set {
    text.split_whitespace().map(str::to_owned).collect()
}

/// The states with their labels.
fn nodes() -> BTreeMap<&'static str, &'static str> {
    let all = statements().into_iter().filter(|(name, _)| !name.contains("->"));
    let states = all.filter(|(name, _)| *name != "messages");
    states.map(|(name, attributes)| (name, attribute(attributes, "label").unwrap())).collect()
}

/// Each edge: from, to, the inputs, and the outputs.
fn edges() -> Vec<(&'static str, &'static str, Set, Set)> {
    let all =
        statements().into_iter().filter_map(|(name, rest)| Some((name.split_once(" -> ")?, rest)));
    let seen = all.filter(|((_, to), _)| *to != "messages");
    seen.map(|((from, to), rest)| {
        let of = |name| {
            words(attribute(rest, name).unwrap_or_else(|| panic!("{from} -> {to}: no {name}")))
        };
        (from, to, of("on"), of("does"))
    })
    .collect()
}

fn variants() -> Set {
    let body = STATES.split_once("pub enum Phase {").unwrap().1.split_once("\n}").unwrap().0;
    let lines = body.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    lines.filter_map(|line| line.strip_suffix(',')).map(str::to_owned).collect()
}

#[test]
fn the_picture_has_the_states_of_the_code() {
    let drawn: Set = nodes().keys().map(|name| (*name).to_owned()).collect();
    assert_eq!(drawn, variants());
    assert!(nodes().iter().all(|(name, label)| label.split("\\n").next() == Some(name)));
}

/// The walks take some seconds, so they are made once for these three checks.
#[test]
fn the_picture_has_the_changes_outputs_and_answers_of_the_code() {
    let walked = walk::walked();
    compare_answers(&walked.answers);
    compare_changes(&walked.steps);
    compare_outputs(&walked.steps);
}

fn compare_changes(steps: &BTreeMap<walk::Step, Set>) {
    let drawn = edges().into_iter().flat_map(|(from, to, on, _)| {
        on.into_iter().map(move |on| (from.to_owned(), on, to.to_owned()))
    });
    let drawn: Vec<_> = drawn.collect();
    let walked: BTreeSet<_> = steps.keys().cloned().collect();
    let once: BTreeSet<_> = drawn.iter().cloned().collect();
    let [gone, missing] = [&once - &walked, &walked - &once];
    assert!(
        gone.is_empty() && missing.is_empty(),
        "not in the code: {gone:?}, not drawn: {missing:?}"
    );
    assert_eq!(drawn.len(), walked.len(), "a change is drawn twice");
}

fn compare_outputs(steps: &BTreeMap<walk::Step, Set>) {
    for (from, to, on, does) in edges() {
        let done =
            on.into_iter().flat_map(|on| steps[&(from.to_owned(), on, to.to_owned())].clone());
        assert_eq!(done.collect::<Set>(), does, "{from} -> {to}");
    }
}

fn compare_answers(walked: &BTreeMap<String, Set>) {
    for (name, label) in nodes() {
        let said =
            label.split_once("answers pings: \\\"").map(|(_, rest)| rest.trim_end_matches("\\\""));
        let answers = walked.get(name).cloned().unwrap_or_default();
        assert_eq!(said.map(str::to_owned).into_iter().collect::<Set>(), answers, "{name}");
    }
}

#[test]
fn the_picture_has_all_messages_of_the_code() {
    let written: Set = WIRE
        .lines()
        .filter_map(|line| line.strip_prefix("pub fn write_")?.split('(').next())
        .map(str::to_owned)
        .collect();
    let (_, attributes) = statements().into_iter().find(|(name, _)| *name == "messages").unwrap();
    assert_eq!(words(attribute(attributes, "messages").unwrap()), written);
    let rows =
        SOURCE.lines().filter_map(|line| line.trim().strip_prefix("<tr><td align=\"left\">"));
    let shown = rows.map(|row| row.split('<').next().unwrap()).filter(|word| !word.is_empty());
    assert_eq!(shown.map(str::to_owned).collect::<Set>(), written);
}

#[test]
fn the_svg_file_is_up_to_date() {
    let inside = DRAWN.split_once("<metadata><![CDATA[\n").unwrap().1;
    let (source, rest) = inside.split_once("]]></metadata>").unwrap();
    assert_eq!(source, SOURCE, "docs/pictures/acquire.svg is out of date: run ./dev pictures");
    for (from, to, ..) in edges() {
        let title = format!("<title>{from}&#45;&gt;{to}</title>");
        assert!(rest.contains(&title), "{title}");
    }
}
