//! A subscription with a dead-letter stream, for tests of attempts and failures.

use super::{GRACE, TestNode, soon};
use hstream_testkit::eventually;
use hstreamdb::{Client, Consumer, RecordId, StartFrom, StreamOptions, SubscriptionOptions};
use std::time::Duration;

/// The ack timeout for tests that wait for it to expire.
pub const TIMEOUT: Duration = Duration::from_secs(1);

/// A subscription `sub` whose dead letters go to the stream `dead`.
pub struct Queue {
    pub node: TestNode,
    pub client: Client,
    pub shards: Vec<u64>,
}

impl Queue {
    pub async fn new(shards: u32, options: SubscriptionOptions) -> Self {
        let mut node = TestNode::start().await;
        let (shards, client) = (node.stream("s", shards).await, node.client().await);
        client.create_stream("dead", StreamOptions::new()).await.unwrap();
        let options = options.offset(StartFrom::Earliest);
        client.create_subscription("sub", "s", options).await.unwrap();
        Queue { node, client, shards }
    }

    pub async fn append(&mut self, batches: u32, records: u32) -> Vec<RecordId> {
        self.node.append_batches("s", self.shards[0], batches, records).await
    }

    /// Appends one batch with a record for each of the keys `0..keys`.
    pub async fn append_keys(&mut self, keys: u32) -> Vec<RecordId> {
        let keys: Vec<String> = (0..keys).map(|key| key.to_string()).collect();
        let records: Vec<_> = keys.iter().map(|key| (key.as_str(), Vec::new())).collect();
        self.node.append("s", self.shards[0], &records).await
    }

    /// Starts a consumer and waits until it has prefetched `batches` batches.
    pub async fn consumer(&self, batches: usize) -> Consumer {
        let consumer = self.client.consumer("sub").start().await.unwrap();
        let is_filled = || async { (consumer.stats().buffered_batches >= batches).then_some(()) };
        eventually("prefetching", GRACE, is_filled).await;
        consumer
    }

    /// Waits until the checkpoints cover `ids`, and returns the records that went to the dead-letter stream.
    pub async fn dead_letters(&self, ids: &[RecordId]) -> Vec<RecordId> {
        self.reasons(ids).await.into_iter().map(|(id, _)| id).collect()
    }

    /// Like [`dead_letters`](Self::dead_letters), with the reason of each.
    pub async fn reasons(&self, ids: &[RecordId]) -> Vec<(RecordId, String)> {
        let is_done = || async {
            let request = hstreamdb_proto::api::GetSubscriptionRequest { id: "sub".into() };
            let offsets =
                self.node.wire.clone().get_subscription(request).await.unwrap().into_inner().offsets;
            let is_covered = |id: &RecordId| {
                offsets.iter().any(|at| at.shard_id == id.shard_id && at.batch_id >= id.batch_id)
            };
            ids.iter().all(is_covered).then_some(())
        };
        eventually("the end of all records", 3 * GRACE, is_done).await;
        let reader = self.client.stream_reader("dead").set("until", "latest").unwrap().open().await.unwrap();
        let mut dead = Vec::new();
        while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
            let records = batch.decoded().unwrap().iter();
            dead.extend(records.map(|record| {
                let id = record.attribute("dead-letter-record-id").unwrap().parse().unwrap();
                (id, record.attribute("dead-letter-reason").unwrap_or_default().to_owned())
            }));
        }
        dead
    }
}

pub fn limit(max_deliveries: u32) -> SubscriptionOptions {
    SubscriptionOptions::new().ack_timeout_secs(1).dead_letter("dead", max_deliveries)
}
