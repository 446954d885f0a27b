//! What differs on macOS. `./dev check` also runs these tests with `--cfg like_macos`. Those of the
//! library are here too, so that it has to compile only one suite.

use crate::support::Server;
use crate::support::program::Program;
use crate::terminal::on_terminal;

fn forking_program() -> Program {
    Program::compile("tests/c/macos.c", &["-lportalock", "-ldl"])
}

#[test]
fn no_wait_parks_the_caller_before_or_after_a_fork() {
    let server = Server::start();
    forking_program().run(&server, &[&server.url(), "waits"]);
}

/// The certificates of Linux stand for the keychain. They lack the test's authority.
#[cfg(like_macos)]
#[test]
fn only_a_forked_child_takes_its_roots_from_the_bundle() {
    use crate::support::tls::{Authority, Secure};

    needs!(Tls);
    let (authority, program) = (Authority::new(), forking_program());
    let secure = Secure::start(&authority, "no");
    let (ca, missing) = (authority.ca(), authority.file("missing"));
    let folder = ca.parent().unwrap().to_owned();
    for (variables, parent_and_child) in [
        (vec![("CHECK_BUNDLE", &ca)], "refuses\ntrusts\n"),
        (vec![("CHECK_BUNDLE", &missing)], "refuses\nrefuses\n"),
        (vec![("SSL_CERT_FILE", &ca)], "trusts\ntrusts\n"),
        (vec![("SSL_CERT_DIR", &folder)], "trusts\ntrusts\n"),
        (vec![("CHECK_BUNDLE", &ca), ("SSL_CERT_FILE", &missing)], "refuses\nrefuses\n"),
    ] {
        let mut command = program.command();
        command.env_remove("SSL_CERT_FILE").env_remove("SSL_CERT_DIR").envs(variables.clone());
        let ended = command.args([&secure.url(), "roots"]).output().unwrap();
        assert_eq!(ended.stdout, parent_and_child.as_bytes(), "{variables:?}: {ended:?}");
    }
}

/// The test plays the terminal emulator, so its `kill` looks like Ctrl-C on macOS. The job would
/// have that signal already.
#[cfg(like_macos)]
#[test]
fn a_sigint_from_the_terminal_emulator_is_not_passed_on() {
    use crate::support::signal;

    let server = Server::start();
    let script = "trap 'n=1' INT; trap 'done=1' TERM; n=0; echo begun; until [ $done ]; do sleep 0.01; done; exit $n";
    let mut terminal = on_terminal(&server, 80, &["run", "x", "bash", "-c", script]);
    terminal.await_shown("begun");
    let portalock = terminal.child.id().cast_signed();
    signal(portalock, libc::SIGINT);
    // Two signals that are pending together have no order.
    terminal.read(std::time::Duration::from_millis(300));
    signal(portalock, libc::SIGTERM);
    assert_eq!(terminal.finish(), Some(0));
}

#[test]
fn a_sigint_from_the_terminals_session_is_passed_on() {
    let server = Server::start();
    // The parent of the job is the guard.
    for receiver in ["$PPID", "$portalock"] {
        let script = format!("read portalock; kill -INT {receiver}; exec sleep 600");
        let mut terminal = on_terminal(&server, 80, &["run", "x", "bash", "-c", &script]);
        terminal.type_in(&format!("{}\n", terminal.child.id()));
        assert_eq!(terminal.finish(), Some(130), "{receiver}");
    }
}
