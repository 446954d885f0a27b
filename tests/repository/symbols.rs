//! What the shared library exports, and what it needs.
//!
//! `PORTALOCK_UPDATE_HEADER` writes include/portalock.symbols anew (`./dev headers` sets it).

use std::collections::BTreeSet;
use std::process::Command;

use crate::support::program::{library, root};

fn tool(program: &str, args: &[&str]) -> String {
    let library = library();
    let outcome = Command::new(program).args(args).arg(&library).output().unwrap();
    assert!(outcome.status.success());
    String::from_utf8(outcome.stdout).unwrap()
}

/// The checked-in list is the ABI. Programs break if a symbol disappears, and a new symbol has to stay for ever.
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
