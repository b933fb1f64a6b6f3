//! Tests of how a run divides its input into steps, and of how it ends.

use super::*;
use crate::engine::{Context, Dialect, Query, ShardProgress};
use crate::state_table::KeyKind;
use std::future::pending;
use tokio::sync::{mpsc, oneshot};

/// The number of rows of one step, and the shards as the operator saw them.
type Seen = (usize, Vec<ShardProgress>);

/// Numbers rows in steps of a limited size, and records each step.
#[derive(Default)]
pub(super) struct Limited {
    numbers: Numbers,
    max_rows: usize,
    shards: Vec<ShardProgress>,
    steps: Arc<Mutex<Vec<Seen>>>,
    /// The operator fails at the step with this index.
    fails_at: Option<usize>,
    /// The operator is finished after this many steps.
    finishes_after: Option<usize>,
}

impl Limited {
    pub(super) fn to(max_rows: usize) -> Box<Limited> {
        Box::new(Limited { max_rows, ..Limited::default() })
    }
}

impl Operator for Limited {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.numbers.restore(key, state)
    }

    fn step(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        let count = rows.iter().map(|rows| rows.records.len()).sum();
        assert!(count <= self.max_rows && !self.shards.is_empty());
        let mut steps = self.steps.lock().unwrap();
        if self.fails_at == Some(steps.len()) {
            return Err(SqlError { class: "Internal", at: None, text: "failed".into() });
        }
        steps.push((count, std::mem::take(&mut self.shards)));
        self.numbers.step(rows, watermark_ms)
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        self.shards = shards.to_vec();
    }

    fn max_step_rows(&self) -> usize {
        self.max_rows
    }

    fn is_finished(&self) -> bool {
        self.finishes_after == Some(self.steps.lock().unwrap().len())
    }

    fn select(&self, select: &Query) -> Result<Vec<Bytes>, SqlError> {
        self.numbers.select(select)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.numbers.part(part, each);
    }

    fn held_bytes(&self) -> usize {
        self.numbers.held_bytes()
    }
}

impl Harness {
    /// Appends one batch of rows that start with `letter`.
    async fn append(&self, shard: ShardId, letter: &str, count: usize) -> Vec<String> {
        let rows: Vec<String> = (0..count).map(|number| format!("{letter}{number}")).collect();
        self.log.append(shard, batch_of(&rows)).await.unwrap();
        rows
    }

    /// Runs a query as if its sources had been deleted, so that it ends after their last record.
    pub(super) async fn drain(&self, start: RunStart, operator: Box<dyn Operator>) -> Result<(), Failure> {
        let (_reads, mut reads) = mpsc::channel(1);
        serve_snapshots(start, operator, &mut reads, pending().boxed(), async { SOURCES.to_vec() }.boxed())
            .await
    }

    /// Whether the journal has producer state that release 0.6 Views cannot decode.
    async fn stops_the_first_release(&self) -> bool {
        let (mut journal, tail) =
            (Journal::read_only(self.log.clone(), JOURNAL), self.log.tail(JOURNAL).unwrap());
        let table = recovery::recover(&mut journal, tail, Limited::to(1), |_, _| ()).await.unwrap().table;
        let mut results =
            results::Results::new(self.log.clone(), 77, Default::default(), 0, Default::default());
        let is_refused = results.restore(table.about(KeyKind::Results)).is_err();
        assert_eq!(is_refused, table.about(KeyKind::Offset).next().is_some());
        is_refused
    }

    fn transient(&self, operator: Box<dyn Operator>) -> TransientQuery {
        TransientQuery::open(self.log.clone(), self.start(1, &self.log).sources, operator).unwrap()
    }
}

pub(super) const DRAINED: Result<(), Failure> = Err(Failure::NoSource(SOURCES[0]));

#[tokio::test]
async fn a_run_continues_in_the_middle_of_a_batch_where_the_first_release_would_count_twice() {
    for fails_at in 0..10 {
        let harness = Harness::new(ProducerLimits::default()).await;
        let rows = harness.append(SOURCES[0], "a", 30).await;
        let failing = Box::new(Limited { fails_at: Some(fails_at), ..*Limited::to(3) });
        let failed = harness.drain(harness.start(1, &harness.log), failing).await;
        assert!(matches!(failed, Err(Failure::Engine(_))), "{failed:?}");
        // The first two steps share an entry, so a failure in the second leaves no position within the batch.
        assert_eq!(harness.stops_the_first_release().await, fails_at >= 2, "step {fails_at}");

        let start = harness.start(2, &harness.log);
        let stats = start.figures.clone();
        assert_eq!(harness.drain(start, Limited::to(4)).await, DRAINED);
        check(&harness.results().await, &rows, &format!("step {fails_at}"));
        assert_eq!((stats.now().read, stats.now().written), (30, 30));
        assert!(!harness.stops_the_first_release().await);
    }
}

#[tokio::test]
async fn shards_with_a_backlog_are_read_alternately_and_are_not_idle() {
    let harness = Harness::new(ProducerLimits::default()).await;
    for _ in 0..300 {
        harness.append(SOURCES[0], "a", 1).await;
    }
    harness.append(SOURCES[1], "b", 10).await;
    let operator = Limited::to(128);
    let steps = operator.steps.clone();
    assert_eq!(harness.drain(harness.start(1, &harness.log), operator).await, DRAINED);
    let backlogs = |(rows, shards): &Seen| (*rows, shards[0].has_backlog, shards[1].has_backlog);
    let steps: Vec<_> = steps.lock().unwrap().iter().map(backlogs).collect();
    assert_eq!(steps, [(128, true, true), (128, true, true), (54, false, false)]);
    assert_eq!(harness.results().await[256], "b0 1");
}

#[tokio::test]
async fn a_finished_query_writes_its_results_and_ends() {
    let harness = Harness::new(ProducerLimits::default()).await;
    harness.append(SOURCES[0], "a", 9).await;
    let limited = || Box::new(Limited { finishes_after: Some(2), ..*Limited::to(2) });
    let start = harness.start(1, &harness.log);
    let stats = start.figures.clone();
    assert_eq!(harness.drain(start, limited()).await, Ok(()));
    assert!(stats.is_finished());
    assert_eq!(harness.results().await, ["a0 1", "a1 2", "a2 3", "a3 4"]);

    let mut transient = harness.transient(limited());
    for expected in [2, 2, 0, 0] {
        assert_eq!(transient.next().await.unwrap().len(), expected);
    }
    assert!(transient.is_finished());
}

#[tokio::test]
async fn a_transient_query_counts_dropped_rows_and_fails_after_the_rest_of_a_deleted_source() {
    let harness = Harness::new(ProducerLimits::default()).await;
    harness.append(SOURCES[0], "!", 2).await;
    harness.append(SOURCES[0], "a", 5).await;
    let mut transient = harness.transient(Limited::to(3)).until(async { SOURCES.to_vec() }.boxed());
    assert_eq!((transient.next().await.unwrap().len(), transient.next().await.unwrap().len()), (3, 2));
    assert_eq!(transient.next().await.map(drop), DRAINED);
    let status = transient.stats().now();
    assert_eq!((status.read, status.written, status.dropped["wrong"].rows), (7, 5, 2));
}

#[tokio::test]
async fn a_run_that_fails_at_the_same_row_is_never_healthy() {
    let harness = Harness::new(ProducerLimits::default()).await;
    harness.append(SOURCES[0], "a", 1).await;
    let stats = QueryStats::default();
    for (number, fails_at) in [(1, Some(0)), (2, Some(0)), (3, None)] {
        let (health, start) = (stats.health(), harness.start(number, &harness.log));
        let operator = Box::new(Limited { fails_at, ..*Limited::to(1) });
        harness.drain(RunStart { figures: stats.clone(), ..start }, operator).await.unwrap_err();
        assert_eq!(health.has_changed().unwrap(), fails_at.is_none());
    }
}

fn any_select() -> (Query, Context) {
    let select = Query { text: String::new(), sources: Vec::new(), is_grouped: false, is_view: false };
    (select, Context::new(Dialect::FIRST))
}

#[tokio::test]
async fn a_snapshot_that_is_not_read_does_not_delay_the_query() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let (reads, mut arriving) = mpsc::channel(1);
    let start = harness.start(1, &harness.log);
    let serving = serve_snapshots(start, Limited::to(9), &mut arriving, pending().boxed(), pending().boxed());
    let reading = async {
        let mut rows = harness.append(SOURCES[0], "a", 2).await;
        let ((answer, answered), (select, context)) = (oneshot::channel(), any_select());
        let read = vec![(SOURCES[0], FIRST_LSN)];
        reads.send(SnapshotRead { select, context, max_bytes: 1000, read, answer }).await.unwrap();
        let mut snapshot = answered.await.unwrap().unwrap();
        rows.extend(harness.append(SOURCES[0], "b", 2).await);
        harness.all(&rows).await;
        assert_eq!((snapshot.next_page(1000).len(), snapshot.columns()), (1, &["a".to_owned()][..]));
    };
    tokio::select! {
        () = reading => {}
        served = serving => panic!("{served:?}"),
    }
}

#[tokio::test]
async fn a_copied_journal_has_the_state_and_fences_the_run_that_wrote_it() {
    const COPY: ShardId = 6;
    let harness = Harness::new(ProducerLimits::default()).await;
    harness.log.create_shards(&[ShardSpec { shard: COPY, retention_secs: 0, replicas: 1 }]).await.unwrap();
    let mut rows = Vec::new();
    for _ in 0..100 {
        rows.extend(harness.append(SOURCES[0], "a", 3).await);
    }
    harness.append(SOURCES[1], "!", 2).await;
    assert_eq!(harness.drain(harness.start(1, &harness.log), Limited::to(3)).await, DRAINED);
    let mut earlier = Run::begin(harness.start(2, &harness.log), Box::new(Windows(1))).await.unwrap();
    copy_journal(harness.start(3, &harness.log), COPY).await.unwrap();
    assert_eq!(earlier.step(Vec::new()).await, Err(Failure::Lost));

    let tail = harness.log.tail(COPY).unwrap();
    let view = StoppedView::load(harness.log.clone(), COPY, Limited::to(1)).await.unwrap();
    assert_eq!((view.status().read, view.status().dropped["wrong"].rows), (302, 2));
    let (select, context) = any_select();
    let row = view.snapshot(select, context, 1000).await.unwrap().next_page(1000).remove(0);
    let count = &prost_types::Struct::decode(row).unwrap().fields["a"];
    assert_eq!(count.kind, Some(prost_types::value::Kind::NumberValue(300.0)));
    assert_eq!(harness.log.tail(COPY).unwrap(), tail, "a stopped view writes nothing");

    rows.extend(harness.append(SOURCES[0], "a", 3).await);
    let start = RunStart { journal: COPY, ..harness.start(4, &harness.log) };
    assert_eq!(harness.drain(start, Limited::to(3)).await, DRAINED);
    check(&harness.results().await, &rows, "after the copy");
}
