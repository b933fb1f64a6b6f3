//! Tests that a table's rows, outcomes, change log and own stream agree under crashes, fencing and store faults.

use super::counter_table::{CounterTable, Counters};
use super::*;
use crate::engine::{TableStatement, Verb};
use crate::{
    InputHold, Joiner, Rejection, RowChange, RunHooks, StatementRequest, TableHooks, TableLink, last_commit,
    serve_with_hold,
};
use futures::future::join_all;
use std::future::pending;
use tokio::time::Instant;

const OWN: ShardId = SOURCES[0];
const CHANGES: ShardId = RESULTS;

/// A run of the table, as on one node.
struct Owner {
    log: Arc<dyn LogStore>,
    link: TableLink,
    hold: InputHold,
    quiesce: QuiesceGate,
    task: JoinHandle<Result<(), Failure>>,
}

impl Owner {
    async fn start(
        harness: &Harness,
        number: u32,
        log: &Arc<dyn LogStore>,
        changes: Option<ShardId>,
    ) -> Owner {
        let (start, link, hold) = (harness.start(number, log), TableLink::default(), InputHold::default());
        link.choose_log(|| changes);
        let own_stream = vec![(u128::MAX, OWN)];
        let table = TableHooks {
            link: link.clone(),
            definition: "t".into(),
            own_stream,
            hidden: log.clone(),
            source: None,
        };
        let hooks = RunHooks { table: Some(table), ..RunHooks::default() };
        let (quiesce, held, mut published) = (start.standstill.clone(), hold.clone(), link.watch());
        let task = tokio::spawn(async move {
            let (operator, (_asks, mut asked)) =
                (Box::<CounterTable>::default(), tokio::sync::mpsc::channel(1));
            serve_with_hold(start, operator, &mut asked, pending().boxed(), pending().boxed(), held, hooks)
                .await
        });
        tokio::time::timeout(HANG_TIMEOUT, published.wait_for(Option::is_some)).await.unwrap().unwrap();
        Owner { log: harness.log.clone(), link, hold, quiesce, task }
    }

    async fn execute_within(&self, text: &str, definition: &str, time: Duration) -> Result<u64, Rejection> {
        let statement = TableStatement {
            table: "t".into(),
            definition: definition.into(),
            verb: Verb::Update,
            returning: None,
            reads_table: false,
            reads: Vec::new(),
            bound: Arc::new(text.to_owned()),
        };
        let request = Arc::new(StatementRequest {
            statement,
            inputs: Vec::new(),
            shows_values: true,
            log_drains: false,
        });
        Ok(self.link.execute(&*self.log, &self.hold, &request, Instant::now() + time).await?.row_count)
    }

    async fn execute(&self, text: &str) -> Result<u64, Rejection> {
        self.execute_within(text, "t", HANG_TIMEOUT).await
    }

    async fn rows(&self) -> Option<Counters> {
        let current =
            tokio::time::timeout(HANG_TIMEOUT, self.link.current(&*self.log)).await.unwrap().unwrap()?;
        Some(Counters(current.rows.page(&[], 0).into_iter().map(|row| (row.key, row.fields)).collect()))
    }
}

impl Harness {
    /// Applies the change log to `rows`, and checks each old row.
    async fn logged(&self, mut rows: Counters) -> Counters {
        let limits = ReadLimits { max_batches: 10_000, max_bytes: 4 << 20 };
        let (mut joiner, mut next, mut time_ms) = (Joiner::default(), FIRST_LSN, 0);
        while next <= self.log.tail(CHANGES).unwrap() {
            let chunk = self.log.read(CHANGES, next, limits).await.unwrap();
            next = chunk.next;
            for (header, batch) in chunk.batches.into_iter().filter_map(|batch| joiner.push(batch).unwrap()) {
                assert!(std::mem::replace(&mut time_ms, header.time_ms) <= time_ms);
                for change in
                    Unpacked::open(&batch).unwrap().records().iter().filter_map(|one| RowChange::parse(one))
                {
                    let old = rows.0.insert(change.key.to_vec().into(), change.new.unwrap().to_vec().into());
                    assert_eq!(old.as_deref(), change.old);
                }
            }
        }
        rows
    }
}

async fn play(seed: u64) {
    let (mut chance, harness) = (StdRng::seed_from_u64(seed), Harness::new(ProducerLimits::default()).await);
    let (mut outcomes, mut appended) = (Vec::new(), 0);
    let (changes, fails) =
        (chance.random_bool(0.7).then_some(CHANGES), [0, 0, 40][chance.random_range(0..3)]);
    let faulty = FaultyLog { log: harness.log.clone(), chance: Mutex::new(chance.clone()), fails };
    let log: Arc<dyn LogStore> = Arc::new(Layered(faulty));
    let mut owner = Owner::start(&harness, 1, &log, changes).await;
    for number in 2..6 {
        let (appends, is_killed) = (chance.random_range(1..12), chance.random_bool(0.5));
        let takeover = async {
            for _ in 0..appends {
                // Until the first statement, each time makes a batch of its own in the log.
                harness.clock.fetch_add(1, Ordering::Relaxed);
                harness.log.append(OWN, batch_of(&["a+1".into(), "b+1".into()])).await.unwrap();
                tokio::time::sleep(Duration::from_micros(500)).await;
            }
            is_killed.then(|| owner.task.abort());
            Owner::start(&harness, number, &log, changes).await
        };
        let writers =
            join_all((0..3).map(async |_| [owner.execute("a+1").await, owner.execute("a+1").await]));
        let (next, answers) = tokio::join!(takeover, writers);
        outcomes.extend(answers.into_iter().flatten());
        (owner, appended) = (next, appended + appends);
    }
    let rows = owner.rows().await.unwrap();
    let unknown = outcomes.iter().filter(|outcome| **outcome == Err(Rejection::Interrupted)).count() as u64;
    let mut values = Vec::from_iter(outcomes.into_iter().flatten());
    values.sort_unstable();
    assert!(values.windows(2).all(|pair| pair[0] < pair[1]), "seed {seed}: {values:?}");
    let known = appended + values.len() as u64;
    assert!((known..=known + unknown).contains(&rows.get(b"a")) && rows.get(b"b") == appended, "seed {seed}");
    let mut replayed = Counters::default();
    harness.texts(OWN).await.iter().for_each(|text| drop(replayed.apply(text)));
    assert_eq!(replayed, rows, "seed {seed}");
    if changes.is_some() {
        assert_eq!(harness.logged(Counters::default()).await, rows, "seed {seed}");
    }
    owner.task.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outcomes_the_change_log_and_a_replay_of_the_stream_agree_with_the_rows() {
    for round in 0..sample::some_or_all(1, 100) {
        join_all((0..8).map(|index| play(sample::seed().wrapping_add(8 * round + index)))).await;
    }
}

#[tokio::test]
async fn a_deposed_owner_answers_neither_a_read_nor_a_statement_that_changes_nothing() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let first = Owner::start(&harness, 1, &harness.log, None).await;
    assert_eq!(first.execute("a=1").await, Ok(1));
    let second = Owner::start(&harness, 2, &harness.log, None).await;
    assert!(first.execute("a+0").await.is_err());
    let third = Owner::start(&harness, 3, &harness.log, None).await;
    assert_eq!(second.rows().await, None);
    assert_eq!(second.task.await.unwrap(), Err(Failure::Lost));
    assert_eq!(third.execute("a+0").await, Ok(1));
}

#[tokio::test]
async fn a_statement_that_is_outdated_late_or_held_is_never_applied() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let (owner, short) = (Owner::start(&harness, 1, &harness.log, None).await, Duration::from_millis(5));
    assert_eq!(owner.execute_within("a+1", "altered", HANG_TIMEOUT).await, Err(Rejection::Outdated));
    let suspended = owner.quiesce.begin(Duration::ZERO).await;
    assert_eq!(owner.execute_within("a+1", "t", short).await, Err(Rejection::TimedOut));
    drop(suspended);
    let held = owner.hold.begin().await;
    assert_eq!(owner.execute_within("a+1", "t", short).await, Err(Rejection::TimedOut));
    drop(held);
    assert_eq!(owner.execute("a+1").await, Ok(1));
}

#[tokio::test]
async fn waiting_statements_share_a_commit() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let owner = Owner::start(&harness, 1, &harness.log, None).await;
    assert!(join_all((0..30).map(|_| owner.execute("a+1"))).await.into_iter().eq((1..=30).map(Ok)));
    let chunk = harness.log.read(OWN, FIRST_LSN, ReadLimits { max_batches: 30, max_bytes: 1 << 20 }).await;
    assert!(chunk.unwrap().batches.len() < 30);
}

#[tokio::test]
async fn a_log_begins_and_ends_within_a_run_and_reports_input_that_changes_nothing() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let owner = Owner::start(&harness, 1, &harness.log, None).await;
    owner.execute("a=1").await.unwrap();
    let before = owner.rows().await.unwrap();
    assert_eq!(last_commit(&*harness.log, CHANGES).await, Ok(None));
    owner.link.choose_log(|| Some(CHANGES));
    owner.link.first(|rows| rows.log.is_some()).await.unwrap();
    owner.execute("a+1").await.unwrap();
    let idle = harness.log.append(OWN, batch_of(&["a+0".into()])).await.unwrap();
    let current = owner.link.current(&*harness.log).await.unwrap().unwrap();
    let last = last_commit(&*harness.log, CHANGES).await.unwrap().unwrap();
    assert!(last.header.is_empty && last.header.inputs[0].next > idle.lsn);
    assert_eq!(current.log, Some((CHANGES, last.next)));
    owner.link.choose_log(|| None);
    owner.link.first(|rows| rows.log.is_none()).await.unwrap();
    assert_eq!(owner.execute("a+1").await, Ok(3));
    assert_eq!(harness.logged(before).await.get(b"a"), 2);
}

#[tokio::test]
async fn a_table_that_has_stopped_within_a_truncation_shows_no_rows() {
    let harness = Harness::new(ProducerLimits::default()).await;
    let row = |key: &str| journal::Change {
        key: state_table::KeyKind::State.key(key.as_bytes()),
        value: Some("1".into()),
    };
    let entry = journal::Entry { changes: ["a", "b", "!"].map(row).into(), ..Default::default() };
    Journal::new(harness.log.clone(), JOURNAL, 77, 1, 1 << 20, QueryStats::default())
        .append(&entry)
        .await
        .unwrap();
    let table =
        StoppedView::load(harness.log.clone(), JOURNAL, Box::<CounterTable>::default()).await.unwrap();
    assert_eq!(table.rows().await.unwrap().page(&[], 0), []);
    assert_eq!(table.log_position(&*harness.log, CHANGES).await, Ok(None));
}
