//! The form of the Go module and of the Go programs.

use std::process::Command;

use crate::support::go::{command as go, output, text};
use crate::support::program::root;

#[test]
fn go_vet_and_gofmt_accept_the_sources() {
    for folder in
        ["bindings/go", "examples/go", "tests/install/go", "tests/judge/go", "tests/mixed/go"]
    {
        output(go(folder).args(["vet", "./..."]));
        let mut format = Command::new("gofmt");
        assert_eq!(output(format.current_dir(root().join(folder)).args(["-l", "."])), "");
    }
}

/// Users have to download only this module.
#[test]
fn the_module_has_no_dependencies() {
    let needed = output(go("bindings/go").args([
        "list",
        "-deps",
        "-f",
        "{{if not .Standard}}{{.ImportPath}}{{end}}",
        ".",
    ]));
    let module = output(go("bindings/go").args(["list", "-m"]));
    assert_eq!(needed.trim(), module.trim());
}

#[test]
fn a_build_without_cgo_names_the_cause() {
    let mut command = go("examples/go");
    command.env("CGO_ENABLED", "0").args(["build", "-o", "/dev/null", "./leader"]);
    let said = text(&command.output().unwrap());
    assert!(said.contains("needs cgo: set CGO_ENABLED=1") && !said.contains("undefined"), "{said}");
}
