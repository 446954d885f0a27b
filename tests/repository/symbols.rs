//! What the shared library exports, and what it needs.
//!
//! `PORTALOCK_UPDATE_HEADER` writes include/portalock.symbols anew (`./dev headers` sets it).

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::support::program::{library, root};

fn tool(program: &str, args: &[&str]) -> String {
    tool_on(&library(), program, args)
}

fn tool_on(file: &Path, program: &str, args: &[&str]) -> String {
    let outcome = Command::new(program).args(args).arg(file).output().unwrap();
    assert!(outcome.status.success(), "{outcome:?}");
    String::from_utf8(outcome.stdout).unwrap()
}

/// The checked-in list is the ABI. Programs break if a symbol disappears, and a new symbol has to
/// stay for ever.
#[test]
fn the_shared_library_exports_the_listed_symbols() {
    let table = tool("nm", &["-D", "--defined-only"]);
    let exported: BTreeSet<_> = table.lines().filter_map(|line| line.split(' ').nth(2)).collect();
    let new: String = exported.iter().map(|symbol| format!("{symbol}\n")).collect();
    let list = root().join("include/portalock.symbols");
    if std::env::var_os("PORTALOCK_UPDATE_HEADER").is_some() {
        std::fs::write(&list, &new).unwrap();
    }
    assert!(exported.iter().all(|symbol| symbol.starts_with("pl_")), "{exported:?}");
    let old = std::fs::read_to_string(&list).unwrap_or_default();
    assert_eq!(
        old, new,
        "include/portalock.symbols differs: run ./dev headers, if that is intended"
    );
}

#[test]
fn the_shared_library_needs_only_system_libraries() {
    let dynamic = tool("readelf", &["-d"]);
    assert!(dynamic.contains("Library soname: [libportalock.so.0]"), "{dynamic}");
    assert!(dynamic.contains("NODELETE"), "{dynamic}");
    let needed = dynamic.lines().filter(|line| line.contains("(NEEDED)"));
    let known = ["libc.so.", "libgcc_s.so.", "libm.so.", "libpthread.so.", "libdl.so.", "ld-linux"];
    for line in needed {
        assert!(known.iter().any(|name| line.contains(name)), "{line}");
    }
}

/// The dependency has our build script and no code, because only that script matters here.
#[test]
fn a_dependent_rust_library_keeps_its_name_and_stays_loaded() {
    let dir = tempfile::tempdir().unwrap();
    let write_crate = |name: &str, dependency: &str| {
        let folder = dir.path().join(name);
        let manifest = format!(
            "[package]\nname = '{name}'\nedition = '2024'\n\
             [lib]\npath = 'lib.rs'\ncrate-type = ['cdylib', 'rlib']\n\
             [dependencies]\n{dependency}"
        );
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("Cargo.toml"), manifest).unwrap();
        std::fs::write(folder.join("lib.rs"), "").unwrap();
        folder
    };
    std::fs::copy(root().join("build.rs"), write_crate("portalock", "").join("build.rs")).unwrap();
    let dependent = write_crate("mine", "portalock.path = '../portalock'");
    let target = dependent.to_str().unwrap();
    let build = ["build", "--offline", "--target-dir", target, "--manifest-path"];
    tool_on(&dependent.join("Cargo.toml"), env!("CARGO"), &build);

    let dynamic = tool_on(&dependent.join("debug/libmine.so"), "readelf", &["-d"]);
    assert!(!dynamic.contains("libportalock") && dynamic.contains("NODELETE"), "{dynamic}");
}
