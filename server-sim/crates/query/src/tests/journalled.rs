//! Tests of the durable positions of a query, and of the order of its results across shards.

use super::*;
use crate::JournalPositions;
use crate::engine::Partitioner;
use crate::journal::Entry;
use crate::results::{Results, partitioned};
use tokio::time::Instant;

#[tokio::test]
async fn every_node_sees_the_positions_at_which_a_run_would_resume() {
    for seed in sample::every(4, 0..16) {
        let (harness, mut chance) =
            (Harness::new(ProducerLimits::default()).await, StdRng::seed_from_u64(seed));
        let (log, starts) = (&harness.log, Positions::from(SOURCES.map(|shard| (shard, (FIRST_LSN, 0)))));
        let mut follower = JournalPositions::new(JOURNAL, starts.clone());
        // Entries have several pieces.
        let start = RunStart { max_batch_bytes: 160, ..harness.start(1, log) };
        let stats = start.figures.clone();
        let mut run = Run::begin(start, steps::Limited::to(2)).await.unwrap();
        for round in 0..40 {
            let shard = SOURCES[usize::from(chance.random_bool(0.1))];
            // A row with a dash has no effect, so its position is journalled later.
            let row = format!("{}{round}", ["a", "-"][chance.random_range(0..2)]);
            let lsn = log.append(shard, batch_of(&vec![row; chance.random_range(1..6)])).await.unwrap().lsn;
            let chunk =
                log.read(shard, lsn, ReadLimits { max_batches: 1, max_bytes: 1 << 20 }).await.unwrap();
            run.step(chunk.batches.into_iter().map(|batch| (shard, batch)).collect()).await.unwrap();

            let mut expected = starts.clone();
            expected.extend(
                ViewState::load(log.clone(), JOURNAL, &[], Instant::now()).await.unwrap().positions(),
            );
            assert_eq!(stats.journalled(JOURNAL).as_ref(), Some(&expected), "seed {seed}");
            let mut newcomer = JournalPositions::new(JOURNAL, starts.clone());
            let reader = if chance.random() { &mut follower } else { &mut newcomer };
            reader.refresh(log).await.unwrap();
            assert_eq!(reader.known(), &expected, "seed {seed}, round {round}");
        }
    }
}

/// Notes the time and the size of each append.
#[derive(Debug)]
struct TimedLog(Arc<dyn LogStore>, Arc<Mutex<BTreeMap<Instant, u32>>>);

impl Layer for TimedLog {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.0
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        *self.1.lock().unwrap().entry(Instant::now()).or_default() += batch.records;
        self.0.append(shard, batch).await
    }
}

#[tokio::test]
async fn a_replayed_barrier_is_stored_between_the_results_of_all_shards() {
    let (harness, times) = (Harness::new(ProducerLimits::default()).await, Arc::default());
    let log: Arc<dyn LogStore> = Arc::new(Layered(TimedLog(harness.log.clone(), Arc::clone(&times))));
    let shards = vec![(u128::MAX / 2, RESULTS), (u128::MAX, DEAD_LETTERS)];
    let writer =
        || Results::new(log.clone(), 77, (shards.clone(), Vec::new()), 1 << 20, QueryStats::default());
    let outputs = (0..51).map(|key| Output { key: key.to_string(), record: Bytes::new() }).collect();
    let (mut crashed, mut next) = (writer(), writer());
    let partitioner: Partitioner = Arc::new(|_| vec![20]);
    let parts = partitioned(outputs, &partitioner).into_iter();
    let results = parts.flat_map(|(kind, outputs)| crashed.prepare(kind, outputs).0).collect();
    next.replay(FIRST_LSN, Entry { results, ..Entry::default() });
    assert!(next.send().await.unwrap().is_empty());

    let appends = Vec::from_iter(times.lock().unwrap().clone());
    let [first, before, barrier, after, last] = appends[..] else { panic!("{appends:?}") };
    assert_eq!([first.1 + before.1, barrier.1, after.1 + last.1], [20, 1, 30]);
    assert!((barrier.0 - before.0).min(after.0 - barrier.0) > Duration::from_millis(1));
}
