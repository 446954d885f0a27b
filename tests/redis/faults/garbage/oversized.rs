//! Messages above the size limit.

use portalock::{Mode, Status, Wait};

use crate::support::worker::Worker;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lone_lock, status};

const LIMIT: usize = 64 * 1024;

/// The most memory that a process has used, in bytes.
fn peak_memory(pid: i32) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() * 1024
}

#[test]
fn a_huge_message_costs_a_few_times_its_size() {
    let server = Server::start();
    let mut holder = Worker::spawn(&server.url(), "big");
    holder.expect("x 20000", "got x");
    let before = peak_memory(holder.pid());
    let message = format!("[{}1]", r#"{"a":1},"#.repeat(900_000));
    for channel in server.run::<Vec<String>>(&["PUBSUB", "CHANNELS"]) {
        assert_eq!(server.run::<u64>(&["PUBLISH", &channel, &message]), 1);
        // The holder answers after it has read the message.
        assert_eq!(client(&server.url()).holders("big", LONG).unwrap().len(), 1);
    }
    let used = peak_memory(holder.pid()).saturating_sub(before);
    assert!(used < 6 * message.len(), "{used} bytes");
    holder.expect("r", "released");
}

/// Starts a foreign reader whose pongs have this size. It ends with the server.
fn start_reader(server: &Server, name: &'static str, size: usize) {
    let (mut pings, mut pongs) = (server.connection(), server.connection());
    let mut pong = br#"{"holder_id":"reader","mode":"shared","protocol":1}"#.to_vec();
    pong.resize(size, b' ');
    std::thread::spawn(move || -> redis::RedisResult<()> {
        let mut pings = pings.as_pubsub();
        pings.subscribe(name)?;
        loop {
            let ping = pings.get_message()?;
            let ping: serde_json::Value = serde_json::from_slice(ping.get_payload_bytes()).unwrap();
            redis::cmd("PUBLISH")
                .arg(ping["response_channel"].as_str())
                .arg(&pong)
                .exec(&mut pongs)?;
        }
    });
    assert!(wait_until(LONG, || server.members(name) == 1));
}

#[test]
fn readers_never_hold_beside_a_member_with_an_oversized_pong() {
    let server = Server::start();
    start_reader(&server, "fits", LIMIT);
    lone_lock(&server.url(), "fits").acquire_mode(Mode::Shared, Wait::For(LONG)).unwrap();

    start_reader(&server, "big", LIMIT + 1);
    let [member] = client(&server.url()).holders("big", LONG).unwrap().try_into().unwrap();
    assert_eq!(member.mode, Some(Mode::Exclusive));
    assert_eq!(status(lone_lock(&server.url(), "big").try_acquire_shared()), Status::Locked);
}
