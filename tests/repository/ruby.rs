//! The gem as a package.

use crate::support::program::root;
use crate::support::ruby::passes;

#[test]
fn the_gem_can_be_built_and_installed() {
    passes("test_package.rb");
}

/// A file that no test names would never run.
#[test]
fn every_test_file_is_run() {
    let mine = [include_str!("ruby.rs"), include_str!("../programs/ruby.rs")].concat();
    for entry in std::fs::read_dir(root().join("bindings/ruby/test")).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let is_helper = ["authority.rb", "helper.rb", "jobs"].contains(&name.as_str());
        assert!(is_helper || mine.contains(&format!("passes(\"{name}\")")), "{name}");
    }
}
