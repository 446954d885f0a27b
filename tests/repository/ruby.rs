//! The gem as a package.

use std::process::Command;

use crate::support::process::{LONG, succeed};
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

/// YARD keeps only the last comment of a class that is opened twice.
#[test]
fn no_second_comment_replaces_the_description_of_a_class() {
    let script = r##"
        YARD::Logger.instance.level = YARD::Logger::FATAL
        YARD.parse("lib/**/*.rb")
        YARD::Registry.all(:class, :module).each do |one|
          commented = one.files.select { |file, line| File.readlines(file)[line - 2].strip.start_with?("#") }
          puts "#{one.path}: #{commented}" if commented.size > 1
        end
        puts YARD::Registry.at("Portalock").docstring.summary"##;
    let mut yard = Command::new("ruby");
    yard.args(["-W0", "-ryard", "-e", script]).current_dir(root().join("bindings/ruby"));
    assert_eq!(succeed("YARD", &mut yard, LONG), "Distributed locks over a Redis server.\n");
}
