//! Tests that a query writes each result exactly once under crashes, fencing and store faults.

mod bank;
mod captured;
mod counter_table;
mod followers;
mod handover;
mod journalled;
mod large_parts;
mod shrinking;
mod sources;
mod steps;
mod tables;

use super::*;
use crate::engine::{Operator, Output, Rows, SqlError, Step};
use crate::journal::Journal;
use crate::test_engine::{Numbers, check};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hstream_records::decoder::Unpacked;
use hstream_records::encoder::{Batch, Header, NewRecord};
use hstream_store::disk::{Disk, FaultDisk};
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::producer_table::ProducerLimits;
use hstream_store::{
    Appended, FIRST_LSN, Layer, Layered, LogStore, NewBatch, ProducerStamp, ReadLimits, Result, ShardId,
    ShardSpec, StoreError,
};
use hstream_testkit::{HANG_TIMEOUT, eventually, sample};
use hstreamdb_proto::api::HStreamRecord;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;

const SOURCES: [ShardId; 2] = [1, 2];
const JOURNAL: ShardId = 3;
const RESULTS: ShardId = 4;
const DEAD_LETTERS: ShardId = 5;

fn batch_of(texts: &[String]) -> NewBatch {
    let (header, mut batch) = (Header::new(), Batch::default());
    for text in texts {
        let attributes = [("", None); 2];
        batch.push(&NewRecord { header: &header, attributes, key: "", payload: text.as_bytes() });
    }
    batch.finish()
}

/// A log whose calls are delayed, fail without effect, or succeed and lose the response.
#[derive(Debug)]
struct FaultyLog {
    log: Arc<dyn LogStore>,
    chance: Mutex<StdRng>,
    /// One in this many appends fails. 0 disables failures.
    fails: u32,
}

impl Layer for FaultyLog {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        let (pause, fate) = {
            let mut chance = self.chance.lock().unwrap();
            let fate = if self.fails == 0 { 2 } else { chance.random_range(0..2 * self.fails) };
            (Duration::from_micros(chance.random_range(0..300)), fate)
        };
        tokio::time::sleep(pause).await;
        match fate {
            0 => Err(StoreError::Unreachable("asked in vain".into())),
            1 => {
                self.log.append(shard, batch).await?;
                Err(StoreError::Unreachable("the answer is lost".into()))
            }
            _ => self.log.append(shard, batch).await,
        }
    }
}

struct Harness {
    _store: EmbeddedStore,
    log: Arc<dyn LogStore>,
    clock: Arc<AtomicU64>,
}

impl Harness {
    async fn new(producers: ProducerLimits) -> Harness {
        let disk = Arc::new(FaultDisk::new()) as Arc<dyn Disk>;
        let clock = Arc::new(AtomicU64::new(1_000_000));
        let now = clock.clone();
        let options = EmbeddedOptions {
            reserve_bytes: 0,
            producers,
            clock: Arc::new(move || now.load(Ordering::Relaxed)),
            ..EmbeddedOptions::default()
        };
        let store = EmbeddedStore::open(disk, options).await.unwrap();
        let shards = [1, 2, 3, 4, 5].map(|shard| ShardSpec { shard, retention_secs: 0, replicas: 1 });
        store.log().create_shards(&shards).await.unwrap();
        Harness { log: store.log(), _store: store, clock }
    }

    fn start(&self, number: u32, log: &Arc<dyn LogStore>) -> RunStart {
        RunStart {
            log: log.clone(),
            query: 77,
            number,
            journal: JOURNAL,
            sources: SOURCES.iter().map(|shard| (*shard, (FIRST_LSN, 0))).collect(),
            results: vec![(u128::MAX, RESULTS)],
            dead_letters: Some(DeadLetters { query: "q".into(), shards: vec![(u128::MAX, DEAD_LETTERS)] }),
            max_batch_bytes: 1 << 20,
            figures: QueryStats::default(),
            standstill: QuiesceGate::default(),
        }
    }

    /// Advances time and appends from other producers until the store has evicted the query's producer state.
    async fn forget(&self, chance: &mut StdRng) {
        self.clock.fetch_add(50_000, Ordering::Relaxed);
        for _ in 0..4 {
            let stamp = ProducerStamp { id: chance.random_range(1000..u128::MAX), epoch: 1, sequence: 0 };
            let noise = NewBatch { producer: Some(stamp), ..batch_of(&["noise".into()]) };
            self.log.append(RESULTS, noise).await.unwrap();
            self.clock.fetch_add(50_000, Ordering::Relaxed);
        }
    }

    /// Waits until there are as many results as rows.
    async fn all(&self, rows: &[String]) {
        let are_there = async || (self.results().await.len() >= rows.len()).then_some(());
        eventually("all results are there", HANG_TIMEOUT, are_there).await;
    }

    /// The records of the result stream, excluding those of other producers.
    async fn results(&self) -> Vec<String> {
        self.texts(RESULTS).await
    }

    async fn texts(&self, shard: ShardId) -> Vec<String> {
        let (mut next, mut texts) = (FIRST_LSN, Vec::new());
        loop {
            let limits = ReadLimits { max_batches: 1000, max_bytes: 1 << 20 };
            let chunk = self.log.read(shard, next, limits).await.unwrap();
            if chunk.next == next {
                return texts;
            }
            next = chunk.next;
            for batch in chunk.batches {
                for record in Unpacked::open(&batch).unwrap().records() {
                    let text = HStreamRecord::decode(record.clone()).unwrap().payload;
                    texts.push(String::from_utf8(text.to_vec()).unwrap());
                }
            }
            texts.retain(|text| text != "noise");
        }
    }
}

async fn run(start: RunStart, max_rows: usize, stop: BoxFuture<'static, ()>) -> Result<(), Failure> {
    let (_asks, mut asked) = tokio::sync::mpsc::channel(1);
    serve(start, steps::Limited::to(max_rows), &mut asked, stop).await
}

/// Runs one round, and returns whether the journal was trimmed.
async fn play(seed: u64) -> bool {
    let mut chance = StdRng::seed_from_u64(seed);
    // In some rounds the store evicts the query's producer state while the query is idle or stopped.
    let forgets = chance.random_bool(0.4);
    let forgotten = if forgets { chance.random_range(0..3) } else { 1000 };
    let harness = Harness::new(ProducerLimits { producers: 2, forgotten, retention_ms: 40_000 }).await;
    let (mut rows, mut wrong, mut runs) = (Vec::new(), Vec::new(), Vec::<JoinHandle<_>>::new());
    let fails = [0, 3, 20][chance.random_range(0..3)];
    for number in 1..=chance.random_range(2..8_u32) {
        let unsteady = FaultyLog {
            log: harness.log.clone(),
            chance: Mutex::new(StdRng::seed_from_u64(chance.random())),
            fails,
        };
        let log: Arc<dyn LogStore> = Arc::new(Layered(unsteady));
        let (start, stop) = (harness.start(number, &log), std::future::pending().boxed());
        // Small steps split the batches.
        let max_rows = [1, 2, usize::MAX][chance.random_range(0..3)];
        runs.push(tokio::spawn(run(start, max_rows, stop)));
        for _ in 0..chance.random_range(0..12) {
            let texts: Vec<String> = (0..chance.random_range(1..8))
                .map(|_| {
                    format!(
                        "{}{}",
                        ["a", "b", "c", "-", "!"][chance.random_range(0..5)],
                        rows.len() + chance.random_range(0..1000) * 1000
                    )
                })
                .collect();
            harness.log.append(SOURCES[chance.random_range(0..2)], batch_of(&texts)).await.unwrap();
            let (failing, taken): (Vec<_>, Vec<_>) = texts
                .into_iter()
                .filter(|text| !text.starts_with('-'))
                .partition(|text| text.starts_with('!'));
            rows.extend(taken);
            wrong.extend(failing);
            tokio::time::sleep(Duration::from_micros(chance.random_range(0..800))).await;
        }
        // Kill the run, or leave it as a zombie that is unaware of the takeover.
        let is_killed = chance.random_bool(0.6);
        if is_killed || forgets {
            if !is_killed {
                harness.all(&rows).await;
            }
            let run = runs.pop().unwrap();
            run.abort();
            let _ = run.await;
        }
        if forgets && chance.random_bool(0.7) {
            harness.forget(&mut chance).await;
        }
    }
    let start = harness.start(100, &harness.log);
    let stats = start.figures.clone();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let stopped = stopped.map(|_| ()).boxed();
    let last = tokio::spawn(run(start, usize::MAX, stopped));
    eventually("all results are there", HANG_TIMEOUT, async || {
        let have_come = harness.results().await.len() >= rows.len()
            && harness.texts(DEAD_LETTERS).await.len() >= wrong.len();
        have_come.then_some(())
    })
    .await;
    // Zombie runs either end with `Failure::Lost` or are still waiting.
    stop.send(()).unwrap();
    assert_eq!(last.await.unwrap(), Ok(()), "seed {seed}");
    for run in runs {
        let ended = tokio::time::timeout(Duration::from_millis(50), run).await;
        assert!(ended.is_err() || ended.unwrap().unwrap() == Err(Failure::Lost), "seed {seed}");
    }
    check(&harness.results().await, &rows, &format!("seed {seed}"));
    assert_eq!(stats.now().written, rows.len() as u64, "seed {seed}");
    let mut dead_letters = harness.texts(DEAD_LETTERS).await;
    dead_letters.sort_unstable();
    wrong.sort_unstable();
    assert_eq!(dead_letters, wrong, "seed {seed}");
    harness.log.trim_point(JOURNAL).unwrap() > FIRST_LSN
}

#[tokio::test]
async fn results_are_written_even_if_later_rows_produce_none() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let mut run = Run::begin(harness.start(1, &harness.log), Box::new(Numbers::default())).await.unwrap();
    for text in ["a", "-"] {
        let lsn = harness.log.append(SOURCES[0], batch_of(&[text.into()])).await.unwrap().lsn;
        let limits = ReadLimits { max_batches: 1, max_bytes: 1 << 20 };
        let read = harness.log.read(SOURCES[0], lsn, limits).await.unwrap().batches;
        run.step(read.into_iter().map(|batch| (SOURCES[0], batch)).collect()).await.unwrap();
    }
    assert_eq!(harness.results().await, ["a 1"]);
}

/// Closes one window per step, like an operator with too many windows for a single step.
struct Windows(u32);

impl Operator for Windows {
    fn restore(&mut self, _: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        Ok(false)
    }

    fn step(&mut self, _: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        self.0 -= 1;
        let record = HStreamRecord { header: None, payload: self.0.to_string().into() };
        let results = vec![Output { key: String::new(), record: record.encode_to_vec().into() }];
        Ok(Step { results, ..Step::default() })
    }

    fn due_ms(&self) -> Option<u64> {
        (self.0 > 0).then_some(1)
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

#[tokio::test]
async fn windows_close_over_several_steps_without_further_rows() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let (_asks, mut asked) = tokio::sync::mpsc::channel(1);
    let stop = std::future::pending().boxed();
    let serving = serve(harness.start(1, &harness.log), Box::new(Windows(5)), &mut asked, stop);
    let ended = eventually("all windows have ended", HANG_TIMEOUT, async || {
        let results = harness.results().await;
        (results.len() >= 5).then_some(results)
    });
    tokio::select! {
        ended = ended => assert_eq!(ended, ["4", "3", "2", "1", "0"]),
        served = serving => panic!("{served:?}"),
    }
}

/// Changes a tenth of its states in each step. Like groups, the states take far more space in memory than in the
/// journal.
#[derive(Clone, Default)]
struct Groups {
    states: Arc<Mutex<BTreeMap<u32, Part>>>,
    steps: u32,
}

type Part = BTreeMap<Vec<u8>, Vec<u8>>;

impl Groups {
    const COUNT: u32 = 2000;
}

impl Operator for Groups {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.states.lock().unwrap().entry(part_of(key)).or_default().insert(key.to_vec(), state.to_vec());
        Ok(true)
    }

    fn step(&mut self, _: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        self.steps += 1;
        let (mut step, state) = (Step::default(), self.steps.to_be_bytes());
        for key in (self.steps % 10..Groups::COUNT).step_by(10).map(u32::to_be_bytes) {
            self.restore(&key, &state)?;
            step.changes.push((Bytes::copy_from_slice(&key), Some(Bytes::copy_from_slice(&state))));
        }
        Ok(step)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let states = self.states.lock().unwrap();
        states.get(&part).into_iter().flatten().for_each(|(key, state)| each(key, state));
    }

    fn held_bytes(&self) -> usize {
        1 << 30
    }
}

#[tokio::test]
async fn journal_replay_is_bounded_by_the_state_size() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let (before, after) = (Groups::default(), Groups::default());
    let mut run = Run::begin(harness.start(1, &harness.log), Box::new(before.clone())).await.unwrap();
    let checked = Vec::from_iter(sample::every(13, 0..200));
    for step in 0..200 {
        run.step(Vec::new()).await.unwrap();
        if !checked.contains(&step) {
            continue;
        }
        let mut journal = Journal::new(harness.log.clone(), JOURNAL, 77, 1, 1 << 20, QueryStats::default());
        let mut changes = 0;
        let count = |_, entry: journal::Entry| changes += entry.changes.len();
        let tail = harness.log.tail(JOURNAL).unwrap();
        recovery::recover(&mut journal, tail, Box::new(Groups::default()), count).await.unwrap();
        assert!(changes < 5 * Groups::COUNT as usize, "{changes} changes after step {step}");
    }
    Run::begin(harness.start(2, &harness.log), Box::new(after.clone())).await.unwrap();
    assert_eq!(after.states.lock().unwrap().values().flatten().count(), Groups::COUNT as usize);
    assert_eq!(*after.states.lock().unwrap(), *before.states.lock().unwrap());
}

#[tokio::test]
async fn quiesced_query_writes_nothing_and_resumes_afterwards() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let quiesce = QuiesceGate::default();
    let (_asks, mut asked) = tokio::sync::mpsc::channel(1);
    let start = RunStart { standstill: quiesce.clone(), ..harness.start(1, &harness.log) };
    let serving = serve(start, Box::new(Numbers::default()), &mut asked, std::future::pending().boxed());
    let watched = async {
        let append = |row: &str| harness.log.append(SOURCES[0], batch_of(&[row.to_owned()]));
        let results = async |count: usize| {
            let are_there = async || Some(harness.results().await).filter(|results| results.len() >= count);
            eventually("the results are there", HANG_TIMEOUT, are_there).await
        };
        append("a1").await.unwrap();
        results(1).await;
        let still = quiesce.begin(HANG_TIMEOUT).await;
        let tails = || [JOURNAL, RESULTS].map(|shard| harness.log.tail(shard).unwrap());
        let before = tails();
        append("a2").await.unwrap();
        // Much longer than a step takes.
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(tails(), before);
        drop(still);
        assert_eq!(results(2).await, ["a1 1", "a2 2"]);
    };
    tokio::select! {
        () = watched => {}
        served = serving => panic!("{served:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_are_written_exactly_once_despite_failed_runs() {
    let (rounds, mut trimmed) = (sample::some_or_all(15, 500), 0);
    for seed in (sample::seed()..).take(rounds) {
        trimmed += u32::from(play(seed).await);
    }
    assert!(trimmed > 0, "no journal was trimmed in {rounds} rounds");
    println!("{trimmed} of {rounds} journals were trimmed");
}
