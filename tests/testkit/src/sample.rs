//! Seeds random tests, and samples the cases of large ones.
//!
//! The [`seed`] chooses the sample. With `HSTREAM_TEST_ALL` set, as in `make test-all`, it tries all cases.

use proptest::test_runner::{Config as ProptestConfig, RngSeed};
use std::fmt::Debug;
use std::ops::Range;

fn all() -> bool {
    std::env::var_os("HSTREAM_TEST_ALL").is_some_and(|value| !value.is_empty() && value != "0")
}

/// Returns `HSTREAM_TEST_SEED`, or 1 if it is not set. Every random input of a test derives from it.
///
/// # Panics
/// If the variable is not a number.
pub fn seed() -> u64 {
    std::env::var("HSTREAM_TEST_SEED").map_or(1, |seed| seed.parse().expect("HSTREAM_TEST_SEED is a number"))
}

/// Returns every `step`-th of `cases`, from an offset below `step` that depends on the [`seed`].
pub fn every<T>(step: usize, cases: Range<T>) -> impl Iterator<Item = T>
where
    Range<T>: Iterator<Item = T> + Debug,
{
    let (step, first) = if all() { (1, 0) } else { (step, seed() as usize % step) };
    println!("one in {step} of {cases:?} is tried, from the one after the first {first}");
    cases.skip(first).step_by(step)
}

/// A proptest configuration with the [`seed`], for input from peers and disks. `HSTREAM_TEST_ALL` adds more cases.
pub fn seeded() -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(seed()),
        failure_persistence: None,
        ..ProptestConfig::with_cases(some_or_all(128, 4096))
    }
}

/// Returns `everything` if `HSTREAM_TEST_ALL` is set, and `some` otherwise.
pub fn some_or_all<T>(some: T, everything: T) -> T {
    if all() { everything } else { some }
}
