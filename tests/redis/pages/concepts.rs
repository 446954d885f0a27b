//! Compares the hand-over in `docs/internals/concepts.md` with the commands that a server runs.

use crate::pages::hand_over::{Recording, named_channels, record};

const PAGE: &str = include_str!("../../../docs/internals/concepts.md");

fn documented() -> Vec<&'static str> {
    let block = PAGE.split_once("```text\n").expect("no block").1;
    block.split_once("```").unwrap().0.lines().collect()
}

/// The part of a message that the page shows.
fn short(message: &str) -> &str {
    if message.starts_with("{\"portalock\":") {
        return "echo test";
    }
    let words = ["\"message\":\"ping\"", "\"state\":\"held\"", "\"event\":\"left\""];
    let found = words.into_iter().find(|word| message.contains(word));
    found.map_or(message, |word| word.rsplit('"').nth(1).unwrap())
}

/// A line of the monitor as the page shows it. `None` if no member sent it, or if it asks for the
/// role.
fn line(
    said: &str,
    members: &mut Vec<(String, &'static str)>,
    ids: &[(String, &'static str)],
) -> Option<String> {
    let (address, command) = said.split_once(" [0 ")?.1.split_once("] ")?;
    let words: Vec<_> =
        command.trim().strip_prefix('"')?.strip_suffix('"')?.split("\" \"").collect();
    let mut text = words.join(" ").replace("\\\"", "\"");
    if let ["PUBLISH", channel, message] = words[..] {
        text = format!("PUBLISH {channel} ({})", short(&message.replace("\\\"", "\"")));
    }
    for (id, name) in ids {
        if text == format!("CLIENT SETNAME jobs-lock-{id}") {
            members.push((address.to_owned(), name));
        }
        text = text.replace(id, name);
    }
    let speaker = members.iter().find(|(known, _)| known == address)?.1;
    (words[0] != "HELLO").then(|| format!("{speaker}: {}", named_channels(text.trim_end())))
}

#[test]
fn a_hand_over_matches_the_page() {
    needs!(Subcommands, Resp3);
    let Recording { executed, ids, .. } = record();
    let mut members = Vec::new();
    let told: Vec<_> = executed.iter().filter_map(|said| line(said, &mut members, &ids)).collect();
    assert_eq!(told, documented());
}
