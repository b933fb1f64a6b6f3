//! Delays snapshots after one has given way, until the migrations have stopped.

use hstream_airbyte::{failure::Result, output};
use std::time::{Duration, Instant};

/// The period doubles between these bounds while snapshots keep giving way.
const FIRST_PERIOD: Duration = Duration::from_secs(2);
const LAST_PERIOD: Duration = Duration::from_secs(16);
/// Some databases are never quiet, for example because a job truncates a table every few seconds.
const LONGEST_DELAY: Duration = Duration::from_secs(60);
const SUBJECT: &str = "giving way";
/// The reason of the tables that wait.
pub const GAVE_WAY: &str =
    "a snapshot gave way to a session that waited for its lock, and is tried again once the migrations pause";

#[derive(Debug, Default)]
pub struct QuietPeriod(Option<Delay>);

#[derive(Debug, Clone, Copy)]
struct Delay {
    gave_way: Instant,
    last_migration: Instant,
    period: Duration,
}

impl QuietPeriod {
    /// Notes that a snapshot has given way.
    pub fn begin(&mut self) -> Result<()> {
        let now = Instant::now();
        let period = self.0.map_or(FIRST_PERIOD, |last| last.period * 2);
        self.0 = Some(Delay { gave_way: now, last_migration: now, period: period.min(LAST_PERIOD) });
        let remedy = "if they never do, set \"on_blocking\" to warn, which lets them wait";
        output::warn(SUBJECT, &format!("{GAVE_WAY}; {remedy}"))
    }

    pub fn note_migration(&mut self) {
        self.0.iter_mut().for_each(|delay| delay.last_migration = Instant::now());
    }

    /// Returns the earliest time of the next snapshot, if the last one has given way.
    pub fn end(&self) -> Option<Instant> {
        self.0.map(|delay| (delay.last_migration + delay.period).min(delay.gave_way + LONGEST_DELAY))
    }

    /// Notes that a snapshot has finished, or that none is due.
    pub fn clear(&mut self) -> Result<()> {
        self.0.take().map_or(Ok(()), |_| output::resolved(SUBJECT, "no snapshot waits for migrations"))
    }
}
