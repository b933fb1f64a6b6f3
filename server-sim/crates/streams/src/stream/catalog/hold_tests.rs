//! Checks holds and the counts of lost records against a model, under seeded operations and restarts.

use super::super::holds::{Positions, Reader, ReaderCatalog, ReaderId, ReaderKind};
use super::*;
use bytes::Bytes;
use hstream_store::disk::FaultDisk;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{Lsn, NewBatch, ReadLimits};
use hstream_testkit::sample;
use parking_lot::Mutex;
use rand::prelude::*;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const RETENTION_SECS: u32 = 10;
const BATCH: Bytes = Bytes::from_static(b"ten bytes.");

/// The stored readers, which survive a restart.
#[derive(Default)]
struct StoredReaders(Mutex<Vec<(Reader, Positions)>>);

#[async_trait]
impl ReaderCatalog for StoredReaders {
    fn readers(&self) -> Vec<Reader> {
        self.0.lock().iter().map(|(reader, _)| reader.clone()).collect()
    }

    async fn catch_up(&self) -> Result<()> {
        Ok(())
    }

    async fn positions(&self, id: &ReaderId) -> Result<Positions> {
        Ok(self
            .0
            .lock()
            .iter()
            .find(|(reader, _)| reader.id == *id)
            .map(|(_, at)| at.clone())
            .unwrap_or_default())
    }
}

/// A node with one stream of two shards.
struct World {
    disk: Arc<FaultDisk>,
    clock: Arc<AtomicU64>,
    readers: Arc<StoredReaders>,
    store: EmbeddedStore,
    streams: Arc<Streams>,
}

impl World {
    async fn new() -> World {
        let world = World::open(Arc::new(FaultDisk::new()), Arc::new(now_ms().into()), Arc::default()).await;
        let new = NewStream {
            name: "s".into(),
            replication_factor: None,
            backlog_secs: RETENTION_SECS,
            shard_count: 2,
        };
        world.streams.create(new).await.unwrap();
        world
    }

    async fn open(disk: Arc<FaultDisk>, clock: Arc<AtomicU64>, readers: Arc<StoredReaders>) -> World {
        let (now, mut options) =
            (clock.clone(), EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() });
        options.clock = Arc::new(move || now.load(Ordering::SeqCst));
        let store = EmbeddedStore::open(disk.clone(), options).await.unwrap();
        let streams = Streams::open(store.log(), store.meta()).await.unwrap();
        streams.add_readers(Arc::<StoredReaders>::downgrade(&readers));
        World { disk, clock, readers, store, streams }
    }

    async fn restart(self) -> World {
        self.store.close().await;
        World::open(Arc::new(self.disk.copy()), self.clock, self.readers).await
    }

    fn stream(&self) -> Arc<Stream> {
        self.streams.by_name("s").unwrap()
    }

    fn first(&self, shard: ShardId) -> Lsn {
        self.store.log().trim_point(shard).unwrap()
    }

    fn store_expires(&self) -> bool {
        self.store.log().shards().iter().any(|spec| spec.retention_secs > 0)
    }

    fn add_reader(&self, instance: u64, holds: bool) -> ReaderId {
        let (stream, id) =
            (self.stream(), ReaderId { kind: ReaderKind::Query, name: format!("q{instance}"), instance });
        let held = Vec::from_iter(holds.then_some(stream.id));
        let reader = Reader { id: id.clone(), streams: vec![stream.id], held, generation: 0, is_here: true };
        let positions = stream.shards.iter().map(|shard| (shard.id, (self.first(shard.id), 0))).collect();
        self.readers.0.lock().push((reader, positions));
        id
    }

    async fn append(&self, shard: ShardId, records: u32) -> Batch {
        let stored =
            self.store.log().append(shard, NewBatch { bytes: BATCH, records, producer: None }).await.unwrap();
        Batch { shard, lsn: stored.lsn, records: records.into(), time_ms: stored.time_ms }
    }
}

struct Batch {
    shard: ShardId,
    lsn: Lsn,
    records: u64,
    time_ms: u64,
}

/// What the model knows about a reader.
#[derive(Default)]
struct Expected {
    run: Option<Arc<dyn LogStore>>,
    lost: u64,
    /// Whether it lost records that no node could count.
    is_lower_bound: bool,
}

async fn check_seed(seed: u64) {
    let (mut rng, mut world) = (StdRng::seed_from_u64(seed), World::new().await);
    let (mut batches, mut expected) = (Vec::<Batch>::new(), Vec::<Expected>::new());
    let (shards, mut checked) = (shard_ids(&world.stream()), Default::default());
    world.streams.prepare_hold(world.stream().id).await.unwrap();
    for step in 0..150 {
        let (context, stream) = (format!("seed {seed}, step {step}"), world.stream());
        let (shard, at) = (shards[rng.random_range(0..2)], rng.random_range(0..3));
        let readers = world.readers.0.lock().clone();
        let is_unread = |positions: &Positions, batch: &Batch| batch.lsn >= positions[&batch.shard].0;
        let is_held = |batch: &Batch| {
            readers.iter().any(|(reader, at)| !reader.held.is_empty() && is_unread(at, batch))
        };
        let up_to = world.first(shard) + rng.random_range(0..3);
        let is_trimmed = |batch: &Batch| batch.shard == shard && batch.lsn <= up_to;
        let (mut force, mut is_unseen) = (false, false);
        match (rng.random_range(0..24), readers.get(at)) {
            (0..8, _) => batches.push(world.append(shard, rng.random_range(1..9)).await),
            (8..16, None) => {
                world.add_reader(step, rng.random());
                expected.push(Expected::default());
            }
            (8, Some(_)) => {
                world.readers.0.lock().remove(at);
                expected.remove(at);
            }
            (9..11, Some(_)) => expected[at].run = None,
            (11..16, Some((reader, positions))) => {
                if expected[at].run.is_none() {
                    expected[at].run =
                        Some(world.streams.count_reads(reader, positions, world.store.log()).await);
                }
                // The reader may discard a read and repeat it.
                for _ in 0..rng.random_range(1..3) {
                    let limits = ReadLimits { max_batches: rng.random_range(1..5), max_bytes: 1000 };
                    let chunk =
                        expected[at].run.as_ref().unwrap().read(shard, positions[&shard].0, limits).await;
                    world.readers.0.lock()[at].1.insert(shard, (chunk.unwrap().next, 0));
                }
            }
            (16..19, _) => {
                force = rng.random_bool(0.3);
                let is_refused = !force && batches.iter().any(|batch| is_trimmed(batch) && is_held(batch));
                let wait = (!force).then_some(Duration::ZERO);
                let outcome = world.streams.trim_within(&stream, &[(shard, up_to)], wait, &|_| true).await;
                assert_eq!(outcome.is_err(), is_refused, "{context}: {outcome:?}");
                let is_right = |batch: &Batch| {
                    (batch.lsn < world.first(batch.shard)) == (is_trimmed(batch) && !is_refused)
                };
                assert!(batches.iter().all(is_right), "{context}");
            }
            (19, _) => {
                let now_ms = world.clock.fetch_add(7_000, Ordering::SeqCst) + 7_000;
                world.streams.remove_expired().await;
                for batch in &batches {
                    let is_due = batch.time_ms + u64::from(RETENTION_SECS) * 1000 < now_ms && !is_held(batch);
                    assert_eq!(batch.lsn < world.first(batch.shard), is_due, "{context}");
                }
            }
            (20, _) => {
                let change = RetentionChange {
                    backlog_secs: Some(RETENTION_SECS),
                    retention_bytes: Some(rng.random_range(0..2)),
                };
                world.streams.alter("s", change, || Ok(())).await.unwrap();
                // Without the time limits of the change.
                world.streams.remove_expired().await;
                checked = world.streams.maintain(&Default::default()).await;
            }
            (21..23, _) => {
                checked = world.streams.maintain(&checked).await;
            }
            _ => {
                world.streams.count_removals().await;
                expected.iter_mut().for_each(|reader| reader.run = None);
                world = world.restart().await;
                // Another node trims before this one has looked at the readers.
                if rng.random_bool(0.3) {
                    (force, is_unseen) = (true, true);
                    world.store.log().trim(shard, up_to).await.unwrap();
                }
            }
        }
        assert!(!world.store_expires(), "{context}");
        for batch in batches.extract_if(.., |batch| batch.lsn < world.first(batch.shard)) {
            assert!(force || !is_held(&batch), "{context}: a held batch is gone");
            for (reader, _) in expected.iter_mut().zip(&readers).filter(|(_, (_, at))| is_unread(at, &batch))
            {
                reader.lost += batch.records;
                reader.is_lower_bound |= is_unseen;
            }
        }
        if rng.random_bool(0.3) {
            check_reports(&world, &batches, &expected, &context).await;
        }
    }
    world.readers.0.lock().clear();
    world.streams.count_removals().await;
    assert_eq!(world.store.meta().list("removed-unread/").await.unwrap(), []);
    world.store.close().await;
}

async fn check_reports(world: &World, batches: &[Batch], expected: &[Expected], context: &str) {
    let readers = world.readers.0.lock().clone();
    let holds = world.streams.holds(&world.stream()).await.unwrap();
    for ((reader, positions), expected) in readers.iter().zip(expected) {
        let counted = world.streams.removed_unread(&reader.id).await;
        let least = if expected.is_lower_bound { 1 } else { expected.lost };
        assert!(
            (least..=expected.lost).contains(&counted.records),
            "{context}: {counted} of {}",
            expected.lost
        );
        assert_eq!(counted.is_lower_bound, expected.is_lower_bound, "{context}");
        let unread = batches.iter().filter(|batch| batch.lsn >= positions[&batch.shard].0);
        let held = (!reader.held.is_empty()).then(|| unread.map(|batch| batch.records).sum::<u64>());
        let holder = holds.holders.iter().find(|holder| holder.reader == reader.id);
        assert_eq!(holder.map(|holder| holder.records), held, "{context}");
    }
}

#[tokio::test]
async fn only_force_removes_held_records_and_every_loss_is_counted() {
    for round in 0..sample::some_or_all(15, 200) {
        check_seed(sample::seed().wrapping_mul(1000).wrapping_add(round)).await;
    }
}

#[tokio::test]
async fn a_size_limit_follows_the_holder_without_further_appends() {
    let world = World::new().await;
    let (stream, shard) = (world.stream(), world.stream().shards[0].id);
    world.add_reader(1, true);
    world.streams.prepare_holds().await.unwrap();
    let change = RetentionChange { retention_bytes: Some(10), backlog_secs: None };
    world.streams.alter("s", change, || Ok(())).await.unwrap();
    for _ in 0..4 {
        world.append(shard, 2).await;
    }
    let refusal =
        world.streams.trim_within(&stream, &[(shard, Lsn::MAX)], Some(Duration::ZERO), &|_| false).await;
    assert!(
        refusal.unwrap_err().to_string().contains("held by a query (8 unprocessed)"),
        "its name is hidden"
    );
    let mut checked = Default::default();
    for done in 0..4 {
        world.readers.0.lock()[0].1.insert(shard, (FIRST_LSN + done, 0));
        checked = world.streams.maintain(&checked).await;
        let holds = world.streams.holds(&stream).await.unwrap();
        assert_eq!(
            (world.first(shard), holds.held_bytes, holds.bytes_above_limit),
            (FIRST_LSN + done, 40 - 10 * done, 30 - 10 * done)
        );
    }
}

#[tokio::test]
async fn maintenance_prepares_the_hold_of_a_stored_reader_and_no_change_restores_the_expiry() {
    let world = World::new().await;
    let stream = world.stream();
    let (holder, other) = (world.add_reader(1, true), world.add_reader(2, false));
    world.append(stream.shards[0].id, 1).await;
    world.streams.count_removals().await;
    let at_risk =
        async || Vec::from_iter(world.streams.unread_expiries().await.into_iter().map(|(id, ..)| id));
    assert_eq!((at_risk().await, world.store_expires()), (vec![holder, other.clone()], true));
    world.streams.prepare_holds().await.unwrap();
    assert_eq!((at_risk().await, world.store_expires()), (vec![other], false));
    world.store.log().set_retention(&shard_ids(&stream), RETENTION_SECS, now_ms()).await.unwrap();
    assert!(!world.store_expires());
}
