//! portalock sends only pings on the lock channel. Any other message kills the reader thread of portalocker 3.2.0.

use std::time::{Duration, Instant};

use portalock::{Client, Mode, Wait};

use crate::peers::Version::V3_2_0;
use crate::support::Server;
use crate::support::locks::{client, lock};
use crate::{LONG, ms};

const NAME: &str = "old";

/// 3,600 rounds: one for each second of an hour. Each acquires, gives up, cancels or asks who holds.
#[test]
fn a_holder_of_3_2_0_survives_an_hour_of_portalock_traffic() {
    let server = Server::start();
    let mut theirs = V3_2_0.spawn(&server, NAME);
    theirs.expect("x", "got x");
    let listener = Listener::to(&server);

    let begun = Instant::now();
    std::thread::scope(|scope| {
        for number in 0..6 {
            let client = client(&server.tcp_url());
            scope.spawn(move || fail_to_acquire(&client, number, 600));
        }
    });
    println!("3600 rounds in {:?}", begun.elapsed());

    let heard = listener.heard();
    assert!(heard.len() > 1_000, "only {} messages", heard.len());
    for payload in &heard {
        let value: serde_json::Value = serde_json::from_str(payload).expect(payload);
        assert_eq!(value["message"], "ping", "{payload}");
        let channel = value["response_channel"].as_str().unwrap_or_default();
        assert!(channel.starts_with("old-"), "{payload}");
    }
    // Its reader thread is alive: it still answers, and still keeps others out.
    assert!(theirs.is_silent(ms(100)));
    let client = client(&server.tcp_url());
    let found = client.holders(NAME, LONG).unwrap();
    assert_eq!(found.len(), 1);
    assert!(found[0].legacy && found[0].foreign && found[0].mode == Some(Mode::Exclusive));
    theirs.expect("r", "released");
}

fn fail_to_acquire(client: &Client, number: usize, rounds: usize) {
    let lock = lock(client, NAME);
    for round in 0..rounds {
        let outcome = match (round + number) % 5 {
            0 => lock.acquire_mode(Mode::Shared, Wait::Once),
            1 => lock.acquire(Wait::For(ms(30))),
            2 => client.holders(NAME, LONG).map(drop).and(lock.try_acquire()),
            3 => std::thread::scope(|scope| {
                scope.spawn(|| {
                    std::thread::sleep(ms(5));
                    lock.cancel();
                });
                lock.acquire(Wait::For(ms(20)))
            }),
            _ => lock.try_acquire(),
        };
        assert!(
            outcome.is_err(),
            "round {round} got the lock, after {} reaps by this client",
            client.stats().unwrap().reaps
        );
    }
}

/// Records all messages on the lock channel with a pattern subscription, which does not count as a member.
struct Listener {
    messages: std::sync::mpsc::Receiver<String>,
}

impl Listener {
    fn to(server: &Server) -> Self {
        let (sender, messages) = std::sync::mpsc::channel();
        let mut connection = server.connection();
        std::thread::spawn(move || {
            let mut pubsub = connection.as_pubsub();
            pubsub.psubscribe("ol[d]").unwrap();
            while let Ok(message) = pubsub.get_message() {
                if sender.send(message.get_payload().unwrap_or_default()).is_err() {
                    break;
                }
            }
        });
        std::thread::sleep(Duration::from_millis(100));
        Self { messages }
    }

    fn heard(&self) -> Vec<String> {
        std::thread::sleep(Duration::from_millis(200));
        self.messages.try_iter().collect()
    }
}
