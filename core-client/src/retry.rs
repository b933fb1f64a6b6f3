//! The retry policy: which failed calls are retried, and with what back-off.

use crate::error::{Error, ErrorKind};
use std::time::Duration;

/// The parameters of an exponential back-off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RetryPolicy {
    /// Number of attempts including the first, at least 1.
    pub max_attempts: u32,
    /// Maximum delay before the second attempt. It doubles with each further attempt.
    pub base: Duration,
    /// Upper limit of the delay.
    pub max: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        RetryPolicy { max_attempts: 5, base: Duration::from_millis(100), max: Duration::from_secs(5) }
    }
}

impl RetryPolicy {
    /// Returns an iterator over the delays. `random` must return numbers in `0.0..1.0`.
    pub(crate) fn backoff<R: FnMut() -> f64>(self, random: R) -> Backoff<R> {
        Backoff { policy: self, left: self.max_attempts.saturating_sub(1), next: self.base, random }
    }

    /// Removes the limit on attempts, for reconnecting.
    pub(crate) fn unlimited(self) -> Self {
        RetryPolicy { max_attempts: u32::MAX, ..self }
    }
}

/// An iterator over the delays between attempts. It ends when no attempt is left.
///
/// The step doubles up to a maximum, and each delay is random, between 50% and 100% of the step. The iterator
/// neither sleeps nor reads a clock.
#[derive(Debug, Clone)]
pub(crate) struct Backoff<R> {
    policy: RetryPolicy,
    left: u32,
    next: Duration,
    random: R,
}

/// A back-off without jitter and without a limit on attempts.
pub(crate) type ExactBackoff = Backoff<fn() -> f64>;

impl ExactBackoff {
    /// Starts at `base` and doubles up to `max`.
    pub(crate) fn doubling(base: Duration, max: Duration) -> Self {
        RetryPolicy { max_attempts: u32::MAX, base, max }.backoff(|| 1.0)
    }

    /// Returns the next delay.
    pub(crate) fn next_delay(&mut self) -> Duration {
        self.next().unwrap_or(self.policy.max)
    }
}

impl<R: FnMut() -> f64> Iterator for Backoff<R> {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        if self.policy.max_attempts != u32::MAX {
            self.left = self.left.checked_sub(1)?;
        }
        let step = self.next.min(self.policy.max);
        self.next = step.saturating_mul(2);
        // Keep half fixed. Full jitter sometimes retries immediately and hits the same failure.
        let share = 0.5 + 0.5 * (self.random)().clamp(0.0, 1.0);
        Some(step.mul_f64(share))
    }
}

/// The side effects of a call, which determine whether a retry is safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// No side effects.
    Read,
    /// Idempotent.
    Repeatable,
    /// Not idempotent.
    Once,
}

/// A call's name in errors, its side effects and its minimum timeout.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Operation {
    pub name: &'static str,
    pub effect: Effect,
    /// Overrides the request timeout if that is shorter.
    pub min_timeout: Duration,
    /// Whether the statement timeout applies.
    pub grows_with_data: bool,
}

impl Operation {
    pub(crate) const fn read(name: &'static str) -> Self {
        Operation { name, effect: Effect::Read, min_timeout: Duration::ZERO, grows_with_data: false }
    }

    /// A SQL statement without side effects. A server waits up to 20 s for a view to fail over and catch up.
    pub(crate) const fn sql_read(name: &'static str) -> Self {
        Operation::read(name).with_min_timeout(Duration::from_secs(25))
    }

    /// A SQL statement with side effects, whose work can grow with the stored data.
    pub(crate) const fn sql_write(name: &'static str) -> Self {
        Operation { grows_with_data: true, ..Operation::once(name) }
    }

    pub(crate) const fn repeatable(name: &'static str) -> Self {
        Operation { effect: Effect::Repeatable, ..Operation::read(name) }
    }

    pub(crate) const fn once(name: &'static str) -> Self {
        Operation { effect: Effect::Once, ..Operation::read(name) }
    }

    /// Sets the minimum timeout, for calls that take long on the server.
    pub(crate) const fn with_min_timeout(self, min_timeout: Duration) -> Self {
        Operation { min_timeout, ..self }
    }
}

/// The action after a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Retry, preferably on another node.
    Retry,
    /// Look up the owner again, then retry.
    RefreshRoute,
    /// Return the error to the caller.
    Fail,
}

/// The retry table.
pub(crate) fn decide(effect: Effect, error: &Error) -> Decision {
    if effect == Effect::Once && error.may_have_been_applied() {
        return Decision::Fail;
    }
    match error.kind() {
        ErrorKind::Routing => Decision::RefreshRoute,
        ErrorKind::Timeout => Decision::Retry,
        _ if error.is_retryable() => Decision::Retry,
        _ => Decision::Fail,
    }
}

/// Adjusts the final error for the caller. A read is never marked as applied. A non-idempotent call that may have
/// been applied becomes `OutcomeUnknown`.
pub(crate) fn conclude(effect: Effect, error: Error) -> Error {
    match effect {
        Effect::Read => error.with_may_have_been_applied(false),
        Effect::Repeatable => error,
        // Server failures and `Closed` keep their kind. `may_have_been_applied` still reports the uncertainty.
        Effect::Once if matches!(error.kind(), ErrorKind::Internal | ErrorKind::Closed) => error,
        Effect::Once if error.may_have_been_applied() => error.with_kind(ErrorKind::OutcomeUnknown),
        Effect::Once => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: RetryPolicy =
        RetryPolicy { max_attempts: 5, base: Duration::from_millis(100), max: Duration::from_millis(500) };

    #[test]
    fn pauses_double_to_the_maximum_and_end() {
        let delays: Vec<_> = POLICY.backoff(|| 1.0).map(|delay| delay.as_millis()).collect();
        assert_eq!(delays, [100, 200, 400, 500]);
    }

    #[test]
    fn exact_backoff_doubles_and_stays_at_the_maximum() {
        let mut backoff = ExactBackoff::doubling(Duration::from_millis(4), Duration::from_millis(250));
        for millis in [4, 8, 16, 32, 64, 128, 250, 250] {
            assert_eq!(backoff.next_delay(), Duration::from_millis(millis));
        }
    }

    #[test]
    fn jitter_stays_between_half_and_all() {
        let delays: Vec<_> = POLICY.backoff(|| 0.0).map(|delay| delay.as_millis()).collect();
        assert_eq!(delays, [50, 100, 200, 250]);
        for wild in [f64::INFINITY, -3.0] {
            assert!(POLICY.backoff(move || wild).all(|delay| delay <= POLICY.max));
        }
    }

    #[test]
    fn one_attempt_never_pauses_and_unlimited_never_ends() {
        assert_eq!(RetryPolicy { max_attempts: 1, ..POLICY }.backoff(|| 0.5).next(), None);
        assert_eq!(POLICY.unlimited().backoff(|| 1.0).nth(100_000), Some(POLICY.max));
    }

    #[test]
    fn calls_with_unknown_outcome_are_retried_only_if_idempotent() {
        let unclear = Error::new(ErrorKind::Unavailable, "x").with_may_have_been_applied(true);
        assert_eq!(decide(Effect::Read, &unclear), Decision::Retry);
        assert_eq!(decide(Effect::Repeatable, &unclear), Decision::Retry);
        assert_eq!(decide(Effect::Once, &unclear), Decision::Fail);
        assert_eq!(decide(Effect::Once, &Error::new(ErrorKind::Unavailable, "x")), Decision::Retry);
        assert_eq!(conclude(Effect::Once, unclear.clone()).kind(), ErrorKind::OutcomeUnknown);
        assert!(!conclude(Effect::Read, unclear).may_have_been_applied());
    }

    #[test]
    fn refusals_are_final_and_wrong_nodes_are_looked_up_again() {
        for kind in [ErrorKind::NotFound, ErrorKind::InvalidArgument, ErrorKind::Unauthenticated] {
            assert_eq!(decide(Effect::Read, &Error::new(kind, "x")), Decision::Fail);
        }
        assert_eq!(decide(Effect::Once, &Error::new(ErrorKind::Routing, "x")), Decision::RefreshRoute);
    }
}
