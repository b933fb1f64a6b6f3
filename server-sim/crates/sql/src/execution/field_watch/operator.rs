//! Runs a [`FieldWatch`], and the check of strict mode, beside the operator of a continuous query.

use super::FieldWatch;
use crate::binding::Purpose;
use crate::execution::strict::StopAtFailure;
use bytes::Bytes;
use hstream_query::engine::{
    Context, Holdup, IndexKey, Operator, Query, RowSet, RowSnapshot, Rows, ShardProgress, SqlError, Step,
    TableOperator, Watcher,
};
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;
use std::time::Duration;

struct WatchedOperator {
    operator: Box<dyn Operator>,
    watch: FieldWatch,
    stop: Option<StopAtFailure>,
}

/// Adds a watcher to the operator of a query.
pub(crate) fn watched(operator: Box<dyn Operator>, query: &Query, context: &Context) -> Box<dyn Operator> {
    Box::new(WatchedOperator {
        operator,
        stop: StopAtFailure::new(context),
        watch: FieldWatch::new(query, context, Purpose::Stream),
    })
}

#[deny(clippy::missing_trait_methods)]
impl Operator for WatchedOperator {
    fn step(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        self.watch.observe(rows);
        let step = self.operator.step(rows, watermark_ms)?;
        self.stop.iter_mut().try_for_each(|stop| stop.check(rows, watermark_ms, &step.dropped))?;
        Ok(step)
    }

    fn watcher(&mut self) -> Option<&mut dyn Watcher> {
        Some(&mut self.watch)
    }

    fn held_bytes(&self) -> usize {
        self.operator.held_bytes() + self.watch.held_bytes()
    }

    fn table(&mut self) -> Option<&mut dyn TableOperator> {
        self.operator.table()
    }

    fn holdup(&mut self) -> Option<Holdup> {
        self.operator.holdup()
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.operator.restore(key, state)
    }

    fn replayed_prefix(&self) -> Option<Vec<u8>> {
        self.operator.replayed_prefix()
    }

    fn replay_row(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        self.operator.replay_row(key, state)
    }

    fn due_ms(&self) -> Option<u64> {
        self.operator.due_ms()
    }

    fn clock_due_ms(&self) -> Option<u64> {
        self.operator.clock_due_ms()
    }

    fn pace(&self) -> Duration {
        self.operator.pace()
    }

    fn select(&self, select: &Query) -> Result<Vec<Bytes>, SqlError> {
        self.operator.select(select)
    }

    fn snapshot(
        &self,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn RowSet>, SqlError> {
        self.operator.snapshot(select, context, max_bytes)
    }

    fn rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        self.operator.rows()
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.operator.build_indexes(keys)
    }

    fn observe_commit(&mut self, is_open: bool) {
        self.operator.observe_commit(is_open);
    }

    fn copy_bytes(&self) -> Vec<usize> {
        self.operator.copy_bytes()
    }

    fn partition_key(&self, primary_key: &[u8]) -> Option<String> {
        self.operator.partition_key(primary_key)
    }

    fn current_failures(&self) -> Option<Vec<(String, u64, Fault)>> {
        self.operator.current_failures()
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        self.operator.observe_shards(shards);
    }

    fn max_step_rows(&self) -> usize {
        self.operator.max_step_rows()
    }

    fn prefers_large_steps(&self) -> bool {
        self.operator.prefers_large_steps()
    }

    fn is_busy(&self) -> bool {
        self.operator.is_busy()
    }

    fn needs_time_order(&self) -> bool {
        self.operator.needs_time_order()
    }

    fn leading_sources(&self) -> Vec<usize> {
        self.operator.leading_sources()
    }

    fn is_finished(&self) -> bool {
        self.operator.is_finished()
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.operator.part(part, each);
    }
}
