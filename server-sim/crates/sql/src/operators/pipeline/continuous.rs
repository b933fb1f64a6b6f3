//! Runs a pipeline as a continuous query.

use super::affected_rows::AffectedRows;
use super::graph::{Pass, Pipeline};
use crate::logical::table::partition_key;
use crate::operators::results::refused;
use crate::operators::view_rows::ReadView;
use crate::state::ordered_key;
use crate::values::record;
use hstream_query::StateLimit;
use hstream_query::engine::{
    Cause, Context, Holdup, IndexKey, Operator, Output, Query, RowSet, Rows, ShardProgress, SqlError, Step,
};
use hstreamdb_proto::sql_error::Fault;
use std::time::Duration;

/// Minimum interval between the steps of a query whose results change, because each step emits every changed row.
const MIN_STEP_INTERVAL: Duration = Duration::from_millis(50);
/// Minimum wait for a watermark. One in event time may not advance at all, and the query then only polls it.
const MIN_WAIT_MS: u64 = 200;

/// How a pipeline must be given its input.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    pub(crate) needs_time_order: bool,
    /// The sources that fill the tables of lookup joins.
    pub(crate) leading: Vec<usize>,
    /// The sources whose rows look those tables up.
    pub(crate) probing: Vec<usize>,
    pub(crate) has_changing_results: bool,
}

impl Schedule {
    /// The number of leading batches that one pass can take. A lookup must not see a later change of its table.
    fn pass_len(&self, batches: &[Rows<'_>]) -> usize {
        let mut first_probe = u64::MAX;
        let is_too_late = |batch: &Rows<'_>| {
            let is_late = batch.time_ms > first_probe && self.leading.contains(&batch.source);
            if self.probing.contains(&batch.source) {
                first_probe = first_probe.min(batch.time_ms);
            }
            is_late
        };
        batches.iter().position(is_too_late).unwrap_or(batches.len())
    }
}

pub(crate) struct Continuous {
    pipeline: Pipeline,
    schedule: Schedule,
    read_view: ReadView,
    shards: Vec<ShardProgress>,
    /// The watermark of the last pass. `None` before the first.
    watermark_ms: Option<u64>,
}

impl Continuous {
    pub(crate) fn new(pipeline: Pipeline, schedule: Schedule, read_view: ReadView) -> Continuous {
        Continuous { pipeline, schedule, read_view, shards: Vec::new(), watermark_ms: None }
    }

    /// Runs one pass. `later` are the batches of this step that it leaves to the next.
    fn pass(
        &mut self,
        batches: &[Rows<'_>],
        later: &[Rows<'_>],
        watermark_ms: u64,
        step: &mut Step,
    ) -> Result<(), SqlError> {
        let watermark_ms = later.first().map_or(watermark_ms, |next| watermark_ms.min(next.time_ms));
        let watermark_ms = watermark_ms.max(self.watermark_ms.unwrap_or(0));
        self.watermark_ms = Some(watermark_ms);
        let with_later = |shard: &ShardProgress| ShardProgress {
            has_backlog: shard.has_backlog || !later.is_empty(),
            ..*shard
        };
        self.pipeline.observe_shards(&self.shards.iter().map(with_later).collect::<Vec<_>>(), batches);
        let watermark = i64::try_from(watermark_ms).unwrap_or(i64::MAX - 1);
        let Pass { rows, changes, errors } = self.pipeline.pass(batches, |_| watermark)?;
        let result =
            |record: bytes::Bytes| Output { key: record::key_and_fields(&record).0.to_owned(), record };
        step.results.extend(rows.records.into_iter().map(result));
        step.changes.extend(changes);
        step.dropped.extend(errors);
        Ok(())
    }
}

impl Operator for Continuous {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.pipeline.restore(key, state)
    }

    fn replayed_prefix(&self) -> Option<Vec<u8>> {
        self.pipeline.replayed_prefix()
    }

    fn replay_row(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        self.pipeline.replay_row(key, state)
    }

    fn step(&mut self, batches: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        let mut step = Step::default();
        let mut rest = batches;
        self.pipeline.begin_step();
        if self.watermark_ms.is_none() || batches.is_empty() {
            self.pass(&[], batches, watermark_ms, &mut step)?;
        }
        while !rest.is_empty() {
            let (now, later) = rest.split_at(self.schedule.pass_len(rest));
            self.pass(now, later, watermark_ms, &mut step)?;
            rest = later;
        }
        if !batches.is_empty() && self.pipeline.held_bytes() > StateLimit::current().0 {
            let limit = StateLimit::current().with_advice(&self.pipeline.memory_advice());
            return Err(Cause::Limit.error(format!("the state of this query takes more than {limit}")));
        }
        Ok(step)
    }

    fn due_ms(&self) -> Option<u64> {
        let Some(now) = self.watermark_ms else { return Some(0) };
        self.pipeline.wait_ms().map(|wait| now.saturating_add(wait.max(MIN_WAIT_MS)))
    }

    fn clock_due_ms(&self) -> Option<u64> {
        self.pipeline.clock_due_ms()
    }

    fn holdup(&mut self) -> Option<Holdup> {
        self.pipeline.holdup()
    }

    fn pace(&self) -> Duration {
        if self.schedule.has_changing_results { MIN_STEP_INTERVAL } else { Duration::ZERO }
    }

    fn snapshot(
        &self,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn RowSet>, SqlError> {
        let rows = self
            .pipeline
            .view_rows()
            .ok_or_else(|| refused("only a view can be read without EMIT CHANGES"))?;
        let rows = (self.read_view)(select, context, &*rows, max_bytes)?;
        Ok(match self.current_failures() {
            Some(view_failures) => Box::new(AffectedRows { rows, view_failures }),
            None => rows,
        })
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.pipeline.build_indexes(keys)
    }

    fn observe_commit(&mut self, is_open: bool) {
        self.pipeline.is_commit_open = is_open;
    }

    fn copy_bytes(&self) -> Vec<usize> {
        self.pipeline.copy_bytes()
    }

    fn partition_key(&self, primary_key: &[u8]) -> Option<String> {
        let mut id = Vec::new();
        ordered_key::to_id(&mut id, primary_key)?;
        Some(partition_key(&id))
    }

    fn current_failures(&self) -> Option<Vec<(String, u64, Fault)>> {
        self.pipeline.current_failures()
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        shards.clone_into(&mut self.shards);
    }

    fn max_step_rows(&self) -> usize {
        self.pipeline.max_step_rows()
    }

    fn is_busy(&self) -> bool {
        self.pipeline.is_busy()
    }

    fn needs_time_order(&self) -> bool {
        self.schedule.needs_time_order
    }

    fn leading_sources(&self) -> Vec<usize> {
        self.schedule.leading.clone()
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.pipeline.part(part, each);
    }

    fn held_bytes(&self) -> usize {
        self.pipeline.held_bytes()
    }
}
