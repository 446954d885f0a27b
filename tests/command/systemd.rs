//! What a service manager hears on its notify socket.

use std::io::IoSliceMut;
use std::mem::MaybeUninit;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg, sockopt};

use crate::portalock;
use crate::process::{LONG, Program, Running};
use crate::support::Server;

/// The manager's end. As with `NotifyAccess=main`, only the main process may speak.
struct Manager {
    socket: UnixDatagram,
    service: Running,
}

impl Manager {
    fn start(address: &SocketAddr, name: &str, mut service: Program) -> Self {
        let socket = UnixDatagram::bind_addr(address).unwrap();
        sockopt::set_socket_passcred(&socket, true).unwrap();
        socket.set_read_timeout(Some(LONG)).unwrap();
        service.env("NOTIFY_SOCKET", name);
        Self { socket, service: service.start() }
    }

    /// Returns the next message, and the number of its descriptors.
    fn next(&self) -> (String, usize) {
        let (mut text, mut space) = ([0; 4096], [MaybeUninit::uninit(); 256]);
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let into = &mut [IoSliceMut::new(&mut text)];
        let length = recvmsg(&self.socket, into, &mut control, RecvFlags::empty()).unwrap().bytes;
        let (text, mut files) = (String::from_utf8(text[..length].to_vec()).unwrap(), 0);
        for part in control.drain() {
            match part {
                RecvAncillaryMessage::ScmCredentials(sender) => {
                    assert_eq!(sender.pid.as_raw_pid(), self.service.pid(), "{text}");
                }
                RecvAncillaryMessage::ScmRights(all) => files += all.count(),
                _ => {}
            }
        }
        (text, files)
    }

    /// Returns the next message that is not this one.
    fn after(&self, repeated: &str) -> String {
        std::iter::repeat_with(|| self.next().0).find(|text| text != repeated).unwrap()
    }
}

/// Sends its arguments as messages, the last one with a descriptor.
const NOTIFY: &str = "import os, socket, sys
own = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
own.connect(os.environ['NOTIFY_SOCKET'].replace('@', '\\0'))
for text in sys.argv[1:-1]: own.send(text.encode())
socket.send_fds(own, [sys.argv[-1].encode()], [1])";

#[test]
fn a_standby_shows_its_status_and_the_job_makes_the_service_ready() {
    let server = Server::start();
    let active = portalock(&server).args(&["run", "worker", "-c", "echo in; sleep 60"]).start();
    active.await_out("in");
    let path = server.dir().join("notify");
    let job = ["run", "worker", "python3", "-c", NOTIFY, "MAINPID=1\nREADY=1", "", "FDSTORE=1"];
    let address = SocketAddr::from_pathname(&path).unwrap();
    let manager = Manager::start(&address, path.to_str().unwrap(), portalock(&server).args(&job));

    let waits = "STATUS=waiting for \"worker\"\nEXTEND_TIMEOUT_USEC=90000000\n";
    assert_eq!([manager.next().0, manager.next().0], [waits; 2]);
    active.signal(libc::SIGTERM);
    assert_eq!(manager.after(waits), waits.replace("waiting for", "holds"));
    assert_eq!(manager.next(), ("READY=1".to_owned(), 0));
    assert_eq!(manager.next(), (String::new(), 0));
    assert_eq!(manager.next(), ("FDSTORE=1".to_owned(), 1));
    assert_eq!(manager.service.wait().code(), 0);
}

#[test]
fn the_watchdog_belongs_to_the_job_and_is_fed_during_each_campaign() {
    let server = Server::start();
    let name = format!("portalock-test-{}", std::process::id());
    let line = "WATCHDOG_USEC=5000000 WATCHDOG_PID=$$ exec \"$0\" run --campaign worker \
                -c 'echo \"$WATCHDOG_USEC ${WATCHDOG_PID:-for all}\"; exec sleep 60'";
    let mut service = Program::new("sh").args(&["-c", line, env!("CARGO_BIN_EXE_portalock")]);
    service.env("PORTALOCK_URL", &server.url());
    let address = SocketAddr::from_abstract_name(&name).unwrap();
    let manager = Manager::start(&address, &format!("@{name}"), service);

    let waits = "STATUS=waiting for \"worker\"\nEXTEND_TIMEOUT_USEC=90000000\nWATCHDOG=1\n";
    for term in 1..=2 {
        assert_eq!(manager.next().0, waits);
        assert_eq!(manager.after(waits), waits.replace("waiting for", "holds"));
        manager.service.await_out(&"5000000 for all\n".repeat(term));
        assert!(server.kill_client(&server.member("worker").unwrap()));
    }
}

#[test]
fn a_manager_that_is_gone_does_not_disturb_the_run() {
    let server = Server::start();
    for name in [server.dir().join("missing").to_str().unwrap(), "", "no address"] {
        let mut run = portalock(&server);
        run.env("NOTIFY_SOCKET", name);
        let ended = run.args(&["run", "worker", "echo", "works"]).run();
        assert_eq!((ended.code(), &*ended.out, &*ended.err), (0, "works\n", ""), "{name}");
    }
}
