//! A capture source, its two tables of counters, and a follower. Transactions keep the counters `a` and `b` equal.

use super::counter_table::{CounterTable, Counters};
use super::*;
use crate::{
    Captured, FollowedTable, InputHold, OpenSnapshot, RowChange, RunHooks, SnapshotPages, SourceLookup,
    TableHooks, TableLink, serve_with_hold,
};
use futures::{StreamExt as _, stream};
use hstream_records::commit_log::{Commit, TableCommit};
use hstream_store::Lsn;
use hstreamdb_proto::change::attribute;
use std::future::{pending, ready};
use std::sync::atomic::AtomicBool;

pub const COMMITS: ShardId = 10;
pub const INPUTS: [&[ShardId]; 2] = [&[11, 12], &[13]];
pub const LOGS: [ShardId; 2] = [14, 15];
const JOURNALS: [ShardId; 2] = [16, 17];
/// The index of the follower's run, after those of the tables.
pub const FOLLOWER: usize = 2;

#[derive(Debug)]
struct OneSource;

impl SourceLookup for OneSource {
    fn known(&self) -> Captured {
        Captured::By(COMMITS)
    }

    fn refresh(&self) -> BoxFuture<'_, Result<()>> {
        ready(Ok(())).boxed()
    }

    fn adopted_schema(&self, _: ShardId) -> Option<u32> {
        None
    }
}

/// The counters `a` and `b` of the follower, and the tables of its notices.
pub type Shown = (u64, u64, Vec<String>);

/// Copies both tables, and emits each change.
struct Follower {
    rows: Counters,
    max_rows: usize,
    is_open: bool,
    stats: QueryStats,
    shown: Arc<Mutex<Vec<Shown>>>,
}

impl Operator for Follower {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        Ok(self.rows.0.insert(key.to_vec().into(), state.to_vec().into()).is_none())
    }

    fn step(&mut self, batches: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        let mut step = Step::default();
        for change in
            batches.iter().flat_map(|batch| batch.records).map(|record| RowChange::parse(record).unwrap())
        {
            let (key, new) = (Bytes::from(change.key.to_vec()), Bytes::from(change.new.unwrap().to_vec()));
            assert_eq!(self.rows.0.insert(key.clone(), new.clone()).as_deref(), change.old);
            step.results.push(Output { key: String::new(), record: [&key, &b"="[..], &new].concat().into() });
            step.changes.push((key, Some(new)));
        }
        if !self.is_open {
            let tables = self.stats.notices().into_iter().map(|notice| notice.table).collect();
            self.shown.lock().unwrap().push((self.rows.get(b"a"), self.rows.get(b"b"), tables));
        }
        Ok(step)
    }

    fn observe_commit(&mut self, is_open: bool) {
        self.is_open = is_open;
    }

    fn max_step_rows(&self) -> usize {
        self.max_rows
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.rows.0.iter().filter(|(key, _)| part_of(key) == part).for_each(|(key, value)| each(key, value));
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

pub struct Bank {
    pub harness: Harness,
    /// The next entry.
    pub entry: Commit,
    pub holds: [InputHold; 3],
    /// Whether the second table counts as stopped.
    pub is_stopped: Arc<AtomicBool>,
    links: [TableLink; 2],
    starts: [Lsn; 2],
    runs: [Option<JoinHandle<Result<(), Failure>>>; 3],
    run_number: u32,
    shown: Arc<Mutex<Vec<Shown>>>,
}

impl Bank {
    /// Runs two transfers. The follower starts at a different one in each table.
    pub async fn open() -> Bank {
        let harness = Harness::new(ProducerLimits::default()).await;
        let shards =
            Vec::from_iter((10..18).map(|shard| ShardSpec { shard, retention_secs: 0, replicas: 1 }));
        harness.log.create_shards(&shards).await.unwrap();
        let entry = Commit { tables: vec![TableCommit::default(); 2], ..Commit::default() };
        let (holds, is_stopped, links, starts, runs, run_number, shown) = Default::default();
        let mut bank = Bank { harness, entry, holds, is_stopped, links, starts, runs, run_number, shown };
        for table in 0..2 {
            bank.restart(table).await;
            bank.transfer().await;
            bank.read(table).await;
            bank.starts[table] = bank.links[table].first(|_| true).await.unwrap().log.unwrap().1;
        }
        bank.restart(FOLLOWER).await;
        bank
    }

    /// Appends a batch of the source.
    pub async fn write(&mut self, shard: ShardId, text: &str) {
        self.entry.position.ordinal += 1;
        let (mut header, mut batch) = (Header::new(), Batch::default());
        header.add(attribute::POSITION, &self.entry.position.text());
        batch.push(&NewRecord {
            header: &header,
            attributes: [("", None); 2],
            key: "",
            payload: text.as_bytes(),
        });
        self.harness.clock.fetch_add(1, Ordering::Relaxed);
        self.harness.log.append(shard, batch.finish()).await.unwrap();
    }

    /// Returns the entry for the batches so far.
    pub fn seal(&mut self) -> NewBatch {
        self.entry.number += 1;
        self.entry.time_ms = self.harness.clock.fetch_add(1, Ordering::Relaxed) + 1;
        for (table, shards) in self.entry.tables.iter_mut().zip(INPUTS) {
            table.ends =
                shards.iter().map(|shard| (*shard, self.harness.log.tail(*shard).unwrap())).collect();
        }
        self.entry.encode().unwrap()
    }

    pub async fn commit(&mut self) -> Lsn {
        let entry = self.seal();
        self.harness.log.append(COMMITS, entry).await.unwrap().lsn
    }

    /// Adds 2 to each counter, in all three shards.
    pub async fn begin_transfer(&mut self) {
        for (shard, text) in INPUTS.concat().into_iter().zip(["a+1", "a+1", "b+2"]) {
            self.write(shard, text).await;
        }
    }

    pub async fn transfer(&mut self) -> Lsn {
        self.begin_transfer().await;
        self.commit().await
    }

    pub async fn kill(&mut self, index: usize) {
        if let Some(run) = self.runs[index].take() {
            run.abort();
            assert!(run.await.unwrap_err().is_cancelled());
        }
    }

    pub async fn restart(&mut self, index: usize) {
        self.kill(index).await;
        self.run_number += 1;
        let mut start = self.harness.start(self.run_number, &self.harness.log);
        let (operator, hooks) =
            if index == FOLLOWER { self.follower(&mut start) } else { self.table(index, &mut start) };
        let hold = self.holds[index].clone();
        self.runs[index] = Some(tokio::spawn(async move {
            let reads = &mut tokio::sync::mpsc::channel(1).1;
            serve_with_hold(start, operator, reads, pending().boxed(), pending().boxed(), hold, hooks).await
        }));
    }

    fn table(&self, index: usize, start: &mut RunStart) -> (Box<dyn Operator>, RunHooks) {
        start.sources = INPUTS[index].iter().map(|shard| (*shard, (FIRST_LSN, 0))).collect();
        start.journal = JOURNALS[index];
        self.links[index].choose_log(|| Some(LOGS[index]));
        let table = TableHooks {
            link: self.links[index].clone(),
            definition: String::new(),
            own_stream: Vec::new(),
            hidden: start.log.clone(),
            source: Some(Arc::new(OneSource)),
        };
        let operator =
            if start.number.is_multiple_of(3) { CounterTable::row_by_row() } else { CounterTable::default() };
        (Box::new(operator), RunHooks { table: Some(table), ..RunHooks::default() })
    }

    fn follower(&self, start: &mut RunStart) -> (Box<dyn Operator>, RunHooks) {
        start.sources = (0..2).map(|index| (LOGS[index], (self.starts[index], index))).collect();
        let followed = ["a", "b"].into_iter().enumerate().map(|(index, name)| {
            let (link, is_stopped) = (self.links[index].clone(), self.is_stopped.clone());
            let open: OpenSnapshot = Arc::new(move |after| {
                let rows = link.watch().borrow().clone().ok_or("stopped".to_owned());
                let pages = rows.map(|rows| {
                    let page = rows.rows.page(&[], 0).into_iter().filter(|row| row.key > after).collect();
                    SnapshotPages { next: rows.log.unwrap().1, pages: stream::iter([Ok(page)]).boxed() }
                });
                ready(pages).boxed()
            });
            let is_stopped = Arc::new(move || index == 1 && is_stopped.load(Ordering::Relaxed));
            FollowedTable {
                name: name.into(),
                shard: LOGS[index],
                start: self.starts[index],
                initial: 2,
                open,
                is_stopped,
            }
        });
        let (stats, shown, max_rows) =
            (start.figures.clone(), self.shown.clone(), [1, 3, usize::MAX][start.number as usize % 3]);
        let follower = Follower { rows: Counters::default(), max_rows, is_open: true, stats, shown };
        (Box::new(follower), RunHooks { followed: followed.collect(), is_feed: true, ..RunHooks::default() })
    }

    /// Returns the current counter of a table, and the number of its notices.
    pub async fn read(&self, table: usize) -> (u64, usize) {
        let current = async || self.links[table].current(&*self.harness.log).await.unwrap();
        let read = eventually("the table runs", HANG_TIMEOUT, current);
        let read = tokio::time::timeout(HANG_TIMEOUT, read).await.unwrap();
        let rows = Counters(read.rows.page(&[], 0).into_iter().map(|row| (row.key, row.fields)).collect());
        (rows.get([b"a", b"b"][table]), read.notices.len())
    }

    /// Waits until the follower shows this. Each earlier result must have had equal counters or a notice.
    pub async fn expect(&self, a: u64, b: u64, noticed: &[&str]) {
        let is_shown = async || {
            let shown = self.shown.lock().unwrap();
            assert!(shown.iter().all(|(a, b, noticed)| a == b || !noticed.is_empty()), "{shown:?}");
            shown.last().filter(|last| (last.0, last.1) == (a, b) && last.2 == noticed).map(drop)
        };
        eventually(&format!("the follower shows {a}, {b}, {noticed:?}"), HANG_TIMEOUT, is_shown).await;
    }
}
