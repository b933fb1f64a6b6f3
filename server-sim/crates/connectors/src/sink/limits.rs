//! When a destination is asked to confirm, and when a new one takes its place.

use super::pending_states::{Amount, PendingStates};
use crate::settings::WorkLimit;
use std::time::Duration;
use tokio::time::Instant;

/// A state covers at most this much, unless the user says otherwise.
const STATE_LIMIT: Limit = Limit { records: 10_000, bytes: 64 << 20, time: Duration::from_secs(5) };
/// A process gets at most this much. Many destinations show what they have only at the end of their input.
const PROCESS_LIMIT: Limit = Limit { records: u64::MAX, bytes: u64::MAX, time: Duration::from_secs(3600) };
/// What a destination may leave unconfirmed before its input ends, so that it has to confirm.
const UNCONFIRMED_LIMIT: Limit = Limit { records: u64::MAX, bytes: 1 << 30, time: Duration::from_secs(900) };
/// The same in states, each of which is kept in memory.
const MAX_UNCONFIRMED_STATES: usize = 1000;
/// The input of a destination that leaves states unanswered ends when there was no new record for so long: it may write at the end of
/// its input only.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How much is enough; one of the three suffices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limit {
    records: u64,
    bytes: u64,
    time: Duration,
}

impl Limit {
    fn or(self, wanted: &WorkLimit) -> Limit {
        Limit {
            records: wanted.records.unwrap_or(self.records).max(1),
            bytes: wanted.bytes.unwrap_or(self.bytes).max(1),
            time: wanted.time.unwrap_or(self.time),
        }
    }

    fn is_reached(&self, amount: Amount) -> bool {
        amount.records >= self.records || amount.bytes >= self.bytes
    }
}

/// The limits of one stream.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    state: Limit,
    process: Limit,
    /// The user has said how long a process runs, also one that confirms nothing before its end.
    is_timed: bool,
}

impl Limits {
    pub fn new(state_every: &WorkLimit, rotate_after: &WorkLimit) -> Limits {
        Limits {
            state: STATE_LIMIT.or(state_every),
            process: PROCESS_LIMIT.or(rotate_after),
            is_timed: rotate_after.time.is_some(),
        }
    }

    /// Records that may follow before a state or the end of input is due, if so much was sent since the last state and in all.
    pub fn room(&self, since_state: Amount, all: Amount) -> u64 {
        let state = self.state.records.saturating_sub(since_state.records);
        state.min(self.process.records.saturating_sub(all.records))
    }

    /// When a state is due for what was sent since the last one, the first of it at `began`.
    pub fn state_due(&self, amount: Amount, began: Instant) -> Instant {
        if self.state.is_reached(amount) { began } else { began + self.state.time }
    }

    /// When the input of a process has to end that got so much, the first of it at `began`. Since `dry` there was no new record.
    pub fn end_due(
        &self,
        amount: Amount,
        began: Instant,
        dry: Option<Instant>,
        pending_states: &PendingStates,
    ) -> Instant {
        let full = pending_states.open() >= MAX_UNCONFIRMED_STATES
            || UNCONFIRMED_LIMIT.is_reached(pending_states.unconfirmed());
        if full || self.process.is_reached(amount) {
            return began;
        }
        let end = began + self.process.time;
        match pending_states.oldest() {
            Some(oldest) if !self.is_timed => {
                let end = end.min(oldest + UNCONFIRMED_LIMIT.time);
                dry.map_or(end, |dry| end.min(dry.max(oldest) + IDLE_TIMEOUT))
            }
            _ => end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::pending_states::{Offsets, ShardOffset, ShardProgress, StateId, StreamProgress};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn amount(records: u64, bytes: u64) -> Amount {
        Amount { records, bytes }
    }

    fn moved(amount: Amount) -> StreamProgress {
        [(1, ShardProgress { to: ShardOffset { lsn: 1, index: 0, whole: true, latest_ms: 0 }, amount })]
            .into()
    }

    #[tokio::test(start_paused = true)]
    async fn a_state_is_due_by_the_first_limit_that_is_reached() {
        let now = Instant::now();
        let limits = Limits::new(&WorkLimit::default(), &WorkLimit::default());
        assert_eq!(limits.state_due(amount(9_999, 1), now), now + 5 * SECOND);
        assert_eq!(limits.state_due(amount(10_000, 1), now), now);
        assert_eq!(limits.state_due(amount(1, 64 << 20), now), now);
        let own = WorkLimit { records: Some(3), bytes: None, time: Some(60 * SECOND) };
        let limits = Limits::new(&own, &WorkLimit::default());
        assert_eq!(limits.state_due(amount(2, 1), now), now + 60 * SECOND);
        assert_eq!(limits.state_due(amount(3, 1), now), now);
    }

    /// Many destinations write at the end of their input only.
    #[tokio::test(start_paused = true)]
    async fn input_ends_soon_if_nothing_comes_and_states_are_unanswered() {
        let now = Instant::now();
        let (minute, few) = (60 * SECOND, amount(3, 3));
        let limits = Limits::new(&WorkLimit::default(), &WorkLimit::default());
        let mut pending_states = PendingStates::new(1, Offsets::new());
        assert_eq!(
            limits.end_due(few, now, Some(now), &pending_states),
            now + 60 * minute,
            "all is confirmed"
        );
        tokio::time::advance(5 * SECOND).await;
        let state = pending_states.send(moved(few)).state;
        assert_eq!(limits.end_due(few, now, Some(now), &pending_states), now + 65 * SECOND);
        let later = now + 10 * minute;
        assert_eq!(
            limits.end_due(few, now, Some(later), &pending_states),
            later + minute,
            "more came meanwhile"
        );
        assert_eq!(limits.end_due(few, now, None, &pending_states), now + 15 * minute + 5 * SECOND);
        // A user who wants large files says so.
        let hours = WorkLimit { time: Some(120 * minute), ..WorkLimit::default() };
        let timed = Limits::new(&WorkLimit::default(), &hours);
        assert_eq!(timed.end_due(few, now, Some(now), &pending_states), now + 120 * minute);
        pending_states.echo(StateId { run: 1, state }).unwrap();
        assert_eq!(limits.end_due(few, now, Some(now), &pending_states), now + 60 * minute);
    }

    #[tokio::test(start_paused = true)]
    async fn input_ends_by_time_and_size_or_if_too_much_is_unconfirmed() {
        let now = Instant::now();
        let limits = Limits::new(&WorkLimit::default(), &WorkLimit::default());
        let mut pending_states = PendingStates::new(1, Offsets::new());
        let all = amount(u64::MAX - 1, u64::MAX - 1);
        assert_eq!(limits.end_due(all, now, None, &pending_states), now + 3600 * SECOND, "it confirms");
        tokio::time::advance(60 * SECOND).await;
        for _ in 1..MAX_UNCONFIRMED_STATES {
            pending_states.send(moved(amount(1, 1)));
        }
        assert_eq!(limits.end_due(all, now, None, &pending_states), now + 960 * SECOND, "it does not");
        let state = pending_states.send(moved(amount(1, 1))).state;
        assert_eq!(limits.end_due(all, now, None, &pending_states), now, "too many states");
        pending_states.echo(StateId { run: 1, state }).unwrap();
        assert_eq!(limits.end_due(all, now, None, &pending_states), now + 3600 * SECOND);
        pending_states.send(moved(amount(1, 1 << 30)));
        assert_eq!(limits.end_due(all, now, None, &pending_states), now, "too many bytes");
        let own = WorkLimit { records: Some(10), bytes: Some(100), time: Some(SECOND) };
        let (limits, pending_states) =
            (Limits::new(&WorkLimit::default(), &own), PendingStates::new(1, Offsets::new()));
        assert_eq!(limits.end_due(amount(9, 99), now, None, &pending_states), now + SECOND);
        assert_eq!(limits.end_due(amount(10, 1), now, None, &pending_states), now);
        assert_eq!(limits.end_due(amount(1, 100), now, None, &pending_states), now);
        assert_eq!(limits.room(amount(3, 1), amount(4, 1)), 6);
        assert_eq!(limits.room(amount(9_998, 1), amount(0, 1)), 2);
    }
}
