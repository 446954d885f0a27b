//! The file THIRD-PARTY of the packages. `./dev package test` checks the parts that come from zig.

use std::process::Command;

use crate::support::go::output;
use crate::support::program::root;

/// Prefixes of the crates that belong to std itself, or that get only into tests and macros.
const WITHOUT_ENTRY: &str = "alloc core panic_ rustc_std_ std_detect sysroot unwind \
    getopts proc_macro profiler_builtins rustc_literal_escaper test unicode_width";

#[test]
fn the_notices_have_each_crate_of_the_standard_library() {
    let mut script = Command::new(root().join("packaging/notices"));
    let notices = output(script.arg("x86_64-unknown-linux-gnu").current_dir(root()));
    let (_, own) = notices.split_once("\nRust's standard library\n").unwrap();
    let (entries, _) = own.split_once("Permission is hereby granted").unwrap();

    let folder = output(Command::new("rustc").args(["--print", "target-libdir"]));
    let mut checked = 0;
    for file in std::fs::read_dir(folder.trim()).unwrap() {
        let file = file.unwrap().file_name().into_string().unwrap();
        let Some(name) = file.strip_suffix(".rlib") else { continue };
        let (name, _) = name.strip_prefix("lib").unwrap().rsplit_once('-').unwrap();
        if !WITHOUT_ENTRY.split(' ').any(|start| name.starts_with(start)) {
            assert!(
                entries.contains(&format!("\n  {name}")),
                "packaging/rust-license.txt lacks {name}"
            );
            checked += 1;
        }
    }
    assert!(checked > 0, "{folder}");
}
