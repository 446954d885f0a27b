//! Finds what cargo has built for this test.
//!
//! Cargo gives each build of a package its own folder, `PROFILE/build/PACKAGE/HASH`, and keeps the
//! builds for other features and older sources beside it. Only its fingerprints tell which of them
//! belongs to this test. A guess, such as the newest one, could test the wrong library.

use std::path::{Path, PathBuf};

use serde_json::Value;

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(folder).unwrap_or_else(|error| panic!("{folder:?}: {error}"));
    entries.map(|entry| entry.unwrap().path())
}

/// Returns the folder of this test's profile, such as `target/debug`.
pub fn profile() -> PathBuf {
    std::env::current_exe().unwrap().ancestors().nth(5).unwrap().to_owned()
}

/// Returns the output folders of all builds of all packages.
pub fn all_folders() -> impl Iterator<Item = PathBuf> {
    let builds = entries(&profile().join("build")).flat_map(|package| entries(&package));
    builds.map(|build| build.join("out"))
}

/// Returns the output folder of a library that this test was linked with.
pub fn folder_of(package: &str) -> PathBuf {
    let name = package.replace('-', "_");
    let wanted = fingerprint_of(&name);
    let is_linked = |build: &PathBuf| {
        let file = build.join(format!("fingerprint/lib-{name}"));
        std::fs::read_to_string(file).is_ok_and(|fingerprint| fingerprint == wanted)
    };
    let build = entries(&profile().join("build").join(package)).find(is_linked);
    build.unwrap_or_else(|| panic!("no build of {package} belongs to this test")).join("out")
}

/// Returns the fingerprint that cargo has recorded for a direct dependency of this test.
fn fingerprint_of(name: &str) -> String {
    let test = std::env::current_exe().unwrap();
    let mut files = entries(&test.ancestors().nth(2).unwrap().join("fingerprint"));
    let record = files.find(|file| file.extension().is_some_and(|end| end == "json")).unwrap();
    let record: Value = serde_json::from_slice(&std::fs::read(record).unwrap()).unwrap();
    // Each entry consists of the package, the crate's name, its visibility and its fingerprint.
    let entry = record["deps"].as_array().unwrap().iter().find(|entry| entry[1] == name).unwrap();
    // The dependency's own file has the bytes in little-endian order.
    format!("{:016x}", entry[3].as_u64().unwrap().swap_bytes())
}
