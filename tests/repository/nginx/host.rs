//! Builds the example's module against Debian's nginx-dev, and runs nginx with the example's
//! configuration.

use std::fs::Permissions;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::process::{LONG, Running, succeed};
use crate::support::program::{library, root};
use crate::support::tls::Authority;
use crate::support::{free_port, is_alive, wait_until};

const PROGRAM: &str = "/usr/sbin/nginx";
pub const SOURCES: &str = "/usr/share/nginx/src";

/// A folder with the module, its configuration, and the files for TLS.
pub struct Site {
    dir: TempDir,
    port: u16,
}

impl Site {
    pub fn new(authority: &Authority, url: &str, backend_port: u16) -> Self {
        let dir = TempDir::new().unwrap();
        build_module(dir.path());
        let site = Self { dir, port: free_port() };
        let (certificate, key) = authority.certify("nginx", |_| {});
        std::fs::copy(authority.ca(), site.file("ca.pem")).unwrap();
        std::fs::copy(certificate, site.file("client.pem")).unwrap();
        std::fs::copy(key, site.file("client.key")).unwrap();
        std::fs::set_permissions(site.file("client.key"), Permissions::from_mode(0o600)).unwrap();
        std::fs::write(site.file("nginx.conf"), site.configuration(url, backend_port)).unwrap();
        site
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the example's configuration with the test's addresses, and two more locations.
    fn configuration(&self, url: &str, backend_port: u16) -> String {
        let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let folders = folders.map(|name| format!("{name}_temp_path {name};")).concat();
        let http = format!("http {{ {folders} access_log off; proxy_set_header Worker $pid;");
        // With `reuseport`, both workers get requests.
        let server = format!(
            "listen 127.0.0.1:{} reuseport;
            location /hasty {{ portalock account:ann; portalock_timeout 50ms; }}
            location /redirected {{ portalock account:ann; try_files /none /accounts/ann; }}",
            self.port
        );
        let mut text = std::fs::read_to_string(root().join("examples/nginx/nginx.conf")).unwrap();
        for (old, new) in [
            ("modules/", "build/objs/"),
            ("/etc/portalock/", ""),
            ("rediss://127.0.0.1:6380", url),
            ("127.0.0.1:9000", &format!("127.0.0.1:{backend_port}")),
            ("portalock_timeout 5s", "portalock_timeout 5m"),
            ("http {", &http),
            ("listen 127.0.0.1:8080;", &server),
        ] {
            assert!(text.contains(old), "{old}");
            text = text.replace(old, new);
        }
        text + "daemon off; pid nginx.pid; error_log stderr notice;"
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args(["-e", "stderr", "-p"]).arg(self.dir.path());
        command.arg("-c").arg(self.file("nginx.conf"));
        command
    }

    /// Sends a request, and does not wait for its answer.
    pub fn send(&self, path: &str) -> Request {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(4 * LONG)).unwrap();
        // A killed worker may have reset the connection. `Request::status` then tells.
        let _ = stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes());
        Request(stream)
    }
}

/// Takes the steps at the top of the module. It builds from copies, because nginx's scripts cannot
/// handle a space in a path.
fn build_module(dir: &Path) {
    for (from, to) in [
        (SOURCES.into(), "build"),
        (root().join("examples/nginx"), "module"),
        (root().join("include"), "include"),
    ] {
        succeed("a copy", Command::new("cp").arg("-r").arg(from).arg(dir.join(to)), LONG);
    }
    for name in ["libportalock.so", "libportalock.so.0"] {
        symlink(library(), dir.join(name)).unwrap();
    }
    let package = "includedir=${pcfiledir}/include\nName: portalock\nDescription: locks\nVersion: 0\n\
                   Libs: -L${pcfiledir} -Wl,-rpath,${pcfiledir} -lportalock\n";
    std::fs::write(dir.join("portalock.pc"), package).unwrap();
    let steps =
        "./configure --with-compat --add-dynamic-module=../module && make -f objs/Makefile modules";
    let mut shell = Command::new("sh");
    shell.args(["-c", steps]).current_dir(dir.join("build")).env("PKG_CONFIG_PATH", dir);
    succeed("the module", &mut shell, 20 * LONG);
}

/// A request of a client. Dropping it hangs up.
pub struct Request(TcpStream);

impl Request {
    /// Waits for the answer. `None` if the connection ends without one.
    pub fn status(mut self) -> Option<u16> {
        let mut answer = String::new();
        if let Err(error) = self.0.read_to_string(&mut answer) {
            assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
        }
        answer.split(' ').nth(1).map(|status| status.parse().unwrap())
    }
}

/// A master with its workers.
pub struct Nginx(Running);

impl Nginx {
    pub fn start(site: &Site) -> Self {
        let mut command = site.command();
        // SIGKILL would leave the workers behind.
        // SAFETY: prctl is safe to call between fork and exec.
        unsafe {
            command.pre_exec(|| {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGTERM);
                Ok(())
            });
        }
        let nginx = Self(Running::start(&mut command));
        nginx.await_that("the workers start", || nginx.workers().len() == 2);
        nginx
    }

    /// The process ids of the workers that are alive, including those that quit.
    pub fn workers(&self) -> Vec<i32> {
        let log = self.0.err();
        let started = log.lines().filter_map(|line| line.split_once("start worker process "));
        started.filter_map(|(_, pid)| pid.parse().ok()).filter(|pid| is_alive(*pid)).collect()
    }

    /// Reloads, and returns the old workers once they have begun to quit.
    pub fn reload(&self) -> Vec<i32> {
        let old = self.workers();
        self.0.signal(libc::SIGHUP);
        for pid in &old {
            self.0.await_err(&format!("{pid}#{pid}: gracefully shutting down"));
        }
        old
    }

    pub fn await_that(&self, what: &str, is_true: impl FnMut() -> bool) {
        assert!(wait_until(2 * LONG, is_true), "not true: {what}\n{}", self.0.err());
    }

    /// Lets the master and its workers quit, and returns their log.
    pub fn quit(mut self) -> String {
        self.0.signal(libc::SIGQUIT);
        assert!(self.0.ends_within(LONG), "{}", self.0.err());
        self.0.err()
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        if !self.0.is_over() {
            self.0.signal(libc::SIGTERM);
            self.0.ends_within(LONG);
        }
    }
}
