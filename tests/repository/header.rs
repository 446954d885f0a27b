//! Proves that include/portalock.h is generated from the sources, and compiles with every standard
//! of C and C++ that it supports, and that include/portalock.hpp is joined from its parts. Needs no
//! server.
//!
//! `PORTALOCK_UPDATE_HEADER` writes the headers anew (`./dev headers` sets it).

use std::process::Command;

use crate::support::program::{Program, Recipe, root};

const WARNINGS: &[&str] = &["-Wall", "-Wextra", "-Wpedantic", "-Werror", "-fsyntax-only"];

fn generated() -> String {
    let config = cbindgen::Config::from_file(root().join("cbindgen.toml")).unwrap();
    let builder = cbindgen::Builder::new().with_crate(root()).with_config(with_version(config));
    let mut text = Vec::new();
    builder.generate().unwrap().write(&mut text);
    String::from_utf8(text).unwrap()
}

/// The version macros are made from Cargo.toml.
fn with_version(mut config: cbindgen::Config) -> cbindgen::Config {
    let part = |name, value, words| {
        format!("\n/**\n * {words}\n */\n#define PORTALOCK_VERSION_{name} {value}\n")
    };
    let text = format!("\"{}\"", env!("CARGO_PKG_VERSION"));
    config.after_includes = Some(
        [
            part(
                "MAJOR",
                env!("CARGO_PKG_VERSION_MAJOR"),
                "The major version of this header. A compiled program works with every later library of the same major version, also while that is 0.",
            ),
            part("MINOR", env!("CARGO_PKG_VERSION_MINOR"), "The minor version. It rises when something is added."),
            part("PATCH", env!("CARGO_PKG_VERSION_PATCH"), "The patch version. It rises when something is fixed."),
            part("STRING", &text, "The whole version. `pl_version` returns the version of the library at run time."),
        ]
        .concat(),
    );
    config
}

/// Returns the frame of the C++ header, with each part in place of its `#include "..."`.
fn joined() -> String {
    let read = |name| std::fs::read_to_string(root().join("bindings/cpp").join(name)).unwrap();
    let frame = read("frame.hpp");
    let mut text = String::new();
    for line in frame.split_inclusive('\n') {
        match line.strip_prefix("#include \"").and_then(|rest| rest.strip_suffix("\"\n")) {
            Some(part) => text += &read(part),
            None => text += line,
        }
    }
    text
}

fn assert_up_to_date(file: &str, new: &str) {
    let path = root().join(file);
    if std::env::var_os("PORTALOCK_UPDATE_HEADER").is_some() {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, new).unwrap();
    }
    let old = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(old == new, "{file} is out of date: run ./dev headers");
}

#[test]
fn the_checked_in_header_is_up_to_date() {
    assert_up_to_date("include/portalock.h", &generated());
}

#[test]
fn the_checked_in_cpp_header_is_joined_from_its_parts() {
    assert_up_to_date("include/portalock.hpp", &joined());
}

/// C has one namespace for all libraries of a program.
#[test]
fn every_name_has_the_prefix_of_the_library() {
    let text = generated();
    let defined = text.lines().filter_map(|line| match line.strip_prefix("#define ") {
        Some(macros) => macros.split([' ', '(']).next(),
        None => {
            let last = line.strip_prefix("typedef ")?.strip_suffix(';')?.split(' ').next_back()?;
            Some(last.trim_start_matches('*'))
        }
    });
    let names: Vec<_> = defined.collect();
    assert!(names.len() > 10, "{names:?}");
    let is_ours =
        |name: &&&str| ["pl_", "PL_", "PORTALOCK_"].iter().any(|prefix| name.starts_with(prefix));
    let foreign: Vec<_> = names.iter().filter(|name| !is_ours(name)).collect();
    assert!(foreign.is_empty(), "{foreign:?}");
}

#[test]
fn every_function_is_documented() {
    let text = generated();
    let lines: Vec<_> = text.lines().collect();
    let mut functions = 0;
    for (at, line) in lines.iter().enumerate() {
        let starts = line.contains(" pl_") || line.contains("*pl_");
        if !starts || !line.contains('(') || line.starts_with([' ', '#', '*']) {
            continue;
        }
        functions += 1;
        assert_eq!(lines[at - 1].trim(), "*/", "undocumented: {line}");
    }
    assert!(functions > 30, "{functions} functions found");
}

fn compile(compiler: &str, language: &str, standard: &str) {
    let source =
        "#include \"portalock.h\"\n#include \"portalock.h\"\nint main(void) { return PL_OK; }\n";
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("alone");
    std::fs::write(&file, source).unwrap();
    let outcome = Command::new(compiler)
        .args(["-x", language, &format!("-std={standard}"), "-I"])
        .arg(root().join("include"))
        .args(WARNINGS)
        .arg(&file)
        .output()
        .unwrap_or_else(|error| panic!("{compiler} cannot be run: {error}"));
    let words = String::from_utf8_lossy(&outcome.stderr);
    assert!(outcome.status.success(), "{compiler} {standard}: {words}");
}

fn compile_with_all_standards(c: &str, cpp: &str) {
    for standard in ["c99", "c11", "c17"] {
        compile(c, "c", standard);
    }
    for standard in ["c++11", "c++17", "c++20"] {
        compile(cpp, "c++", standard);
    }
}

#[test]
fn the_header_compiles_alone_and_twice_with_gcc() {
    compile_with_all_standards("gcc", "g++");
}

#[test]
fn the_header_compiles_alone_and_twice_with_clang() {
    compile_with_all_standards("clang", "clang++");
}

#[test]
fn without_cpp17_the_cpp_header_gives_one_error() {
    for compiler in ["g++", "clang++"] {
        for standard in ["c++98", "c++11", "c++14"] {
            let outcome = Command::new(compiler)
                .args(["-x", "c++", &format!("-std={standard}"), "-fsyntax-only", "-I"])
                .arg(root().join("include"))
                .arg(root().join("include/portalock.hpp"))
                .env("LC_ALL", "C")
                .output()
                .unwrap_or_else(|error| panic!("{compiler} cannot be run: {error}"));
            let words = String::from_utf8_lossy(&outcome.stderr);
            let errors: Vec<_> = words.lines().filter(|line| line.contains("error: ")).collect();
            assert_eq!(errors.len(), 1, "{compiler} {standard}: {words}");
            assert!(errors[0].contains("needs C++17"), "{compiler} {standard}: {words}");
        }
    }
}

#[test]
fn the_headers_compile_after_the_macros_of_other_libraries() {
    for (compiler, exceptions) in [("g++", "-fno-exceptions"), ("clang++", "-fexceptions")] {
        let mut command = Command::new(compiler);
        command.args(["-std=c++20", exceptions, "-Iinclude"]).args(WARNINGS);
        let outcome = command.arg("tests/cpp/macros.cpp").current_dir(root()).output().unwrap();
        let words = String::from_utf8_lossy(&outcome.stderr);
        assert!(outcome.status.success(), "{compiler}: {words}");
    }
}

/// Each compiler uses each standard and each set of flags.
#[test]
fn the_cpp_header_can_be_included_alone_and_in_two_files() {
    let strict: &[&str] = &["-O0", "-Wshadow", "-Wconversion", "-Wnon-virtual-dtor"];
    let bare: &[&str] = &["-O0", "-fno-exceptions", "-fno-rtti"];
    for (compiler, standard, flags) in [
        ("g++", "c++17", strict),
        ("g++", "c++20", bare),
        ("clang++", "c++17", bare),
        ("clang++", "c++20", strict),
    ] {
        let recipe = Recipe { compiler, standard, flags, libraries: &["-lportalock"] };
        let program = Program::compile_by(&recipe, &["tests/cpp/alone.cpp", "tests/cpp/other.cpp"]);
        assert!(program.command().status().unwrap().success(), "{compiler} {standard}");
    }
}
