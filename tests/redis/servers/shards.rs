//! Locks behind a proxy that hides shards, with `sharding_proxy=yes`.

use std::collections::BTreeSet;

use portalock::protocol::{Names, Ticket};
use portalock::{LockOptions, Mode, Severity, Status, TimeLimit, Wait};

use crate::support::locks::problems;
use crate::support::recipes::{check_mixed_requests, options, semaphore, set};
use crate::support::shards::{Front, Shards};
use crate::support::{Server, reconnect, wait_until};
use crate::{LONG, client, come_in_order, failure, lock, lone_locks, ms, sharing_client, status};

/// The tag `a` is at the second shard, and a script without keys goes to the first.
fn behind_both_fronts(check: impl Fn(&str)) {
    for front in [Front::Standalone, Front::Cluster] {
        let shards = Shards::start(front);
        check(&format!("{}?sharding_proxy=yes", shards.url));
        assert_eq!(*shards.state.strays.lock().unwrap(), BTreeSet::new(), "{front:?}");
    }
}

#[test]
fn readers_of_several_slots_wait_for_their_writers_on_a_shared_connection() {
    needs!(ShardedPubsub, Resp3);
    behind_both_fronts(|url| {
        let [writers, readers] = [client(url), sharing_client(url)]
            .map(|client| ["{a}", "{b}", "{c}", "{d}"].map(|name| lock(&client, name)));
        for (writer, reader) in writers.iter().zip(&readers) {
            writer.try_acquire().unwrap();
            assert_eq!(status(reader.try_acquire_shared()), Status::Locked);
            reader
                .start_acquire(Some(Mode::Shared), Wait::Forever, Some(Box::new(|_| ())))
                .unwrap();
        }
        assert!(!wait_until(ms(500), || readers.iter().any(|reader| reader.is_held())));
        drop(writers);
        assert!(wait_until(LONG, || readers.iter().all(|reader| reader.is_held())));
    });
}

#[test]
fn a_long_line_of_writers_is_served_in_order() {
    needs!(ShardedPubsub, Resp3);
    behind_both_fronts(|url| come_in_order(url, &lone_locks(url, "{a}line", 9)));
}

#[test]
fn a_long_line_with_a_split_pipeline_is_served_in_order() {
    needs!(ShardedPubsub, Resp3);
    let shards = Shards::start(Front::Standalone);
    let url = format!("{}?sharding_proxy=yes", shards.url);
    // The first ticket finds a free seat at once.
    let ticket = Names::in_one_slot("{a}line").unwrap().ticket_channel(Ticket(2)).to_string();
    *shards.state.hiccup_after.lock().unwrap() = Some(ticket);
    come_in_order(&url, &lone_locks(&url, "{a}line", 9));
    assert_eq!(*shards.state.hiccup_after.lock().unwrap(), None);
}

#[test]
fn semaphores_sets_and_periods_work_and_are_listed() {
    needs!(ShardedPubsub, Resp3);
    behind_both_fronts(|url| {
        check_mixed_requests(&format!("{url}&prefix={{a}}"), &options("mixed"));
        let mut nightly = LockOptions::new();
        nightly.hold_at_least(LONG * 10).unwrap().linger(false);
        let [holders, rivals] = [client(url), client(url)].map(|client| {
            let period = client.lock("{a}x-period", nightly.clone()).unwrap();
            [period, semaphore(&client, "{a}x-gpu", 1), set(&client, &["{a}x-set", "{b}x-set"])]
        });
        for holder in &holders {
            holder.try_acquire().unwrap();
        }
        holders[0].release_wait(LONG).unwrap();
        let listed = client(url).list("*x-*", LONG).unwrap();
        for name in ["{a}x-period", "{a}x-gpu", "{a}x-set", "{b}x-set"] {
            assert!(listed.iter().any(|lock| lock.name == name), "{name}");
            assert_eq!(
                client(url).view(name, None, LONG).unwrap().known.members.len(),
                1,
                "{name}"
            );
        }
        for rival in &rivals {
            assert_eq!(status(rival.try_acquire()), Status::Locked);
        }
    });
}

#[test]
fn a_reservation_declares_keys_of_one_slot() {
    needs!(Resp3);
    let shards = Shards::start(Front::Standalone);
    let client = client(&format!("{}?sharding_proxy=yes&prefix={{a}}", shards.url));
    let [holder, rival] = [(); 2].map(|()| client.lock("jobs", reconnect::options()).unwrap());
    holder.acquire(Wait::For(LONG)).unwrap();
    assert_eq!(status(rival.try_acquire_shared()), Status::Locked);
    assert!(shards.servers[1].run::<bool>(&["EXISTS", "{a}jobs-lock-hold"]));
    assert_eq!(*shards.state.strays.lock().unwrap(), BTreeSet::new());
}

#[test]
fn a_plain_url_demands_a_hash_tag() {
    let client = client(&format!("{}?sharding_proxy=yes", Server::start().tcp_url()));
    let error = failure(client.lock("jobs", LockOptions::new()));
    assert_eq!(error.status(), Status::Invalid);
    assert!(error.message().contains("prefix={locks}"), "{error}");
}

#[test]
fn the_doctor_objects_until_the_url_has_the_parameter() {
    needs!(Resp3);
    let shards = Shards::start(Front::Standalone);
    for (switch, is_missing) in [("no", true), ("yes", false)] {
        let url = format!("{}?prefix={{b}}&sharding_proxy={switch}", shards.url);
        let warns = problems(&url, None).iter().any(|finding| finding.subject == "shards");
        assert_eq!(warns, is_missing);
        // The reader's script goes to the wrong shard.
        let trial = client(&url.replace("{b}", "{a}")).try_a_lock(None, &TimeLimit::in_all(LONG));
        assert_eq!(trial.severity > Severity::Fine, is_missing, "{trial:?}");
    }
}
