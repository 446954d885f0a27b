//! Ruby, Python, SQL, Redis commands and CMake.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::markdown::{Block, blocks};
use super::run::{SERVER, at, run, run_program};
use crate::support::program::{library, root, ruby};
use crate::support::{Server, peers};

// --- Ruby -----------------------------------------------------------------------------------------

/// A fragment gets a client and a lock. A whole program makes its own.
pub fn ruby_source(server: &Server, block: &Block) -> String {
    let text = at(server, block);
    if block.body.contains(SERVER) {
        return text;
    }
    let url = server.tcp_url();
    format!(
        "require \"portalock\"; client = Portalock::Client.new({url:?}); \
         lock = client.lock(\"snippet\"); {text}"
    )
}

#[test]
fn ruby_blocks_run() {
    let blocks = blocks("ruby");
    assert!(blocks.iter().any(|block| block.body.contains(SERVER)), "no page shows a program");
    for block in &blocks {
        let server = Server::start();
        let source = server.dir().join("snippet.rb");
        std::fs::write(&source, ruby_source(&server, block)).unwrap();
        if block.is_not_run() {
            run(&block.position(), Command::new("ruby").arg("-c").arg(&source));
            continue;
        }
        let said = run_program(block, &mut ruby(source.to_str().unwrap()));
        let is_clean = !said.contains("warning:") || !block.body.contains(SERVER);
        assert!(is_clean, "{}: {said}", block.position());
    }
}

// --- Python ---------------------------------------------------------------------------------------

/// Python with the newest portalocker that the tests install.
fn python() -> Command {
    Command::new(peers::python("4.4.2"))
}

/// Compiles the file, and runs only its imports.
const CHECK: &str = "import ast, sys; \
    tree = ast.parse(open(sys.argv[1]).read(), sys.argv[1]); \
    compile(tree, sys.argv[1], 'exec'); \
    tree.body = [each for each in tree.body if isinstance(each, (ast.Import, ast.ImportFrom))]; \
    exec(compile(tree, sys.argv[1], 'exec'))";

#[test]
fn python_blocks_compile_and_programs_run() {
    for block in blocks("python") {
        let server = Server::start();
        let source = server.dir().join("snippet.py");
        std::fs::write(&source, at(&server, &block)).unwrap();
        run(&block.position(), python().args(["-c", CHECK]).arg(&source));
        if block.body.contains(SERVER) && !block.is_not_run() {
            run_program(&block, python().arg(&source));
        }
    }
}

// --- SQL, and commands of Redis -------------------------------------------------------------------

/// Runs a statement on a table `report`. Its parameters are named after the columns.
const STATEMENT: &str = "import sqlite3, sys; \
    db = sqlite3.connect(':memory:'); \
    db.execute('CREATE TABLE report (id INTEGER, body TEXT, fence INTEGER)'); \
    db.execute(sys.argv[1], {'id': 1, 'body': '', 'fence': 1, 'token': 1})";

#[test]
fn sqlite_accepts_the_sql_blocks() {
    for block in blocks("sql") {
        run(&block.position(), Command::new("python3").args(["-c", STATEMENT, &block.body]));
    }
}

#[test]
fn the_server_accepts_the_acl_blocks() {
    for block in blocks("acl") {
        let server = Server::start();
        for line in block.body.lines() {
            let words: Vec<_> = line.split_whitespace().collect();
            let answer: String = server.run(&words);
            assert_eq!(answer, "OK", "{}: {line}", block.position());
        }
    }
}

// --- CMake ----------------------------------------------------------------------------------------

/// An installation as cargo-c lays it out. tests/repository/install.rs checks the one that CMake
/// makes.
fn installed(dir: &Path) -> PathBuf {
    let prefix = dir.join("prefix");
    for folder in ["lib", "share/portalock"] {
        std::fs::create_dir_all(prefix.join(folder)).unwrap();
    }
    symlink(root().join("include"), prefix.join("include")).unwrap();
    std::fs::create_dir(prefix.join("share/portalock/cmake")).unwrap();
    for name in ["portalockConfig.cmake", "portalockConfigVersion.cmake"] {
        let target = prefix.join("share/portalock/cmake").join(name);
        std::fs::copy(root().join("cmake/cargo-c").join(name), target).unwrap();
    }
    for (end, name) in
        [("so", "libportalock.so"), ("so", "libportalock.so.0"), ("a", "libportalock.a")]
    {
        symlink(library().with_extension(end), prefix.join("lib").join(name)).unwrap();
    }
    prefix
}

/// Configures a project that contains the fragment, the program `my_program` and the folder of the
/// sources.
fn configure_cmake(block: &Block) -> TempDir {
    let dir = TempDir::new().unwrap();
    let prefix = installed(dir.path());
    let project = format!(
        "cmake_minimum_required(VERSION 3.16)\nproject(snippet C)\n\
         add_executable(my_program main.c)\n{}",
        block.body
    );
    std::fs::write(dir.path().join("CMakeLists.txt"), project).unwrap();
    std::fs::copy(root().join("examples/c/hello.c"), dir.path().join("main.c")).unwrap();
    symlink(root(), dir.path().join("portalock")).unwrap();
    let mut command = Command::new("cmake");
    command.arg("-S").arg(dir.path()).arg("-B").arg(dir.path().join("build"));
    command.arg(format!("-DCMAKE_PREFIX_PATH={}", prefix.display()));
    command.arg(format!("-DFETCHCONTENT_SOURCE_DIR_PORTALOCK={}", root().display()));
    run(&block.position(), &mut command);
    dir
}

/// Builds only with the installed library. tests/repository/install.rs builds the others.
#[test]
fn the_cmake_blocks_configure_and_build() {
    for block in blocks("cmake") {
        let dir = configure_cmake(&block);
        if block.body.contains("find_package") {
            let mut command = Command::new("cmake");
            run(&block.position(), command.arg("--build").arg(dir.path().join("build")));
        }
    }
}
