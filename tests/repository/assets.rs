//! Other programs can read the manual pages and the completions of the command.

use std::path::Path;
use std::process::Command;

use crate::support::assets::{SUBCOMMANDS, asset};
use crate::support::skip;

#[test]
fn groff_formats_the_manual_pages_without_warnings() {
    let pages = SUBCOMMANDS.map(|name| format!("portalock-{name}"));
    for name in pages.iter().map(String::as_str).chain(["portalock"]) {
        let source = Path::new(env!("PORTALOCK_ASSETS")).join(format!("{name}.1"));
        let mut groff = Command::new("groff");
        let groff = groff.args(["-man", "-Tascii", "-P-cbou", "-ww", "-rLL=100n"]).arg(source);
        let outcome = groff.output().expect("cannot run groff");
        let warnings = String::from_utf8_lossy(&outcome.stderr);
        assert!(outcome.status.success() && warnings.is_empty(), "{name}: {warnings}");
        let page = String::from_utf8_lossy(&outcome.stdout).into_owned();
        for heading in ["NAME", "SYNOPSIS", "EXIT STATUS", "ENVIRONMENT", "EXAMPLES", "SEE ALSO"] {
            assert!(page.contains(&format!("\n{heading}\n")), "{name}: {heading}: {page}");
        }
        assert!(!page.contains("portalock-help"), "{page}");
    }
}

#[test]
fn zsh_and_fish_can_read_their_completions() {
    for (shell, file) in [("zsh", "_portalock"), ("fish", "portalock.fish")] {
        let text = asset(file);
        assert!(SUBCOMMANDS.iter().all(|name| text.contains(name)), "{file}");
        let path = Path::new(env!("PORTALOCK_ASSETS")).join(file);
        match Command::new(shell).arg("-n").arg(path).status() {
            Ok(status) => assert!(status.success(), "{shell}"),
            Err(_) => skip(&format!("{shell} is not installed, so {file} is not checked")),
        }
    }
}
