//! Compares the hand-over in `docs/internals/concepts.md` with the commands that a server runs.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;

use portalock::Lock;

use crate::support::{Server, wait_until};
use crate::{LONG, lone_lock, ms, wait};

const PAGE: &str = include_str!("../../docs/internals/concepts.md");

fn documented() -> Vec<&'static str> {
    let block = PAGE.split_once("```text\n").expect("no block").1;
    block.split_once("```").unwrap().0.lines().collect()
}

/// The commands that the server runs from now on, one a line.
pub fn monitor(server: &Server) -> BufReader<UnixStream> {
    let mut stream = UnixStream::connect(server.socket()).unwrap();
    stream.set_read_timeout(Some(ms(500))).unwrap();
    stream.write_all(b"MONITOR\r\n").unwrap();
    let mut lines = BufReader::new(stream);
    let mut said = String::new();
    lines.read_line(&mut said).unwrap();
    assert_eq!(said, "+OK\r\n");
    lines
}

/// Replaces the names of the line channel and of the channels of all readers and all writers by
/// words, and the same for the seats and for the script of a call.
pub fn named_channels(text: &str) -> String {
    if let Some((before, _)) = text.split_once("EVAL local counter = KEYS[1] local line, seats") {
        return format!("{before}EVAL (call)");
    }
    let words = ["line", "readers", "writers"];
    let text = text.replace(&format!("jobs-{:032x}", 1_u128 << 64), "jobs-seats");
    words.iter().enumerate().fold(text, |text, (at, word)| {
        text.replace(&format!("jobs-{:032x}", at + 1), &format!("jobs-{word}"))
    })
}

/// The part of a message that the page shows.
fn short(message: &str) -> &str {
    let words = ["\"message\":\"ping\"", "\"state\":\"held\"", "\"event\":\"left\""];
    let found = words.into_iter().find(|word| message.contains(word));
    found.map_or(message, |word| word.rsplit('"').nth(1).unwrap())
}

/// A line of the monitor as the page shows it. `None` if no member sent it, or if it asks for the role.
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

/// Ann holds and Bob waits. Ann releases, and Bob gets the lock and releases it.
pub fn hand_over(server: &Server, ann: &Lock, bob: &Lock) -> [(String, &'static str); 2] {
    ann.acquire(wait(5_000)).unwrap();
    let ids = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| bob.acquire(wait(20_000)));
        assert!(wait_until(LONG, || server.members("jobs") == 2));
        std::thread::sleep(ms(200));
        let ids =
            [(ann, "ann"), (bob, "bob")].map(|(lock, name)| (lock.holder_id().unwrap(), name));
        ann.release_wait(LONG).unwrap();
        waiting.join().unwrap().unwrap();
        ids
    });
    std::thread::sleep(ms(100));
    bob.release_wait(LONG).unwrap();
    ids
}

fn observed() -> Vec<String> {
    let server = Server::start();
    let lines = monitor(&server);
    let [ann, bob] = [(); 2].map(|()| lone_lock(&server.tcp_url(), "jobs"));
    let ids = hand_over(&server, &ann, &bob);
    let mut members = Vec::new();
    let said = lines.lines().map_while(Result::ok);
    let mut told: Vec<_> = said.filter_map(|said| line(&said, &mut members, &ids)).collect();
    told.dedup();
    told
}

/// On a busy machine a member may ask twice. So the test has five attempts.
#[test]
fn a_hand_over_matches_the_page() {
    let documented = documented();
    let mut told = Vec::new();
    for _ in 0..5 {
        told = observed();
        if told == documented {
            return;
        }
    }
    panic!("{told:#?}");
}
