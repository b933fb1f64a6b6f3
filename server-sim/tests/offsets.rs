//! Tests which batches each offset selects, against a reference model over all batches.

use bytes::Bytes;
use hstream_server::error::Class;
use hstream_server::limits::Budget;
use hstream_server::reader::{Offset, ReadPlan, ShardRange, run};
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_server::store::{Lsn, NewBatch, ShardId, ShardSpec};
use hstreamdb_proto::api::{BatchedRecord, RecordId};
use proptest::prelude::*;
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

const SHARD: ShardId = 7;

/// An offset, with batches numbered from the first one.
#[derive(Debug, Clone, Copy)]
enum Position {
    Earliest,
    Latest,
    Batch(u8),
    Time(u64),
}

fn position() -> impl Strategy<Value = Position> {
    prop_oneof![
        Just(Position::Earliest),
        Just(Position::Latest),
        (0u8..12).prop_map(Position::Batch),
        (0u64..40).prop_map(Position::Time),
    ]
}

/// Batches as (LSN, append time). The first `trimmed` batches have been trimmed.
struct Model {
    batches: Vec<(Lsn, u64)>,
    trimmed: usize,
}

impl Model {
    fn readable(&self) -> &[(Lsn, u64)] {
        &self.batches[self.trimmed..]
    }

    fn offset(&self, position: Position) -> Offset {
        match position {
            Position::Earliest => Offset::Earliest,
            Position::Latest => Offset::Latest,
            Position::Time(ms) => Offset::Time(ms),
            Position::Batch(at) => {
                let first = self.batches.first().map_or(1, |(lsn, _)| *lsn);
                Offset::Record(RecordId { shard_id: SHARD, batch_id: first + u64::from(at), batch_index: 3 })
            }
        }
    }

    fn batch_id(&self, position: Position) -> Lsn {
        match self.offset(position) {
            Offset::Record(id) => id.batch_id,
            _ => unreachable!("only asked for records"),
        }
    }

    /// Returns whether a start and an end select a batch. Does not check whether the two conflict.
    fn selects(&self, from: Option<Position>, until: Option<Position>, (lsn, time): (Lsn, u64)) -> bool {
        let after_start = match from {
            None | Some(Position::Earliest) => true,
            Some(Position::Latest) => false,
            Some(position @ Position::Batch(_)) => lsn >= self.batch_id(position),
            Some(Position::Time(ms)) => time >= ms,
        };
        let before_end = match until {
            None | Some(Position::Latest) => true,
            // This is the lowest possible LSN, which precedes all stored batches.
            Some(Position::Earliest) => false,
            Some(position @ Position::Batch(_)) => lsn <= self.batch_id(position),
            Some(Position::Time(ms)) => time <= ms,
        };
        after_start && before_end
    }
}

/// The LSNs a read delivers, or `None` if the two offsets conflict.
async fn read(
    store: &EmbeddedStore,
    model: &Model,
    from: Option<Position>,
    until: Position,
) -> Option<Vec<Lsn>> {
    let log = store.log();
    let (from, until) = (from.map(|position| model.offset(position)), model.offset(until));
    let range = match ShardRange::resolve(&*log, SHARD, from, Some(until)).await {
        Ok(range) => range,
        Err(error) => {
            assert_eq!(error.class(), Some(Class::ConflictShardReaderOffset), "{error}");
            return None;
        }
    };
    let plan = ReadPlan { shards: vec![(SHARD, range)], max_batches: 0, tell_gaps: false };
    let (sender, mut receiver) = mpsc::channel(1);
    let memory = Budget::new(64 << 20, Duration::from_secs(60));
    tokio::spawn(run(log, plan, memory, std::future::pending(), sender, |received| received));
    let mut lsns = Vec::new();
    loop {
        let message = receiver.recv().await.expect("a read says how it ends").expect("a read without errors");
        let Some((received, _)) = message else { return Some(lsns) };
        lsns.extend(received.iter().map(|received| received.record_ids[0].batch_id));
    }
}

/// Three batches share one millisecond. The read starts at the second and ends at that time.
#[tokio::test]
async fn read_until_a_time_can_start_at_any_batch_of_that_millisecond() {
    let options = EmbeddedOptions { clock: Arc::new(|| 7), ..EmbeddedOptions::default() };
    let store = EmbeddedStore::open(Arc::new(FaultDisk::new()), options).await.unwrap();
    let spec = ShardSpec { shard: SHARD, retention_secs: 0, replicas: 1 };
    store.log().create_shards(&[spec]).await.unwrap();
    let mut model = Model { batches: Vec::new(), trimmed: 0 };
    for _ in 0..3 {
        let appended = store.log().append(SHARD, batch()).await.unwrap();
        model.batches.push((appended.lsn, appended.time_ms));
    }
    let lsns: Vec<Lsn> = model.batches.iter().map(|(lsn, _)| *lsn).collect();
    for lsn in &lsns {
        let from = Offset::Record(RecordId { shard_id: SHARD, batch_id: *lsn, batch_index: 0 });
        let range =
            ShardRange::resolve(&*store.log(), SHARD, Some(from), Some(Offset::Time(7))).await.unwrap();
        assert_eq!(range, ShardRange { start: *lsn, end: Some(lsns[2]) });
    }
    store.close().await;
}

fn batch() -> NewBatch {
    let record = BatchedRecord { batch_size: 1, payload: Bytes::from_static(b"x"), ..Default::default() };
    NewBatch { bytes: record.encode_to_vec().into(), records: 1, producer: None }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..hstream_testkit::sample::seeded() })]

    #[test]
    fn read_returns_exactly_the_batches_that_its_offsets_select(
        // Time between consecutive batches. Equal timestamps are common.
        steps in proptest::collection::vec(0u64..5, 0..10),
        trim in 0usize..10,
        offsets in proptest::collection::vec((proptest::option::of(position()), position()), 12),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let clock = Arc::new(AtomicU64::new(1));
            let reported = clock.clone();
            let options = EmbeddedOptions {
                clock: Arc::new(move || reported.load(Ordering::SeqCst)),
                ..EmbeddedOptions::default()
            };
            let store = EmbeddedStore::open(Arc::new(FaultDisk::new()), options).await.unwrap();
            let spec = ShardSpec { shard: SHARD, retention_secs: 0, replicas: 1 };
            store.log().create_shards(&[spec]).await.unwrap();
            let mut model = Model { batches: Vec::new(), trimmed: 0 };
            for step in steps {
                clock.fetch_add(step, Ordering::SeqCst);
                let appended = store.log().append(SHARD, batch()).await.unwrap();
                model.batches.push((appended.lsn, appended.time_ms));
            }
            model.trimmed = trim.min(model.batches.len());
            if let Some(last) = model.trimmed.checked_sub(1) {
                store.log().trim(SHARD, model.batches[last].0).await.unwrap();
            }
            let tail = model.batches.last().map_or(0, |(lsn, _)| *lsn);
            for (from, until) in offsets {
                // A read that ends at a future batch would wait for it.
                if matches!(until, Position::Batch(_)) && tail > 0 && model.batch_id(until) > tail {
                    continue;
                }
                let expected: Vec<Lsn> = model
                    .readable()
                    .iter()
                    .filter(|batch| model.selects(from, Some(until), **batch))
                    .map(|(lsn, _)| *lsn)
                    .collect();
                match read(&store, &model, from, until).await {
                    Some(lsns) => assert_eq!(lsns, expected, "{from:?} {until:?}"),
                    // A conflict is allowed only if the range selects no batches.
                    None => assert!(expected.is_empty(), "{from:?} {until:?}: {expected:?}"),
                }
            }
            store.close().await;
        });
    }
}
