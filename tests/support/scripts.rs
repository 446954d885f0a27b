//! Checks of scripts that travel by their hashes, for any topology.

use portalock::{Client, ClientOptions, LockOptions, Wait};

use super::Server;
use super::process::LONG;

/// A field of `INFO commandstats`.
pub fn statistic(server: &Server, command: &str, field: &str) -> u64 {
    let stats: String = server.run(&["INFO", "commandstats"]);
    let line = stats.lines().find_map(|line| line.strip_prefix(&format!("cmdstat_{command}:")));
    let value = line
        .and_then(|line| line.split(',').find_map(|pair| pair.strip_prefix(&format!("{field}="))));
    value.map_or(0, |value| value.parse().unwrap())
}

/// Lets a crowd share a lock or a semaphore, while `master` forgets the scripts and then forbids
/// their hashes.
pub fn crowds_outlast_refused_hashes(url: &str, master: &Server, name: &str) {
    for (is_shared, permits) in [(false, 1), (true, 1), (true, 2)] {
        let locks = Vec::from_iter((0..10).map(|_| {
            let mut options = ClientOptions::new();
            options.shared_connection(is_shared);
            let client = Client::new(url, options).unwrap();
            match permits {
                1 => client.lock(name, LockOptions::new()).unwrap(),
                _ => client.semaphore(name, permits, LockOptions::new()).unwrap(),
            }
        }));
        let take_turns_until = |is_done: &(dyn Fn() -> bool + Sync)| {
            master.run::<()>(&["CONFIG", "RESETSTAT"]);
            let end = std::time::Instant::now() + LONG;
            let work = |lock: &portalock::Lock| loop {
                lock.acquire(Wait::For(LONG)).unwrap();
                let is_done = is_done();
                lock.release_wait(LONG).unwrap();
                if is_done {
                    break;
                }
                assert!(
                    std::time::Instant::now() < end,
                    "{is_shared}, {permits}: {:?}",
                    master.command_counts()
                );
            };
            std::thread::scope(|scope| {
                for lock in &locks {
                    scope.spawn(|| work(lock));
                }
            });
        };
        let hashes = |field| statistic(master, "evalsha", field);
        let hashes_work = || hashes("calls") > hashes("failed_calls") + 60;
        take_turns_until(&hashes_work);
        take_turns_until(&|| {
            master.run::<()>(&["SCRIPT", "FLUSH"]);
            hashes("failed_calls") > 20
        });
        take_turns_until(&hashes_work);
        master.run_acl(&["ACL", "SETUSER", "default", "-evalsha"]);
        // Each connection learns from its first refusal.
        take_turns_until(&|| {
            (1..statistic(master, "eval", "calls") / 10).contains(&hashes("rejected_calls"))
        });
        master.run_acl(&["ACL", "SETUSER", "default", "+evalsha"]);
    }
}
