//! Scans: `SELECT` statements that read the stored records of streams and the rows of views, and then end.
//!
//! A scan runs on the node that received the call, and stores nothing.

use super::page::ResultPage;
use super::pins::Pins;
use super::scan_memory::{Reservation, ScanBudget};
use super::scan_views::{ScanView, ScanViews};
use super::warnings;
use crate::error::{Class, Code, Result, ServerError};
use crate::limits::Limits;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::report::GONE;
use crate::query::definitions::strict::SKIP_ADVICE;
use crate::query::running::manager::Queries;
use crate::store::{LogStore, ShardId, StoreError, background, now_ms};
use crate::stream::Stream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_query::Failure;
use hstream_query::engine::{
    Cause, Context, Effect, FiniteQuery, Query, ScanRange, Source, SqlError, Warning,
};
use hstream_query::scan::{KeyPlacement, ReadAhead, Scan, ScanInput, ShardSpan, StreamShard};
use hstreamdb_proto::extension::ScanProgress;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

/// Target size of the rows of one step. A page ends when it has half as much.
const STEP_BYTES: usize = 256 * 1024;
/// A page ends after this time, even without rows.
const PAGE_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum concurrent searches by time.
const MAX_CONCURRENT_SEEKS: usize = 16;

/// The state that the scans of a node share.
#[derive(Debug)]
pub struct Scans {
    pub memory: ScanBudget,
    placement: Arc<KeyPlacement>,
}

impl Scans {
    pub fn new(limits: &Limits) -> Scans {
        Scans { memory: ScanBudget::new(limits), placement: Arc::default() }
    }
}

/// A source that the caller may read.
pub enum ScanSource {
    Stream(Arc<Stream>),
    View(Arc<Definition>),
}

impl Queries {
    /// Plans a scan, and returns the plan with its context. `sources` has one entry for each source of `select`.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`].
    pub fn plan_scan(
        &self,
        scans: &Scans,
        select: &Query,
        context: &Context,
        sources: &[ScanSource],
    ) -> Result<(Box<dyn FiniteQuery>, Context)> {
        if !context.rules().reads_stored_records {
            let text = "a SELECT over stored records needs a later SQL dialect; end the statement with EMIT CHANGES to read new records";
            return Err(self.sql_error(&SqlError {
                class: SqlError::DIALECT,
                at: None,
                text: text.to_owned(),
            }));
        }
        let mut context = context.clone();
        context.streams_rows = true;
        for (index, source) in sources.iter().enumerate() {
            context.sources.push(match source {
                ScanSource::Stream(_) => Source::Stream { index, start: Vec::new() },
                ScanSource::View(view) => {
                    let columns = match self.schema_of(view)? {
                        Some(schema) => schema.columns.iter().map(|column| column.name.clone()).collect(),
                        None => self.columns_of(view)?.into_iter().map(|(name, _)| name).collect(),
                    };
                    Source::ViewRows { index, columns }
                }
            });
        }
        let query = self.context.engine().plan_finite(select, &context, scans.memory.max_query_bytes());
        Ok((query.map_err(|error| self.sql_error(&error))?, context))
    }

    /// Starts a scan of the records that are stored now. `views` has the tables and views by source.
    ///
    /// # Errors
    /// [`Class::StreamNotFound`]; store errors.
    pub async fn scan(
        self: &Arc<Self>,
        scans: &Scans,
        mut query: Box<dyn FiniteQuery>,
        sources: &[ScanSource],
        views: BTreeMap<usize, ScanView>,
    ) -> Result<RunningScan> {
        let streams = sources.iter().enumerate().filter_map(|(index, source)| match source {
            ScanSource::Stream(stream) => Some((index, stream.clone())),
            ScanSource::View(_) => None,
        });
        let streams: Vec<(usize, Arc<Stream>)> = streams.collect();
        let (views, pins) = ScanViews::new(views, &mut *query);
        let log = &self.context.records;
        let max_bytes = scans.memory.max_query_bytes();
        let shards: Vec<ShardId> =
            streams.iter().flat_map(|(_, one)| &one.shards).map(|shard| shard.id).collect();
        if !shards.is_empty() {
            log.catch_up(&shards).await?;
        }
        // All tails are fixed before the first search.
        let mut needed = Vec::with_capacity(streams.len());
        for (index, stream) in &streams {
            let range = query.range(*index);
            needed.push((
                shards_of(&**log, *index, stream, &range).map_err(|error| store_error(&streams, error))?,
                range,
            ));
        }
        let mut spans = Vec::with_capacity(streams.len());
        for ((index, stream), (shards, range)) in streams.iter().zip(needed) {
            let found = find_spans(&**log, &scans.placement, shards, &range).await;
            let mut found = found.map_err(|error| store_error(&streams, error))?;
            let cutoff_ms = retention_cutoff_ms(stream);
            // After an extension of its retention, even a young stream can begin with a gap. A scan of one stream
            // tolerates that.
            if range.from_ms.unwrap_or(if streams.len() > 1 { 0 } else { stream.created_ms }) <= cutoff_ms {
                let marked = ShardSpan::mark_expired(&**log, &mut found, cutoff_ms).await;
                marked.map_err(|error| store_error(&streams, error))?;
            }
            spans.push((*index, found));
        }
        let total_records = spans.iter().flat_map(|(_, spans)| spans).map(ShardSpan::records).sum();
        let progress = ScanProgress { total_records, ..ScanProgress::default() };
        let log = log.clone();
        let placement = scans.placement.clone();
        let ordered = query.ordered_sources();
        let columns = query.columns().to_vec();
        let task = ScanTask {
            queries: self.clone(),
            scan: Scan::new(query),
            streams,
            views,
            memory: scans.memory.reservation(),
            columns: columns.len(),
            progress,
        };
        let (sender, updates) = mpsc::channel(1);
        let task = background::spawn(
            task.run(move || ReadAhead::start(log, placement, spans, &ordered, max_bytes), sender),
        );
        Ok(RunningScan {
            updates,
            task,
            columns,
            progress,
            warnings: Vec::new(),
            pins,
            kept: scans.memory.reservation(),
        })
    }
}

/// Returns the append time before which the records of a stream have expired.
pub(super) fn retention_cutoff_ms(stream: &Stream) -> u64 {
    match stream.backlog_secs {
        0 => 0,
        secs => now_ms().saturating_sub(u64::from(secs) * 1000),
    }
}

/// Returns the shards of a stream with their current tails, or none if no key can match.
fn shards_of(
    log: &dyn LogStore,
    source: usize,
    stream: &Stream,
    range: &ScanRange,
) -> Result<Vec<StreamShard>, StoreError> {
    if range.keys.as_ref().is_some_and(Vec::is_empty) {
        return Ok(Vec::new());
    }
    let with_keys: Option<HashSet<ShardId>> = range
        .keys
        .as_ref()
        .map(|keys| keys.iter().filter_map(|key| Some(stream.shard_of_key(key)?.id)).collect());
    let shards = stream.shards.iter().map(|shard| {
        let other_keys =
            with_keys.as_ref().filter(|ids| !ids.contains(&shard.id)).map(|_| shard.start..=shard.end);
        Ok(StreamShard { source, id: shard.id, tail: log.tail(shard.id)?, other_keys })
    });
    shards.collect()
}

async fn find_spans(
    log: &dyn LogStore,
    placement: &KeyPlacement,
    shards: Vec<StreamShard>,
    range: &ScanRange,
) -> Result<Vec<ShardSpan>, StoreError> {
    let searches: Vec<_> =
        shards.into_iter().map(|shard| ShardSpan::find(log, placement, shard, range)).collect();
    let spans: Vec<Option<ShardSpan>> =
        stream::iter(searches).buffered(MAX_CONCURRENT_SEEKS).try_collect().await?;
    Ok(spans.into_iter().flatten().collect())
}

/// Converts an error of the store. A missing shard means that its stream was deleted.
fn store_error(streams: &[(usize, Arc<Stream>)], error: StoreError) -> ServerError {
    if let StoreError::ShardNotFound(shard) = error
        && let Some((_, stream)) = streams.iter().find(|(_, stream)| stream.shard(shard).is_some())
    {
        let text = format!("stream {} was deleted while the SELECT was reading it", stream.name);
        return ServerError::explained(Class::StreamNotFound, text);
    }
    error.into()
}

/// Drives one scan. It sends one update per step, and waits until the update is taken.
struct ScanTask {
    queries: Arc<Queries>,
    scan: Scan,
    streams: Vec<(usize, Arc<Stream>)>,
    views: ScanViews,
    memory: Reservation,
    /// The number of columns that the client knows.
    columns: usize,
    progress: ScanProgress,
}

type Updates = mpsc::Sender<Result<ResultPage>>;

impl ScanTask {
    async fn run(mut self, read: impl FnOnce() -> ReadAhead, updates: Updates) {
        let last = self.steps(read, &updates).await;
        // The client finds the memory released when it has the last page.
        drop(self);
        let _ = updates.send(last).await;
    }

    /// Returns the last update.
    async fn steps(&mut self, read: impl FnOnce() -> ReadAhead, updates: &Updates) -> Result<ResultPage> {
        let mut stored = None;
        if !self.streams.is_empty() {
            self.memory.resize(ReadAhead::MIN_BYTES).await?;
            stored = Some(read());
        }
        loop {
            let input = if self.scan.needs_input() {
                self.input(stored.as_mut()).await?
            } else {
                ScanInput::default()
            };
            let update = self.step(input).await.map_err(|failure| self.failed(failure))?;
            if update.end {
                return Ok(update);
            }
            let held = self.scan.query().map_or(0, |query| query.held_bytes());
            self.memory
                .resize_with_state(stored.as_ref().map_or(ReadAhead::MIN_BYTES, ReadAhead::held_bytes), held)
                .await?;
            updates
                .send(Ok(update))
                .await
                .map_err(|_| ServerError::plain(Code::Cancelled, "the client has disconnected"))?;
        }
    }

    async fn input(&mut self, stored: Option<&mut ReadAhead>) -> Result<ScanInput> {
        let wanted = self
            .scan
            .query()
            .ok()
            .and_then(|query| query.wanted_view())
            .map(|(source, fetch)| (source, fetch.clone()));
        let unfinished =
            || ServerError::plain(Code::Internal, "the SELECT has not ended after its last record");
        let input = match (self.views.next(wanted).await?, stored) {
            (None, Some(stored)) => stored.next().await.map_err(|failure| self.failed(failure))?,
            (input, _) => input,
        };
        input.ok_or_else(unfinished)
    }

    async fn step(&mut self, input: ScanInput) -> Result<ResultPage, Failure> {
        let (records, bytes) = input.stored();
        let rows = self.scan.step(input, STEP_BYTES).await?;
        self.progress.records += records;
        self.progress.bytes += bytes;
        self.progress.total_records = self.progress.total_records.max(self.progress.records);
        let query = self.scan.query()?;
        let has_grown = std::mem::replace(&mut self.columns, query.columns().len()) != self.columns;
        let skipped = self.scan.skipped().map(|(reason, records, why)| {
            let is_gap = reason != GONE || self.scan.has_late_trim();
            warnings::skipped_records(reason, records, why).with_effect(if is_gap {
                Effect::Gap
            } else {
                Effect::OwnFailure
            })
        });
        let failed = query.failures().into_iter();
        let failed = failed.map(|(reason, rows, why)| {
            warnings::dropped_rows("this SELECT", reason, rows, &why).of_own_failure(reason)
        });
        let advice = query.warnings();
        Ok(ResultPage {
            rows,
            columns: if has_grown { query.columns().to_vec() } else { Vec::new() },
            warnings: self.views.warnings().chain(skipped).chain(failed).chain(advice).collect(),
            end: query.is_finished(),
            progress: Some(self.progress),
            is_push_query: false,
        })
    }

    fn failed(&self, failure: Failure) -> ServerError {
        match failure {
            Failure::Engine(error)
                if Cause::of(&error) == Some(Cause::Evaluation) && !self.streams.is_empty() =>
            {
                self.queries.sql_error(&error).with_hint(SKIP_ADVICE)
            }
            Failure::Engine(error) => self.queries.sql_error(&error),
            Failure::NoSource(shard) => store_error(&self.streams, StoreError::ShardNotFound(shard)),
            Failure::Store(error) => error.into(),
            failure => ServerError::new(Class::ServerNotAvailable, failure.to_string()),
        }
    }
}

/// The handle of a scan. Dropping it cancels the scan.
#[derive(Debug)]
pub struct RunningScan {
    updates: mpsc::Receiver<Result<ResultPage>>,
    task: JoinHandle<()>,
    /// The columns, until the first page takes them.
    columns: Vec<String>,
    progress: ScanProgress,
    warnings: Vec<Warning>,
    /// Covers the rows that the caller collects.
    pub kept: Reservation,
    pub pins: Pins,
}

impl RunningScan {
    /// Returns the next page. It has no rows if the scan has found none for a while.
    ///
    /// # Errors
    /// The scan has failed.
    pub async fn page(&mut self) -> Result<ResultPage> {
        let mut page = ResultPage { columns: std::mem::take(&mut self.columns), ..ResultPage::default() };
        let due = Instant::now() + PAGE_INTERVAL;
        let mut bytes = 0;
        while !page.end
            && bytes < STEP_BYTES / 2
            && Instant::now() < due
            && let Ok(update) = timeout_at(due, self.updates.recv()).await
        {
            let update = update.ok_or_else(|| {
                ServerError::plain(Code::Internal, "the SELECT has failed; see the server's log")
            })??;
            bytes += update.rows.iter().map(|row| row.len() + 2).sum::<usize>();
            page.rows.extend(update.rows);
            page.end = update.end;
            if !update.columns.is_empty() {
                page.columns = update.columns;
            }
            (self.progress, self.warnings) = (update.progress.unwrap_or_default(), update.warnings);
        }
        Ok(ResultPage { progress: Some(self.progress), warnings: self.warnings.clone(), ..page })
    }
}

impl Drop for RunningScan {
    fn drop(&mut self) {
        self.task.abort();
    }
}
