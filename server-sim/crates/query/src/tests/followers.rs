//! Tests a follower against a model of a table, under crashes and failing snapshots.

use super::{Harness, batch_of};
use crate::change_log::{ChangeBuffer, Header, InputPosition, RowChange, encode_batches};
use crate::engine::row_snapshot::KeyedRow;
use crate::engine::{Operator, Rows, SqlError, Step};
use crate::follow::{FollowedTable, OpenSnapshot, SnapshotPages};
use crate::hold::InputHold;
use crate::run::RunHooks;
use crate::{RunStart, Seed, ViewState, part_of, split_state_prefix};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use hstream_store::producer_table::ProducerLimits;
use hstream_store::{FIRST_LSN, Lsn, ShardId, ShardSpec};
use hstream_testkit::{HANG_TIMEOUT, eventually, sample};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const STREAM: ShardId = 1;
const INPUT: ShardId = 2;
const LOG: ShardId = 6;
const JOURNAL_OF_COPY: ShardId = 7;

type Table = BTreeMap<Bytes, Bytes>;

#[derive(Default)]
struct Model {
    /// The rows after each commit.
    versions: Vec<Table>,
    /// The rows and the position of the last snapshot.
    published: (Table, Lsn),
    /// The rows that each batch of the stream must see, and whether a run has seen them.
    lookups: BTreeMap<Lsn, (Table, bool)>,
}

/// Keeps the rows of the table, and checks them against the model.
struct Mirror {
    rows: Table,
    prefix: Vec<u8>,
    max_rows: usize,
    is_open: bool,
    model: Arc<Mutex<Model>>,
}

impl Operator for Mirror {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let key = split_state_prefix(key).map_or(key, |(.., rest)| rest);
        self.rows.insert(key.to_vec().into(), state.to_vec().into());
        Ok(true)
    }

    fn step(&mut self, batches: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        let (mut step, mut model) = (Step::default(), self.model.lock());
        for batch in batches {
            if batch.shard == STREAM {
                let (expected, is_seen) = model.lookups.get_mut(&batch.lsn).unwrap();
                assert_eq!(self.rows, *expected);
                *is_seen = true;
                continue;
            }
            for record in batch.records {
                let RowChange { key, old, new } = RowChange::parse(record).unwrap();
                assert_eq!(self.rows.remove(key).as_deref(), old);
                let new = new.map(Bytes::copy_from_slice);
                self.rows.extend(new.clone().map(|row| (key.to_vec().into(), row)));
                step.changes.push(([&self.prefix, key].concat().into(), new));
            }
        }
        assert!(self.is_open || model.versions.contains(&self.rows));
        Ok(step)
    }

    fn observe_commit(&mut self, is_open: bool) {
        self.is_open = is_open;
    }

    fn max_step_rows(&self) -> usize {
        self.max_rows
    }

    fn needs_time_order(&self) -> bool {
        true
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let rows = self.rows.iter().filter(|(key, _)| part_of(key) == part);
        rows.for_each(|(key, row)| each(&[&self.prefix, &key[..]].concat(), row));
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

struct History {
    harness: Harness,
    random: StdRng,
    model: Arc<Mutex<Model>>,
    rows: Table,
    start: Lsn,
    is_copy: bool,
}

impl History {
    /// Appends to the table's input, perhaps to the stream, and only then the commit.
    async fn commit(&mut self, changed: usize, looks_up: bool) {
        let (log, mut changes) = (self.harness.log.clone(), ChangeBuffer::default());
        let mut time_ms = self.harness.clock.fetch_add(1, Ordering::Relaxed) + 1;
        let applied = log.append(INPUT, batch_of(&["change".into()])).await.unwrap().lsn;
        for _ in 0..changed {
            let key = Bytes::from(vec![self.random.random_range(0..24_u8)]);
            // The largest rows are stored in pieces.
            let len = [1, 2, 3, 500][self.random.random_range(0..4)];
            let new =
                self.random.random_bool(0.7).then(|| Bytes::from(vec![self.random.random::<u8>(); len]));
            let old = self.rows.remove(&key);
            changes.push(time_ms, RowChange { key: &key, old: old.as_deref(), new: new.as_deref() });
            self.rows.extend(new.map(|row| (key, row)));
        }
        self.model.lock().versions.push(self.rows.clone());
        if looks_up {
            self.model.lock().lookups.insert(log.tail(STREAM).unwrap() + 1, (self.rows.clone(), false));
            log.append(STREAM, batch_of(&["lookup".into()])).await.unwrap();
            sleep(Duration::from_millis(1)).await;
        }
        let inputs = vec![InputPosition { shard: INPUT, next: applied + 1 }];
        for batch in encode_batches(&changes, &mut time_ms, Header::commit(inputs), 400) {
            log.append(LOG, batch).await.unwrap();
        }
        self.model.lock().published = (self.rows.clone(), log.tail(LOG).unwrap() + 1);
    }

    fn run_start(&self, number: u32) -> RunStart {
        let start = self.harness.start(number, &self.harness.log);
        let journal = if self.is_copy { JOURNAL_OF_COPY } else { start.journal };
        RunStart { sources: [(STREAM, (FIRST_LSN, 0)), (LOG, (self.start, 1))].into(), journal, ..start }
    }

    fn spawn(&mut self, number: u32) -> JoinHandle<()> {
        let (model, pages_before_error) = (self.model.clone(), self.random.random_range(3..20));
        let open: OpenSnapshot = Arc::new(move |after| {
            let (rows, next) = model.lock().published.clone();
            let pages = rows.into_iter().filter(move |(key, _)| *key > after).zip(0..).map(
                move |((key, fields), index)| {
                    if index < pages_before_error {
                        Ok(vec![KeyedRow { key, fields }])
                    } else {
                        Err("moved".to_owned())
                    }
                },
            );
            async move { Ok(SnapshotPages { next, pages: stream::iter(pages).boxed() }) }.boxed()
        });
        let followed = vec![FollowedTable {
            name: "t".into(),
            shard: LOG,
            start: self.start,
            initial: 2,
            open,
            is_stopped: Arc::new(|| false),
        }];
        let mirror = Box::new(Mirror {
            rows: Table::new(),
            prefix: if self.is_copy { crate::state_prefix(0, 0).into() } else { Vec::new() },
            max_rows: [1, 3, usize::MAX][self.random.random_range(0..3)],
            is_open: false,
            model: self.model.clone(),
        });
        let (start, hooks) = (self.run_start(number), RunHooks { followed, ..RunHooks::default() });
        tokio::spawn(async move {
            let (mut reads, hold) = (tokio::sync::mpsc::channel(1).1, InputHold::default());
            let (stop, deleted) = (pending().boxed(), pending().boxed());
            crate::serve::serve_with_hold(start, mirror, &mut reads, stop, deleted, hold, hooks)
                .await
                .unwrap();
        })
    }

    /// Continues in another journal, as a query that copies the view does.
    async fn copy(&mut self, number: u32) {
        let journal = self.run_start(number).journal;
        let view = ViewState::load(self.harness.log.clone(), journal, &[], Instant::now()).await.unwrap();
        self.is_copy = true;
        let seed = Seed { positions: view.positions().clone(), views: [(0, view)].into(), ..Seed::default() };
        seed.write(self.run_start(number)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_gets_each_row_once_and_sees_the_table_as_of_each_record() {
    for seed in sample::every(25, 0..200) {
        let harness = Harness::new(ProducerLimits::default()).await;
        let shards = [LOG, JOURNAL_OF_COPY].map(|shard| ShardSpec { shard, retention_secs: 0, replicas: 1 });
        harness.log.create_shards(&shards).await.unwrap();
        let (random, model, rows) = (StdRng::seed_from_u64(seed), Arc::default(), Table::new());
        let mut history = History { harness, random, model, rows, start: 0, is_copy: false };
        history.commit(40, false).await;
        history.start = history.model.lock().published.1;
        history.commit(10, false).await;
        let copied_after = history.random.random_range(1..6);
        for round in 1..5 {
            let run = history.spawn(2 * round);
            for _ in 0..history.random.random_range(1..4) {
                let (changed, looks_up) = (history.random.random_range(0..12), history.random.random());
                history.commit(changed, looks_up).await;
            }
            if round > 2 {
                history.commit(1, true).await;
                let is_done = async || {
                    (run.is_finished() || history.model.lock().lookups.values().all(|one| one.1))
                        .then_some(())
                };
                eventually("all records are processed", HANG_TIMEOUT, is_done).await;
            }
            run.abort();
            assert!(run.await.unwrap_err().is_cancelled(), "seed {seed}");
            if round == copied_after {
                history.copy(2 * round + 1).await;
            }
        }
    }
}
