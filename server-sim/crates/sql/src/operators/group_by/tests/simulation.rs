//! Runs an operator as the runtime does, with simulated shards and a simulated wall clock.

use crate::binding::{self, Purpose};
use crate::logical::select::Select;
use crate::operators::group_by::GroupBy;
use crate::testing::*;
use bytes::Bytes;
use hstream_query::engine::{Context, Dialect, Operator, Query, Rows, ShardProgress};
use std::cell::Cell;
use std::collections::VecDeque;

pub(super) const SECOND: i64 = 1000;
pub(super) const MINUTE: i64 = 60 * SECOND;
pub(super) const HOUR: i64 = 60 * MINUTE;
pub(super) const DAY: i64 = 24 * HOUR;
/// The wall clock at the start of a simulation, 2026-01-01.
pub(super) const START: i64 = 1_767_225_600_000;
/// The event time of old rows, 2024-01-01.
pub(super) const OLD: i64 = 1_704_067_200_000;
/// How far the runtime's watermark trails the wall clock for an idle shard.
const IDLE_LAG: i64 = 10 * SECOND;

thread_local! {
    static WALL: Cell<i64> = const { Cell::new(0) };
}

pub(super) fn wall() -> i64 {
    WALL.get()
}

fn query(text: &str, is_view: bool) -> Query {
    Query { text: text.to_owned(), sources: vec!["s".to_owned()], is_grouped: true, is_view }
}

/// Binds a query. The prefix `VIEW ` makes it a view.
pub(super) fn bound(text: &str, dialect: Dialect) -> Select {
    let query = query(text.trim_start_matches("VIEW "), text.starts_with("VIEW "));
    binding::select(&query, &Context::new(dialect), Purpose::Stream)
        .unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn planned(text: &str, dialect: Dialect) -> GroupBy {
    let operator = GroupBy::new(bound(text, dialect), binding::identity_of)
        .with_reader(crate::execution::view_read::read);
    GroupBy { wall_clock: wall, ..operator }
}

/// A row with an event time and a key.
pub(super) fn row(at: i64, key: i64) -> String {
    format!(r#"{{"at": {at}, "k": {key}}}"#)
}

#[derive(Default)]
struct Shard {
    /// The unread batches and their append times.
    backlog: VecDeque<(i64, Vec<Bytes>)>,
    /// Append time of the last batch that was read.
    read: i64,
}

pub(super) struct Simulation {
    text: String,
    dialect: Dialect,
    pub(super) operator: GroupBy,
    pub(super) states: States,
    shards: Vec<Shard>,
    watermark: i64,
    pub(super) observes_shards: bool,
    /// The values of each result.
    pub(super) results: Vec<String>,
    /// The reason of each row error.
    pub(super) dropped: Vec<&'static str>,
}

impl Simulation {
    pub(super) fn new(text: &str, shards: usize) -> Simulation {
        Simulation::in_dialect(text, shards, Dialect::STANDARD)
    }

    pub(super) fn in_dialect(text: &str, shards: usize, dialect: Dialect) -> Simulation {
        WALL.set(START);
        Simulation {
            text: text.to_owned(),
            dialect,
            operator: planned(text, dialect),
            states: States::new(),
            shards: (0..shards).map(|_| Shard::default()).collect(),
            watermark: 0,
            observes_shards: true,
            results: Vec::new(),
            dropped: Vec::new(),
        }
    }

    /// Appends a batch, which takes a millisecond.
    pub(super) fn append(&mut self, shard: usize, rows: impl IntoIterator<Item = String>) {
        self.shards[shard].backlog.push_back((wall(), rows.into_iter().map(|json| object(&json)).collect()));
        WALL.set(wall() + 1);
    }

    /// Appends rows with these event times, and reads all shards.
    pub(super) fn insert(&mut self, shard: usize, times: &[i64]) {
        self.append(shard, times.iter().map(|time| row(*time, 0)));
        self.catch_up();
    }

    /// Runs a step with up to `count` batches of a shard.
    pub(super) fn try_read(&mut self, shard: usize, count: usize) -> Result<(), String> {
        let backlog = &mut self.shards[shard].backlog;
        let batches: Vec<_> = backlog.drain(..count.min(backlog.len())).collect();
        self.shards[shard].read = batches.last().map_or(self.shards[shard].read, |(time, _)| *time);
        self.watermark = self.current_watermark();
        let progress = (0..).zip(&self.shards);
        let progress =
            progress.map(|(shard, state)| ShardProgress { shard, has_backlog: !state.backlog.is_empty() });
        if self.observes_shards {
            self.operator.observe_shards(&progress.collect::<Vec<_>>());
        }
        let rows = batches
            .iter()
            .map(|(time, records)| Rows { shard: shard as u64, ..batch_at(*time as u64, records) });
        let step = self
            .operator
            .step(&rows.collect::<Vec<_>>(), self.watermark as u64)
            .map_err(|error| error.text)?;
        self.results.extend(step.results.iter().map(values));
        self.dropped.extend(step.dropped.iter().map(|error| error.reason));
        change(&mut self.states, step);
        Ok(())
    }

    pub(super) fn read(&mut self, shard: usize, count: usize) {
        self.try_read(shard, count).unwrap();
    }

    fn current_watermark(&self) -> i64 {
        let idle = |shard: &Shard| if shard.backlog.is_empty() { wall() - IDLE_LAG } else { 0 };
        self.shards.iter().map(|shard| shard.read.max(idle(shard))).min().unwrap().max(self.watermark)
    }

    /// Reads one shard after the other, one batch per step.
    pub(super) fn catch_up(&mut self) {
        while let Some(shard) = self.shards.iter().position(|shard| !shard.backlog.is_empty()) {
            self.read(shard, 1);
        }
        self.wait(0);
    }

    /// Lets time pass without any step.
    pub(super) fn sleep(&mut self, ms: i64) {
        WALL.set(wall() + ms);
    }

    /// Lets time pass, and runs the steps that the operator asks for.
    pub(super) fn wait(&mut self, ms: i64) {
        let end = wall() + ms;
        for _ in 0..10_000 {
            let due = self.operator.due_ms().map_or(i64::MAX / 2, |due| due as i64);
            if due > self.current_watermark() {
                WALL.set((due + IDLE_LAG).clamp(wall(), end));
            }
            if due > self.current_watermark() {
                return WALL.set(end);
            }
            self.read(0, 0);
        }
        panic!("the operator is always due");
    }

    /// Restarts the query from its stored state, after checking that compaction would store the same.
    pub(super) fn restart(&mut self) {
        assert_parts_match(&self.operator, &self.states);
        self.replace(&self.text.clone(), self.dialect);
    }

    /// Continues with another statement.
    pub(super) fn replace(&mut self, text: &str, dialect: Dialect) {
        (self.text, self.dialect) = (text.to_owned(), dialect);
        self.operator = GroupBy { max_held_bytes: self.operator.max_held_bytes, ..planned(text, dialect) };
        self.states.retain(|key, state| self.operator.restore(key, state).unwrap());
    }

    /// The sorted values of the rows of a view read.
    pub(super) fn select(&self, text: &str) -> Vec<String> {
        let rows = self.operator.select(&query(text, false)).unwrap();
        sorted(rows.iter().map(|row| field_values(row)).collect())
    }

    pub(super) fn rows(&self) -> Vec<String> {
        self.select("SELECT * FROM s")
    }
}

pub(super) fn sorted(mut rows: Vec<String>) -> Vec<String> {
    rows.sort();
    rows
}
