//! A plain URL in front of sentinels, as with a load balancer: new connections follow the master, and open ones stay.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use portalock::{Finding, Severity, Wait};

use crate::LONG;
use crate::support::locks::{client, problems};
use crate::support::reconnect::holds::Hold;
use crate::support::reconnect::{options, settle};
use crate::support::relay::forward;
use crate::support::sentinel::Estate;

/// Returns a URL that leads each new connection to the port in `behind`.
fn front(behind: Arc<AtomicU16>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            let Ok(far) = TcpStream::connect(("127.0.0.1", behind.load(Ordering::SeqCst))) else {
                continue;
            };
            for (from, to) in [(&near, &far), (&far, &near)] {
                to.set_nodelay(true).unwrap();
                forward(from, to, |bytes, to| to.write_all(bytes));
            }
        }
    });
    url
}

fn problems_of_reconnect(url: &str) -> Vec<Finding> {
    let mut found = client(url).examine_reconnect(Some("jobs"), LONG).unwrap();
    found.retain(|finding| finding.severity != Severity::Fine);
    found
}

#[test]
fn with_the_parameter_that_the_doctor_names_two_never_hold_in_a_failover() {
    let estate = Estate::start();
    let behind = Arc::new(AtomicU16::new(estate.servers[0].port()));
    let url = front(behind.clone());
    assert!(problems(&url, None).iter().any(|finding| finding.fix.contains("redis-sentinel://")));
    let [danger] = problems_of_reconnect(&url).try_into().unwrap();
    assert_eq!(danger.severity, Severity::Danger);
    let parameter = danger.fix.split(' ').find(|word| word.starts_with("reservation_time="));
    let url = format!("{url}?{}", parameter.unwrap());
    assert_eq!(problems_of_reconnect(&url), []);

    settle(&estate.servers[0]);
    let holds = Hold::all(&url, "jobs", &options());
    estate.hand_over();
    estate.await_master(&estate.servers[1]);
    behind.store(estate.servers[1].port(), Ordering::SeqCst);
    // The holders stay at the old master until the sentinels demote it, which takes several of their sessions.
    let newcomers = holds.iter().map(|hold| {
        let newcomer = client(&url).lock(hold.lock.name(), options()).unwrap();
        newcomer.start_acquire(None, Wait::Forever, Some(Box::new(|_| ()))).unwrap();
        newcomer
    });
    let newcomers = Vec::from_iter(newcomers);
    holds.iter().for_each(|hold| hold.has_returned(1));
    assert!(newcomers.iter().all(|newcomer| !newcomer.is_held()));
    holds.iter().for_each(Hold::is_kept);
}

#[test]
fn the_doctor_warns_of_a_url_with_too_few_sentinels() {
    let estate = Estate::start();
    assert_eq!(problems_of_reconnect(&estate.url()), []);
    let [warning] = problems_of_reconnect(&estate.url_of(&[0])).try_into().unwrap();
    assert_eq!((warning.subject.as_str(), warning.severity), ("majority", Severity::Warning));
}
