//! A proxy on loopback that delays data, holds it back, or closes connections.
use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::time::{Duration, Instant};

use crate::process::{Server, url_of};
use crate::relay;

#[derive(Default)]
struct State {
    silent: bool,
    /// The server's end of each connection so far.
    connections: Vec<TcpStream>,
    /// This many of them, from the first on, pass nothing any more, not even their end.
    forgotten: usize,
}

pub struct Proxy {
    pub url: String,
    shared: Arc<(Mutex<State>, Condvar)>,
}

impl Proxy {
    /// Each write of a client reaches the server after `delay`.
    pub fn start(server: &Server, delay: Duration) -> Self {
        let shared = Arc::<(Mutex<State>, Condvar)>::default();
        let of_listener = shared.clone();
        let port = relay::listen("127.0.0.1", server.port, move |client, server| {
            let mut state = of_listener.0.lock().unwrap();
            let number = state.connections.len();
            state.connections.push(server.try_clone().unwrap());
            for (from, to, delay) in [(&client, &server, delay), (&server, &client, Duration::ZERO)]
            {
                let shared = of_listener.clone();
                relay::forward(from, to, move |data, to| {
                    std::thread::sleep(delay);
                    let blocked = |state: &mut State| state.silent || number < state.forgotten;
                    drop(shared.1.wait_while(shared.0.lock().unwrap(), blocked));
                    to.write_all(data)
                });
            }
        });
        Self { url: url_of(port), shared }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.shared.0.lock().unwrap());
        self.shared.1.notify_all();
    }

    pub fn set_silent(&self, silent: bool) {
        self.change(|state| state.silent = silent);
    }

    /// Silences the present connections for good. New ones work.
    pub fn forget(&self) {
        self.change(|state| state.forgotten = state.connections.len());
    }

    /// Closes the server's end of each connection. The client's end follows, unless the connection is forgotten.
    pub fn close(&self) {
        for connection in &self.shared.0.lock().unwrap().connections {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }
}

/// Returns a URL by which each round trip to the server takes `round_trip` longer. As in a network, and unlike in a
/// [`Proxy`], a write does not wait for the delay of the one before it.
pub fn distant_url(server: &Server, round_trip: Duration) -> String {
    url_of(relay::listen("127.0.0.1", server.port, move |client, server| {
        for (from, to) in [(&client, &server), (&server, &client)] {
            let (send, under_way) = mpsc::channel::<(Instant, Vec<u8>)>();
            let mut end = to.try_clone().unwrap();
            std::thread::spawn(move || {
                under_way.iter().try_for_each(|(at, data)| {
                    std::thread::sleep(at.saturating_duration_since(Instant::now()));
                    end.write_all(&data)
                })
            });
            relay::forward(from, to, move |data, _| {
                send.send((Instant::now() + round_trip / 2, data.to_vec()))
                    .map_err(std::io::Error::other)
            });
        }
    }))
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.close();
        self.change(|state| *state = State::default());
    }
}
