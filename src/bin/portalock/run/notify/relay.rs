//! Passes the job's notifications on as those of portalock. By default the manager listens only to
//! the main process.

use std::cell::Cell;
use std::ffi::OsString;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::thread::JoinHandle;

use portalock::retry_at_once;
use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketAddrUnix, UCred, bind, recvmsg, sendmsg_addr, sockopt,
};
use rustix::process::{geteuid, getpid};

use super::socket::{Socket, has_watchdog};
use crate::run::tree::Tree;
use crate::service;
use crate::threads;

/// The most bytes that the manager accepts in one message, and the most descriptors that Linux
/// passes.
const MAX_BYTES: usize = 4096;
const MAX_FILES: usize = 253;

/// The socket to which the job sends.
pub struct Relay {
    socket: Arc<UnixDatagram>,
    name: OsString,
    manager: Arc<Socket>,
    has_watchdog: bool,
    thread: Cell<Option<JoinHandle<()>>>,
}

impl Relay {
    pub(super) fn open(manager: Arc<Socket>) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        sockopt::set_socket_passcred(&socket, true)?;
        // Let the system choose an abstract socket name. A socket file would stay behind if
        // portalock is killed.
        bind(&socket, &SocketAddrUnix::new_unnamed())?;
        let address = socket.local_addr()?;
        let name = address.as_abstract_name().ok_or(io::ErrorKind::AddrNotAvailable)?;
        let name = format!("@{}", String::from_utf8_lossy(name)).into();
        let (socket, has_watchdog) = (Arc::new(socket), has_watchdog());
        Ok(Self { socket, name, manager, has_watchdog, thread: Cell::new(None) })
    }

    /// The address, as `NOTIFY_SOCKET` has it.
    pub fn name(&self) -> &OsString {
        &self.name
    }

    /// Whether the manager expects signs of life from portalock. This is stored, because the guard
    /// has another process id, and could not tell from the environment.
    pub fn has_watchdog(&self) -> bool {
        self.has_watchdog
    }

    /// Starts the thread that passes the job's messages on. `may_go_on` says whether portalock may
    /// keep running after the command, as with `--campaign`, `--hold-for-job` or a period.
    pub fn start(&self, may_go_on: bool) {
        let (socket, manager) = (self.socket.clone(), self.manager.clone());
        let pass_on = move || {
            while let Some(mut message) = Message::receive(&socket) {
                if message.is_from_the_job() {
                    message.adopt(may_go_on);
                    let _ = message.send(&manager);
                }
            }
        };
        self.thread.set(threads::start("relay", pass_on).ok());
    }

    /// Waits until the messages that have arrived are passed on.
    pub fn finish(&self) {
        if let (Some(thread), Ok(())) = (self.thread.take(), self.socket.shutdown(Shutdown::Read)) {
            let _ = thread.join();
        }
    }
}

struct Message {
    text: Vec<u8>,
    /// The file descriptors that came with the message. The service manager stores them, or closes
    /// them to confirm that it has read all earlier messages (sd_notify_barrier(3)).
    files: Vec<OwnedFd>,
    sender: UCred,
}

impl Message {
    /// Waits for the job's next message. Returns `None` once [`Relay::finish`] has shut the socket
    /// down.
    fn receive(socket: &UnixDatagram) -> Option<Self> {
        let mut text = vec![0; MAX_BYTES];
        let mut space =
            [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_FILES), ScmCredentials(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut receive = || {
            recvmsg(
                socket,
                &mut [IoSliceMut::new(&mut text)],
                &mut control,
                RecvFlags::CMSG_CLOEXEC,
            )
        };
        let length = retry_at_once(|| Ok(receive()?)).ok()?.bytes;
        text.truncate(length);
        let (mut files, mut sender) = (Vec::new(), None);
        for part in control.drain() {
            match part {
                RecvAncillaryMessage::ScmRights(more) => files.extend(more),
                RecvAncillaryMessage::ScmCredentials(credentials) => sender = Some(credentials),
                _ => {}
            }
        }
        Some(Self { text, files, sender: sender? })
    }

    /// Whether to trust the sender: every user of this host can send to an abstract socket. Root
    /// and portalock's own user are always trusted, because they could kill portalock anyway, and
    /// the sender may have exited. Any other sender has to be one of the job's processes.
    fn is_from_the_job(&self) -> bool {
        let UCred { pid, uid, .. } = self.sender;
        uid.is_root()
            || uid == geteuid()
            || Tree::below(getpid()).all().iter().any(|one| one.pid == pid)
    }

    /// Removes the lines that are true of the job but not of portalock, in whose name the manager
    /// gets the message.
    fn adopt(&mut self, may_go_on: bool) {
        let is_true = |line: &&[u8]| match line.trim_ascii_end() {
            // Drop `STOPPING=1` if the run can outlast the job. The manager would count the service
            // as stopping for good: it would send no signal for a real stop, and kill the run after
            // its timeout.
            b"STOPPING=1" => !may_go_on,
            // portalock has to stay the main process: it holds the lock, and its signals end the
            // job.
            line => !line.starts_with(b"MAINPID"),
        };
        let lines: Vec<_> =
            self.text.split_inclusive(|byte| *byte == b'\n').filter(is_true).collect();
        for line in &lines {
            service::note(line.trim_ascii_end());
        }
        self.text = lines.concat();
    }

    fn send(&self, to: &Socket) -> io::Result<usize> {
        let address = match (to.manager.as_pathname(), to.manager.as_abstract_name()) {
            (Some(path), _) => SocketAddrUnix::new(path)?,
            (None, name) => SocketAddrUnix::new_abstract_name(name.unwrap_or_default())?,
        };
        let files: Vec<_> = self.files.iter().map(AsFd::as_fd).collect();
        let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_FILES))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if !files.is_empty() {
            control.push(SendAncillaryMessage::ScmRights(&files));
        }
        let text = [IoSlice::new(&self.text)];
        retry_at_once(|| {
            Ok(sendmsg_addr(&to.own, &address, &text, &mut control, SendFlags::empty())?)
        })
    }
}
