//! Runs the fuzz targets with their first inputs, and with random ones. `./dev fuzz` searches for
//! inputs that reach more of the code.

#[path = "../fuzz/targets/cabi/mod.rs"]
mod cabi;
#[path = "../fuzz/targets/contender.rs"]
mod contender;
#[path = "support/dice.rs"]
mod dice;
#[path = "../fuzz/targets/wire.rs"]
mod wire;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use dice::Dice;

/// How many random inputs each target gets. They are the same in every run.
const RANDOM: usize = 5_000;

fn run(name: &str, check: fn(&[u8])) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus-seed").join(name);
    let files: Vec<_> =
        std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    assert!(!files.is_empty());
    let first = files.iter().map(|file| std::fs::read(file).unwrap());
    let mut dice = Dice::with_seed(1);
    for input in first.chain((0..RANDOM).map(|_| random(&mut dice))) {
        let outcome = catch_unwind(AssertUnwindSafe(|| check(&input)));
        assert!(outcome.is_ok(), "{name} fails with {input:?}");
    }
}

/// Up to 511 random bytes.
fn random(dice: &mut Dice) -> Vec<u8> {
    (0..dice.below(512)).map(|_| dice.below(256) as u8).collect()
}

#[test]
fn the_c_interface_accepts_any_calls() {
    run("cabi", cabi::check);
}

#[test]
fn the_contender_accepts_any_inputs() {
    run("contender", contender::check);
}

#[test]
fn the_readers_accept_any_messages() {
    run("wire", wire::check);
}
