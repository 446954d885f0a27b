//! The server behind nginx. It notices if it works on two requests at a time.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::support::process::LONG;

/// How long an ordinary request takes.
pub const WORK: Duration = Duration::from_millis(10);

#[derive(Clone, Default)]
pub struct Counts {
    pub begun: usize,
    pub overlaps: usize,
    /// The workers of nginx that have passed requests on.
    pub workers: BTreeSet<i32>,
    at_work: usize,
}

pub struct Backend {
    pub port: u16,
    counts: Arc<Mutex<Counts>>,
    slow: Mutex<Receiver<Work>>,
}

impl Backend {
    /// Its threads end with the process.
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let counts = Arc::<Mutex<Counts>>::default();
        let (sender, slow) = channel();
        let backend = Self { port, counts: counts.clone(), slow: Mutex::new(slow) };
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let counts = counts.clone();
                let sender = sender.clone();
                std::thread::spawn(move || serve(stream, counts, &sender));
            }
        });
        backend
    }

    pub fn counts(&self) -> Counts {
        self.counts.lock().unwrap().clone()
    }

    /// Waits for a request with the query `slow`. The test decides when its work ends.
    pub fn slow_work(&self) -> Work {
        self.slow.lock().unwrap().recv_timeout(2 * LONG).expect("no slow request has come")
    }
}

fn serve(stream: TcpStream, counts: Arc<Mutex<Counts>>, slow: &Sender<Work>) {
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let worker = head.iter().find_map(|line| line.strip_prefix("Worker: ")).unwrap();
    let work = Work::begin(stream, worker.parse().unwrap(), counts);
    if head[0].contains("?slow") {
        return slow.send(work).unwrap();
    }
    std::thread::sleep(WORK);
    work.answer();
}

/// The work on one request, which the lock protects.
pub struct Work {
    pub worker: i32,
    stream: TcpStream,
    counts: Arc<Mutex<Counts>>,
}

impl Work {
    fn begin(stream: TcpStream, worker: i32, counts: Arc<Mutex<Counts>>) -> Self {
        let mut so_far = counts.lock().unwrap();
        so_far.overlaps += so_far.at_work;
        so_far.at_work += 1;
        so_far.begun += 1;
        so_far.workers.insert(worker);
        drop(so_far);
        Self { worker, stream, counts }
    }

    pub fn answer(mut self) {
        self.counts.lock().unwrap().at_work -= 1;
        let _ = self.stream.write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n");
    }

    /// Calls `fault`, which has to make nginx close the connection, and stops the work as soon as
    /// it has. The next request is counted only after that, however late this thread runs.
    pub fn stop_after(mut self, fault: impl FnOnce()) {
        let mut counts = self.counts.lock().unwrap();
        fault();
        self.stream.set_read_timeout(Some(LONG)).unwrap();
        assert_eq!(self.stream.read(&mut [0]).unwrap(), 0);
        counts.at_work -= 1;
    }
}
