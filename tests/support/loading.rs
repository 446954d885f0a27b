//! A server that takes long to load its data. It restarts for that, because `DEBUG RELOAD` crashes
//! Redis 7.2 and newer while a lock is held.

use super::features::{Feature, has};
use super::process::LONG;
use super::{Server, wait_until};

/// Each key takes a millisecond, and the server answers its clients after every few keys.
const SLOWLY: [&str; 4] =
    ["--key-load-delay", "1000", "--loading-process-events-interval-bytes", "1024"];

impl Server {
    /// Saves the data, with enough further keys in database 1 for a slow loading of so many
    /// seconds.
    pub fn save_for_loading(&self, seconds: u32) {
        let pairs = (0..seconds * 1_000).map(|number| (format!("key:{number}"), "some value"));
        let mut commands = redis::pipe();
        commands.cmd("SELECT").arg(1).cmd("MSET").arg(Vec::from_iter(pairs)).cmd("SAVE");
        commands.exec(&mut self.connection()).unwrap();
    }

    /// Restarts the server, and returns while it loads what it has saved.
    pub fn begin_loading(&mut self) {
        self.kill();
        let slowly: &[&str] = if has(Feature::SlowLoading) {
            &SLOWLY
        } else {
            // An older server replays a log of sleeps instead, and answers its clients after every
            // thousand.
            let sleep = redis::cmd("DEBUG").arg("SLEEP").arg("0.00001").get_packed_command();
            std::fs::write(self.dir().join("appendonly.aof"), sleep.repeat(1_000_000)).unwrap();
            &["--appendonly", "yes"]
        };
        self.child = Some(self.spawn(slowly));
        let is_loading = || self.ping().is_err_and(|error| error.code() == Some("LOADING"));
        assert!(wait_until(LONG, is_loading), "the server does not begin to load");
    }

    /// Lets the server load the rest at full speed.
    pub fn finish_loading(&mut self) {
        let mut hurry = redis::cmd("CONFIG");
        if hurry.arg(&["SET", "key-load-delay", "0"]).exec(&mut self.connection()).is_err() {
            // Before version 7, Redis changes no setting while it loads.
            self.restart();
        }
        assert!(wait_until(LONG, || self.ping().is_ok()), "the server goes on loading");
    }
}
