//! Tests of a node whose data directory has records timestamped by a clock that was ahead.

use crate::support::*;
use hstream_server::store::NewBatch;
use hstream_server::store::disk::LocalDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstreamdb_proto::api::*;
use prost::Message as _;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

const YEARS: u64 = 3650 * 86_400_000;

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

fn at_time(ms: u64) -> Option<ShardOffset> {
    let time = TimestampOffset { timestamp_in_ms: ms as i64, strict_accuracy: true };
    Some(ShardOffset { offset: Some(shard_offset::Offset::TimestampOffset(time)) })
}

async fn read(
    client: &mut Client,
    shard_id: u64,
    from: Option<ShardOffset>,
    until: Option<ShardOffset>,
) -> Vec<ReceivedRecord> {
    let request = ReadShardStreamRequest { shard_id, from, until, ..Default::default() };
    let mut answer = client.read_shard_stream(request).await.unwrap().into_inner();
    let mut received = Vec::new();
    while let Some(message) = answer.message().await.unwrap() {
        received.extend(message.received_records);
    }
    received
}

mod embedded {
    use super::*;

    #[tokio::test]
    async fn timestamps_and_time_reads_recover_after_a_clock_was_ahead() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = TestNode::start(dir.path()).await;
        let shard = create(&mut node.client, "s", 1).await[0];
        append(&mut node.client, shard, "before").await;
        node.stop().await;
        // Append directly to the store, as a server whose clock is years ahead would.
        let clock = Arc::new(|| now_ms() + YEARS);
        let disk = Arc::new(LocalDisk::open(dir.path()).unwrap());
        let store = EmbeddedStore::open(disk, EmbeddedOptions { clock, ..Default::default() }).await.unwrap();
        for payload in ["ahead", "ahead, too"] {
            let bytes = batch(vec![record("", payload)]).encode_to_vec().into();
            store.log().append(shard, NewBatch { bytes, records: 1, producer: None }).await.unwrap();
        }
        store.close().await;

        let mut node = TestNode::start(dir.path()).await;
        let client = &mut node.client;
        let began = now_ms();
        append(client, shard, "after").await;
        let after = now_ms();
        poll("the clock goes on", async || now_ms() > after).await;
        let later = now_ms();
        append(client, shard, "later").await;
        let (earliest, latest) = (special(SpecialOffset::Earliest), special(SpecialOffset::Latest));
        let all = read(client, shard, earliest, at_time(now_ms())).await;
        assert_eq!(payloads(&all), ["before", "ahead", "ahead, too", "after", "later"]);
        let publish_time = all[3].record.as_ref().unwrap().publish_time.unwrap();
        assert!(publish_time.seconds.unsigned_abs().abs_diff(began / 1000) < 60, "{publish_time:?}");
        assert_eq!(payloads(&read(client, shard, at_time(later), latest).await), ["later"]);
        node.stop().await;
    }
}
