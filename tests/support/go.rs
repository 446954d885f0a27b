//! Runs the `go` command. Its programs use the shared library that was built together with this
//! test.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;

use tempfile::TempDir;

use super::program::{library, root};
use super::{artifacts, die_with_parent};

/// Returns the folder for the files of the `go` command. It stays from one run to the next, because
/// its cache saves minutes.
pub fn home() -> &'static Path {
    static HOME: OnceLock<PathBuf> = OnceLock::new();
    HOME.get_or_init(|| {
        let home = artifacts::profile().join("go");
        std::fs::create_dir_all(home.join("lib")).unwrap();
        furnish(&home);
        home
    })
}

/// Puts the library and its pkg-config file into the folder. Other processes may do the same at
/// this moment. So each file is renamed into place, and all processes write the same content.
fn furnish(home: &Path) {
    let lib = home.join("lib");
    let draft = TempDir::new_in(home).unwrap();
    for name in ["libportalock.so", "libportalock.so.0"] {
        symlink(library(), draft.path().join(name)).unwrap();
        std::fs::rename(draft.path().join(name), lib.join(name)).unwrap();
    }
    let package = format!(
        "Name: portalock\nDescription: distributed locks\nVersion: {}\n\
         Libs: -lportalock\nCflags: -I\"{}\"\n",
        env!("CARGO_PKG_VERSION"),
        root().join("include").display(),
    );
    std::fs::write(draft.path().join("portalock.pc"), package).unwrap();
    std::fs::rename(draft.path().join("portalock.pc"), lib.join("portalock.pc")).unwrap();
}

/// Returns a `go` command that ignores the user's settings and downloads nothing.
pub fn command(folder: &str) -> Command {
    let mut command = Command::new("go");
    command
        .current_dir(root().join(folder))
        .env("PKG_CONFIG_PATH", home().join("lib"))
        // Go 1.19 splits a folder with a space in two if it comes from pkg-config.
        .env("LIBRARY_PATH", home().join("lib"))
        .env("LD_LIBRARY_PATH", home().join("lib"))
        .env("GOCACHE", home().join("cache"))
        .env("GOPATH", home().join("path"))
        .envs([("GOPROXY", "off"), ("GOENV", "off"), ("GOWORK", "off"), ("GOTOOLCHAIN", "local")])
        .envs([("CGO_ENABLED", "1"), ("GOFLAGS", "")])
        // The compiler then collects its garbage less often.
        .env("GOGC", "400");
    command
}

pub fn output(command: &mut Command) -> String {
    die_with_parent(command);
    let outcome = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let said = text(&outcome);
    assert!(outcome.status.success(), "{command:?}: {}\n{said}", outcome.status);
    said
}

pub fn text(outcome: &Output) -> String {
    String::from_utf8_lossy(&outcome.stdout).into_owned()
        + &String::from_utf8_lossy(&outcome.stderr)
}

/// Builds the program of a package into a folder, under the name of the package. Run it with the
/// `LD_LIBRARY_PATH` of [`command`].
pub fn build(folder: &str, package: &str, into: &Path) {
    output(command(folder).args(["build", "-o"]).arg(into).arg(package));
}
