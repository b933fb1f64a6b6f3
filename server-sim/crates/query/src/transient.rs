//! Push queries, which serve one connected reader and store nothing.

use crate::compute::{Computed, compute, run_blocking, step_cancelled};
use crate::counters;
use crate::engine::{Operator, Output};
use crate::expired_batches::ExpiredBatches;
use crate::failure::Failure;
use crate::feed::Feed;
use crate::follow::FollowedTable;
use crate::input::Input;
use crate::memory::{Holder, StateMemory, TRANSIENT_POOL};
use crate::recovery::Restorer;
use crate::seed::Seed;
use crate::status::QueryStats;
use crate::watched_fields;
use futures::future::BoxFuture;
use hstream_store::{LogStore, Lsn, ShardId};
use std::collections::BTreeMap;
use std::fmt;
use std::future::{pending, ready};
use std::sync::Arc;
use tokio::time::{Instant, sleep_until};

/// A query without a journal. It stops when it is dropped.
pub struct TransientQuery {
    feed: Feed,
    input: Input,
    /// `None` while a step is being computed.
    operator: Option<Box<dyn Operator>>,
    memory: StateMemory,
    stats: QueryStats,
    /// When the next step may begin.
    next_step: Instant,
    deleted_source: BoxFuture<'static, Vec<ShardId>>,
    /// The output of `deleted_source`.
    deleted: Option<Vec<ShardId>>,
    expired: ExpiredBatches,
}

impl fmt::Debug for TransientQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransientQuery").field("positions", self.input.positions()).finish_non_exhaustive()
    }
}

impl TransientQuery {
    /// Starts the query. `sources` gives each shard's start LSN and the index of its stream in the query.
    ///
    /// # Errors
    /// [`Failure::NoSource`], or a store error.
    pub fn open(
        log: Arc<dyn LogStore>,
        sources: BTreeMap<ShardId, (Lsn, usize)>,
        operator: Box<dyn Operator>,
    ) -> Result<TransientQuery, Failure> {
        TransientQuery::start(
            Input::new(log, sources, 0),
            operator,
            StateMemory::new(Holder::Query),
            QueryStats::default(),
        )
    }

    /// Like [`TransientQuery::open`], for a query that begins with the state and the positions of `seed`.
    ///
    /// # Errors
    /// As [`TransientQuery::open`]; [`Failure::Engine`].
    pub async fn open_seeded(
        log: Arc<dyn LogStore>,
        sources: BTreeMap<ShardId, (Lsn, usize)>,
        operator: Box<dyn Operator>,
        seed: Seed,
    ) -> Result<TransientQuery, Failure> {
        TransientQuery::open_following(log, sources, operator, seed, Vec::new()).await
    }

    /// Like [`TransientQuery::open_seeded`], if the sources include the logs of tables.
    ///
    /// # Errors
    /// As [`TransientQuery::open_seeded`].
    pub async fn open_following(
        log: Arc<dyn LogStore>,
        sources: BTreeMap<ShardId, (Lsn, usize)>,
        operator: Box<dyn Operator>,
        seed: Seed,
        tables: Vec<FollowedTable>,
    ) -> Result<TransientQuery, Failure> {
        let mut input = Input::new(log, sources, 0);
        let stats = QueryStats::default();
        input.seek(&seed.positions);
        input.follow(tables, seed.progress(), &stats).await?;
        let mut restorer = Restorer::new(operator, StateMemory::new(Holder::Query));
        if !seed.views.is_empty() {
            restorer = run_blocking(move || seed.restore(&mut restorer).map(|()| restorer)).await?;
        }
        TransientQuery::start(input, restorer.operator, restorer.memory, stats)
    }

    fn start(
        mut input: Input,
        operator: Box<dyn Operator>,
        memory: StateMemory,
        stats: QueryStats,
    ) -> Result<TransientQuery, Failure> {
        input.charge_to(&TRANSIENT_POOL);
        Ok(TransientQuery {
            feed: input.feed(&*operator)?,
            input,
            operator: Some(operator),
            memory,
            stats,
            next_step: Instant::now(),
            deleted_source: Box::pin(pending()),
            deleted: None,
            expired: ExpiredBatches::default(),
        })
    }

    /// Makes the query fail after the remaining records of a deleted source. `deleted_source` resolves with the shards
    /// of that stream.
    #[must_use]
    pub fn until(self, deleted_source: BoxFuture<'static, Vec<ShardId>>) -> TransientQuery {
        TransientQuery { deleted_source, ..self }
    }

    /// The `expired` batches do not count as dropped if they are gone.
    #[must_use]
    pub fn with_expired(self, expired: ExpiredBatches) -> TransientQuery {
        TransientQuery { expired, ..self }
    }

    /// Returns a handle to the live counters, including the dropped rows.
    pub fn stats(&self) -> QueryStats {
        self.stats.clone()
    }

    /// Returns whether the query has reached its `LIMIT`.
    pub fn is_finished(&self) -> bool {
        self.operator.as_ref().is_some_and(|operator| operator.is_finished())
    }

    /// Waits for at least one result. Returns no results once the query has [finished](TransientQuery::is_finished).
    ///
    /// Records that are trimmed or lost before they are read count as dropped.
    ///
    /// # Errors
    /// [`Failure::NoSource`], [`Failure::Engine`], or a store error. It also fails if an earlier call was cancelled
    /// during a step.
    pub async fn next(&mut self) -> Result<Vec<Output>, Failure> {
        while !self.is_finished() {
            self.wait_for_work().await?;
            let results = self.step().await?;
            if !results.is_empty() {
                return Ok(results);
            }
        }
        Ok(Vec::new())
    }

    fn due(&mut self) -> Option<Instant> {
        self.input.next_step(self.operator.as_deref()?)
    }

    fn is_busy(&mut self) -> bool {
        !self.input.is_empty() || self.due().is_some_and(|due| due <= Instant::now())
    }

    async fn wait_for_work(&mut self) -> Result<(), Failure> {
        loop {
            let is_busy = self.is_busy();
            let due = self.due();
            let deleted = self.deleted.as_deref().filter(|_| !is_busy);
            if let Some(failure) = deleted.and_then(|shards| self.input.end_of(shards)) {
                return Err(failure);
            }
            tokio::select! {
                biased;
                shards = &mut self.deleted_source, if self.deleted.is_none() => {
                    self.deleted = Some(shards);
                    continue;
                }
                () = ready(()), if is_busy => {}
                ready = self.input.ready(&mut self.feed) => ready?,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
            if self.next_step > Instant::now() {
                sleep_until(self.next_step).await;
            }
            return Ok(());
        }
    }

    async fn step(&mut self) -> Result<Vec<Output>, Failure> {
        let has_more = self.input.fetch(&mut self.feed).await?;
        if !self.is_busy() {
            return Ok(Vec::new());
        }
        let mut operator = self.operator.take().ok_or_else(step_cancelled)?;
        let input = self.input.take(&*operator);
        operator.observe_commit(self.input.is_open());
        let Computed { mut operator, read, mut step, .. } = compute(operator, input, Arc::default()).await?;
        self.input.adapt(read, &step);
        self.memory.resize(operator.held_bytes()).await?;
        if let Some(watcher) = operator.watcher() {
            watched_fields::publish(watcher, &self.stats);
        }
        let pace = operator.pace();
        self.operator = Some(operator);
        if let Some((shard, gap)) = self.input.take_gap() {
            let skipped = self.input.skip(shard, gap.from, gap.to);
            step.dropped.extend(skipped.filter(|_| !self.expired.covers(shard, &gap)));
        }
        counters::add(&mut self.stats.status(), read, step.results.len() as u64, step.dropped);
        self.stats.status().positions.extend(self.input.next_batches());
        // During a backlog, a delay would not make the next step larger.
        self.next_step = if has_more || self.is_busy() { Instant::now() } else { Instant::now() + pace };
        self.input.release(
            &self.feed,
            step.results.iter().map(|result| size_of_val(result) + result.record.len()).sum(),
        );
        Ok(step.results)
    }
}
