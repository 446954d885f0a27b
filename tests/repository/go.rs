//! The form of the Go module and of the Go programs.

use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::process::Command;

use tempfile::TempDir;

use crate::support::go::{command as go, output, text};
use crate::support::program::root;

#[test]
fn go_vet_and_gofmt_accept_the_sources() {
    for folder in [
        "bindings/go",
        "examples/go",
        "tests/install/go",
        "tests/judge/go",
        "tests/load/go",
        "tests/mixed/go",
    ] {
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

fn page() -> String {
    std::fs::read_to_string(root().join("bindings/go/README.md")).unwrap()
}

/// Returns the `go` commands between this heading of the page and the next one.
fn commands_under(heading: &str) -> String {
    let page = page();
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect(heading);
    let section = rest.lines().take_while(|line| !line.starts_with('#'));
    let commands: Vec<_> = section.filter(|line| line.starts_with("    go ")).collect();
    assert!(!commands.is_empty(), "{heading}");
    commands.join("\n")
}

/// Runs a script in a new module that contains the page's first program. `clone` is the path from
/// that module to this repository.
fn run_in_new_module(clone: &str, proxy: &str, script: &str) {
    let dir = TempDir::new().unwrap();
    let module = dir.path().join("consumer");
    std::fs::create_dir(&module).unwrap();
    symlink(root(), module.join(clone)).unwrap();
    let page = page();
    let (_, rest) = page.split_once("```go\n").unwrap();
    let (program, _) = rest.split_once("```").unwrap();
    std::fs::write(module.join("main.go"), program).unwrap();

    let mut shell = Command::new("sh");
    shell.envs(go(".").get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell.env("GOPROXY", proxy).env_remove("GOPRIVATE").env_remove("GONOPROXY");
    output(shell.current_dir(module).arg("-ec").arg(format!("go mod init consumer\n{script}")));
}

/// Starts a module proxy that closes every connection, and returns its URL. `GOPROXY=off` cannot
/// stand in for a missing network, because `go get` then falls back on the `replace` directive.
fn failing_proxy() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    url
}

#[test]
fn the_install_commands_of_the_page_work_offline() {
    let proxy = failing_proxy();
    for (heading, clone) in
        [("Installation", "../portalock"), ("Installing as a Git submodule", "_portalock")]
    {
        // With `-trimpath`, Go's cache does not depend on the temporary directory.
        let script = format!("{}\ngo build -trimpath .\ngo mod tidy", commands_under(heading));
        run_in_new_module(clone, &proxy, &script);
    }
}

/// An empty package stands in for Prometheus, so nothing is downloaded.
#[test]
fn the_install_commands_of_the_page_add_the_prometheus_module() {
    const STUB: &str = "mkdir -p stub/prometheus
        echo 'module github.com/prometheus/client_golang' >stub/go.mod
        echo 'package prometheus' >stub/prometheus/stub.go
        go mod edit -replace github.com/prometheus/client_golang=./stub";
    let commands = ["Installation", "Prometheus metrics"].map(commands_under).join("\n");
    run_in_new_module("../portalock", "off", &format!("{STUB}\n{commands}"));
}
