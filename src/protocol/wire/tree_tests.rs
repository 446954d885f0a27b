//! The flat reader and writer agree with serde_json's trees, on which earlier releases rely.

use serde_json::Value;

use super::*;

/// Pieces that make a message odd: escapes, repeated keys, large numbers, nesting and invalid
/// UTF-8.
const PIECES: &[&[u8]] = &[
    br#""queue":2,"#,
    br#","queue":1.0"#,
    br#","st\u0061te":"waiting""#,
    br#","pid":18446744073709551615"#,
    br#","pid":18446744073709551616"#,
    br#","db":-0"#,
    br#","x":1e999"#,
    br#","x":["\ud800"]"#,
    br#","link":{"queue":null}"#,
    br"\ud83d\ude00",
    b"\xff",
    b"\xef\xbb\xbf",
    b"\0",
    b"\\",
    b"\"",
    b" ",
    b"-",
    b"}",
];

fn messages() -> Vec<Vec<u8>> {
    let id = HolderId(7);
    let wants = Mode::Shared;
    let shared_id = Some(SharedConnectionId(8));
    let ticket = Some(Ticket(9));
    let sender = PongSender { id, wants, shared_id, ticket };
    let info = HolderInfo {
        host: Some("h\u{f6}st".into()),
        pid: Some(1),
        label: Some("\"a\"\\\n\u{1}".into()),
        since_ms: Some(u64::MAX),
        db: Some(-1),
    };
    let held = PongState { state: State::Held, holds: Some(wants), elected: Some(true) };
    let asker = Asker::Member { id, wants, shared_id, ticket };
    let ping = Ping { is_brief: true, ..Ping::new(ReplyTo::Token(5), asker, Audience::Writers) };
    vec![
        write_ping(&Names::new("a \"b\"").unwrap(), &ping),
        write_pong_withheld(sender, held, &info),
        write_pong_in_line(sender, &info),
        write_come(Come { after: id, passed: Some(Passed { head: Ticket(1), until: Ticket(2) }) }),
        write_wait(id),
    ]
}

/// Returns whether the payload is an object.
fn assert_read_alike(payload: &[u8]) -> bool {
    let shown = String::from_utf8_lossy(payload);
    let Ok(Value::Object(tree)) = serde_json::from_slice(payload) else {
        assert!(object(payload).is_none(), "{shown}");
        return false;
    };
    let flat = object(payload).expect(&shown);
    for (key, wanted) in &tree {
        let read = flat.get(key).expect(&shown);
        assert_eq!(read.as_str(), wanted.as_str(), "{shown}");
        assert_eq!(read.as_u64(), wanted.as_u64(), "{shown}");
        assert_eq!(read.as_i64(), wanted.as_i64(), "{shown}");
        assert_eq!(read.as_bool(), wanted.as_bool(), "{shown}");
    }
    let Json::Object(fields) = flat else { panic!("{shown}") };
    assert!(fields.iter().all(|(key, _)| tree.contains_key(key.as_str().unwrap())), "{shown}");
    true
}

#[test]
fn messages_have_the_bytes_of_a_sorted_tree() {
    for message in messages() {
        let mut tree: Value = serde_json::from_slice(&message).unwrap();
        tree.sort_all_objects();
        assert_eq!(tree.to_string(), String::from_utf8(message).unwrap());
    }
}

#[test]
fn odd_and_damaged_messages_are_read_as_a_tree_has_them() {
    let mut state = 1_u64;
    let mut below = |limit: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % limit
    };
    let rounds = if cfg!(miri) { 100 } else { 20_000 };
    let mut objects = 0;
    for mut message in messages().into_iter().cycle().take(rounds) {
        for _ in 0..=below(2) {
            let at = [1, message.len() - 1, below(message.len())][below(3)];
            let end = message.len().min(at + below(4) / 3);
            message.splice(at..end, PIECES[below(PIECES.len())].iter().copied());
        }
        objects += usize::from(assert_read_alike(&message));
    }
    assert!((rounds / 20..rounds / 2).contains(&objects), "{objects}");
    for depth in [126, 127, 10_000] {
        let nested = format!(r#"{{"a":{}{}}}"#, "[".repeat(depth), "]".repeat(depth));
        assert_eq!(assert_read_alike(nested.as_bytes()), depth == 126);
    }
}
