//! How many cases of a test that could try thousands are tried: a sample that differs from run to run, or all of them
//! if `HSTREAM_TEST_ALL` is set, as `make test-all` does.

use proptest::test_runner::{Config as ProptestConfig, RngSeed};
use std::fmt::Debug;
use std::ops::Range;

fn all() -> bool {
    std::env::var_os("HSTREAM_TEST_ALL").is_some_and(|value| !value.is_empty() && value != "0")
}

/// Every `step`-th of `cases`, from one of the first `step` on that chance picks; its number is printed, so that a test that
/// fails shows it.
pub fn every<T>(step: usize, cases: Range<T>) -> impl Iterator<Item = T>
where
    Range<T>: Iterator<Item = T> + Debug,
{
    let (step, first) = if all() { (1, 0) } else { (step, rand::random_range(0..step)) };
    println!("one in {step} of {cases:?} is tried, from the one after the first {first}");
    cases.skip(first).step_by(step)
}

/// For properties of what peers and disks may send: every run tries the same cases, and more of them if all are wanted.
pub fn seeded() -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::with_cases(some_or_all(128, 4096))
    }
}

/// What a test is run with, such as a number of cases or a list of sizes: a part of it, or all.
pub fn some_or_all<T>(some: T, everything: T) -> T {
    if all() { everything } else { some }
}
