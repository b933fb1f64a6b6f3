//! The stored positions that delimit the full reads in a source's target streams.

use crate::run::{Failure, Run};
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use hstream_streams::stream::Stream;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const KEY: &str = "full-reads";

/// The last LSN of each shard at some moment. A missing shard had no records.
pub(super) type Tails = BTreeMap<ShardId, Lsn>;

/// Returns the current tails of a stream.
pub(super) async fn tails(run: &Run, stream: &Stream) -> Result<Tails, Failure> {
    let shards: Vec<ShardId> = stream.shards.iter().map(|shard| shard.id).collect();
    run.records.catch_up(&shards).await?;
    shards.into_iter().map(|shard| Ok((shard, run.records.tail(shard)?))).collect()
}

/// The positions in one target stream.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Mark {
    /// The start of the last read whose deletions are durable. Every remaining row has a record after it.
    pub compared: Tails,
    /// The start of the current read, if all its rows so far are known to follow it.
    pub start: Option<Tails>,
    /// The time at which a comparison last found that it cannot know the keys of earlier reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_lost_ms: Option<u64>,
}

/// The marks of a source, by the id of the target stream.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Marks(pub BTreeMap<u64, Mark>);

impl Marks {
    pub async fn load(run: &Run) -> Result<Marks, Failure> {
        let Some(stored) = run.saved.get(KEY).await? else { return Ok(Marks::default()) };
        serde_json::from_slice(&stored).map_err(|error| {
            Failure::passing(format!("the positions of earlier reads cannot be read: {error}"))
        })
    }

    /// Returns once the marks are durable.
    pub async fn save(&self, run: &Run) -> Result<(), Failure> {
        // Serialising maps with integer keys cannot fail.
        let text = Bytes::from(serde_json::to_vec(self).unwrap_or_default());
        Ok(run.saved.put_with_retry(vec![(KEY.to_owned(), text)]).await?)
    }
}
