//! Connects to a store before its backup, and finds the lanes that do not answer.

use super::error::BackupError;
use super::part::{Part, connect, exists};
use crate::JetStreamOptions;
use crate::connection::Connection;
use crate::log::api::JetStreamApi;
use crate::log::directory;
use crate::meta::JetStreamMeta;
use crate::opening::{OpenStep, retry_open};
use hstream_store::{MetaStore, ShardId};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A lane counts as unreachable after this many timeouts of a call. By default that is longer than a leader election.
const TIMEOUTS: u32 = 3;

/// A store that is about to be backed up.
#[derive(Debug)]
pub struct Survey {
    pub(super) connection: Arc<Connection>,
    pub(super) meta: Arc<JetStreamMeta>,
    pub(super) jetstream: JetStreamApi,
    /// The size of the reachable streams in bytes.
    pub(super) bytes: u64,
    /// The lanes that do not answer, with their stream names and shards.
    pub(super) unreachable: BTreeMap<Part, (String, Vec<ShardId>)>,
}

impl Survey {
    /// Connects to a store and asks each of its streams for its size.
    ///
    /// # Errors
    /// [`BackupError`] if the store holds no cluster, or if anything but a lane is unreachable.
    pub async fn of(options: &JetStreamOptions) -> Result<Survey, BackupError> {
        let (connection, jetstream) = connect(options).await?;
        let no_cluster = || BackupError::NoCluster { url: connection.url().to_string() };
        // Opening missing metadata would create a new store.
        if !exists(&connection, &jetstream).await? {
            return Err(no_cluster());
        }
        let step = OpenStep::new("reading the metadata");
        let meta = retry_open(options, &step, || JetStreamMeta::open(connection.clone(), Some(1))).await?;
        if meta.get(directory::LANES).await?.is_none() {
            return Err(no_cluster());
        }
        let mut patient = jetstream.clone();
        patient.timeout = options.timeout * TIMEOUTS;
        let lanes = directory::lanes(&*meta).await?.into_iter().map(|(id, shards)| (Part::Lane(id), shards));
        let asked = lanes.chain([(Part::Producers, Vec::new())]).map(|(part, shards)| {
            let name = part.stream(&connection, &jetstream, 1).name;
            let patient = &patient;
            async move { (part, patient.api(&format!("STREAM.INFO.{name}"), &json!({})).await, name, shards) }
        });
        let mut bytes = 0;
        let mut unreachable = BTreeMap::new();
        for (part, info, name, shards) in futures::future::join_all(asked).await {
            match info {
                Ok(info) => {
                    bytes += Value::Object(info).pointer("/state/bytes").and_then(Value::as_u64).unwrap_or(0)
                }
                Err(failure) if failure.is_transient() && part != Part::Producers => {
                    unreachable.insert(part, (name, shards));
                }
                Err(failure) => return Err(failure.into_error(&format!("the stream {name}")).into()),
            }
        }
        Ok(Survey { connection, meta, jetstream, bytes, unreachable })
    }

    /// Returns the store's metadata.
    pub fn meta(&self) -> Arc<dyn MetaStore> {
        self.meta.clone()
    }

    /// Returns the names of the NATS streams that do not answer.
    pub fn unreachable_lanes(&self) -> Vec<String> {
        self.unreachable.values().map(|(name, _)| name.clone()).collect()
    }

    /// Returns the shards in those streams.
    pub fn unreachable_shards(&self) -> Vec<ShardId> {
        self.unreachable.values().flat_map(|(_, shards)| shards).copied().collect()
    }
}
