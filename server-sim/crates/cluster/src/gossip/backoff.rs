//! Back-off between attempts to reach a seed.

use hstream_store::Backoff;
use rand::Rng;
use std::time::Duration;

/// The first delay is short, because nodes that start together wait for each other.
const FIRST_DELAY: Duration = Duration::from_millis(200);
const MAX_STARTUP_DELAY: Duration = Duration::from_secs(1);
/// Number of attempts that use the short start-up delays.
const STARTUP_ATTEMPTS: u32 = 30;
/// Maximum delay after start-up, and the interval between checks of a reachable seed.
const MAX_DELAY: Duration = Duration::from_secs(10);

/// Returns the delay after `failures` consecutive failures, or the check interval if there were none. A jitter of 25 %
/// keeps nodes that started together from retrying in step.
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
    fn seed_delay_grows_from_200_ms_to_10_s_with_jitter() {
        let mut rng = StdRng::seed_from_u64(1);
        for (failures, due) in
            [(1, 200), (2, 400), (4, 1_000), (30, 1_000), (31, 2_000), (1_000, 10_000), (0, 10_000)]
        {
            let pauses: Vec<u128> = (0..500).map(|_| seed_delay(failures, &mut rng).as_millis()).collect();
            let (least, max) = (*pauses.iter().min().unwrap(), *pauses.iter().max().unwrap());
            assert!(least >= due * 3 / 4 && max <= due * 5 / 4, "{failures}: {least} to {max} ms");
            assert!(max - least > due / 4, "{failures}: all alike");
        }
    }
}
