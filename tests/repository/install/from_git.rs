//! Proves that Bundler and cargo can install from the URL of the repository. The builds are not
//! optimised, and reuse the dependencies that are compiled for the tests.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::{assert_holds, lock_folders, run, work};
use crate::support::Server;
use crate::support::program::{library, root};

const GLOB: &str = r#", glob: "bindings/ruby/*.gemspec""#;
/// Without the dependencies of the tests, these packages have other features and are compiled
/// again. Cargo.toml has them optimised, which takes long.
const CARGO_CONFIG: &str = "[profile.dev.package]
    memchr.opt-level = 0
    redis.opt-level = 0
    serde_json.opt-level = 0
    uuid.opt-level = 0";

/// A user's empty folder, and a repository with the sources as they are now.
struct Project {
    dir: TempDir,
    url: String,
    target: PathBuf,
    _guard: File,
}

impl Project {
    fn new() -> Self {
        let _guard = lock_folders();
        let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join("from-git");
        let (repository, target) = (kept.join("portalock.git"), kept.join("cargo"));
        let link = root().join("dev.d/link-dependencies");
        run(Command::new(link).args([work().join("cargo/debug"), target.join("debug")]));
        commit_sources(&repository);
        let url = url::Url::from_file_path(repository).unwrap().into();
        let dir = TempDir::new().unwrap();
        std::fs::create_dir(dir.path().join(".cargo")).unwrap();
        std::fs::write(dir.path().join(".cargo/config.toml"), CARGO_CONFIG).unwrap();
        Self { dir, url, target, _guard }
    }

    /// A command in the user's shell, where `$URL` is the repository.
    fn shell(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-ec", line]).current_dir(&self.dir).env("URL", &self.url).env("ROOT", root());
        shell.env("CARGO_TARGET_DIR", &self.target).env("CARGO_INCREMENTAL", "0");
        shell.env("PORTALOCK_BUILD_TYPE", "Debug");
        // RubyGems would set this to the present time, and each new value compiles TLS and the
        // library again.
        shell.env("SOURCE_DATE_EPOCH", "1577836800");
        shell
            .env("GEM_HOME", self.dir.path().join("gems"))
            .env("BUNDLE_USER_HOME", self.dir.path());
        for name in
            ["RUSTC_WORKSPACE_WRAPPER", "PORTALOCK_LIBRARY", "LD_LIBRARY_PATH", "BUNDLE_GEMFILE"]
        {
            shell.env_remove(name);
        }
        shell
    }

    /// Makes a crate that depends on the repository, with the versions and the profiles of the
    /// dependencies that are compiled.
    fn add_with_cargo(&self) {
        // Offline, cargo does not even fetch from a local URL.
        run(&mut self.shell(
            r#"cargo init --name consumer --vcs none
               CARGO_NET_OFFLINE=false cargo add --git "$URL" portalock
               cp "$ROOT/Cargo.lock" .
               sed -n '/^\[profile/,/^$/p' "$ROOT/Cargo.toml" >>Cargo.toml"#,
        ));
    }

    /// The Gemfile names no registry, so `ffi` is that of the system.
    fn write_gemfile(&self, options: &str) {
        let line = format!("gem \"portalock\", git: \"{}\"{options}\n", self.url);
        std::fs::write(self.dir.path().join("Gemfile"), line).unwrap();
    }
}

/// Makes a new repository. The same sources give the same commit, which cargo does not compile
/// again.
pub fn commit_sources(repository: &Path) {
    let _ = std::fs::remove_dir_all(repository);
    let mut shell = Command::new("sh");
    shell.args([
        "-ec",
        "git init -q --bare; export GIT_WORK_TREE=.; git add -A; git commit -qm Sources",
    ]);
    // Neither the user's settings nor the variables of a git hook apply.
    shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    for role in ["AUTHOR", "COMMITTER"] {
        for (name, value) in [("NAME", "test"), ("EMAIL", ""), ("DATE", "2020-01-01T00:00:00Z")] {
            shell.env(format!("GIT_{role}_{name}"), value);
        }
    }
    run(shell.env("GIT_DIR", repository).current_dir(root()));
}

#[test]
fn cargo_adds_the_crate() {
    let project = Project::new();
    project.add_with_cargo();
    run(&mut project.shell(r#"cp "$ROOT/tests/install/consumer.rs" src/main.rs; cargo build"#));
    assert_holds(&project.target.join("debug/consumer"), &Server::start());
}

#[test]
fn cargo_installs_the_command() {
    let project = Project::new();
    // This fetches the repository, so that the installation can be offline.
    project.add_with_cargo();
    let install = r#"cargo install --locked --git "$URL" portalock --features command"#;
    run(&mut project.shell(&format!("{install} --debug --config .cargo/config.toml --root .")));
    let server = Server::start();
    let mut command = project.shell("bin/portalock run consumer -- echo holds");
    assert_eq!(run(command.env("PORTALOCK_URL", server.url())), "holds\n");
}

#[test]
fn bundler_builds_the_library_for_the_gem() {
    let (project, server) = (Project::new(), Server::start());
    for options in ["", GLOB] {
        project.write_gemfile(options);
        run(&mut project.shell("bundle install"));
        if options == GLOB {
            // Some RubyGems put no copy of what they build beside the files of the gem.
            run(&mut project.shell("rm -f gems/bundler/gems/*/bindings/ruby/lib/portalock/*.so"));
        }
        let mut ruby = project.shell(
            r#"bundle exec ruby -e 'load ENV["ROOT"] + "/tests/install/consumer.rb"' \
               -e 'puts File.foreach("/proc/self/maps").grep(/libportalock/).first' "$SERVER""#,
        );
        let said = run(ruby.env("SERVER", server.url()));
        assert!(
            said.starts_with("holds\n") && said.contains("/gems/bundler/"),
            "{options}: {said}"
        );
        // Only the checkout stays, so that cargo has nothing to compile for the next line.
        run(&mut project.shell(
            r"rm Gemfile.lock; find gems \( -name libportalock.so -o -name gem.build_complete \) -delete",
        ));
    }
}

#[test]
fn without_rust_bundler_uses_an_installed_library_or_says_what_is_missing() {
    let (project, server) = (Project::new(), Server::start());
    project.write_gemfile(GLOB);
    run(&mut project.shell("ln -s /bin/false cargo"));
    let mut install = project.shell(
        r#"PATH=$PWD:$PATH bundle install >&2
           bundle exec ruby "$ROOT/tests/install/consumer.rb" "$SERVER""#,
    );
    install.env("SERVER", server.url());
    let outcome = install.env("PORTALOCK_LIBRARY", "/nonexistent.so").output().unwrap();
    let said = String::from_utf8_lossy(&outcome.stderr);
    assert!(!outcome.status.success() && said.contains("builds its library with Rust"), "{said}");
    assert_eq!(run(install.env("PORTALOCK_LIBRARY", library())), "holds\n");
}
