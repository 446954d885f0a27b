//! portalock sends only pings on the lock channel. Any other message kills the reader thread of
//! portalocker 3.2.0.

use std::thread::JoinHandle;
use std::time::Instant;

use portalock::{Client, Mode, Wait};

use crate::peers::Version::V3_2_0;
use crate::support::Server;
use crate::support::locks::{client, lock};
use crate::{LONG, ms};

const NAME: &str = "old";

/// 3,600 rounds: one for each second of an hour. Each acquires, gives up, cancels or asks who
/// holds.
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

    let heard = listener.heard(&server);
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
                    // Part of the load: the cancel may meet any step of the acquire, or miss it.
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

/// Records all messages on the lock channel with a pattern subscription, which does not count as a
/// member.
struct Listener {
    thread: JoinHandle<Vec<String>>,
}

impl Listener {
    /// A message on this channel ends the recording. The server delivers it after all earlier
    /// messages.
    const END: &str = "end-of-recording";

    fn to(server: &Server) -> Self {
        let (sender, subscribed) = std::sync::mpsc::channel();
        let mut connection = server.connection();
        let thread = std::thread::spawn(move || {
            let mut pubsub = connection.as_pubsub();
            pubsub.set_read_timeout(Some(LONG)).unwrap();
            pubsub.psubscribe("ol[d]").unwrap();
            pubsub.psubscribe(Self::END).unwrap();
            sender.send(()).unwrap();
            let mut heard = Vec::new();
            loop {
                let message = pubsub.get_message().unwrap();
                if message.get_channel_name() == Self::END {
                    return heard;
                }
                heard.push(message.get_payload().unwrap_or_default());
            }
        });
        subscribed.recv_timeout(LONG).expect("the listener does not subscribe");
        Self { thread }
    }

    fn heard(self, server: &Server) -> Vec<String> {
        server.run::<()>(&["PUBLISH", Self::END, ""]);
        self.thread.join().unwrap()
    }
}
