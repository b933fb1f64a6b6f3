//! The stream and the subscriptions that every failover run uses.

use anyhow::{Result, bail};
use hstream_testkit::history::{Id, record_of};
use hstreamdb::{Client, Offset};
use std::time::Duration;

pub(super) const STREAM: &str = "failover";
/// Two shards for each of three nodes, so that every kill affects some shards.
pub(super) const SHARDS: u32 = 6;
/// Timeout for the run to finish after the last fault.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) fn subscription(language: &str) -> String {
    format!("failover-{language}")
}

/// Reads all stored records in order.
pub(super) async fn read_all(url: &str) -> Result<Vec<(Id, u64)>> {
    let client = Client::connect(url).await?;
    let mut stored = Vec::new();
    for shard in client.list_shards(STREAM).await? {
        let reader = client.shard_reader(STREAM, shard.id).until(Offset::Latest).open().await?;
        while let Some(batch) = reader.next_batch().await? {
            for record in batch.records()? {
                let Some(number) = record_of(&record.payload) else {
                    bail!("record {} was altered", record.id)
                };
                let id =
                    Id { shard: record.id.shard_id, batch: record.id.batch_id, index: record.id.batch_index };
                stored.push((id, number));
            }
        }
    }
    client.close(SETTLE_TIMEOUT).await?;
    Ok(stored)
}
