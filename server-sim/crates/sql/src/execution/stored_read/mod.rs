//! Runs a `SELECT` over stored records: it feeds them to a pipeline, and returns the result in pages.

mod backlog;
mod constant;
mod header;
mod queue;
mod range;
mod snapshot_records;
#[cfg(test)]
mod tests;
mod views;

pub(crate) use constant::evaluate;

use crate::binding;
use crate::execution::field_watch::FieldWatch;
use crate::execution::strict;
use crate::execution::view_read::memory_error;
use crate::operators::batches::take_front;
use crate::operators::failures::Failures;
use crate::operators::flow::END;
use crate::operators::pipeline::Pipeline;
use crate::planning::{self, Finite, SourceFilter};
use crate::values::record;
use backlog::Backlog;
use bytes::{Buf as _, Bytes};
use header::Header;
use hstream_query::engine::{
    Context, FiniteQuery, Query, Rows, ScanRange, SqlError, ViewFetch, ViewInput, Warning, Watcher as _,
};
use hstream_query::{Holder, StateMemory};
use queue::RowQueue;
use range::Candidates;
use std::collections::{HashSet, VecDeque};
use views::{ViewRead, Views};

/// Maximum records of a step. The operators make several passes over them, so they should fit into the CPU's cache.
const MAX_STEP_ROWS: usize = if cfg!(test) { 64 } else { 2048 };
/// The same for operators that divide a step into chunks for several threads.
const MAX_PARALLEL_STEP_ROWS: usize = 64 << 10;
/// Once the results have this size, further records wait until the caller has taken them. It is about one page, so
/// that the caller sends a page while the next is computed.
const MAX_QUEUED_BYTES: usize = 256 << 10;

/// Plans a `SELECT` that reads the current contents of its sources. It fails once its state exceeds `max_bytes`, or the
/// memory that the node has left.
///
/// # Errors
/// The statement is invalid.
pub(crate) fn query(
    select: &Query,
    context: &Context,
    max_bytes: usize,
) -> Result<Box<dyn FiniteQuery>, SqlError> {
    let Finite { pipeline, columns, has_all, filters, ordered, views } = planning::finite(select, context)?;
    let items = if has_all && !columns.is_empty() { binding::columns(select, context)? } else { Vec::new() };
    let before_star = items.iter().zip(&columns).take_while(|((item, _), column)| item == *column).count();
    Ok(Box::new(StoredQuery {
        pipeline,
        filters,
        views: Views::new(views, select, context),
        max_bytes,
        memory: StateMemory::new(Holder::Statement),
        progress: Progress { ordered, watermark: 0, ended: Vec::new() },
        pushed_watermark: 0,
        pushed_ends: Vec::new(),
        backlog: Backlog::default(),
        header: Header::new(columns, has_all.then_some(before_star)),
        results: RowQueue::default(),
        failures: Failures::default(),
        // Without a source, no record is to blame for a failure.
        is_strict: context.rules().strict && (!context.skips_errors() || select.sources.is_empty()),
        watch: FieldWatch::new(select, context, binding::Purpose::Read),
    }))
}

/// How far the pipeline has read its sources.
#[derive(Debug)]
struct Progress {
    /// The sources that `watermark` applies to.
    ordered: Vec<usize>,
    watermark: i64,
    ended: Vec<usize>,
}

impl Progress {
    fn watermark_of(&self, source: Option<usize>) -> i64 {
        match source {
            Some(source) if self.ended.contains(&source) => END,
            Some(source) if self.ordered.contains(&source) => self.watermark,
            Some(_) => 0,
            None => END,
        }
    }
}

struct StoredQuery {
    pipeline: Pipeline,
    filters: Vec<SourceFilter>,
    views: Views,
    max_bytes: usize,
    memory: StateMemory,
    progress: Progress,
    /// These two become part of `progress` once the backlog is empty.
    pushed_watermark: i64,
    pushed_ends: Vec<usize>,
    backlog: Backlog,
    header: Header,
    results: RowQueue,
    failures: Failures,
    is_strict: bool,
    watch: FieldWatch,
}

impl StoredQuery {
    fn has_ended(&self) -> bool {
        self.pipeline.watermark() == Some(END)
    }

    /// With `is_last`, no pushed records are left after these.
    fn step(&mut self, batches: &[Rows<'_>], is_last: bool) -> Result<(), SqlError> {
        if is_last {
            self.progress.watermark = self.pushed_watermark;
            self.progress.ended.append(&mut self.pushed_ends);
        }
        let pass = self.pipeline.run(batches, |source| self.progress.watermark_of(source))?;
        if self.is_strict
            && let Some(error) = pass.errors.iter().find_map(strict::error_for)
        {
            return Err(error);
        }
        // A record counts once for each reason, also if its errors are not adjacent, as those of two aggregates.
        let mut counted = HashSet::new();
        for error in pass.errors {
            if error.place.is_none_or(|place| counted.insert((place, error.reason))) {
                self.failures.next_row();
                self.failures.add(error.reason, error.why.into());
            }
        }
        let mut rows = pass.rows.records;
        for row in &mut rows {
            // The fields are the end of the record.
            row.advance(row.len() - record::fields_of(row).len());
            self.header.note(row);
        }
        self.results.extend(rows);
        if self.has_ended() {
            (self.backlog, self.views) = Default::default();
            return Ok(());
        }
        self.check_memory()
    }

    /// The limit applies to state. The rows of one step have a fixed bound.
    fn check_memory(&mut self) -> Result<(), SqlError> {
        let operators = self.pipeline.held_bytes();
        let header = self.header.held_bytes();
        let shortage = self.memory.resize_blocking(operators + header).err();
        if operators + header <= self.max_bytes && shortage.is_none() {
            return Ok(());
        }
        let advice = match header > operators {
            true => {
                "the rows have too many different field names, so list the columns instead of *".to_owned()
            }
            false => self.pipeline.memory_advice(),
        };
        Err(match shortage {
            Some(error) if advice.is_empty() => error,
            Some(error) => SqlError { text: format!("{}; or {advice}", error.text), ..error },
            None => memory_error(self.max_bytes, &advice),
        })
    }

    /// Runs a step that needs no further input. Returns `false` if there is none.
    fn resume(&mut self) -> Result<bool, SqlError> {
        let is_busy = self.pipeline.is_busy();
        if self.has_ended() {
            return Ok(false);
        } else if !is_busy && self.backlog.is_empty() && self.pushed_ends.is_empty() {
            return self.read_snapshot();
        }
        let max_rows = if is_busy { 0 } else { self.max_step_rows() };
        let mut records = Vec::new();
        let batches = self.backlog.take(max_rows, &mut records);
        self.step(&batches, self.backlog.is_empty()).map(|()| true)
    }

    /// Runs a step with the next rows of a view, unless the caller must push them.
    fn read_snapshot(&mut self) -> Result<bool, SqlError> {
        let max_rows = self.max_step_rows();
        self.views.choose(&self.filters)?;
        let Some(ViewRead::Snapshot { source, input, records }) = &mut self.views.current else {
            return Ok(false);
        };
        let input = *input;
        let (records, is_last) = records.take(max_rows)?;
        let batch = Rows { source: *source, shard: 0, lsn: 0, time_ms: 0, first: 0, records: &records };
        self.watch.observe(&[batch]);
        if is_last {
            self.views.current = None;
            self.end_source(input);
        }
        self.step(&[Rows { source: input, ..batch }], true).map(|()| true)
    }

    fn max_step_rows(&self) -> usize {
        let limit = if self.pipeline.is_parallel() { MAX_PARALLEL_STEP_ROWS } else { MAX_STEP_ROWS };
        self.pipeline.max_step_rows().clamp(1, limit)
    }

    /// Whether [`FiniteQuery::push`] may run a step, instead of copying its records to the backlog.
    fn can_step_now(&self) -> bool {
        self.backlog.is_empty() && !self.pipeline.is_busy() && self.results.held_bytes() < MAX_QUEUED_BYTES
    }
}

impl FiniteQuery for StoredQuery {
    fn columns(&self) -> &[String] {
        self.header.names()
    }

    fn range(&self, source: usize) -> ScanRange {
        let uses = self.filters.iter().filter(|filter| filter.source == source);
        let candidates = uses.map(|SourceFilter { columns, condition, .. }| match condition {
            Some(condition) => Candidates::of(&condition.clone().folded(), columns),
            None => Candidates::ALL,
        });
        candidates.reduce(Candidates::or).unwrap_or(Candidates::ALL).to_range()
    }

    fn ordered_sources(&self) -> Vec<usize> {
        self.progress.ordered.clone()
    }

    fn add_view(&mut self, view: ViewInput) {
        self.views.add(view);
    }

    fn wanted_view(&self) -> Option<(usize, &ViewFetch)> {
        let Some(ViewRead::Fetch { source, fetch, .. }) = &self.views.current else { return None };
        Some((*source, fetch))
    }

    fn push(&mut self, batches: &[Rows<'_>], watermark_ms: u64) -> Result<(), SqlError> {
        self.watch.observe(batches);
        if self.has_ended() {
            return Ok(());
        }
        // Only `end_source` may end an input.
        let watermark = i64::try_from(watermark_ms).unwrap_or(END).min(END - 1);
        self.pushed_watermark = self.pushed_watermark.max(watermark);
        let mut rest: VecDeque<Rows<'_>> = match self.views.fetching() {
            Some(inputs) => inputs
                .iter()
                .flat_map(|&source| batches.iter().map(move |batch| Rows { source, ..*batch }))
                .collect(),
            None => batches.iter().copied().collect(),
        };
        // If one record causes much work, each page runs one step, so that the caller can cancel in between.
        let rows: usize = rest.iter().map(|batch| batch.records.len()).sum();
        let is_light = rows <= self.pipeline.max_step_rows().max(1);
        while is_light && self.can_step_now() {
            let front = take_front(&mut rest, self.max_step_rows());
            self.step(&front, rest.is_empty())?;
            if rest.is_empty() || self.has_ended() {
                return Ok(());
            }
        }
        self.backlog.push(rest.make_contiguous());
        Ok(())
    }

    fn end_source(&mut self, source: usize) {
        if self.range(source) == ScanRange::default() {
            self.watch.end_source(source);
        }
        self.pushed_ends.extend(self.views.fetching().unwrap_or(&[source]));
        self.views.current = None;
    }

    fn next_page(&mut self, max_bytes: usize) -> Result<Option<Vec<Bytes>>, SqlError> {
        if self.results.is_empty() && !self.resume()? {
            return Ok(None);
        }
        Ok(Some(self.results.take(max_bytes)))
    }

    fn is_finished(&self) -> bool {
        self.has_ended() && self.results.is_empty()
    }

    fn failures(&self) -> Vec<(&'static str, u64, String)> {
        self.failures.counts.clone()
    }

    fn warnings(&self) -> Vec<Warning> {
        if self.is_finished() { self.watch.final_warnings() } else { Vec::new() }
    }

    fn held_bytes(&self) -> usize {
        self.pipeline.held_bytes()
            + self.header.held_bytes()
            + self.backlog.held_bytes()
            + self.results.held_bytes()
            + self.watch.held_bytes()
    }
}
