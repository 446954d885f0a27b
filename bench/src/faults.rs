//! Injects one fault into a held lock, and finds out whether two processes then believe that they
//! hold it.
pub mod etcd;
pub mod failover;
pub mod member;

use std::thread::sleep;
use std::time::Duration;

use crate::process::{Server, Worker};
use crate::proxy::Proxy;
use crate::work::{RECONNECT, now};
use etcd::{ETCD, Etcdctl};

/// How long a trial goes on after the start of its fault, in nanoseconds. It is longer than any
/// lease.
const WATCH: u64 = 13_000_000_000;
/// How long the first holder may take to get its free lock on a busy machine, in nanoseconds.
const START: u64 = 120_000_000_000;

/// A pause that no lock should notice.
pub const SHORT: Duration = Duration::from_millis(2500);

#[derive(Clone, Copy, PartialEq)]
pub enum Fault {
    Crash,
    Pause(Duration),
    Blip(Duration),
    Stall(Duration),
    Partition,
    LateWaiter,
    Reset,
    HalfClose,
    Restart,
    Replace,
}

/// Times are in nanoseconds.
#[derive(Clone, Copy, PartialEq)]
pub enum Outcome {
    Kept,
    /// The holder was told, and the waiter did not get the lock.
    Lost,
    /// `next` is from the fault to the next grant, `margin` from the holder's loss to that grant.
    HandedOver {
        next: u64,
        margin: u64,
    },
    TwoHolders {
        span: u64,
    },
    /// The waiter has the lock, and the holder still did not know at the end of the trial.
    NeverTold,
}

impl Fault {
    pub fn words(self) -> String {
        match self {
            Self::Crash => "the holder crashes".into(),
            Self::Pause(SHORT) | Self::Blip(SHORT) | Self::Stall(SHORT) => {
                format!("holder, network or server stalls for {} s", SHORT.as_secs_f64())
            }
            Self::Pause(span) => format!("the holder is frozen for {} s", span.as_secs_f64()),
            Self::Blip(span) => {
                format!("the holder's network is silent for {} s", span.as_secs_f64())
            }
            Self::Stall(span) => format!("the server is frozen for {} s", span.as_secs_f64()),
            Self::Partition => "the holder's network stays silent".into(),
            Self::LateWaiter => "the same, and the waiter comes afterwards".into(),
            Self::Reset => "the holder's connection is closed at both ends".into(),
            Self::HalfClose => "a proxy closes only the server's end".into(),
            Self::Restart => "the server restarts (Redis without its data)".into(),
            Self::Replace => "the same, and the holder's socket stays open".into(),
        }
    }

    fn inject(self, holder: &dyn Member, proxy: &Proxy, server: &mut Server) {
        match self {
            Self::Crash => holder.signal(libc::SIGKILL),
            Self::Pause(span) => stop_for(span, |signal| holder.signal(signal)),
            Self::Stall(span) => stop_for(span, |signal| server.signal(signal)),
            Self::Blip(span) => {
                proxy.hold();
                sleep(span);
                proxy.resume();
            }
            Self::Partition | Self::LateWaiter => proxy.hold(),
            Self::Reset => proxy.cut_server_ends_first(),
            Self::HalfClose => proxy.cut_server_ends(),
            Self::Restart => server.restart(),
            Self::Replace => {
                proxy.silence_open_connections();
                server.restart();
            }
        }
    }

    /// Runs the fault on a server of its own, when the lock `who` has been held for `calm`.
    pub fn trial(self, who: &str, calm: Duration) -> Outcome {
        let mut server = if who == ETCD { Server::of(etcd::launch) } else { Server::start() };
        if who == RECONNECT {
            server.settle();
        }
        let proxy = Proxy::before(server.port);
        let join = |url: &str| -> Box<dyn Member> {
            match who {
                ETCD => Box::new(Etcdctl::join(url)),
                _ => Box::new(Worker::own(&["member", who, url])),
            }
        };
        let mut holder = join(&proxy.url());
        time_of(Event::Granted, &mut *holder, now() + START).expect("a free lock was not granted");
        let waiter = (self != Self::LateWaiter).then(|| join(&server.url));
        sleep(calm);
        let begun = now();
        self.inject(&*holder, &proxy, &mut server);
        let mut waiter = waiter.unwrap_or_else(|| join(&server.url));
        let granted = time_of(Event::Granted, &mut *waiter, begun + WATCH);
        let told = match self {
            Self::Crash => Some(begun),
            _ => time_of(Event::Told, &mut *holder, begun + WATCH),
        };
        Outcome::of(begun, told, granted)
    }
}

impl Outcome {
    /// The times are those of the fault, of the holder's loss, and of the next grant.
    fn of(begun: u64, told: Option<u64>, granted: Option<u64>) -> Self {
        match (told, granted) {
            (None, None) => Self::Kept,
            (Some(_), None) => Self::Lost,
            (None, Some(_)) => Self::NeverTold,
            (Some(told), Some(granted)) if granted < told => {
                Self::TwoHolders { span: told - granted }
            }
            (Some(told), Some(granted)) => {
                Self::HandedOver { next: granted.saturating_sub(begun), margin: granted - told }
            }
        }
    }
}

fn stop_for(span: Duration, signal: impl Fn(i32)) {
    signal(libc::SIGSTOP);
    sleep(span);
    signal(libc::SIGCONT);
}

/// A process that waits for the lock, and then holds it.
trait Member {
    /// Returns the time of each [`Event`] so far.
    fn times(&mut self) -> [Option<u64>; 2];
    fn signal(&self, number: i32);
}

impl Member for Worker {
    fn times(&mut self) -> [Option<u64>; 2] {
        self.go();
        self.json()
    }

    fn signal(&self, number: i32) {
        Worker::signal(self, number);
    }
}

/// In the order of a member's answer.
#[derive(Clone, Copy)]
enum Event {
    Granted,
    Told,
}

/// Waits until `end` for an event. The member takes the time itself, so it is enough to ask seldom.
fn time_of(event: Event, member: &mut dyn Member, end: u64) -> Option<u64> {
    loop {
        let time = member.times()[event as usize];
        if time.is_some() || now() >= end {
            return time;
        }
        sleep(Duration::from_millis(250));
    }
}
