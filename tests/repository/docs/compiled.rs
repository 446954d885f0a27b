//! C, C++, Go and Rust. Each block is built with the library and run. A fragment first becomes a
//! whole program.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use portalock::{Client, ClientOptions, LockOptions, Wait};
use tempfile::TempDir;

use super::markdown::{Block, Page, blocks};
use super::run::{at, run, run_program};
use crate::support::go::{command as go, home};
use crate::support::process::{LONG, Running};
use crate::support::program::{Program, library, root};
use crate::support::{Server, artifacts, die_with_parent, wait_until};

/// Panics if no page shows a program in this language. Otherwise the test would check nothing.
fn blocks_with_a_program(language: &str, main: &str) -> Vec<Block> {
    let blocks = blocks(language);
    assert!(blocks.iter().any(|block| block.body.contains(main)), "no page shows a program");
    blocks
}

fn write(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    path
}

/// Puts the statements of a fragment into a frame: a program that makes the names which they use,
/// and fails if they fail.
fn fill(frame: &str, server: &Server, statements: &str) -> String {
    frame.replace("@URL@", &server.tcp_url()).replace("@STATEMENTS@", statements)
}

/// Runs a block in C, C++ or Rust. One that handles SIGTERM is a service, which never ends by itself.
fn run_block(block: &Block, server: &Server, command: &mut Command) {
    if block.body.contains("SIGTERM") {
        check_service(block, server, command);
    } else {
        run_program(block, command);
    }
}

/// A service has to stop waiting for the lock `report` on SIGTERM, and to continue after a loss.
fn check_service(block: &Block, server: &Server, command: &mut Command) {
    let shut_down = |service: Running| {
        service.signal(libc::SIGTERM);
        let ended = service.wait();
        assert!(ended.status.success(), "{}: {ended:?}", block.position());
        ended.err
    };
    die_with_parent(command);
    let client = Client::new(&server.tcp_url(), ClientOptions::new()).unwrap();
    let rival = client.lock("report", LockOptions::new()).unwrap();
    rival.acquire(Wait::Default).unwrap();
    let waiting = Running::start(command);
    server.await_waiters("report", 1);
    let said = shut_down(waiting);
    assert!(!said.contains("retrying"), "{}: the wait was not cancelled", block.position());
    rival.release_wait(LONG).unwrap();

    let working = Running::start(command);
    // Between two jobs there is no lock to lose, so one closed connection may not be enough.
    let has_lost = wait_until(LONG, || {
        if let Some(connection) = server.member("report") {
            server.kill_client(&connection);
        }
        wait_until(Duration::from_millis(300), || working.err().contains("retrying"))
    });
    assert!(has_lost, "{}: {}", block.position(), working.err());
    let has_recovered = wait_until(LONG, || working.err().ends_with("job finished\n"));
    assert!(has_recovered, "{}: {}", block.position(), working.err());
    shut_down(working);
}

// --- C and C++ ------------------------------------------------------------------------------------

/// A language and its system compiler.
pub struct Compiled {
    language: &'static str,
    compiler: &'static str,
    standard: &'static str,
    /// The program around a fragment.
    frame: &'static str,
}

pub const C: Compiled = Compiled {
    language: "c",
    compiler: "cc",
    standard: "-std=c11",
    frame: include_str!("frames/c.in"),
};

pub const CPP: Compiled = Compiled {
    language: "cpp",
    compiler: "c++",
    standard: "-std=c++17",
    frame: include_str!("frames/cpp.in"),
};

/// Splits a fragment into its functions, whose braces begin a line, and the statements after them.
fn functions_and_statements(text: &str) -> (&str, &str) {
    const END: &str = "\n}\n";
    let Some(last) = text.rfind("\n{\n") else { return ("", text) };
    let length = text[last..].find(END).expect("a function does not end");
    text.split_at(last + length + END.len())
}

impl Compiled {
    /// A block with `#include` is a complete file. Any other block goes into the frame.
    fn source(&self, server: &Server, block: &Block) -> String {
        let from_line = |line: usize, text: &str| format!("#line {line} {:?}\n{text}", block.page);
        let text = at(server, block);
        if text.contains("#include") {
            return from_line(block.line, &text);
        }
        let (functions, statements) = functions_and_statements(&text);
        assert!(!statements.trim().is_empty(), "{}: nothing calls its functions", block.position());
        let statements = from_line(block.line + functions.lines().count(), statements);
        fill(self.frame, server, &statements)
            .replace("@FUNCTIONS@", &from_line(block.line, functions))
    }

    fn only_compile(&self, block: &Block, source: &Path) {
        let mut command = Command::new(self.compiler);
        command.args([self.standard, "-D_GNU_SOURCE", "-fsyntax-only", "-pthread"]);
        command.args(["-Wall", "-Wextra", "-Wpedantic", "-Werror", "-I"]);
        run(&block.position(), command.arg(root().join("include")).arg(source));
    }

    fn write_source(&self, server: &Server, block: &Block) -> PathBuf {
        write(server.dir(), &format!("snippet.{}", self.language), &self.source(server, block))
    }

    pub fn build(&self, server: &Server, block: &Block) -> Program {
        Program::compile(self.write_source(server, block).to_str().unwrap(), &["-lportalock"])
    }

    fn check_all(&self) {
        for block in blocks_with_a_program(self.language, "int main") {
            let server = Server::start();
            if block.is_not_run() || !self.source(&server, &block).contains("int main") {
                self.only_compile(&block, &self.write_source(&server, &block));
                continue;
            }
            let program = self.build(&server, &block);
            run_block(&block, &server, program.command().current_dir(server.dir()));
        }
    }
}

#[test]
fn c_blocks_compile_and_run() {
    C.check_all();
}

/// The README and the examples share one smallest program.
#[test]
fn the_first_program_of_the_readme_is_hello_c() {
    let blocks = Page::read(Path::new("README.md")).blocks();
    let first = blocks.iter().find(|block| block.language == "c").unwrap();
    let example = std::fs::read_to_string(root().join("examples/c/hello.c")).unwrap();
    assert_eq!(first.body, example);
}

/// Runs the commands unchanged, except for the folder of the library.
#[test]
fn the_commands_for_linking_by_hand_work() {
    let dir = TempDir::new().unwrap();
    for (end, name) in [("so", "libportalock.so"), ("a", "libportalock.a")] {
        symlink(library().with_extension(end), dir.path().join(name)).unwrap();
    }
    let folder = dir.path().to_str().unwrap();
    let blocks = Page::read(Path::new("docs/building.md")).blocks();
    let lines = blocks.iter().flat_map(|block| block.body.lines());
    let by_hand = |line: &&str| line.contains("target/release") && !line.starts_with("cargo ");
    let lines: Vec<_> = lines.filter(by_hand).collect();
    assert_eq!(lines.len(), 3, "{lines:?}");
    for line in lines {
        let line = line.replace("$PWD/target", "target").replace("target/release", folder);
        let line = line.replace("-o hello", &format!("-o {folder}/hello"));
        run("docs/building.md", Command::new("sh").args(["-ec", &line]).current_dir(root()));
    }
}

#[test]
fn cpp_blocks_compile_and_run() {
    CPP.check_all();
}

// --- Go -------------------------------------------------------------------------------------------

/// Packages of the standard library that fragments use.
const GO_PACKAGES: [&str; 9] =
    ["context", "errors", "fmt", "log", "os", "os/signal", "sync", "syscall", "time"];

/// A fragment goes into the frame. Only the imports that it uses are added, because Go refuses
/// others.
fn go_source(server: &Server, block: &Block) -> String {
    let text = at(server, block);
    if text.contains("package main") {
        return text;
    }
    let statements = format!("//line {}\n{text}", block.position());
    let source = fill(include_str!("frames/go.in"), server, &statements);
    let mut imports = String::new();
    for package in GO_PACKAGES {
        let name = package.rsplit('/').next().unwrap();
        if source.contains(&format!("{name}.")) {
            imports += &format!("import {package:?}\n");
        }
    }
    source.replace("@IMPORTS@", &imports)
}

/// Makes a module that uses the binding in this tree.
pub fn make_module(dir: &Path) {
    write(dir, "go.mod", "module snippets\n\ngo 1.19\n");
    let binding = "github.com/portalock/portalock/bindings/go";
    let require = format!("-require={binding}@v0.0.0");
    let replace = format!("-replace={binding}={}", root().join("bindings/go").display());
    run("go.mod", go(dir.to_str().unwrap()).args(["mod", "edit", &require, &replace]));
}

/// Builds a block in the module in `dir`, and returns the command that runs it.
pub fn build_go(dir: &Path, server: &Server, block: &Block) -> Command {
    write(dir, "main.go", &go_source(server, block));
    run(&block.position(), go(dir.to_str().unwrap()).args(["build", "-o", "program", "."]));
    let mut program = Command::new(dir.join("program"));
    program.env("LD_LIBRARY_PATH", home().join("lib"));
    program
}

#[test]
fn go_blocks_compile_and_run() {
    let server = Server::start();
    let dir = TempDir::new().unwrap();
    make_module(dir.path());
    for block in blocks_with_a_program("go", "package main") {
        let mut program = build_go(dir.path(), &server, &block);
        if !block.is_not_run() {
            run_program(&block, &mut program);
        }
    }
}

// --- Rust -----------------------------------------------------------------------------------------

/// A fragment goes into the frame. If it begins with an `async fn`, the frame calls that.
fn rust_source(server: &Server, block: &Block) -> String {
    let mut text = at(server, block);
    if text.contains("fn main") {
        return text;
    }
    if let Some(function) = block.body.strip_prefix("async fn ") {
        let (name, _) = function.split_once('(').unwrap();
        text += &format!("block_on({name}(client))?;\n");
    }
    fill(include_str!("frames/rust.in"), server, &text)
}

/// Returns the build of a dependency that portalock was linked with.
fn dependency(package: &str) -> PathBuf {
    let files = std::fs::read_dir(artifacts::folder_of(package)).unwrap();
    let is_library = |path: &PathBuf| path.extension().is_some_and(|end| end == "rlib");
    files.map(|file| file.unwrap().path()).find(is_library).unwrap()
}

pub fn build_rust(dir: &Path, server: &Server, block: &Block) -> PathBuf {
    let text = rust_source(server, block);
    let source = write(dir, "snippet.rs", &text);
    let program = dir.join("program");
    let mut command = Command::new(std::env::var_os("RUSTC").unwrap_or("rustc".into()));
    // Many projects have this edition, in which temporaries outlive the variables of their block.
    command.args(["--edition", "2021", "--extern"]);
    command.arg(format!("portalock={}", library().with_extension("rlib").display()));
    for package in ["log", "signal-hook"] {
        let name = package.replace('-', "_");
        if text.contains(&format!("{name}::")) {
            command.arg("--extern").arg(format!("{name}={}", dependency(package).display()));
        }
    }
    for folder in artifacts::all_folders() {
        command.arg("-L").arg(format!("dependency={}", folder.display()));
    }
    run(&block.position(), command.arg(source).arg("-o").arg(&program));
    program
}

#[test]
fn rust_blocks_compile_and_run() {
    for block in blocks_with_a_program("rust", "fn main") {
        // Only the command depends on this crate.
        if block.body.contains("signal_hook::") && !cfg!(feature = "command") {
            continue;
        }
        let server = Server::start();
        let program = build_rust(server.dir(), &server, &block);
        if !block.is_not_run() {
            run_block(&block, &server, &mut Command::new(program));
        }
    }
}
