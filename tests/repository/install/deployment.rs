//! Follows the sections "CI and deployment" from an application's own repository: the first build,
//! an upgrade and a rollback. A script stands in for cargo's build of the library, which
//! `from_git.rs` tests. `packaging/test` has the images, arm64 and the prebuilt packages.

mod c;
mod cargo;
mod go;
mod ruby;

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::from_git::commit_sources;
use super::{VERSION, needed_besides_libc, run};
use crate::docs::markdown::Page;
use crate::support::Server;
use crate::support::program::{library, root};

/// Returns the one block of a page that contains this text.
fn block(page: &str, text: &str) -> String {
    let mut blocks = Page::read(Path::new(page)).blocks();
    blocks.retain(|block| block.body.contains(text));
    assert_eq!(blocks.len(), 1, "{page}: {text}");
    blocks.remove(0).body
}

/// Returns the inline code of a page that begins with this text.
fn inline(page: &str, start: &str) -> String {
    let mut code = Page::read(Path::new(page)).code().into_iter().map(|(code, _)| code);
    code.find(|code| code.starts_with(start)).unwrap_or_else(|| panic!("{page}: {start}"))
}

/// The version of the upgrade. It has the length of ours, so that it can replace it in a library.
fn next_version() -> String {
    let next = format!("{}9", &VERSION[..VERSION.len() - 1]);
    assert_ne!(next, VERSION);
    next
}

/// An empty repository `app`, beside portalock's repository `origin`, and a server.
struct Application {
    dir: TempDir,
    server: Server,
}

impl Application {
    fn new() -> Self {
        let application = Self { dir: TempDir::new().unwrap(), server: Server::start() };
        commit_sources(&application.dir.path().join("sources"));
        std::fs::create_dir(application.dir.path().join("app")).unwrap();
        application.run(
            r#"git init -q
               git clone -q ../sources ../origin
               mkdir -p "$STAND_IN/bin"
               cp "$ROOT/tests/install/application/cargo" "$STAND_IN/bin"
               for end in so a; do strip -g -o "../libportalock.$end" "${LIBRARY%.so}.$end"; done
               touch "$BUILDS""#,
        );
        application
    }

    /// The URL of portalock's repository.
    fn url(&self) -> String {
        format!("file://{}/origin", self.dir.path().display())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("app").join(name)
    }

    /// A shell in the application, with the real cargo.
    fn shell(&self, script: &str) -> Command {
        let dir = self.dir.path();
        let local = block("docs/building.md", "GIT_ALLOW_PROTOCOL");
        let script = script.replace(" URL ", &format!(" {} ", self.url()));
        let mut shell = Command::new("sh");
        shell.arg("-ec").arg(local + &script).current_dir(dir.join("app"));
        shell.env("SERVER", self.server.tcp_url());
        shell.env("ROOT", root()).env("LIBRARY", library());
        shell.env("STAND_IN", dir.join("stand-in")).env("BUILDS", dir.join("builds"));
        shell.env("BUILT_LIBRARIES", dir).env("BUILT_VERSION", VERSION);
        shell.env("BUILT_RUST", env!("CARGO_PKG_RUST_VERSION"));
        shell.env("GIT_CONFIG_GLOBAL", "/dev/null");
        for role in ["AUTHOR", "COMMITTER"] {
            shell.env(format!("GIT_{role}_NAME"), "test").env(format!("GIT_{role}_EMAIL"), "");
        }
        let inherited = ["PORTALOCK_LIBRARY", "PORTALOCK_URL", "REDIS_URL", "PKG_CONFIG_PATH"];
        for name in inherited.into_iter().chain(["GIT_DIR", "GIT_INDEX_FILE", "BUNDLE_GEMFILE"]) {
            shell.env_remove(name);
        }
        shell
    }

    /// A shell with an empty home folder, in which the script stands in for cargo.
    fn shell_with_stand_in(&self, script: &str) -> Command {
        let mut shell = self.shell(&format!(
            r#"export RUSTUP_HOME="${{RUSTUP_HOME:-$HOME/.rustup}}" HOME="$STAND_IN"
               export CARGO_HOME="$STAND_IN" PATH="$STAND_IN/bin:$PATH"
               {script}"#
        ));
        shell.env("GEM_HOME", self.dir.path().join("gems"));
        shell
    }

    fn run(&self, script: &str) -> String {
        run(&mut self.shell_with_stand_in(script))
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    /// Commits the application, and goes on in a new clone of it, as a CI job does.
    fn commit_and_clone(&self) {
        self.run(
            "git add -A; git commit -qm Application
             cd ..; mv app laptop; git clone -q laptop app",
        );
    }

    /// Adds a commit with the next version to portalock's repository, and returns its hash.
    fn publish_next_version(&self) -> String {
        let change = format!(r#"0,/^version = .*/s//version = "{}"/"#, next_version());
        let script = format!("cd ../origin; sed -i '{change}' Cargo.toml; git commit -qam Next");
        self.run(&format!("{script}; git rev-parse HEAD")).trim().to_owned()
    }

    /// The versions for which the stand-in was asked, in their order.
    fn builds(&self) -> Vec<String> {
        self.run(r#"cat "$BUILDS""#).lines().map(str::to_owned).collect()
    }

    /// Runs a program that takes a lock, and returns the version of its library.
    fn version_in(&self, program: &str) -> String {
        self.run(&format!(r#"{program} "$SERVER""#)).trim().to_owned()
    }
}
