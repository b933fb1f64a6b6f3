//! Runs a query while this node owns it, and restarts it from its last position after a failure.

use super::context::QueryContext;
use super::definition::{Definition, Source, Target};
use super::report::Report;
use crate::auth::Tokens;
use crate::cluster::ownership::Claim;
use crate::store::{FIRST_LSN, StoreError, now_ms};
use crate::task::{Activity, Progress, StopSignal, backoff_delay};
use hstream_query::engine::{Operator, SqlError, Statement};
use hstream_query::{DeadLetters, Failure, QueryStats, Run, RunStart, Shards, ViewRead, serve};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Interval at which a changed status report is written.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// Delay of the first report, which is short so that other nodes see that the query has started.
const FIRST_STATUS_DELAY: Duration = Duration::from_secs(1);
/// Maximum back-off after a failure.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Maximum retries when the engine keeps failing at the same position.
const MAX_ENGINE_RETRIES: u32 = 5;

/// The runs of one query.
pub(super) struct RunLoop {
    pub id: String,
    pub context: Arc<QueryContext>,
    pub claim: Claim,
    pub progress: Arc<Progress>,
    pub stats: QueryStats,
    pub stop_signal: StopSignal,
    /// Queued reads of the query's view.
    pub view_reads: mpsc::Receiver<ViewRead>,
}

/// The reason why a run ended without being stopped.
struct RunError {
    /// The error message.
    why: String,
    /// Retries allowed before the user must intervene; `None` for unlimited.
    tries: Option<u32>,
}

impl RunError {
    fn passing(why: impl ToString) -> RunError {
        RunError { why: why.to_string(), tries: None }
    }

    fn lasting(why: impl ToString) -> RunError {
        RunError { why: why.to_string(), tries: Some(0) }
    }
}

impl From<Failure> for RunError {
    fn from(failure: Failure) -> Self {
        match &failure {
            Failure::Lost | Failure::Store(_) => RunError::passing(failure),
            Failure::Engine(_) => RunError { tries: Some(MAX_ENGINE_RETRIES), ..RunError::passing(failure) },
            Failure::NoJournal | Failure::Damaged(_) | Failure::NoResultStream(_) | Failure::NoSource(_) => {
                RunError::lasting(failure)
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
    pub async fn run_all(mut self, mut pause: Duration) {
        let mut failures = self.progress.status().failures;
        // Set if the query's token lacked a right after the last run.
        let mut denied: Option<Arc<Definition>> = None;
        loop {
            let is_allowed =
                |tokens: &Tokens| denied.as_ref().map_or(Ok(()), |query| query.check_maker(tokens));
            tokio::select! {
                biased;
                () = self.stop_signal.stop.cancelled() => break,
                () = sleep(pause) => {}
                () = self.context.tokens.until_allowed(is_allowed), if denied.is_some() => {}
            }
            let definition = self.context.catalog.read().definition(&self.id).cloned();
            let Some(definition) = definition else { break };
            let read = self.stats.now().read;
            // Lend the queue to this run, and take it back for the next one.
            let mut view_reads = std::mem::replace(&mut self.view_reads, mpsc::channel(1).1);
            let ended = tokio::select! {
                biased;
                // The journal makes it safe to drop a run at any point.
                why = self.context.tokens.until_refused(|tokens| definition.check_maker(tokens)) => {
                    Err(RunError::passing(why))
                }
                ended = self.run_once(&definition, &mut view_reads) => ended,
                never = self.keep_writing() => match never {},
                () = self.stop_signal.cut.cancelled() => break,
            };
            self.view_reads = view_reads;
            // A run ends without an error only if it was stopped.
            let Err(RunError { why, tries }) = ended else { break };
            if self.stop_signal.stop.is_cancelled() {
                break;
            }
            failures = if self.stats.now().read > read { 1 } else { failures.saturating_add(1) };
            let is_final = tries.is_some_and(|tries| failures > tries);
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
            denied = definition.check_maker(&self.context.tokens).is_err().then_some(definition);
            if denied.is_some() {
                // Write the status now, because no run will last long enough to write it.
                self.write().await;
            }
        }
        self.write().await;
    }

    async fn run_once(
        &self,
        definition: &Definition,
        view_reads: &mut mpsc::Receiver<ViewRead>,
    ) -> Result<(), RunError> {
        let (start, operator) = prepare(&self.context, &self.claim, definition, self.stats.clone()).await?;
        self.progress.begin(Activity::Running, |status| {
            (status.why, status.node) = (None, Some(self.context.ownership.me()));
        });
        let stop = self.stop_signal.stop.cancelled();
        serve(start, operator, view_reads, Box::pin(stop))
            .await
            .map_err(|failure| self.describe_failure(definition, failure))
    }

    fn describe_failure(&self, definition: &Definition, failure: Failure) -> RunError {
        match &failure {
            Failure::NoResultStream(_) => match target(&self.context, &definition.result) {
                Some(_) => no_dead_letters(definition),
                None => no_result_stream(definition),
            },
            Failure::NoSource(shard) => {
                let of = |source: &&Source| source.start.iter().any(|(one, _)| one == shard);
                let name = definition.sources.iter().find(of).map_or("", |source| &source.name);
                RunError::lasting(format!("the records of stream {name}, which it reads, are gone"))
            }
            _ => failure.into(),
        }
    }

    /// Writes the status report periodically, until it is dropped.
    async fn keep_writing(&self) -> std::convert::Infallible {
        let (mut written, mut pause) = (None, FIRST_STATUS_DELAY);
        loop {
            sleep(pause).await;
            pause = STATUS_INTERVAL;
            let report = self.report();
            if written.as_ref() != Some(&report) && self.write().await {
                written = Some(report);
            }
        }
    }

    fn report(&self) -> Report {
        Report::now(self.progress.status(), &self.stats)
    }

    async fn write(&self) -> bool {
        match self.context.write_report(&self.claim, &self.id, &self.report()).await {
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
    RunError::lasting(format!("its result stream {name} is gone; RESUME QUERY goes on with a new one"))
}

fn no_dead_letters(definition: &Definition) -> RunError {
    let name = definition.dead_letters.as_ref().map_or("", |stream| &stream.name);
    RunError::lasting(format!(
        "its dead-letter stream {name} is gone; create one of that name, and RESUME QUERY goes on"
    ))
}

/// Returns the shards of an output stream, if it exists.
fn target(context: &QueryContext, target: &Target) -> Option<Shards> {
    let stream = context.streams.by_id(target.stream).filter(|stream| !stream.archived)?;
    Some(stream.shards.iter().map(|shard| (shard.end, shard.id)).collect())
}

/// Builds the inputs and the operator of a new run.
async fn prepare(
    context: &QueryContext,
    claim: &Claim,
    definition: &Definition,
    stats: QueryStats,
) -> Result<(RunStart, Box<dyn Operator>), RunError> {
    let engine = context.engine().map_err(RunError::passing)?;
    let operator = match engine.read(&definition.sql)? {
        Statement::CreateStreamAs { query, .. }
        | Statement::InsertSelect { query, .. }
        | Statement::CreateView { query, .. } => engine.begin(&query)?,
        _ => return Err(RunError::lasting("its statement is no query")),
    };
    context.streams.catch_up().await.map_err(RunError::passing)?;
    let journal = context.streams.by_id(definition.journal).filter(|stream| !stream.archived);
    let journal = journal.and_then(|stream| Some(stream.shards.first()?.id));
    let journal = journal.ok_or(Failure::NoJournal)?;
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
    let mut sources = BTreeMap::new();
    for (place, source) in definition.sources.iter().enumerate() {
        sources.extend(source.start.iter().map(|(shard, next)| (*shard, ((*next).max(FIRST_LSN), place))));
    }
    let number = context.saved(claim, definition).next_run().await?;
    let mut hidden = vec![journal];
    if definition.is_push() {
        hidden.extend(results.iter().map(|(_, shard)| *shard));
    }
    let start = RunStart {
        log: context.log(hidden),
        query: definition.producer(),
        number,
        journal,
        sources,
        results,
        dead_letters,
        max_batch_bytes: context.max_record_size,
        figures: stats,
        standstill: context.quiesce.clone(),
    };
    Ok((start, operator))
}

/// Writes the results that remain in the journal of a stopped query.
pub(super) async fn flush_results(context: &QueryContext, claim: &Claim, definition: &Definition) {
    let sent = async {
        let (start, operator) = prepare(context, claim, definition, QueryStats::default()).await?;
        Run::begin(start, operator).await?.end().await?;
        Ok::<(), RunError>(())
    };
    if let Err(RunError { why, .. }) = sent.await {
        tracing::debug!(query = definition.id, "a deleted query had nowhere to send results to: {why}");
    }
}
