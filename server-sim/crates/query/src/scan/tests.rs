//! Tests the order, the watermarks and the ends of the input of a scan.

use super::*;
use crate::engine::ScanRange;
use hstream_records::encoder::{Batch, Header, NewRecord};
use hstream_store::disk::FaultDisk;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{NewBatch, ShardId, ShardSpec};
use hstreamdb_proto::api::CompressionType;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The shards of each source. The first has too many to merge, and the last has no records.
const SOURCES: [std::ops::Range<ShardId>; 5] = [1..71, 71..72, 72..75, 75..77, 77..78];
const ORDERED: [usize; 3] = [3, 2, 4];

fn batch(bytes: usize, compression: CompressionType) -> NewBatch {
    let (header, mut batch) = (Header::new(), Batch::default());
    batch.push(&NewRecord {
        header: &header,
        attributes: [("", None); 2],
        key: "",
        payload: &vec![b'x'; bytes],
    });
    batch.compressed(compression).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_batch_of_the_range_arrives_once_and_after_no_later_watermark() {
    let (mut random, clock) = (StdRng::seed_from_u64(1), Arc::new(AtomicU64::new(1000)));
    let now = clock.clone();
    let options = EmbeddedOptions {
        reserve_bytes: 0,
        clock: Arc::new(move || now.load(Ordering::Relaxed)),
        ..EmbeddedOptions::default()
    };
    let store = EmbeddedStore::open(Arc::new(FaultDisk::new()), options).await.unwrap();
    let (log, placement) = (store.log(), Arc::new(KeyPlacement::default()));
    let shards =
        SOURCES.into_iter().flatten().map(|shard| ShardSpec { shard, retention_secs: 0, replicas: 1 });
    log.create_shards(&shards.collect::<Vec<_>>()).await.unwrap();
    let range = ScanRange { from_ms: Some(1020), to_ms: Some(1250), keys: None };
    let mut expected = BTreeSet::new();
    for _ in 0..600 {
        clock.fetch_add(random.random_range(0..2), Ordering::Relaxed);
        let source = [0, 0, 0, 1, 2, 3][random.random_range(0..6)];
        let shard = random.random_range(SOURCES[source].clone());
        let compression = if random.random() { CompressionType::Zstd } else { CompressionType::None };
        let appended = log.append(shard, batch(random.random_range(0..60_000), compression)).await.unwrap();
        expected.extend((1020..=1250).contains(&appended.time_ms).then_some((source, shard, appended.lsn)));
    }
    let mut sources = Vec::new();
    for (source, shards) in SOURCES.into_iter().enumerate() {
        let mut spans = Vec::new();
        for id in shards {
            let shard = StreamShard { source, id, tail: log.tail(id).unwrap(), other_keys: None };
            spans.extend(ShardSpan::find(&*log, &placement, shard, &range).await.unwrap());
        }
        sources.push((source, spans));
    }
    let estimate: u64 = sources.iter().flat_map(|(_, spans)| spans).map(ShardSpan::records).sum();
    assert_eq!(estimate, expected.len() as u64);

    let mut read = ReadAhead::start(log, placement, sources, &ORDERED, 1 << 30);
    let (mut ended, mut watermark_ms, mut last) = (Vec::new(), 0, (0, None));
    while let Some(input) = read.next().await.unwrap() {
        for rows in input.batches.iter().map(read_ahead::Batch::rows) {
            assert!(expected.remove(&(rows.source, rows.shard, rows.lsn)) && !ended.contains(&rows.source));
            let rank = ORDERED.iter().position(|source| *source == rows.source);
            if rank.is_some() {
                assert!(rows.time_ms >= watermark_ms && (rows.time_ms, rank) >= last);
                last = (rows.time_ms, rank);
            }
        }
        watermark_ms = watermark_ms.max(input.watermark_ms);
        ended.extend(input.ended);
    }
    assert_eq!((expected, watermark_ms), (BTreeSet::new(), last.0));
    assert_eq!((&ended[..3], ended.len()), (&[4, 1, 0][..], SOURCES.len()));
}
