//! The installed static library brings only the C interface into a program.

use std::process::Command;

use super::{prefix, run};
use crate::support::program::root;

#[test]
fn the_static_library_exports_only_the_c_interface() {
    let library = prefix().join("lib/libportalock.a");
    let table = run(Command::new("nm").args(["-g", "--defined-only"]).arg(library));
    let mut exported: Vec<_> = table.lines().filter_map(|line| line.split(' ').nth(2)).collect();
    exported.sort_unstable();
    let listed = std::fs::read_to_string(root().join("include/portalock.symbols")).unwrap();
    assert_eq!(exported, listed.lines().collect::<Vec<_>>());
}

#[test]
fn the_static_library_links_beside_libm_and_another_rust_library() {
    let dir = tempfile::tempdir().unwrap();
    let other = r#"#[no_mangle] pub extern "C" fn other() -> i32 { std::panic::catch_unwind(|| panic!()).unwrap_or(7) }"#;
    let main = "#include <errno.h>\n#include <math.h>\nint other(void); const char *pl_version(void);
        int main(void) { volatile double x = -1; x = sqrt(x); return errno != EDOM || other() != 7 || !pl_version(); }";
    std::fs::write(dir.path().join("other.rs"), other).unwrap();
    std::fs::write(dir.path().join("main.c"), main).unwrap();
    run(Command::new("rustc")
        .args(["-Clto=fat", "--crate-type=staticlib", "other.rs"])
        .current_dir(&dir));
    let mut link = Command::new("cc");
    link.args(["-s", "main.c"]).arg(prefix().join("lib/libportalock.a"));
    run(link.args(["-lm", "libother.a", "-ldl", "-pthread"]).current_dir(&dir));
    run(&mut Command::new(dir.path().join("a.out")));
}

#[test]
fn without_the_tools_the_static_library_of_cargo_is_taken() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("cargo.a"), "!<arch>\n").unwrap();
    let mut script = Command::new("cmake");
    script.args(["-DFROM=cargo.a", "-DTO=own.a", "-DLINKER=false", "-P"]);
    let said = run(script.arg(root().join("cmake/static-library.cmake")).current_dir(&dir));
    assert!(said.contains("also exports"), "{said}");
    assert_eq!(std::fs::read(dir.path().join("own.a")).unwrap(), b"!<arch>\n");
}
