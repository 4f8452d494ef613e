//! Generators of inputs that are nearly valid, which reach more of a parser than random bytes.

use std::fs;
use std::path::PathBuf;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// Checks `property` with the files in `tests/fuzz/seeds/NAME` and with `count` variations of them, the same in each run.
#[track_caller]
pub fn check(property: fn(&[u8]), cases: u32, name: &str) {
    let folder = crate::checkout().join("tests/fuzz/seeds").join(name);
    let mut files: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort_unstable();
    let samples: Vec<Vec<u8>> = files.iter().map(|file| fs::read(file).unwrap()).collect();
    samples.iter().for_each(|sample| property(sample));
    let edits = vec((any::<Index>(), 0..5_u8, any::<Index>(), any::<u8>()), 1..6);
    let inputs = (select(samples.clone()), select(samples), edits).prop_map(|(sample, other, edits)| edited(sample, &other, &edits));
    always(inputs, cases, |bytes| property(&bytes));
}

/// Checks `property` with generated values, the same in each run.
#[track_caller]
pub fn always<S: Strategy>(values: S, cases: u32, property: impl Fn(S::Value)) {
    let config = Config { cases, failure_persistence: None, rng_seed: RngSeed::Fixed(0xC0FFE5), ..Config::default() };
    let result = TestRunner::new(config).run(&values, |value| {
        property(value);
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error}");
    }
}

fn edited(mut bytes: Vec<u8>, other: &[u8], edits: &[(Index, u8, Index, u8)]) -> Vec<u8> {
    for (at, edit, to, byte) in edits {
        let at = at.index(bytes.len() + 1);
        let end = at + to.index(bytes.len() - at + 1);
        match edit {
            0 => bytes.insert(at, *byte),
            1 => bytes.truncate(at),
            2 => drop(bytes.drain(at..end)),
            3 => {
                let from = to.index(other.len() + 1);
                bytes.splice(at..at, other[from..].iter().copied());
            }
            _ => bytes[at..end].iter_mut().take(1).for_each(|there| *there = *byte),
        }
    }
    bytes
}
