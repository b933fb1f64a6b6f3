//! One query while this node owns it: one run after the other, each from where the last one has stopped.

use super::definition::{Definition, Source, Target};
use super::foundation::QueriesStart;
use super::report::Report;
use crate::auth::Tokens;
use crate::cluster::ownership::Claim;
use crate::store::{FIRST_LSN, StoreError, now_ms};
use crate::task::{Activity, Halt, Progress, growing_pause};
use hstream_query::engine::{SqlError, Statement, Work};
use hstream_query::{Ask, DeadLetters, Failure, Figures, Run, RunStart, Shards, serve};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// How often what a running query tells is written, if it has changed.
const WRITE_EVERY: Duration = Duration::from_secs(10);
/// When it is written for the first time, for nodes that would take the query for one that has not begun.
const FIRST_WRITE: Duration = Duration::from_secs(1);
/// Longest pause after a failure.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Runs that follow when the engine fails again and again at the same place.
const ENGINE_TRIES: u32 = 5;

/// The runs of one query.
pub(super) struct Runs {
    pub id: String,
    pub foundation: Arc<QueriesStart>,
    pub claim: Claim,
    pub progress: Arc<Progress>,
    pub figures: Figures,
    pub halt: Halt,
    /// Reads of the view that it fills.
    pub asks: mpsc::Receiver<Ask>,
}

/// Why a run has ended that was not told to.
struct Ended {
    /// A sentence.
    why: String,
    /// How many further runs make sense before its user does something; `None` for any number.
    tries: Option<u32>,
}

impl Ended {
    fn passing(why: impl ToString) -> Ended {
        Ended { why: why.to_string(), tries: None }
    }

    fn lasting(why: impl ToString) -> Ended {
        Ended { why: why.to_string(), tries: Some(0) }
    }
}

impl From<Failure> for Ended {
    fn from(failure: Failure) -> Self {
        match &failure {
            Failure::Lost | Failure::Store(_) => Ended::passing(failure),
            Failure::Engine(_) => Ended { tries: Some(ENGINE_TRIES), ..Ended::passing(failure) },
            Failure::NoJournal | Failure::Damaged(_) | Failure::NoResultStream(_) | Failure::NoSource(_) => {
                Ended::lasting(failure)
            }
        }
    }
}

impl From<StoreError> for Ended {
    fn from(error: StoreError) -> Self {
        Failure::from(error).into()
    }
}

impl From<SqlError> for Ended {
    fn from(error: SqlError) -> Self {
        Failure::from(error).into()
    }
}

impl Runs {
    pub async fn run_all(mut self, mut pause: Duration) {
        let mut failures = self.progress.status().failures;
        // The definition for which the maker lacked a right after the last run.
        let mut denied: Option<Arc<Definition>> = None;
        loop {
            let is_allowed =
                |tokens: &Tokens| denied.as_ref().map_or(Ok(()), |query| query.check_maker(tokens));
            tokio::select! {
                biased;
                () = self.halt.stop.cancelled() => break,
                () = sleep(pause) => {}
                () = self.foundation.tokens.until_allowed(is_allowed), if denied.is_some() => {}
            }
            let definition = self.foundation.catalogue.read().definition(&self.id).cloned();
            let Some(definition) = definition else { break };
            let read = self.figures.now().read;
            // Nothing of a run is left when it ends, so the next one may have them.
            let mut asks = std::mem::replace(&mut self.asks, mpsc::channel(1).1);
            let ended = tokio::select! {
                biased;
                // The journal makes it safe to drop a run at any point.
                why = self.foundation.tokens.until_refused(|tokens| definition.check_maker(tokens)) => {
                    Err(Ended::passing(why))
                }
                ended = self.one(&definition, &mut asks) => ended,
                never = self.keep_writing() => match never {},
                () = self.halt.cut.cancelled() => break,
            };
            self.asks = asks;
            // It ends without a failure only if it was told to.
            let Err(Ended { why, tries }) = ended else { break };
            if self.halt.stop.is_cancelled() {
                break;
            }
            failures = if self.figures.now().read > read { 1 } else { failures.saturating_add(1) };
            let is_final = tries.is_some_and(|tries| failures > tries);
            pause = growing_pause(failures, LONGEST_PAUSE, rand::random());
            tracing::warn!(query = self.id, failures, is_final, "a query has failed: {why}");
            self.progress.begin(Activity::Failed, |status| {
                let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
                status.next_ms = (!is_final).then(|| now_ms().saturating_add(pause_ms));
                (status.failures, status.why) = (failures, Some(why));
            });
            if is_final {
                return self.halt.retry_write(|| self.write()).await;
            }
            denied = definition.check_maker(&self.foundation.tokens).is_err().then_some(definition);
            if denied.is_some() {
                // No run lasts long enough to tell the other nodes why.
                self.write().await;
            }
        }
        self.write().await;
    }

    async fn one(&self, definition: &Definition, asks: &mut mpsc::Receiver<Ask>) -> Result<(), Ended> {
        let (start, work) = prepare(&self.foundation, &self.claim, definition, self.figures.clone()).await?;
        self.progress.begin(Activity::Running, |status| {
            (status.why, status.node) = (None, Some(self.foundation.ownership.me()));
        });
        let stop = self.halt.stop.cancelled();
        serve(start, work, asks, Box::pin(stop)).await.map_err(|failure| self.in_words(definition, failure))
    }

    fn in_words(&self, definition: &Definition, failure: Failure) -> Ended {
        match &failure {
            Failure::NoResultStream(_) => match target(&self.foundation, &definition.result) {
                Some(_) => no_dead_letters(definition),
                None => no_result_stream(definition),
            },
            Failure::NoSource(shard) => {
                let of = |source: &&Source| source.start.iter().any(|(one, _)| one == shard);
                let name = definition.sources.iter().find(of).map_or("", |source| &source.name);
                Ended::lasting(format!("the records of stream {name}, which it reads, are gone"))
            }
            _ => failure.into(),
        }
    }

    /// Writes what it tells as long as the run lasts.
    async fn keep_writing(&self) -> std::convert::Infallible {
        let (mut written, mut pause) = (None, FIRST_WRITE);
        loop {
            sleep(pause).await;
            pause = WRITE_EVERY;
            let report = self.report();
            if written.as_ref() != Some(&report) && self.write().await {
                written = Some(report);
            }
        }
    }

    fn report(&self) -> Report {
        Report::now(self.progress.status(), &self.figures)
    }

    async fn write(&self) -> bool {
        match self.foundation.write_report(&self.claim, &self.id, &self.report()).await {
            Ok(()) | Err(StoreError::Conflict { .. }) => true,
            Err(error) => {
                tracing::debug!(query = self.id, %error, "its status is not written");
                false
            }
        }
    }
}

fn no_result_stream(definition: &Definition) -> Ended {
    let name = &definition.result.name;
    Ended::lasting(format!("its result stream {name} is gone; RESUME QUERY goes on with a new one"))
}

fn no_dead_letters(definition: &Definition) -> Ended {
    let name = definition.dead_letters.as_ref().map_or("", |stream| &stream.name);
    Ended::lasting(format!(
        "its dead-letter stream {name} is gone; create one of that name, and RESUME QUERY goes on"
    ))
}

/// The shards of a stream that is written into, if it is there.
fn target(foundation: &QueriesStart, target: &Target) -> Option<Shards> {
    let stream = foundation.streams.by_id(target.stream).filter(|stream| !stream.archived)?;
    Some(stream.shards.iter().map(|shard| (shard.end, shard.id)).collect())
}

/// What a new run is given.
async fn prepare(
    foundation: &QueriesStart,
    claim: &Claim,
    definition: &Definition,
    figures: Figures,
) -> Result<(RunStart, Box<dyn Work>), Ended> {
    let engine = foundation.engine().map_err(Ended::passing)?;
    let work = match engine.read(&definition.sql)? {
        Statement::CreateStreamAs { query, .. }
        | Statement::InsertSelect { query, .. }
        | Statement::CreateView { query, .. } => engine.begin(&query)?,
        _ => return Err(Ended::lasting("its statement is no query")),
    };
    foundation.streams.fresh().await.map_err(Ended::passing)?;
    let journal = foundation.streams.by_id(definition.journal).filter(|stream| !stream.archived);
    let journal = journal.and_then(|stream| Some(stream.shards.first()?.id));
    let journal = journal.ok_or(Failure::NoJournal)?;
    let results = match definition.is_view {
        true => Vec::new(),
        false => target(foundation, &definition.result).ok_or_else(|| no_result_stream(definition))?,
    };
    let dead_letters = match &definition.dead_letters {
        None => None,
        Some(stream) => {
            let shards = target(foundation, stream).ok_or_else(|| no_dead_letters(definition))?;
            Some(DeadLetters { query: definition.id.as_str().into(), shards })
        }
    };
    let mut sources = BTreeMap::new();
    for (place, source) in definition.sources.iter().enumerate() {
        sources.extend(source.start.iter().map(|(shard, next)| (*shard, ((*next).max(FIRST_LSN), place))));
    }
    let number = foundation.saved(claim, definition).next_run().await?;
    let mut hidden = vec![journal];
    if definition.is_push() {
        hidden.extend(results.iter().map(|(_, shard)| *shard));
    }
    let start = RunStart {
        log: foundation.log(hidden),
        query: definition.producer(),
        number,
        journal,
        sources,
        results,
        dead_letters,
        max_batch_bytes: foundation.max_record_size,
        figures,
        standstill: foundation.standstill.clone(),
    };
    Ok((start, work))
}

/// Sends the results that the journal of a query that does not run any more may still hold.
pub(super) async fn send_rest(foundation: &QueriesStart, claim: &Claim, definition: &Definition) {
    let sent = async {
        let (start, work) = prepare(foundation, claim, definition, Figures::default()).await?;
        Run::begin(start, work).await?.end().await?;
        Ok::<(), Ended>(())
    };
    if let Err(Ended { why, .. }) = sent.await {
        tracing::debug!(query = definition.id, "a deleted query had nowhere to send results to: {why}");
    }
}
