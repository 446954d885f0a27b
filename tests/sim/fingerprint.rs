//! A hash of all that the clients of one run send. If two commits have the same hashes, the
//! simulator sees no change on the wire. `./dev compare` checks that.

use std::fs::File;
use std::hash::{DefaultHasher, Hasher};
use std::io::Write as _;
use std::sync::LazyLock;
use std::{env, thread};

use crate::runs::world;

/// The file that gets a line for each run, if `PORTALOCK_SIM_FINGERPRINTS` names one.
static RECORD: LazyLock<Option<File>> = LazyLock::new(|| {
    let path = env::var_os("PORTALOCK_SIM_FINGERPRINTS")?;
    Some(File::options().create(true).append(true).open(path).expect("the record can be opened"))
});

/// The bytes of one connection, or of several. It does not matter how writes have split them.
#[derive(Clone, Default)]
pub struct Fingerprint {
    hasher: DefaultHasher,
    bytes: usize,
}

impl Fingerprint {
    pub fn add(&mut self, bytes: &[u8]) {
        self.hasher.write(bytes);
        self.bytes += bytes.len();
    }

    pub fn add_connection(&mut self, connection: &Self) {
        self.hasher.write_u64(connection.hash());
        self.bytes += connection.bytes;
    }

    pub fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    /// Appends the line `TEST SEED HASH BYTES` to the record. The test harness names each thread
    /// after its test.
    pub fn record(&self, seed: u64) {
        let Some(mut record) = RECORD.as_ref() else { return };
        let thread = thread::current();
        let test = thread.name().unwrap_or("unnamed");
        let line = format!("{test} {seed} {:016x} {}\n", self.hash(), self.bytes);
        record.write_all(line.as_bytes()).expect("the record can be written");
    }
}

#[test]
fn a_fingerprint_repeats_with_its_seed_and_shows_one_other_command() {
    use portalock::protocol::Mutant;

    let hash_of = |seed, mutant| world(seed, mutant).run().fingerprint;
    assert_eq!(hash_of(8, None), hash_of(8, None));
    assert_ne!(hash_of(8, None), hash_of(9, None));
    assert_ne!(hash_of(8, None), hash_of(8, Some(Mutant::NeverNote)));
}
