//! What all queries of a node share.

use super::catalog::{Catalog, report_key};
use super::definition::Definition;
use super::report::Report;
use crate::auth::Tokens;
use crate::cluster::ownership::{Claim, Ownership};
use crate::error::{Result, ServerError};
use crate::store::{
    Appended, Follower, Layer, Layered, LogStore, Lsn, MetaStore, NewBatch, ReadChunk, ReadLimits, ShardId,
    StoreError,
};
use crate::stream::Streams;
use crate::subscription::Subscriptions;
use crate::task::CheckpointStore;
use hstream_query::{Engine, QuiesceGate};
use std::sync::Arc;
use tonic::Code;

/// What queries stand on.
#[derive(Debug)]
pub struct QueryContext {
    /// What knows SQL, if anything does.
    pub engine: Option<Arc<dyn Engine>>,
    /// The records of every stream, through the door that counts.
    pub records: Arc<dyn LogStore>,
    /// The same with the journals, which clients cannot reach.
    pub journals: Arc<dyn LogStore>,
    /// Everything else.
    pub meta: Arc<dyn MetaStore>,
    /// The catalogue of streams.
    pub streams: Arc<Streams>,
    /// Who reads streams besides queries.
    pub subscriptions: Arc<Subscriptions>,
    /// Who serves what.
    pub ownership: Arc<Ownership>,
    /// All queries of the store.
    pub catalog: Arc<Follower<Catalog>>,
    /// Largest encoded batch in bytes.
    pub max_record_size: usize,
    /// What those may do that make queries.
    pub tokens: Tokens,
    /// What lets them stand still for a backup.
    pub quiesce: QuiesceGate,
}

impl QueryContext {
    /// What knows SQL.
    ///
    /// # Errors
    /// `UNIMPLEMENTED` if the node has no engine.
    pub fn engine(&self) -> Result<&Arc<dyn Engine>> {
        self.engine.as_ref().ok_or_else(|| {
            let text =
                "this server does not have queries, as it was started with `NodeConfig::sql` set to `None`";
            ServerError::plain(Code::Unimplemented, text)
        })
    }

    /// Writes a definition as the owner of its query; durable on return, and in the catalogue.
    pub async fn write(&self, claim: &Claim, definition: &Definition) -> Result<(), StoreError> {
        let key = Definition::key(&definition.id);
        let values = vec![(key.clone(), definition.encode()?)];
        self.ownership.write(claim, &*self.meta, values).await?;
        self.catalog.fetch(&key).await?;
        Ok(())
    }

    /// Writes what a query tells, as its owner.
    pub async fn write_report(&self, claim: &Claim, id: &str, report: &Report) -> Result<(), StoreError> {
        let values = vec![(report_key(id), report.encode()?)];
        self.ownership.write(claim, &*self.meta, values).await
    }

    /// What the runs of a query keep, for its owner.
    pub fn saved(&self, claim: &Claim, definition: &Definition) -> CheckpointStore {
        CheckpointStore::new(self.meta.clone(), self.ownership.clone(), claim.clone(), definition.saved())
    }

    /// The log for a query with these shards of hidden streams: what it does with other streams is counted.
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

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk, StoreError> {
        self.of(shard).read(shard, from, limits).await
    }
}
