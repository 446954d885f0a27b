//! What the pages say of the real cargo: Rust applications, vendored crates, and workspaces.

use super::{Application, VERSION, block, next_version, run};

/// Runs a script whose cargo may fetch from the local repository and from the registry.
fn online(application: &Application, script: &str) -> String {
    run(&mut application.shell(&format!("export CARGO_NET_OFFLINE=false\n{script}")))
}

#[test]
fn a_rust_application_is_upgraded_and_rolled_back() {
    let application = Application::new();
    let first = application.run("git -C ../origin rev-parse HEAD");
    online(&application, "cargo init; cp \"$ROOT/Cargo.lock\" .");
    online(&application, &block("docs/rust.md", "cargo add --git"));
    let choose = |commit: &str| {
        let update = block("docs/rust.md", "cargo update").replace("COMMIT", commit.trim());
        online(&application, &format!("{update}cargo tree --locked --depth 1"))
    };
    let next = application.publish_next_version();
    assert!(choose(&next).contains(&format!("portalock v{}", next_version())));
    assert!(choose(&first).contains(&format!("portalock v{VERSION}")));
}

/// Does what a build does before it compiles, in the folder in which CMake runs cargo.
const RESOLVE: &str = "mkdir -p build/portalock; cd build/portalock
    cargo metadata --locked --format-version 1 --manifest-path ../../portalock/Cargo.toml";

#[test]
fn vendored_crates_need_neither_the_network_nor_a_cache() {
    let application = Application::new();
    application.run("git clone -q ../origin portalock");
    let without_cache = || {
        let script = format!("export CARGO_HOME=$STAND_IN CARGO_NET_OFFLINE=true; {RESOLVE}");
        application.shell(&script).output().unwrap()
    };
    assert!(!without_cache().status.success());
    online(&application, &block("docs/building.md", "cargo vendor"));
    let outcome = without_cache();
    assert!(outcome.status.success(), "{}", String::from_utf8_lossy(&outcome.stderr));
}

#[test]
fn a_workspace_has_to_exclude_the_sources() {
    let application = Application::new();
    application.run("git clone -q ../origin portalock");
    let resolve = || application.shell(&format!("{RESOLVE} --no-deps")).output().unwrap();
    application.write("Cargo.toml", "[workspace]\n");
    let said = String::from_utf8(resolve().stderr).unwrap();
    assert!(said.contains("current package believes it's in a workspace when it's not"), "{said}");
    application.write("Cargo.toml", &block("docs/building.md", "[workspace]"));
    assert!(resolve().status.success());
}
