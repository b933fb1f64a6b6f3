//! Tests of the readers that merge shards.

use super::super::mirror::lanes::{Lanes, Loaded};
use super::super::time_order::TimeOrder;
use super::*;
use hstream_records::tailer::TailEvent;
use std::sync::atomic::AtomicU64;

#[tokio::test]
async fn shards_are_read_in_append_order_whatever_is_read_again() {
    static NOW: AtomicU64 = AtomicU64::new(1_800_000_000_000);
    let node =
        Node::timed(tempfile::tempdir().unwrap(), Arc::new(|| NOW.fetch_add(1, Ordering::Relaxed))).await;
    let (stream, mut appended) = (node.stream("items", 4).await, Vec::new());
    for shard in [2, 2, 2, 2, 0, 1, 0, 2, 1, 1, 1, 1, 0, 2] {
        appended.push((stream.shards[shard].id, node.append(&stream, shard, &["{}".to_owned()]).await));
    }
    for (max_batches, max_bytes) in [(1, 1), (2, 1 << 20), (100, 200), (100, 1 << 20)] {
        let starts = stream.shards.iter().map(|shard| (shard.id, None));
        let mut reader =
            TimeOrder::open(node.store.log(), starts, ReadLimits { max_batches, max_bytes }).unwrap();
        let mut read = Vec::new();
        while let Some(TailEvent::Batch { shard, batch, .. }) = reader.try_next().await.unwrap() {
            read.push((shard, batch.lsn));
            if read.len() % 5 == 0 {
                reader.unread();
            }
        }
        assert_eq!(read, appended, "{max_batches} batches, {max_bytes} bytes");
    }
}

#[tokio::test]
async fn lanes_that_exceed_their_memory_yield_each_record_once() {
    let node = Node::new().await;
    let stream = node.stream("items", 3).await;
    node.fill(&stream, 0..300, 50).await;
    let (mut lanes, mut loads) = (Lanes::new(node.store.log()), 0);
    lanes.max_bytes = 3000;
    for step in 0..100 {
        for (place, shard) in stream.shards.iter().enumerate() {
            while lanes.get(shard.id).is_none_or(|lane| lane.peek().is_none()) {
                assert_eq!(lanes.load(shard.id, None).await, Ok(Loaded::Batch));
                loads += 1;
            }
            let (record, offset) = lanes.get(shard.id).unwrap().pop().unwrap();
            let number = step / 50 * 150 + place * 50 + step % 50;
            assert!(record.ends_with(format!(":{number}}}").as_bytes()), "{record:?} for {number}");
            assert_eq!((offset.index as usize, offset.whole), (step % 50, step % 50 == 49));
        }
        if step == 70 {
            lanes.release();
        }
    }
    assert!((10..60).contains(&loads), "{loads} loads");
}
