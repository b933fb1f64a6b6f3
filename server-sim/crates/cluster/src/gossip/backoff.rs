//! How long to wait before a seed is tried again.

use hstream_store::Backoff;
use rand::Rng;
use std::time::Duration;

/// At first, while nodes that are started together wait for each other.
const FIRST_DELAY: Duration = Duration::from_millis(200);
const MAX_STARTUP_DELAY: Duration = Duration::from_secs(1);
/// How often it is tried that eagerly.
const STARTUP_ATTEMPTS: u32 = 30;
/// Afterwards, and between looks at a seed that is reached.
const MAX_DELAY: Duration = Duration::from_secs(10);

/// The pause after so many failures in a row; after none the one between looks. A quarter more or less of what is due, so
/// that nodes that were started together do not go on together.
pub(super) fn seed_delay(failures: u32, rng: &mut impl Rng) -> Duration {
    let due = match failures {
        0 => MAX_DELAY,
        1..=STARTUP_ATTEMPTS => Backoff::new(FIRST_DELAY, MAX_STARTUP_DELAY).delay_after(failures),
        _ => Backoff::new(MAX_STARTUP_DELAY * 2, MAX_DELAY).delay_after(failures - STARTUP_ATTEMPTS),
    };
    due.mul_f64(rng.random_range(0.75..1.25))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    #[test]
    fn pauses_grow_from_a_fifth_of_a_second_to_ten() {
        let mut rng = StdRng::seed_from_u64(1);
        for (failures, due) in
            [(1, 200), (2, 400), (4, 1_000), (30, 1_000), (31, 2_000), (1_000, 10_000), (0, 10_000)]
        {
            let pauses: Vec<u128> = (0..500).map(|_| seed_delay(failures, &mut rng).as_millis()).collect();
            let (least, most) = (*pauses.iter().min().unwrap(), *pauses.iter().max().unwrap());
            assert!(least >= due * 3 / 4 && most <= due * 5 / 4, "{failures}: {least} to {most} ms");
            assert!(most - least > due / 4, "{failures}: all alike");
        }
    }
}
