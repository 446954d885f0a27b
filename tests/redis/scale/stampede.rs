//! Many readers wait for a writer that stalls.

use std::collections::HashSet;
use std::thread::sleep;
use std::time::Instant;

use portalock::{LockOptions, Mode, Wait};

use crate::pages::hand_over::monitor;
use crate::support::features::{Feature, has};
use crate::support::proxy::Proxy;
use crate::support::{Server, wait_until};
use crate::{LONG, client, lock, ms};

/// Returns the sender of a ping that all members have to answer, from a line of `MONITOR`.
fn asker_of_all(line: &str) -> Option<String> {
    let (_, payload) = line.split_once(r#"] "PUBLISH" "cache" "#)?;
    // Valkey 8.1 does not escape the quotes.
    let payload = payload.trim_matches('"').replace('\\', "");
    let ping: serde_json::Value = serde_json::from_str(&payload).ok()?;
    let asks_all = ping["message"] == "ping" && ping["answer"].is_null();
    asks_all.then(|| ping["holder_id"].as_str().unwrap().to_owned())
}

#[test]
fn readers_behind_a_stalled_writer_do_not_all_ask_each_other() {
    const READERS: u64 = 100;
    let has_true_counts = has(Feature::TrueCounts);
    let server = Server::with(&[]);
    let proxy = Proxy::before(server.port());
    let options = LockOptions::new().session_timeout(LONG).unwrap().clone();
    let writer = client(&proxy.url()).lock("cache", options).unwrap();
    writer.acquire(Wait::For(LONG)).unwrap();
    let crowd = crate::support::locks::roomy_client(&server.url());
    crowd.event_descriptor().unwrap();
    let readers: Vec<_> = (0..READERS).map(|_| lock(&crowd, "cache")).collect();
    let commands = monitor(&server);
    proxy.hold();
    let begun = Instant::now();
    for reader in &readers {
        reader.begin_acquire(Some(Mode::Shared), Wait::Forever).unwrap();
    }
    assert!(wait_until(LONG, || server.members("cache") == READERS + 1));
    sleep(ms(2_000));
    // A reader with a wrong count has to ask all others. How many get one depends on the timing.
    if has_true_counts {
        let each = server.command_counts()["publish"] / READERS;
        assert!(each <= 40 * begun.elapsed().as_secs(), "{each} messages for each reader");
    }
    // In a stampede, a slow process may not even send that many messages.
    server.run::<String>(&["ECHO", "the end"]);
    let commands = commands.take_while(|line| !line.contains("the end"));
    let askers = commands.filter_map(|line| asker_of_all(&line)).collect::<HashSet<_>>().len();
    assert!((1..=READERS / 2).contains(&(askers as u64)), "{askers} readers asked all others");
    assert!(readers.iter().all(|reader| !reader.is_held()));
    proxy.resume();
    writer.release_wait(LONG).unwrap();
    assert!(wait_until(LONG, || readers.iter().all(|reader| reader.is_held())));
}
