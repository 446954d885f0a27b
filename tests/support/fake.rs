//! A server that is not Redis, and follows the script of a test.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::listener::accept;

pub const PASSWORD: &str = "hunter2";

/// The server takes connections until the thread that has made it ends.
pub struct Fake {
    pub address: String,
}

impl Fake {
    /// Calls `talk` with each connection, in a thread of its own.
    pub fn talking(talk: impl Fn(TcpStream) + Clone + Send + 'static) -> Self {
        let port = accept("127.0.0.1", move |stream| {
            let talk = talk.clone();
            std::thread::spawn(move || talk(stream));
        });
        Self { address: format!("127.0.0.1:{port}") }
    }

    /// Only reads.
    pub fn silent() -> Self {
        Self::talking(swallow)
    }

    /// Sends these bytes at once, and then only reads.
    pub fn greeting(words: &'static [u8]) -> Self {
        Self::talking(move |mut stream| {
            let _ = stream.write_all(words);
            swallow(stream);
        })
    }

    /// Sends these words after the first request, and then only reads.
    pub fn answering(words: &str) -> Self {
        let words = words.to_owned();
        Self::talking(move |stream| {
            answer(&stream, &words);
            swallow(stream);
        })
    }

    /// The URL has [`PASSWORD`], so that a test can check that no message repeats it.
    pub fn url(&self) -> String {
        format!("redis://:{PASSWORD}@{}", self.address)
    }
}

/// Waits for a request, and sends these words. Returns `false` if the connection has ended.
pub fn answer(mut stream: &TcpStream, words: &str) -> bool {
    matches!(stream.read(&mut [0; 4096]), Ok(1..)) && stream.write_all(words.as_bytes()).is_ok()
}

/// Reads until the client closes.
pub fn swallow(mut stream: TcpStream) {
    let _ = std::io::copy(&mut stream, &mut std::io::sink());
}
