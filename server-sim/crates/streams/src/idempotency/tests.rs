//! Tests of idempotency keys with several nodes on an embedded store.

use super::*;
use crate::error::{Class, Result};
use crate::stream::{NewStream, RetentionChange, Streams};
use futures::FutureExt as _;
use futures::future::join_all;
use hstream_records::decoder::Unpacked;
use hstream_records::encoder::Batch;
use hstream_store::contract::read_all;
use hstream_store::disk::FaultDisk;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{Appended, Lsn, NewBatch, ProducerStamp, ShardId};
use hstreamdb_proto::annotations::{BatchAnnotations, MAX_KEYED_RECORDS, NO_KEY, digest};
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

thread_local! {
    static CLOCK: Arc<AtomicU64> = Arc::new(AtomicU64::new(1_800_000_000_000));
}

fn advance(ms: u64) {
    CLOCK.with(|clock| clock.fetch_add(ms, Ordering::Relaxed));
}

const RESERVE_BYTES: u64 = 1 << 20;

struct World {
    disk: Arc<FaultDisk>,
    store: EmbeddedStore,
}

impl World {
    async fn on(disk: FaultDisk) -> World {
        let (disk, clock) = (Arc::new(disk), CLOCK.with(Arc::clone));
        let clock = Arc::new(move || clock.load(Ordering::Relaxed));
        let options = EmbeddedOptions {
            clock,
            reserve_bytes: RESERVE_BYTES,
            segment_bytes: 64 << 10,
            ..Default::default()
        };
        World { store: EmbeddedStore::open(disk.clone(), options).await.unwrap(), disk }
    }

    /// Starts a node and creates the stream `s`.
    async fn start() -> (World, Arc<Streams>) {
        let world = World::on(FaultDisk::new()).await;
        let node = world.node().await;
        node.create(new("s")).await.unwrap();
        (world, node)
    }

    async fn node(&self) -> Arc<Streams> {
        self.node_with_memory(64 << 20).await
    }

    async fn node_with_memory(&self, bytes: usize) -> Arc<Streams> {
        let clock = || CLOCK.with(|clock| clock.load(Ordering::Relaxed));
        let mut node = Streams::open_with(self.store.log(), self.store.meta(), clock).await.unwrap();
        Arc::get_mut(&mut node).unwrap().keys = KeyRegistry::with_memory(bytes);
        // Small pages, so that a key log has several.
        node.set_max_batch_bytes(100);
        node
    }
}

fn new(name: &str) -> NewStream {
    NewStream { name: name.into(), replication_factor: None, backlog_secs: 3600, shard_count: 1 }
}

fn shard(node: &Streams, stream: &str) -> ShardId {
    node.by_name(stream).unwrap().shards[0].id
}

/// Builds a batch in which each word is a record and its own key. A word that begins with `-` has no key.
fn build(words: &str) -> (NewBatch, BatchAnnotations) {
    let mut batch = Batch::default();
    words.split(' ').for_each(|word| batch.push(&word.as_bytes()));
    let digests =
        words.split(' ').flat_map(|word| if word.starts_with('-') { NO_KEY } else { digest("", word) });
    (batch.finish(), BatchAnnotations { key_digests: digests.collect(), due_ms: Vec::new() })
}

fn numbers(numbers: impl Iterator<Item = usize>) -> String {
    numbers.map(|number| number.to_string()).collect::<Vec<_>>().join(" ")
}

async fn place(node: &Streams, stream: &str, words: &str) -> Result<Vec<Placed>> {
    let (batch, annotations) = build(words);
    node.append_built(node.uncounted_log(), shard(node, stream), batch, annotations).await
}

/// Appends to `s`, and returns the words that were no duplicates.
async fn append(node: &Streams, words: &str) -> String {
    let placed = words.split(' ').zip(place(node, "s", words).await.unwrap());
    placed.filter(|(_, placed)| !placed.is_duplicate).map(|(word, _)| word).collect::<Vec<_>>().join(" ")
}

async fn send(
    node: &Streams,
    (batch, annotations): (NewBatch, BatchAnnotations),
    sequence: u64,
) -> Result<AnnotatedAppend> {
    let bytes = [&batch.bytes[..], &annotations.encode_to_vec()].concat().into();
    let batch = NewBatch { bytes, producer: Some(ProducerStamp { id: 7, epoch: 0, sequence }), ..batch };
    node.append_annotated(node.uncounted_log(), shard(node, "s"), batch, 0).await
}

async fn stored(node: &Streams) -> String {
    let (_, batches) = read_all(node.uncounted_log(), shard(node, "s")).await;
    let records = batches.iter().flat_map(|batch| Unpacked::open(batch).unwrap().records().to_vec());
    String::from_utf8(records.collect::<Vec<_>>().join(&b' ')).unwrap()
}

async fn trim_all(node: &Streams) {
    node.trim(&node.by_name("s").unwrap(), &[(shard(node, "s"), Lsn::MAX)], false, &|_| true).await.unwrap();
}

#[tokio::test]
async fn duplicates_get_the_ids_of_their_originals_and_the_other_records_are_stored() {
    let (_world, node) = World::start().await;
    let first = place(&node, "s", "- a b").await.unwrap();
    let second = place(&node, "s", "b - c - c b").await.unwrap();
    let duplicate = |original: Placed| Placed { is_duplicate: true, ..original };
    assert_eq!([second[0], second[4], second[5]], [first[2], second[2], first[2]].map(duplicate));
    assert_eq!(stored(&node).await, "- a b - c -");
    let many = numbers(0..MAX_KEYED_RECORDS + 5);
    assert_eq!(append(&node, &format!("{many} 0")).await, many);
}

#[tokio::test]
async fn a_retried_batch_is_a_repeat_and_a_declined_one_keeps_its_stamp() {
    let (world, node) = World::start().await;
    let Ok(AnnotatedAppend::Stored(first)) = send(&node, build("a -"), 0).await else { panic!("not stored") };
    for node in [node.clone(), world.node().await, world.node_with_memory(0).await] {
        assert_eq!(
            send(&node, build("a -"), 0).await,
            Ok(AnnotatedAppend::Stored(Appended { repeat: true, ..first }))
        );
    }
    for sequence in [1, 5] {
        assert!(
            matches!(send(&node, build("b a"), sequence).await, Ok(AnnotatedAppend::Duplicates(found)) if found.len() == 1)
        );
    }
    assert_eq!(send(&node, build("b"), 2).await.unwrap_err().class(), Some(Class::ProducerSequenceGap));
    send(&node, build("b"), 1).await.unwrap();
    assert_eq!(stored(&node).await, "a - b");
}

#[tokio::test]
async fn malformed_annotations_are_refused() {
    let (_world, node) = World::start().await;
    let with = |key_digests: &'static [u8], due_ms| {
        (build("a b").0, BatchAnnotations { key_digests: key_digests.into(), due_ms })
    };
    for batch in [
        with(&[1; 16], vec![]),
        with(&[1; 33], vec![]),
        with(&[], vec![-1]),
        build(&numbers(0..=MAX_KEYED_RECORDS)),
    ] {
        assert_eq!(send(&node, batch, 0).await.unwrap_err().class(), Some(Class::InvalidRequest));
    }
}

#[tokio::test]
async fn racing_nodes_store_each_key_once_and_in_order() {
    let (world, first) = World::start().await;
    let nodes = [first, world.node().await, world.node().await];
    let run = async |(size, node): (usize, &Arc<Streams>)| {
        for start in (0..120).step_by(size) {
            append(node, &numbers(start..start + size)).await;
        }
    };
    join_all((1..=6).zip(nodes.iter().cycle()).map(run)).await;
    assert_eq!(stored(&nodes[0]).await, numbers(0..120));
}

#[tokio::test]
async fn a_record_is_no_duplicate_of_one_whose_write_fails() {
    let (world, node) = World::start().await;
    append(&node, "a").await;
    world.disk.hold_syncs();
    let mut blocker = place(&node, "s", "b").boxed();
    assert!((&mut blocker).now_or_never().is_none());
    while world.disk.waiting_syncs() == 0 {
        tokio::task::yield_now().await;
    }
    let mut both = futures::future::join(place(&node, "s", "c"), append(&node, "c")).boxed();
    assert!((&mut both).now_or_never().is_none());
    world.disk.fail_write_as_full(0, 0);
    world.disk.release_syncs();
    let (original, second) = both.await;
    assert_eq!((original.is_err(), &*second, &*stored(&node).await), (true, "c", "a b c"));
}

#[tokio::test]
async fn a_key_lasts_for_the_window_from_its_first_append() {
    let (world, node) = World::start().await;
    append(&node, "a").await;
    advance(120_000);
    assert_eq!(append(&node, "a b").await, "b");
    assert_eq!(append(&*world.node().await, "a b").await, "");
    advance(1);
    assert_eq!(append(&node, "a b").await, "a");
    advance(120_000);
    assert_eq!(append(&*world.node().await, "a b").await, "b");
    advance(120_001);
    node.maintain_keys(u64::MAX).await;
    assert_eq!(node.key_usage()[0].1.bytes, 0);
}

#[tokio::test]
async fn the_window_never_exceeds_the_retention() {
    let (_world, node) = World::start().await;
    let alter = async |backlog_secs, window_secs| {
        let change = RetentionChange { backlog_secs, retention_bytes: None };
        let altered = node.alter_with_window("s", change, window_secs, || Ok(())).await.ok()?;
        Some(node.idempotency_window_secs(&altered.stream))
    };
    assert_eq!(alter(Some(30), None).await, Some(30));
    assert_eq!(alter(Some(0), None).await, Some(120));
    assert_eq!(alter(Some(900), Some(600)).await, Some(600));
    for (backlog_secs, window_secs) in
        [(Some(599), None), (None, Some(901)), (None, Some(0)), (Some(0), Some(604_801))]
    {
        assert_eq!(alter(backlog_secs, window_secs).await, None);
    }
    assert!(node.create_with_window(new("t"), 0, Some(3601), None).await.is_err());
}

#[tokio::test]
async fn keys_outlive_trims_size_limits_and_crashes() {
    let (world, node) = World::start().await;
    let (behind, without_index) = (world.node().await, world.node().await);
    append(&behind, "0").await;
    for number in 1..60 {
        append(&node, &format!("- {number}")).await;
        match number {
            10 => trim_all(&without_index).await,
            40 => trim_all(&node).await,
            _ => {}
        }
    }
    node.alter("s", RetentionChange { backlog_secs: None, retention_bytes: Some(200) }, || Ok(()))
        .await
        .unwrap();
    assert_eq!(append(&behind, &numbers(0..=60)).await, "60");
    let world = World::on(world.disk.crash()).await;
    let node = world.node().await;
    assert_eq!(append(&node, &numbers(0..=61)).await, "61");
    node.delete("s", false, |_| async { Ok(false) }.boxed()).await.unwrap();
    node.maintain_keys(u64::MAX).await;
    assert!(world.store.log().shards().is_empty() && node.keys.shards.lock().is_empty());
}

#[tokio::test]
async fn a_trim_of_a_full_store_saves_the_keys_afterwards() {
    let (world, node) = World::start().await;
    append(&node, &format!("a {}", "-".repeat(900_000))).await;
    world.disk.set_capacity(Some(world.disk.used() + RESERVE_BYTES / 2 - 100_000));
    assert!(place(&node, "s", "b").await.is_err());
    trim_all(&*world.node().await).await;
    assert_eq!(append(&*world.node().await, "a b").await, "b");
}

#[tokio::test]
async fn a_trim_that_leaves_the_store_full_saves_the_keys_in_the_reserve() {
    let (world, node) = World::start().await;
    append(&node, "a").await;
    world.disk.set_capacity(Some(world.disk.used() + RESERVE_BYTES - 100_000));
    trim_all(&node).await;
    world.disk.set_capacity(None);
    assert_eq!(append(&*world.node().await, "a b").await, "b");
}

#[tokio::test]
async fn a_checkpoint_has_the_keys_of_all_but_the_latest_batches() {
    let (world, node) = World::start().await;
    append(&node, "old").await;
    advance(11_000);
    append(&node, "young").await;
    node.maintain_keys(1).await;
    // A trim that bypasses the catalog leaves only the checkpoint.
    world.store.log().trim(shard(&node, "s"), Lsn::MAX).await.unwrap();
    assert_eq!(append(&*world.node().await, "old young").await, "young");
}

#[tokio::test]
async fn a_stream_at_its_memory_bound_refuses_only_its_own_new_keys() {
    let (world, _) = World::start().await;
    let node = world.node_with_memory(6400).await;
    node.create(new("other")).await.unwrap();
    let is_full = async |node: &Streams, words| {
        place(node, "s", words).await.unwrap_err().class() == Some(Class::IdempotencyKeysFull)
    };
    append(&node, &numbers(0..97)).await;
    assert!(is_full(&node, "new").await);
    assert_eq!(append(&node, "5 -").await, "-");
    assert_eq!(
        node.key_usage()[0].1,
        KeyUsage { bytes: 4800, limit_bytes: 4800, duplicates: 1, refusals: 1 }
    );
    place(&node, "other", &numbers(0..20)).await.unwrap();
    // A node that cannot load the keys must not take a duplicate for a new record.
    let small = world.node_with_memory(1000).await;
    assert!(is_full(&small, "5").await && is_full(&small, "5").await);
    advance(120_001);
    assert_eq!(append(&node, "new").await, "new");
    assert_eq!(append(&small, "new 5").await, "5");
}
