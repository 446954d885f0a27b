//! A test that fails now and then has a defect, which a second try would hide.

use std::path::Path;

#[test]
fn no_test_gets_a_second_try() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let parts = std::fs::read_dir(root.join("dev.d")).unwrap().map(|entry| entry.unwrap().path());
    let others = [".config/nextest.toml", ".ci/run", "dev"].map(|path| root.join(path));
    for path in parts.filter(|path| path.is_file()).chain(others) {
        let text = std::fs::read_to_string(&path).unwrap().to_lowercase();
        // The setting, the flag and the variable of nextest.
        for word in ["retries =", "--retries", "nextest_retries"] {
            assert!(!text.contains(word), "{path:?} has {word:?}");
        }
    }
}
