//! Captures the hand-over of `docs/internals/hand-over.md` again: the traffic between two members
//! and a real server, and the order in which the server runs the commands.

use crate::pages::hand_over::{Recording, named_channels, record};
use crate::support::proxy::Direction;

const PAGE: &str = include_str!("../../../docs/internals/hand-over.md");

// --- RESP -----------------------------------------------------------------------------------------

/// The first RESP value in `bytes` as readable text, and the rest. `None` if the value is
/// incomplete.
fn value(bytes: &[u8]) -> Option<(String, &[u8])> {
    let end = bytes.windows(2).position(|two| two == b"\r\n")?;
    let (head, rest) = (std::str::from_utf8(&bytes[1..end]).unwrap(), &bytes[end + 2..]);
    match bytes[0] {
        b'+' => Some((head.to_owned(), rest)),
        b'-' => Some((format!("error {head}"), rest)),
        b':' => Some((head.to_owned(), rest)),
        b'_' => Some(("nothing".to_owned(), rest)),
        b'$' | b'=' => {
            let length: usize = head.parse().unwrap();
            let text = String::from_utf8(rest.get(..length)?.to_vec()).unwrap();
            Some((text, rest.get(length + 2..)?))
        }
        b'*' => values(head.parse().unwrap(), rest),
        b'%' => values(2 * head.parse::<usize>().unwrap(), rest),
        b'>' => {
            values(head.parse().unwrap(), rest).map(|(text, rest)| (format!("push {text}"), rest))
        }
        other => panic!("{:?}", char::from(other)),
    }
}

fn values(count: usize, mut rest: &[u8]) -> Option<(String, &[u8])> {
    let mut parts = Vec::new();
    for _ in 0..count {
        let (part, behind) = value(rest)?;
        parts.push(part);
        rest = behind;
    }
    Some((parts.join(" "), rest))
}

/// `> ` marks what a member sends, `< ` what it receives.
fn frames(pieces: &[(Direction, Vec<u8>)]) -> Vec<String> {
    let mut open = [Vec::new(), Vec::new()];
    let mut found = Vec::new();
    for (way, bytes) in pieces {
        let (buffer, sign) = match way {
            Direction::ToServer => (&mut open[0], '>'),
            Direction::ToClient => (&mut open[1], '<'),
        };
        buffer.extend(bytes);
        while let Some((text, rest)) = value(buffer) {
            *buffer = rest.to_vec();
            found.push(format!("{sign} {}", text.trim_end()));
        }
    }
    found
}

// --- Differences between two runs -----------------------------------------------------------------

/// Leaves out the login, and the questions for the role.
fn essential(lines: Vec<String>) -> Vec<String> {
    let mut kept: Vec<String> = Vec::new();
    let mut skipped = [0, 0];
    for line in lines {
        let way = usize::from(line.starts_with('<'));
        // HELLO, INFO, and twice CLIENT SETINFO.
        if skipped[way] < 4 {
            skipped[way] += 1;
            continue;
        }
        if line == "> HELLO 3" || line.contains(" role master ") || line.contains("__sentinel__") {
            continue;
        }
        kept.push(line);
    }
    kept
}

/// Replaces the value of a key in a message by a word.
fn mask(line: &str, key: &str, word: &str) -> String {
    let start = format!("\"{key}\":");
    let Some((before, rest)) = line.split_once(&start) else {
        return line.to_owned();
    };
    let end = rest.find([',', '}']).unwrap();
    format!("{before}{start}{word}{}", &rest[end..])
}

fn with_names(line: &str, ids: &[(String, &str)]) -> String {
    let mut line = named_channels(line);
    if let Some((before, _)) = line.split_once("{\"portalock\":") {
        line = format!("{before}(echo test)");
    }
    for (id, name) in ids {
        line = line.replace(id, name);
    }
    for (key, word) in [("since_ms", "TIME"), ("pid", "PID"), ("host", "HOST"), ("client", "ID")] {
        line = mask(&line, key, word);
    }
    line
}

// --- The capture --------------------------------------------------------------------------------------

/// The commands, each with its member. The first client name that a connection sets tells that.
fn executed(monitored: &[String], ids: &[(String, &'static str)]) -> Vec<String> {
    let mut members: Vec<(String, &str)> = Vec::new();
    let mut told: Vec<String> = Vec::new();
    for line in monitored.iter().filter(|line| !line.contains("\"HELLO\"")) {
        let Some((address, words)) =
            line.split_once(" [0 ").and_then(|(_, rest)| rest.split_once("] "))
        else {
            continue;
        };
        let words = words.replace("\" \"", " ").replace("\\\"", "\"");
        let words = words.trim_start_matches('"').trim_end_matches('"').trim_end();
        for (id, name) in
            ids.iter().filter(|(id, _)| words == format!("CLIENT SETNAME jobs-lock-{id}"))
        {
            assert!(!id.is_empty());
            members.push((address.to_owned(), name));
        }
        if let Some((_, speaker)) = members.iter().find(|(known, _)| known == address) {
            told.push(with_names(&format!("{speaker} > {words}"), ids));
        }
    }
    told
}

/// The lines of the page's listings.
fn documented() -> Vec<&'static str> {
    let blocks = PAGE.split("```text\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    blocks.flat_map(str::lines).collect()
}

fn of<'a>(member: &str, lines: &[&'a str]) -> Vec<&'a str> {
    let start = format!("{member} ");
    lines.iter().filter_map(|line| line.strip_prefix(start.as_str())).collect()
}

/// Since Redis 7.2 a client gets the reply to its `PUBLISH` before its own message. Older servers
/// send the message first.
fn reply_first(lines: &[impl AsRef<str>]) -> Vec<&str> {
    let mut lines: Vec<_> = lines.iter().map(AsRef::as_ref).collect();
    let is_number = |line: &str| line.strip_prefix("< ").is_some_and(|n| n.parse::<u32>().is_ok());
    for at in 1..lines.len() {
        if is_number(lines[at]) && lines[at - 1].starts_with("< push message") {
            lines.swap(at - 1, at);
        }
    }
    lines
}

#[test]
fn a_hand_over_on_the_wire_matches_the_page() {
    needs!(Subcommands, Resp3);
    let (page, Recording { ann, bob, executed: monitored, ids }) = (documented(), record());
    for (member, pieces) in [("ann", ann), ("bob", bob)] {
        let lines = essential(frames(&pieces));
        let seen: Vec<_> = lines.iter().map(|line| with_names(line, &ids)).collect();
        assert_eq!(reply_first(&seen), reply_first(&of(member, &page)), "{member}");
    }
    let commands: Vec<_> = page.iter().filter(|line| line.contains(" > ")).copied().collect();
    assert_eq!(executed(&monitored, &ids), commands);
}
