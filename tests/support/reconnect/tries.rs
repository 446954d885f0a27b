//! Single attempts in the pause of a new master.

use std::thread;
use std::time::Duration;

use portalock::{Client, ClientOptions, Status, Wait};

use super::options;

/// Lets single attempts of new clients meet a waiter, at a lock and at a job's places. The master
/// has to be new.
pub fn are_not_refused(url: &str) {
    let mut options = options();
    options.session_timeout(Duration::from_secs(3_600)).unwrap();
    options.unavailable_timeout(Duration::from_secs(10)).unwrap();
    for places in 0..3 {
        let locks = [(); 8].map(|()| {
            let client = Client::new(url, ClientOptions::new()).unwrap();
            match places {
                0 => client.lock("job", options.clone()).unwrap(),
                _ => client.places(&format!("job-{places}"), places, options.clone()).unwrap(),
            }
        });
        let [waiter, others @ ..] = &locks;
        waiter.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
        thread::scope(|scope| {
            let tries = others.each_ref().map(|lock| scope.spawn(|| lock.try_acquire()));
            // An attempt in a pause asks again each second.
            thread::sleep(Duration::from_millis(1_500));
            for (lock, attempt) in others.iter().zip(tries) {
                while !attempt.is_finished() {
                    lock.cancel();
                    thread::sleep(Duration::from_millis(5));
                }
                let error = attempt.join().unwrap().unwrap_err();
                assert_eq!(error.status(), Status::Cancelled, "{places} places: {error}");
            }
        });
    }
}
