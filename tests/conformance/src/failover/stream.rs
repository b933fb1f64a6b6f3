//! The stream and the subscriptions that every failover run uses.

use anyhow::{Result, bail};
use hstream_testkit::history::{Id, record_of};
use hstreamdb::{Client, Offset};
use std::time::Duration;

pub(super) const STREAM: &str = "failover";
/// Two for every node of three, so that every kill takes the node of some.
pub(super) const SHARDS: u32 = 6;
/// Everything comes to an end within this time once the faults are over.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) fn subscription(language: &str) -> String {
    format!("failover-{language}")
}

/// All that is stored, in its order.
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
