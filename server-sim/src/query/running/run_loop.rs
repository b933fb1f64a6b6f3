//! Runs a query while this node owns it, and restarts it from its last position after a failure.

use super::captured_tables::TableSource;
use super::context::QueryContext;
use super::rebuilds::discard_advice;
use super::starvation::{self, Origin};
use crate::auth::Tokens;
use crate::cluster::ownership::Claim;
use crate::query::definitions::definition::{Definition, Source, Target};
use crate::query::definitions::followed::with_logs_of_tables;
use crate::query::definitions::report::Report;
use crate::query::definitions::shortage::{Rebuild, Shortage};
use crate::store::{StoreError, now_ms};
use crate::stream::StreamId;
use crate::task::{Activity, Progress, StopSignal, backoff_delay};
use hstream_query::engine::{Cause, Partitioner, SqlError, feature};
use hstream_query::{
    DeadLetters, Failure, InputHold, KeptTable, LastState, QueryStats, RunHooks, RunStart, Shards,
    SnapshotRead, SourceLog, TableHooks, TableLink, flush_journal, serve_with_hold,
};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

/// Interval at which a report with changed counters is written.
const COUNTERS_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which a report with a changed state is written.
const STATE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum back-off after a failure.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Maximum retries when the engine keeps failing at the same position. The engine is deterministic, and each retry
/// restores the whole state.
const MAX_ENGINE_RETRIES: u32 = 1;

/// The runs of one query.
pub(crate) struct RunLoop {
    pub id: String,
    pub context: Arc<QueryContext>,
    pub claim: Claim,
    pub progress: Arc<Progress>,
    pub stats: QueryStats,
    /// Set when the runs end for lack of memory, at a size limit, or at a failed row.
    pub abort: Arc<OnceLock<Abort>>,
    pub stop_signal: StopSignal,
    pub hold: InputHold,
    pub table: TableLink,
    pub last_state: LastState,
    pub last_rows: LastState<Box<KeptTable>>,
    /// The rows of a table, until the first run takes them.
    pub kept: Mutex<Option<Box<KeptTable>>>,
}

/// The conditions on which an aborted query continues.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Abort {
    pub shortage: Option<Shortage>,
    pub rebuild: Option<Rebuild>,
    pub stopped_at_row: bool,
}

impl Abort {
    pub fn add_to(self, report: Report) -> Report {
        let Abort { shortage, rebuild, stopped_at_row } = self;
        Report { shortage, rebuild, stopped_at_row: Some(stopped_at_row), ..report }
    }
}

/// The limit that a query has exceeded.
enum Exceeded {
    /// The node had too little memory. The supervisor can resume the query.
    Memory,
    /// The maximum size of a state or a step, which is the same on all nodes.
    Size,
}

/// The reason why a run ended without being stopped.
struct RunError {
    /// The error message.
    why: String,
    /// Retries allowed before the user must intervene; `None` for unlimited.
    tries: Option<u32>,
    exceeded: Option<Exceeded>,
    /// Whether a strict query has met a failed row.
    stopped_at_row: bool,
}

impl RunError {
    fn transient(why: impl ToString) -> RunError {
        RunError { why: why.to_string(), tries: None, exceeded: None, stopped_at_row: false }
    }

    fn permanent(why: impl ToString) -> RunError {
        RunError { why: why.to_string(), tries: Some(0), exceeded: None, stopped_at_row: false }
    }
}

impl From<Failure> for RunError {
    fn from(failure: Failure) -> Self {
        match &failure {
            Failure::Lost | Failure::Store(_) => RunError::transient(failure),
            Failure::Engine(_) => {
                RunError { tries: Some(MAX_ENGINE_RETRIES), ..RunError::transient(failure) }
            }
            Failure::NoJournal | Failure::Damaged(_) | Failure::NoResultStream(_) | Failure::NoSource(_) => {
                RunError::permanent(failure)
            }
        }
    }
}

impl From<StoreError> for RunError {
    fn from(error: StoreError) -> Self {
        Failure::from(error).into()
    }
}

impl From<SqlError> for RunError {
    fn from(error: SqlError) -> Self {
        Failure::from(error).into()
    }
}

impl RunLoop {
    pub(super) async fn run_all(
        self,
        mut view_reads: mpsc::Receiver<Box<SnapshotRead>>,
        mut pause: Duration,
        origin: Origin,
    ) {
        let mut failures = self.progress.status().failures;
        // Whether the query's token lacked a right after the last run.
        let mut is_denied = false;
        loop {
            tokio::select! {
                biased;
                () = self.stop_signal.stop.cancelled() => break,
                () = sleep(pause) => {}
                () = self.context.tokens.until_allowed(|tokens| self.check_owner(tokens)), if is_denied => {}
            }
            let definition = self.context.catalog.read().definition(&self.id).cloned();
            let Some(definition) = definition else { break };
            let health = self.stats.health();
            let ended = tokio::select! {
                biased;
                // The journal makes it safe to drop a run at any point.
                why = self.context.tokens.until_refused(|tokens| self.check_owner(tokens)) => {
                    Err(RunError::transient(why))
                }
                failure = starvation::eviction(&definition, &self.stats) => {
                    Err(self.describe_failure(&definition, failure))
                }
                ended = self.run_once(&definition, &mut view_reads) => ended,
                never = self.keep_writing(health.clone()) => match never {},
                () = self.stop_signal.cut.cancelled() => break,
            };
            if self.stats.is_finished() {
                self.progress.begin(Activity::Completed, |status| status.why = None);
                return self.stop_signal.retry_write(|| self.write()).await;
            }
            // Otherwise a run ends without an error only if it was stopped.
            let Err(RunError { mut why, tries, exceeded, stopped_at_row }) = ended else { break };
            if self.stop_signal.stop.is_cancelled() {
                break;
            }
            failures = if health.has_changed().unwrap_or(false) { 1 } else { failures.saturating_add(1) };
            let is_final = tries.is_some_and(|tries| failures > tries);
            if let Some(exceeded) = exceeded.filter(|_| is_final) {
                let shortage = match exceeded {
                    Exceeded::Memory => {
                        Some(starvation::shortage(&self.context, &definition, &self.stats, origin).await)
                    }
                    Exceeded::Size => None,
                };
                let rebuild = self.context.plan_rebuild(&definition, origin.rebuild);
                if shortage.is_some() {
                    why = format!("{why}; the query resumes when a node has room");
                } else if let Some(advice) = discard_advice(&definition).filter(|_| rebuild.is_none()) {
                    why = format!("{why}; {advice}");
                }
                self.abort.get_or_init(|| Abort { shortage, rebuild, stopped_at_row });
            } else if stopped_at_row {
                self.abort.get_or_init(|| Abort { stopped_at_row, ..Abort::default() });
            }
            pause = backoff_delay(failures, MAX_RETRY_DELAY, rand::random());
            tracing::warn!(query = self.id, failures, is_final, "a query has failed: {why}");
            self.progress.begin(Activity::Failed, |status| {
                let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
                status.next_ms = (!is_final).then(|| now_ms().saturating_add(pause_ms));
                (status.failures, status.why) = (failures, Some(why));
            });
            if is_final {
                return self.stop_signal.retry_write(|| self.write()).await;
            }
            is_denied = self.check_owner(&self.context.tokens).is_err();
            // The next run may not last long enough to write the status.
            self.write().await;
        }
        self.write().await;
    }

    async fn run_once(
        &self,
        definition: &Definition,
        view_reads: &mut mpsc::Receiver<Box<SnapshotRead>>,
    ) -> Result<(), RunError> {
        let kept = self.kept.lock().take();
        let engine = self.context.engine();
        // The query continues without the user once a node that supports it takes it over.
        definition.check_engine(engine).map_err(RunError::transient)?;
        let operator = self.context.plan(definition)?;
        self.context.choose_indexes(&self.id, &self.stats);
        let start = prepare(&self.context, &self.claim, definition, self.stats.clone()).await?;
        let streams = self.context.streams.clone();
        let log = start.log.clone();
        let reader = self.context.reader(definition, &self.context.holding_views());
        let inputs = definition.inputs();
        let source_log: SourceLog =
            Box::new(move |from| Box::pin(async move { streams.count_reads(&reader, &from, log).await }));
        let partitioner = match start.results.len() {
            ..=1 if !definition.features.contains(feature::TABLE_DELETIONS.0) => None,
            _ => partitioner(&self.context, definition).await?,
        };
        let hooks = RunHooks {
            source_log: Some(source_log),
            classifier: definition.is_table.then(|| self.context.classifier(definition)).flatten(),
            table: definition.is_table.then(|| self.table_hooks(definition)),
            followed: self.context.followed_tables(&inputs),
            is_feed: definition.is_feed(),
            partitioner,
            last_state: self.last_state.clone(),
            last_rows: self.last_rows.clone(),
            kept,
        };
        // After a failure, the query shows that failure until the new run is healthy.
        if self.progress.status().activity != Activity::Failed {
            self.set_running();
        }
        let stop = Box::pin(self.stop_signal.stop.cancelled());
        let deleted_source = Box::pin(
            self.context.clone().source_deletion(with_logs_of_tables(definition.sources.clone(), &inputs)),
        );
        let served =
            serve_with_hold(start, operator, view_reads, stop, deleted_source, self.hold.clone(), hooks)
                .await;
        served.map_err(|failure| self.describe_failure(definition, failure))
    }

    /// Checks the rights of the query's current token, which can change during a run.
    fn check_owner(&self, tokens: &Tokens) -> Result<(), String> {
        let definition = self.context.catalog.read().definition(&self.id).cloned();
        definition.map_or(Ok(()), |query| query.check_maker(tokens))
    }

    /// The stream catalog must be up to date.
    fn table_hooks(&self, table: &Definition) -> TableHooks {
        self.context.connect_log(&self.id, &self.table);
        TableHooks {
            link: self.table.clone(),
            definition: table.sql.clone(),
            own_stream: table
                .own_stream()
                .and_then(|own| shards_of(&self.context, own.stream))
                .unwrap_or_default(),
            hidden: self.context.journals.clone(),
            source: Some(Arc::new(TableSource { context: self.context.clone(), table: table.clone() })),
        }
    }

    fn set_running(&self) {
        self.progress.begin(Activity::Running, |status| {
            (status.why, status.node) = (None, Some(self.context.ownership.me()));
        });
    }

    fn describe_failure(&self, definition: &Definition, failure: Failure) -> RunError {
        match &failure {
            // Its change log has ended. The next run would report a missing dead-letter stream.
            Failure::NoResultStream(_) if definition.is_table => RunError::transient(failure),
            Failure::NoResultStream(_) => {
                match definition.is_view || target(&self.context, &definition.result).is_some() {
                    true => no_dead_letters(definition),
                    false => no_result_stream(definition),
                }
            }
            Failure::NoSource(shard) => {
                if let Some(why) = self.context.dropped_table(definition) {
                    return RunError::permanent(why);
                }
                let sources = with_logs_of_tables(definition.sources.clone(), &definition.inputs());
                let of = |source: &&Source| source.shards().any(|one| one == *shard);
                let name = sources.iter().find(of).map_or("", |source| &source.name);
                RunError::permanent(format!(
                    "its source stream {name} was deleted, and no records are left to read; CREATE OR REPLACE continues \
                     with a new source"
                ))
            }
            Failure::Engine(error) if Cause::of(error) == Some(Cause::Memory) => {
                // The client of a push query gets the error, and cannot continue later.
                if definition.is_push() {
                    return RunError { why: format!("{failure}, and run the query again"), ..failure.into() };
                }
                // One step of a table was too large. Its next run begins with small steps, and then counts as full.
                let retries = definition.is_table && !self.stats.now().positions.is_empty();
                RunError {
                    why: failure.to_string(),
                    tries: Some(retries.into()),
                    exceeded: Some(Exceeded::Memory),
                    stopped_at_row: false,
                }
            }
            Failure::Engine(error) if Cause::of(error) == Some(Cause::Limit) && !definition.is_table => {
                RunError { exceeded: Some(Exceeded::Size), ..failure.into() }
            }
            Failure::Engine(error)
                if definition.is_strict() && Cause::of(error) == Some(Cause::Evaluation) =>
            {
                RunError { stopped_at_row: true, ..RunError::permanent(definition.stopped_at(&error.text)) }
            }
            _ => failure.into(),
        }
    }

    /// Writes the status report when it changes, until it is dropped. `health` belongs to the current run.
    async fn keep_writing(&self, mut health: watch::Receiver<()>) -> std::convert::Infallible {
        let mut written: Option<(Report, Instant)> = None;
        let mut fullness = self.stats.watch_fullness();
        loop {
            tokio::select! {
                Ok(()) = health.changed() => self.set_running(),
                // The other nodes admit appends by the stored report.
                Ok(()) = fullness.changed() => {}
                () = sleep(STATE_INTERVAL) => {}
            }
            // A change of the definition can be stored although its call has failed.
            self.context.choose_indexes(&self.id, &self.stats);
            let report = self.report();
            let is_due = written.as_ref().is_none_or(|(last, at)| {
                last.differs_in_state(&report) || (at.elapsed() >= COUNTERS_INTERVAL && *last != report)
            });
            if is_due && self.write().await {
                written = Some((report, Instant::now()));
            }
        }
    }

    fn report(&self) -> Report {
        let report = Report::now(self.progress.status(), &self.stats);
        self.abort.get().copied().unwrap_or_default().add_to(report)
    }

    async fn write(&self) -> bool {
        match Box::pin(self.context.write_report(&self.claim, &self.id, &self.report())).await {
            Ok(()) | Err(StoreError::Conflict { .. }) => true,
            Err(error) => {
                tracing::debug!(query = self.id, %error, "cannot write the status of a query");
                false
            }
        }
    }
}

fn no_result_stream(definition: &Definition) -> RunError {
    let name = &definition.result.name;
    RunError::permanent(format!("its result stream {name} is gone; RESUME QUERY continues with a new one"))
}

fn no_dead_letters(definition: &Definition) -> RunError {
    let name = definition.dead_letters.as_ref().map_or("", |stream| &stream.name);
    RunError::permanent(format!(
        "its dead-letter stream {name} is gone; create one with that name, then run RESUME QUERY"
    ))
}

/// Returns the shards of an output stream, if it exists.
fn target(context: &QueryContext, target: &Target) -> Option<Shards> {
    shards_of(context, target.stream)
}

fn shards_of(context: &QueryContext, stream: StreamId) -> Option<Shards> {
    let stream = context.streams.by_id(stream).filter(|stream| !stream.archived)?;
    Some(stream.shards.iter().map(|shard| (shard.end, shard.id)).collect())
}

/// Returns the partitioner of the table that a query fills, if it fills one.
async fn partitioner(context: &QueryContext, query: &Definition) -> Result<Option<Partitioner>, RunError> {
    context.catalog.catch_up().await?;
    let Some(table) = context.filled_table(query) else { return Ok(None) };
    let engine = context.engine();
    Ok(engine.partitioner(&table.parse(engine)?.0, context.unknown_change_column(query, &table)))
}

/// Builds the inputs of a new run.
async fn prepare(
    context: &QueryContext,
    claim: &Claim,
    definition: &Definition,
    stats: QueryStats,
) -> Result<RunStart, RunError> {
    context.streams.catch_up().await.map_err(RunError::transient)?;
    let results = match definition.is_view {
        true => Vec::new(),
        false => target(context, &definition.result).ok_or_else(|| no_result_stream(definition))?,
    };
    let dead_letters = match &definition.dead_letters {
        None => None,
        Some(stream) => {
            let shards = target(context, stream).ok_or_else(|| no_dead_letters(definition))?;
            Some(DeadLetters { query: definition.id.as_str().into(), shards })
        }
    };
    let mut start = context.journal_access(claim, definition, stats).await?;
    let hidden_results = results.iter().map(|(_, shard)| *shard).filter(|_| definition.is_push());
    start.log = context.log(
        hidden_results
            .chain(definition.followed().map(|(_, log)| log.shard))
            .chain([start.journal])
            .collect(),
    );
    Ok(RunStart { results, dead_letters, ..start })
}

/// Writes the results that remain in the journal of a stopped query.
pub(crate) async fn flush_results(context: &QueryContext, claim: &Claim, definition: &Definition) {
    let sent = async {
        flush_journal(prepare(context, claim, definition, QueryStats::default()).await?).await?;
        Ok::<(), RunError>(())
    };
    if let Err(RunError { why, .. }) = sent.await {
        tracing::debug!(query = definition.id, "a deleted query had nowhere to send results to: {why}");
    }
}
