//! Ports that the test itself listens on. They end with the test.

use std::cell::RefCell;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::AsFd;

thread_local! {
    static SOCKETS: RefCell<Vec<Kept>> = const { RefCell::new(Vec::new()) };
}

/// A socket of any kind. The standard library offers `shutdown` only for streams.
struct Kept(TcpStream);

impl Drop for Kept {
    fn drop(&mut self) {
        // Closing the descriptor alone would not wake a thread that waits in `accept`.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

/// Keeps a socket open until this thread ends, and then shuts it down. Each test has its own
/// thread.
pub fn end_with_thread(socket: impl AsFd) {
    let own = socket.as_fd().try_clone_to_owned().unwrap();
    SOCKETS.with_borrow_mut(|sockets| sockets.push(Kept(own.into())));
}

/// Calls `take` with each new connection, and returns the port. Like a server, the port ends with
/// the calling thread.
pub fn accept(address: &str, mut take: impl FnMut(TcpStream) + Send + 'static) -> u16 {
    let listener = TcpListener::bind((address, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    end_with_thread(&listener);
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            take(stream);
        }
    });
    port
}
