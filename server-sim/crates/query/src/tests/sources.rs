//! Tests of queries with several sources: time order, busy operators and copies of views.

use super::*;
use crate::engine::{Query, RowError};
use hstream_store::{Lsn, ReadChunk};
use std::future::pending;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

const COPY: ShardId = 6;

/// The rows and the watermark of a step.
type SeenStep = (Vec<String>, u64);

/// Records each step. The second source leads.
#[derive(Clone)]
struct Ordered {
    max_rows: usize,
    steps: Arc<Mutex<Vec<SeenStep>>>,
}

impl Ordered {
    fn new(max_rows: usize) -> Ordered {
        Ordered { max_rows, steps: Arc::default() }
    }

    fn steps(&self) -> Vec<Vec<String>> {
        self.steps.lock().unwrap().iter().map(|(rows, _)| rows.clone()).collect()
    }
}

fn texts_of(rows: &[Rows<'_>]) -> Vec<String> {
    let payloads = rows.iter().flat_map(|rows| rows.records).map(|one| HStreamRecord::decode(one.clone()));
    payloads.map(|record| String::from_utf8(record.unwrap().payload.to_vec()).unwrap()).collect()
}

impl Operator for Ordered {
    fn restore(&mut self, _: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        Ok(false)
    }

    fn step(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        self.steps.lock().unwrap().push((texts_of(rows), watermark_ms));
        Ok(Step::default())
    }

    fn max_step_rows(&self) -> usize {
        self.max_rows
    }

    fn needs_time_order(&self) -> bool {
        true
    }

    fn leading_sources(&self) -> Vec<usize> {
        vec![1]
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

impl Harness {
    /// The parameters of a run in which each shard is a stream of its own.
    fn start_join(&self, number: u32, log: &Arc<dyn LogStore>) -> RunStart {
        let sources = SOURCES.into_iter().zip(0..).map(|(shard, index)| (shard, (FIRST_LSN, index)));
        RunStart { sources: sources.collect(), ..self.start(number, log) }
    }

    /// Advances the clock, and appends one row.
    async fn append_after(&self, delay_ms: u64, source: usize, row: &str) {
        self.clock.fetch_add(delay_ms, Ordering::Relaxed);
        self.log.append(SOURCES[source], batch_of(&[row.to_owned()])).await.unwrap();
    }

    async fn start_in_copy(&self, number: u32) -> RunStart {
        if self.log.tail(COPY).is_err() {
            self.log
                .create_shards(&[ShardSpec { shard: COPY, retention_secs: 0, replicas: 1 }])
                .await
                .unwrap();
        }
        RunStart { journal: COPY, ..self.start(number, &self.log) }
    }

    async fn view_state(&self, awaited: &[(ShardId, Lsn)], patience: Duration) -> ViewState {
        ViewState::load(self.log.clone(), JOURNAL, awaited, Instant::now() + patience).await.unwrap()
    }
}

#[tokio::test]
async fn a_backlog_is_merged_by_append_time_with_the_leading_source_first() {
    let mut random = StdRng::seed_from_u64(1);
    let harness = Harness::new(ProducerLimits::default()).await;
    let (mut expected, mut time) = (Vec::new(), 0);
    // Each shard needs several reads.
    for number in 0..900 {
        let (delay, source) = (random.random_range(0..2), random.random_range(0..2));
        time += delay;
        harness.append_after(delay, source, &format!("{time} {number}")).await;
        expected.push((time, source == 0, number));
    }
    expected.sort_unstable();
    let expected: Vec<String> = expected.iter().map(|(time, _, number)| format!("{time} {number}")).collect();
    for (number, max_rows) in [(1, 1), (2, 5), (3, usize::MAX)] {
        let (operator, start) = (Ordered::new(max_rows), harness.start_join(number, &harness.log));
        let mut query = TransientQuery::open(harness.log.clone(), start.sources, Box::new(operator.clone()))
            .unwrap()
            .until(async { SOURCES.to_vec() }.boxed());
        assert_eq!(query.next().await.map(drop), steps::DRAINED);
        let steps = operator.steps();
        assert_eq!(steps.concat(), expected, "{max_rows} rows per step");
        let time_of = |row: &String| row.split(' ').next().unwrap().to_owned();
        for pair in steps.windows(2) {
            let time = time_of(&pair[1][0]);
            let rows = expected.iter().filter(|row| time_of(row) == time).count();
            assert!(time_of(pair[0].last().unwrap()) != time || rows > max_rows, "{pair:?}");
        }
    }
}

#[tokio::test]
async fn a_shard_whose_next_batch_is_much_later_does_not_hold_back_the_watermark() {
    let harness = Harness::new(ProducerLimits::default()).await;
    for _ in 0..3 {
        harness.clock.fetch_add(1000, Ordering::Relaxed);
        harness.log.append(SOURCES[0], batch_of(&vec!["a".to_owned(); 64 << 10])).await.unwrap();
    }
    harness.append_after(1000, 1, "b").await;
    let operator = Ordered::new(usize::MAX);
    let ended = harness.drain(harness.start_join(1, &harness.log), Box::new(operator.clone())).await;
    assert_eq!(ended, steps::DRAINED);
    let watermarks: Vec<u64> = operator.steps.lock().unwrap().iter().map(|(_, time)| *time).collect();
    assert_eq!(watermarks[..3], [1_002_000, 1_003_000, 1_004_000]);
}

/// A log that shows the batches of the second source only after a catch-up, like a node whose tail lags.
#[derive(Debug)]
struct LaggingLog {
    log: Arc<dyn LogStore>,
    visible: AtomicU64,
}

impl Layer for LaggingLog {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        let mut chunk = self.log.read(shard, from, limits).await?;
        if shard == SOURCES[1] {
            chunk.batches.retain(|batch| batch.lsn <= self.visible.load(Ordering::Relaxed));
            chunk.next = chunk.batches.last().map_or(from, |last| last.lsn + 1);
        }
        Ok(chunk)
    }

    /// In this test, the only such calls are catch-ups.
    async fn call<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.visible.store(self.log.tail(SOURCES[1])?, Ordering::Relaxed);
        call.await
    }
}

#[tokio::test]
async fn a_row_follows_earlier_records_that_this_node_has_not_seen_yet() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let log: Arc<dyn LogStore> =
        Arc::new(Layered(LaggingLog { log: harness.log.clone(), visible: 0.into() }));
    let (operator, (_reads, mut reads)) = (Ordered::new(usize::MAX), mpsc::channel(1));
    let serving =
        serve(harness.start_join(1, &log), Box::new(operator.clone()), &mut reads, pending().boxed());
    let appending = async {
        let mut expected = Vec::new();
        for number in 0..20 {
            // In some rounds the second source stays idle, which must not delay the first.
            let rows = [(1, format!("view {number}")), (0, format!("row {number}"))];
            for (source, row) in rows.into_iter().skip(usize::from(number % 3 == 0)) {
                harness.append_after(number % 2 + source as u64, source, &row).await;
                expected.push(row);
            }
            let has_row = async || operator.steps().concat().contains(expected.last()?).then_some(());
            eventually("the row is processed", HANG_TIMEOUT, has_row).await;
            assert_eq!(operator.steps().concat(), expected);
        }
    };
    tokio::select! {
        () = appending => {}
        served = serving => panic!("{served:?}"),
    }
}

#[tokio::test]
async fn the_merge_reports_trimmed_records_and_continues_after_them() {
    let harness = Harness::new(ProducerLimits::default()).await;
    for (source, row) in [(0, "a"), (1, "b"), (0, "c"), (1, "d")] {
        harness.append_after(1, source, row).await;
    }
    harness.log.trim(SOURCES[1], FIRST_LSN).await.unwrap();
    let (operator, start) = (Ordered::new(usize::MAX), harness.start_join(1, &harness.log));
    let stats = start.figures.clone();
    assert_eq!(harness.drain(start, Box::new(operator.clone())).await, steps::DRAINED);
    assert_eq!(operator.steps().concat(), ["a", "c", "d"]);
    assert_eq!(stats.now().dropped["gone"].rows, 1);
}

/// Counts down from the number in each row, with one result per step. It fails after `steps_left` steps.
struct Countdown {
    left: u8,
    steps_left: u32,
}

impl Operator for Countdown {
    fn restore(&mut self, _: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.left = state[0];
        Ok(true)
    }

    fn step(&mut self, rows: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        let failed = SqlError { class: "Internal", at: None, text: "failed".into() };
        self.steps_left = self.steps_left.checked_sub(1).ok_or(failed)?;
        assert_eq!(rows.is_empty(), self.is_busy());
        self.left = texts_of(rows).first().map_or(self.left, |row| row.parse().unwrap()) - 1;
        let record = HStreamRecord { header: None, payload: self.left.to_string().into() };
        let results = vec![Output { key: String::new(), record: record.encode_to_vec().into() }];
        Ok(Step { results, changes: vec![("k".into(), Some(vec![self.left].into()))], ..Step::default() })
    }

    fn max_step_rows(&self) -> usize {
        1
    }

    fn is_busy(&self) -> bool {
        self.left > 0
    }

    fn select(&self, _: &Query) -> Result<Vec<Bytes>, SqlError> {
        Ok(vec![vec![self.left].into()])
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        if part == part_of(b"k") {
            each(b"k", &[self.left]);
        }
    }

    fn held_bytes(&self) -> usize {
        1
    }
}

#[tokio::test]
async fn a_busy_operator_gets_no_rows_and_continues_after_a_failure_in_any_step() {
    for steps_left in 0..7 {
        let harness = Harness::new(ProducerLimits::default()).await;
        harness.log.append(SOURCES[0], batch_of(&["3".into(), "4".into()])).await.unwrap();
        let start = harness.start(1, &harness.log);
        let (stats, sources) = (start.figures.clone(), start.sources.clone());
        let failed = harness.drain(start, Box::new(Countdown { left: 0, steps_left })).await;
        assert!(matches!(failed, Err(Failure::Engine(_))), "{failed:?}");
        assert_eq!(stats.now().positions[&SOURCES[0]], FIRST_LSN, "unfinished rows are lag");
        let operator = || Box::new(Countdown { left: 0, steps_left: 7 });
        assert_eq!(harness.drain(harness.start(2, &harness.log), operator()).await, steps::DRAINED);
        assert_eq!(harness.results().await, ["2", "1", "0", "3", "2", "1", "0"], "step {steps_left}");

        let mut transient = TransientQuery::open(harness.log.clone(), sources, operator()).unwrap();
        for _ in 0..7 {
            assert_eq!(transient.next().await.unwrap().len(), 1);
        }
    }
}

#[tokio::test]
async fn a_view_read_waits_until_the_operator_is_not_busy() {
    let harness = Harness::new(ProducerLimits::default()).await;
    harness.append_after(0, 0, "50").await;
    let ((reads, mut arriving), (answer, answered)) = (mpsc::channel(1), oneshot::channel());
    let select = Query { text: String::new(), sources: Vec::new(), is_grouped: false, is_view: false };
    reads.send(ViewRead { select, read: vec![(SOURCES[0], FIRST_LSN)], answer }).await.unwrap();
    let operator = Box::new(Countdown { left: 0, steps_left: 50 });
    tokio::select! {
        rows = answered => assert_eq!(rows.unwrap().unwrap(), [&[0][..]]),
        served = serve(harness.start(1, &harness.log), operator, &mut arriving, pending().boxed()) => panic!("{served:?}"),
    }
}

/// A copy of a view that numbers rows. Its keys have the prefix of generation 3 and slot 1.
#[derive(Default)]
struct CopiedView(Numbers);

impl CopiedView {
    fn key(key: &[u8]) -> Vec<u8> {
        [&state_prefix(3, 1), key].concat()
    }

    fn seed(view: ViewState) -> Seed {
        Seed {
            generation: 3,
            positions: view.positions().clone(),
            views: [(1, view)].into(),
            ..Seed::default()
        }
    }
}

impl Operator for CopiedView {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.0.restore(key.strip_prefix(&state_prefix(3, 1)).unwrap(), state)
    }

    fn step(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        let mut step = self.0.step(rows, watermark_ms)?;
        step.changes.iter_mut().for_each(|(key, _)| *key = CopiedView::key(key).into());
        Ok(step)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.0.part(part, &mut |key, state| each(&CopiedView::key(key), state));
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_running_view_continues_exactly_where_its_state_ends() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let view = RunStart { query: 78, results: Vec::new(), ..harness.start(1, &harness.log) };
    // The small steps leave positions within batches, and the view trims its journal all the time.
    let view = tokio::spawn(run(view, 2, pending().boxed()));
    let (mut seeds, mut rows) = (Vec::new(), Vec::new());
    for round in 0..40 {
        let batch: Vec<String> = ('a'..='z').map(|letter| format!("{letter}{round}")).collect();
        harness.log.append(SOURCES[0], batch_of(&batch)).await.unwrap();
        rows.extend(batch.iter().map(|row| format!("{row} {}", round + 1)));
        match ViewState::load(harness.log.clone(), JOURNAL, &[], Instant::now()).await {
            Err(Failure::Lost) => {}
            state => seeds.push(CopiedView::seed(state.unwrap())),
        }
    }
    let tail = harness.log.tail(SOURCES[0]).unwrap();
    let last = eventually("the journal is read", HANG_TIMEOUT, async || {
        ViewState::load(harness.log.clone(), JOURNAL, &[(SOURCES[0], tail)], Instant::now() + HANG_TIMEOUT)
            .await
            .ok()
    });
    assert_eq!(last.await.positions()[&SOURCES[0]], (tail + 1, 0));
    view.abort();
    let rest = |seed: &Seed| {
        let (batch, offset) = seed.positions.get(&SOURCES[0]).copied().unwrap_or((FIRST_LSN, 0));
        rows[(batch - FIRST_LSN) as usize * 26 + offset as usize..].to_vec()
    };
    let stored = seeds.swap_remove(seeds.len() / 2);
    let expected = rest(&stored);
    stored.write(harness.start_in_copy(1).await).await.unwrap();
    assert_eq!(
        harness.drain(harness.start_in_copy(2).await, Box::<CopiedView>::default()).await,
        steps::DRAINED
    );
    assert_eq!(harness.results().await, expected);
    for seed in seeds {
        let (expected, sources) = (rest(&seed), harness.start(1, &harness.log).sources);
        let query =
            TransientQuery::open_seeded(harness.log.clone(), sources, Box::<CopiedView>::default(), seed);
        let mut query = query.await.unwrap().until(async { SOURCES.to_vec() }.boxed());
        let mut found = Vec::new();
        while let Ok(results) = query.next().await {
            found.extend(results.into_iter().map(|one| HStreamRecord::decode(one.record).unwrap().payload));
        }
        assert_eq!(found, expected);
    }
}

#[tokio::test]
async fn a_copy_does_not_wait_beyond_its_deadline_for_a_view_that_has_stopped() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let state = harness.view_state(&[(SOURCES[0], FIRST_LSN)], Duration::from_millis(20)).await;
    assert!(state.positions().is_empty() && state.pages.is_empty());
}

/// Reports each row twice, an error in the first record of the shard, and an error without a record.
struct Failing;

impl Operator for Failing {
    fn restore(&mut self, key: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        panic!("the entry {key:?} belongs to an earlier statement")
    }

    fn step(&mut self, rows: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        let error = |reason, place| RowError { reason, place: Some(place), why: String::new() };
        let own = rows.iter().flat_map(|rows| [(rows.shard, rows.lsn, rows.first); 2]);
        let others = [error("earlier", (SOURCES[0], FIRST_LSN + 1, 0)), error("derived", (0, 0, 0))];
        Ok(Step { dropped: own.map(|place| error("own", place)).chain(others).collect(), ..Step::default() })
    }

    fn max_step_rows(&self) -> usize {
        1
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

#[tokio::test]
async fn a_new_generation_keeps_unsent_results_and_writes_no_dead_letter_twice() {
    let harness = Harness::new(ProducerLimits::default()).await;
    harness.log.append(SOURCES[0], batch_of(&["!1".into(), "a".into()])).await.unwrap();
    let mut run = Run::begin(harness.start(1, &harness.log), Box::new(Numbers::default())).await.unwrap();
    let limits = ReadLimits { max_batches: 1, max_bytes: 1 << 20 };
    let batch = harness.log.read(SOURCES[0], FIRST_LSN, limits).await.unwrap().batches.remove(0);
    run.step(vec![(SOURCES[0], batch)]).await.unwrap();
    assert!(harness.results().await.is_empty());

    let copy = harness.start_in_copy(3).await;
    let reported = copy_journal_without_state(harness.start(2, &harness.log), COPY).await.unwrap();
    assert_eq!(reported, [(SOURCES[0], (FIRST_LSN + 1, 0))].into());
    // A view needs the first batch again.
    Seed { positions: [(SOURCES[0], (FIRST_LSN, 0))].into(), reported, ..Seed::default() }
        .write(copy)
        .await
        .unwrap();
    harness.append_after(0, 0, "!2").await;
    harness.append_after(0, 0, "!3").await;
    let start = harness.start_in_copy(4).await;
    let stats = start.figures.clone();
    assert_eq!(harness.drain(start, Box::new(Failing)).await, steps::DRAINED);
    assert_eq!(harness.results().await, ["a 1"]);
    assert_eq!(harness.texts(DEAD_LETTERS).await, ["!1", "!2", "!3"]);
    let dropped = stats.now().dropped;
    assert_eq!((dropped["wrong"].rows, dropped["own"].rows, dropped["derived"].last), (1, 4, None));
}

#[tokio::test]
async fn inputs_take_turns_in_a_pool_that_is_smaller_than_a_batch() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let (mut random, mut expected) = (StdRng::seed_from_u64(1), Vec::new());
    // The rows need several fetches, and the second shard is idle at the end.
    for number in 0..40 {
        let source = if number < 30 { random.random_range(0..2) } else { 0 };
        harness.clock.fetch_add(1, Ordering::Relaxed);
        let batch = NewBatch { records: 20_000, ..batch_of(&["row".to_owned()]) };
        expected.push((SOURCES[source], harness.log.append(SOURCES[source], batch).await.unwrap().lsn));
    }
    let (pool, holders) = (hstream_records::MemoryPool::new(8), std::cell::Cell::new(0));
    let read = async |operator: &dyn Operator| {
        let sources = harness.start_join(1, &harness.log).sources;
        let (mut input, mut seen) = (crate::input::Input::new(harness.log.clone(), sources, 0), Vec::new());
        input.charge_to(&pool);
        let mut feed = input.feed(operator).unwrap();
        while seen.len() < expected.len() {
            input.ready(&mut feed).await.unwrap();
            input.fetch(&mut feed).await.unwrap();
            assert!(!input.lacks_memory() || feed.buffered_bytes() == 0);
            if input.has_batches() {
                assert_eq!(holders.replace(1), 0);
                tokio::task::yield_now().await;
                let slices = input.take(&Ordered::new(usize::MAX)).slices;
                seen.extend(slices.iter().map(|slice| (slice.fetched.shard, slice.fetched.batch.lsn)));
                holders.set(0);
            }
        }
        seen
    };
    let (join, plain) = (Ordered::new(usize::MAX), Numbers::default());
    let all = futures::future::join3(read(&join), read(&plain), read(&join));
    let (first, mut unordered, second) = tokio::time::timeout(HANG_TIMEOUT, all).await.unwrap();
    assert_eq!((&first, &second, pool.free()), (&expected, &expected, 8));
    unordered.sort_by_key(|(shard, _)| *shard);
    expected.sort_unstable();
    assert_eq!(unordered, expected);
}
