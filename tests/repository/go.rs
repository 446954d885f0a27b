//! The form of the Go module and of the Go programs.

use std::process::Command;

use tempfile::TempDir;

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
    // The tag lets an older Go show the files of a newer one.
    let mut command = go("bindings/go");
    command.env("CGO_ENABLED", "0").args(["list", "-e", "-tags=go1.21", "-f", "{{.GoFiles}}"]);
    let files = output(&mut command);
    assert!(files.contains("nocgo.go") && !files.contains("slog.go"), "{files}");
}

/// Runs the page's commands in a new module. An empty package stands in for Prometheus, so nothing
/// is downloaded.
#[test]
fn the_install_commands_of_the_page_work() {
    const NEW_MODULE: &str = "go mod init consumer
        ln -s \"$CLONE\" _portalock
        mkdir -p stub/prometheus
        echo 'module github.com/prometheus/client_golang' >stub/go.mod
        echo 'package prometheus' >stub/prometheus/stub.go
        go mod edit -replace github.com/prometheus/client_golang=./stub";
    let page = std::fs::read_to_string(root().join("bindings/go/README.md")).unwrap();
    let steps: Vec<_> = page.lines().filter(|line| line.starts_with("    go ")).collect();
    let gets = steps.iter().filter(|line| line.contains("go get ")).count();
    assert!(gets >= 2 && gets == page.matches("go get ").count(), "{steps:?}");

    let dir = TempDir::new().unwrap();
    let mut shell = Command::new("sh");
    shell.envs(go(".").get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell.env("CLONE", root()).env_remove("GOPRIVATE").env_remove("GONOPROXY");
    let script = format!("{NEW_MODULE}\n{}", steps.join("\n"));
    output(shell.current_dir(dir.path()).arg("-ec").arg(script));
}
