//! What a service manager hears on its notify socket.

use std::io::IoSliceMut;
use std::mem::MaybeUninit;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg, sockopt};

use crate::portalock;
use crate::process::{LONG, Program, Running};
use crate::pty::Pty;
use crate::support::{Server, signal, wait_until};

/// The manager's end. As with `NotifyAccess=main`, only the main process may speak.
struct Manager {
    socket: UnixDatagram,
    service: Running,
}

impl Manager {
    fn at(server: &Server, service: Program) -> Self {
        let path = server.dir().join("notify");
        Self::start(&SocketAddr::from_pathname(&path).unwrap(), path.to_str().unwrap(), service)
    }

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
    let job = ["run", "worker", "python3", "-c", NOTIFY, "MAINPID=1\nREADY=1", "", "FDSTORE=1"];
    let manager = Manager::at(&server, portalock(&server).args(&job));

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

/// Gets ready, reloads at SIGHUP, and at SIGTERM says that it stops, and sets a watchdog.
const DAEMON: &str = "import os, signal, socket
own = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
own.connect(os.environ['NOTIFY_SOCKET'].replace('@', '\\0'))
signals = {signal.SIGHUP, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
own.send(b'READY=1')
while signal.sigwait(signals) == signal.SIGHUP: own.send(b'STATUS=reloaded')
own.send(b'STOPPING=1\\nWATCHDOG_USEC=9000000')";

#[test]
fn a_campaign_outlasts_reloads_and_the_stop_of_its_job_and_extends_only_its_start() {
    let server = Server::start();
    let run = ["run", "--campaign", "worker", "python3", "-c", DAEMON];
    let manager = Manager::at(&server, portalock(&server).args(&run));
    let waits = "STATUS=waiting for \"worker\"\n";
    assert!(manager.after(&format!("{waits}EXTEND_TIMEOUT_USEC=90000000\n")).contains("holds"));
    assert_eq!(manager.next().0, "READY=1");
    manager.service.signal(libc::SIGHUP);
    assert_eq!(manager.next().0, "STATUS=reloaded");

    let leader = server.member("worker").unwrap();
    let rival = portalock(&server).args(&["run", "worker", "sleep", "60"]).start();
    assert!(wait_until(LONG, || server.members("worker") == 2));
    assert!(server.kill_client(&leader));
    let waits = &*format!("{waits}WATCHDOG=1\n");
    assert_eq!([manager.next().0, manager.next().0], ["WATCHDOG_USEC=9000000", waits]);

    manager.service.signal(libc::SIGHUP);
    manager.service.signal(libc::SIGCONT);
    assert!(manager.after(waits).starts_with("RELOADING=1\nMONOTONIC_USEC="));
    assert_eq!(manager.after(waits), "READY=1\n");
    rival.signal(libc::SIGTERM);
    assert_eq!(manager.after(waits), waits.replace("waiting for", "holds"));
    assert_eq!(manager.next().0, "READY=1");
    manager.service.signal(libc::SIGTERM);
    assert_eq!(manager.service.wait().code(), 0);
}

#[test]
fn only_a_run_that_ends_with_its_job_says_that_it_stops() {
    for (span, heard) in [("0", "STOPPING=1\nERRNO=0"), ("0.1", "ERRNO=0")] {
        let server = Server::start();
        let run = portalock(&server).args(&["run", "--hold-at-least", span, "worker"]);
        let job = ["python3", "-c", NOTIFY, "STOPPING=1\nERRNO=0"];
        let manager = Manager::at(&server, run.args(&job));
        let mut all = std::iter::repeat_with(|| manager.next().0);
        assert_eq!(all.find(|text| text.contains("ERRNO")).unwrap(), heard);
    }
}

#[test]
fn a_reload_does_not_end_a_standby_but_a_stop_or_a_terminal_does() {
    let server = Server::start();
    let holder = portalock(&server).args(&["run", "worker", "-c", "echo in; sleep 60"]).start();
    holder.await_out("in");
    let has_members = |count| assert!(wait_until(LONG, || server.members("worker") == count));
    let standby = |variable: &str| {
        let line = format!("{variable} exec \"$0\" run worker echo ran");
        let mut run = Program::new("sh").args(&["-c", &line, env!("CARGO_BIN_EXE_portalock")]);
        run.env("PORTALOCK_URL", &server.url());
        run
    };
    let address = format!("NOTIFY_SOCKET={}", server.dir().join("notify").display());

    let stopped = standby(&address).start();
    has_members(2);
    stopped.signal(libc::SIGHUP);
    stopped.signal(libc::SIGCONT);
    assert_eq!(stopped.wait().code(), 128 + libc::SIGHUP);
    has_members(1);

    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_portalock"));
    command.args(["run", "worker", "true"]).env("PORTALOCK_URL", server.url());
    command.env("NOTIFY_SOCKET", server.dir().join("notify"));
    let mut on_terminal = Pty::start(command, 80);
    has_members(2);
    signal(on_terminal.child.id().cast_signed(), libc::SIGHUP);
    assert_eq!(on_terminal.finish(), Some(128 + libc::SIGHUP));
    has_members(1);

    let reloaded = [&address, "SYSTEMD_EXEC_PID=$$"].map(|variable| standby(variable).start());
    has_members(3);
    for run in &reloaded {
        run.signal(libc::SIGHUP);
    }
    holder.signal(libc::SIGTERM);
    assert_eq!(reloaded.map(|run| run.wait().out), ["ran\n"; 2]);
}

#[test]
fn the_job_takes_the_sockets_of_portalock_and_no_others() {
    let server = Server::start();
    let run = |listener: &str, job: &[&str]| {
        let line =
            format!("LISTEN_FDS=1 LISTEN_PID={listener} LISTEN_PIDFDID=7 exec \"$@\" 3</dev/null");
        let words = ["-c", &line, "sh", env!("CARGO_BIN_EXE_portalock"), "run", "web"];
        let mut run = Program::new("sh").args(&words).args(job);
        run.env("PORTALOCK_URL", &server.url());
        run.run()
    };
    let job = [
        "-c",
        "echo $((LISTEN_PID == $$)) $LISTEN_FDS ${LISTEN_PIDFDID:-none} $PORTALOCK_NAME <&3",
    ];
    assert_eq!(run("$$", &job).out, "1 1 none web\n");
    assert_eq!(run("1", &job).out, "0 1 7 web\n");
    let ended = run("$$", &["no-such-program"]);
    assert!(ended.code() == 127 && ended.err.contains("cannot run"), "{ended:?}");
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
