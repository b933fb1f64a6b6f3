//! The services that all queries of a node share.

use super::table_owners::TableOwners;
use crate::auth::Tokens;
use crate::cluster::ownership::{Claim, Ownership};
use crate::error::Result;
use crate::query::definitions::catalog::{Catalog, report_key};
use crate::query::definitions::definition::{Definition, start_positions};
use crate::query::definitions::report::Report;
use crate::store::{
    Appended, Layer, Layered, LogStore, Lsn, MetaMirror, MetaStore, NewBatch, ReadChunk, ReadLimits, ShardId,
    StoreError,
};
use crate::stream::Streams;
use crate::subscription::Subscriptions;
use crate::task::CheckpointStore;
use futures::future::BoxFuture;
use hstream_connectors::Connectors;
use hstream_query::engine::{Classifier, Operator, SqlError};
use hstream_query::{Engine, Failure, QueryStats, QuiesceGate, RunStart};
use hstream_store::condition::AppendCondition;
use std::sync::{Arc, OnceLock};

/// The dependencies of queries.
#[derive(Debug)]
pub struct QueryContext {
    /// The SQL engine.
    pub engine: Arc<dyn Engine>,
    /// The log of all streams, with statistics (`CountedLog`).
    pub records: Arc<dyn LogStore>,
    /// The underlying log, which includes the journals that clients cannot reach.
    pub journals: Arc<dyn LogStore>,
    /// The metadata store.
    pub meta: Arc<dyn MetaStore>,
    /// The stream catalog.
    pub streams: Arc<Streams>,
    /// The subscriptions, which also read streams.
    pub subscriptions: Arc<Subscriptions>,
    /// The connectors, whose sources write the streams of captured tables.
    pub connectors: Arc<Connectors>,
    /// Resource ownership.
    pub ownership: Arc<Ownership>,
    /// All queries of the store.
    pub catalog: Arc<MetaMirror<Catalog>>,
    /// Maximum size of an encoded batch in bytes.
    pub max_record_size: usize,
    /// The tokens whose rights queries run with.
    pub tokens: Tokens,
    /// Quiesces queries for a backup.
    pub quiesce: QuiesceGate,
    /// Set before the first query runs.
    pub table_owners: OnceLock<Box<dyn TableOwners>>,
}

impl QueryContext {
    /// Returns the SQL engine.
    pub fn engine(&self) -> &dyn Engine {
        &*self.engine
    }

    /// Plans a stored query under its own rules, and returns an operator with empty state.
    pub(in crate::query) fn plan(&self, definition: &Definition) -> Result<Box<dyn Operator>, SqlError> {
        let engine = self.engine();
        engine.plan(&definition.parse(engine)?.0, &definition.plan_context(engine)?)
    }

    /// Returns the classifier for the change records of a table.
    pub fn classifier(&self, table: &Definition) -> Option<Classifier> {
        let engine = self.engine();
        engine.classifier(&table.parse(engine).ok()?.0)
    }

    /// Returns the table whose own stream receives the results of a query.
    pub(in crate::query) fn filled_table(&self, query: &Definition) -> Option<Arc<Definition>> {
        let table = self.catalog.read().view(&query.result.name).cloned()?;
        (!query.is_view && table.own_stream()?.stream == query.result.stream).then_some(table)
    }

    /// Returns the shard of a query's journal.
    pub(in crate::query) fn journal_of(&self, definition: &Definition) -> Result<ShardId, Failure> {
        let journal = self.streams.by_id(definition.journal).filter(|stream| !stream.archived);
        journal.and_then(|stream| Some(stream.shards.first()?.id)).ok_or(Failure::NoJournal)
    }

    /// Allocates the number of a new run, and returns parameters with which that run can use only its journal.
    pub(in crate::query) async fn journal_access(
        &self,
        claim: &Claim,
        definition: &Definition,
        stats: QueryStats,
    ) -> Result<RunStart, Failure> {
        Ok(RunStart {
            log: self.journals.clone(),
            query: definition.producer(),
            journal: self.journal_of(definition)?,
            number: self.saved(claim, definition).next_run().await?,
            sources: start_positions(&definition.read_sources()),
            results: Vec::new(),
            dead_letters: None,
            max_batch_bytes: self.max_record_size,
            figures: stats,
            standstill: self.quiesce.clone(),
        })
    }

    /// Writes a definition as the query's owner. On return it is durable and visible in the catalog.
    pub async fn write(&self, claim: &Claim, definition: &Definition) -> Result<(), StoreError> {
        let key = Definition::key(&definition.id);
        let values = vec![(key.clone(), definition.encode()?)];
        self.ownership.write(claim, &*self.meta, values).await?;
        self.catalog.fetch(&key).await?;
        Ok(())
    }

    /// Writes a status report as the query's owner.
    pub async fn write_report(&self, claim: &Claim, id: &str, report: &Report) -> Result<(), StoreError> {
        let values = vec![(report_key(id), report.encode()?)];
        self.ownership.write(claim, &*self.meta, values).await
    }

    /// Returns the checkpoint store of a query, for its owner.
    pub fn saved(&self, claim: &Claim, definition: &Definition) -> CheckpointStore {
        CheckpointStore::new(self.meta.clone(), self.ownership.clone(), claim.clone(), definition.saved())
    }

    /// Returns the log for a query with these hidden shards. Access to all other shards counts in the stream
    /// statistics.
    pub fn log(&self, hidden: Vec<ShardId>) -> Arc<dyn LogStore> {
        Arc::new(Layered(QueryLog { records: self.records.clone(), journals: self.journals.clone(), hidden }))
    }
}

#[derive(Debug)]
struct QueryLog {
    records: Arc<dyn LogStore>,
    journals: Arc<dyn LogStore>,
    hidden: Vec<ShardId>,
}

impl QueryLog {
    fn of(&self, shard: ShardId) -> &dyn LogStore {
        if self.hidden.contains(&shard) { &*self.journals } else { &*self.records }
    }
}

impl Layer for QueryLog {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.journals
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended, StoreError> {
        self.of(shard).append(shard, batch).await
    }

    fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> BoxFuture<'_, Result<Appended, StoreError>> {
        self.of(shard).append_if(shard, batch, condition)
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk, StoreError> {
        self.of(shard).read(shard, from, limits).await
    }
}
