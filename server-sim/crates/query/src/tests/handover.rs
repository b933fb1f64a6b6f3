//! Replaces a follower with a change column after crashes at any step, also those of its own handover.

use super::Harness;
use crate::change_log::{ChangeBuffer, Header, RowChange, encode_batches};
use crate::engine::replacement::Withdrawal;
use crate::engine::row_snapshot::KeyedRow;
use crate::engine::{Operator, Output, Rows, SqlError, Step};
use crate::follow::{FollowedTable, OpenSnapshot, SnapshotPages};
use crate::handover::OldResults;
use crate::run::RunHooks;
use crate::{Run, RunStart, Seed, copy_journal_without_state};
use futures::{FutureExt as _, StreamExt as _, stream};
use hstream_store::producer_table::ProducerLimits;
use hstream_store::{FIRST_LSN, Lsn, ShardId, ShardSpec};
use hstream_testkit::{HANG_TIMEOUT, sample};
use hstreamdb_proto::api::HStreamRecord;
use hstreamdb_proto::sql_value::struct_codec::struct_of;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::timeout;

const LOG: ShardId = 6;
const INITIAL: usize = 1;
const KEYS: u8 = 24;

fn fields(key: u8, change: &str) -> Vec<u8> {
    struct_of(&format!(r#"{{"k": "{key}", "op": "{change}"}}"#)).unwrap().encode_to_vec()
}

/// Emits the changes of the keys that `divisor` does not divide. A new row has the change `of_new_rows`.
struct Filter {
    divisor: u8,
    of_new_rows: &'static str,
}

impl Operator for Filter {
    fn restore(&mut self, _: &[u8], _: &[u8]) -> Result<bool, SqlError> {
        Ok(false)
    }

    fn step(&mut self, batches: &[Rows<'_>], _: u64) -> Result<Step, SqlError> {
        let changes =
            batches.iter().flat_map(|batch| batch.records).map(|one| RowChange::parse(one).unwrap());
        let results = changes.filter(|row| !row.key[0].is_multiple_of(self.divisor)).map(|row| {
            let payload = fields(row.key[0], row.new.map_or("delete", |_| self.of_new_rows)).into();
            Output {
                key: String::new(),
                record: HStreamRecord { header: None, payload }.encode_to_vec().into(),
            }
        });
        Ok(Step { results: results.collect(), ..Step::default() })
    }

    fn max_step_rows(&self) -> usize {
        2
    }

    fn held_bytes(&self) -> usize {
        0
    }
}

struct History {
    harness: Harness,
    keys: BTreeSet<u8>,
    divisor: u8,
    start: Lsn,
    journal: ShardId,
    runs: u32,
}

impl History {
    async fn create(&self, shard: ShardId) {
        self.harness.log.create_shards(&[ShardSpec { shard, retention_secs: 0, replicas: 1 }]).await.unwrap();
    }

    fn tail(&self) -> Lsn {
        self.harness.log.tail(LOG).unwrap()
    }

    /// Inserts or deletes random keys. The keys 0 to 5 are never deleted.
    async fn commit(&mut self, random: &mut StdRng) {
        let mut changes = ChangeBuffer::default();
        for key in (0..12).map(|_| random.random_range(6..KEYS)) {
            let existed = !self.keys.insert(key) && self.keys.remove(&key);
            let [old, new] = [existed, !existed].map(|exists| exists.then_some(&b"row"[..]));
            changes.push(1, RowChange { key: &[key], old, new });
        }
        for batch in encode_batches(&changes, &mut 1, Header::commit(Vec::new()), 400) {
            self.harness.log.append(LOG, batch).await.unwrap();
        }
    }

    fn next_run(&mut self) -> RunStart {
        self.runs += 1;
        let start = self.harness.start(self.runs, &self.harness.log);
        RunStart { sources: [(LOG, (self.start, 0))].into(), journal: self.journal, ..start }
    }

    fn followed(&self) -> Vec<FollowedTable> {
        let (keys, next) = (self.keys.clone(), self.tail() + 1);
        let open: OpenSnapshot = Arc::new(move |after| {
            let rows = keys.iter().map(|key| KeyedRow { key: vec![*key].into(), fields: "row".into() });
            let page = Ok(Vec::from_iter(rows.filter(|row| row.key > after)));
            async move { Ok(SnapshotPages { next, pages: stream::iter([page]).boxed() }) }.boxed()
        });
        let (name, is_stopped) = ("t".to_owned(), Arc::new(|| false));
        vec![FollowedTable { name, shard: LOG, start: self.start, initial: INITIAL, open, is_stopped }]
    }

    /// Crashes after some steps, unless the query catches up before.
    async fn run(&mut self, steps: usize) {
        let hooks = RunHooks { followed: self.followed(), ..RunHooks::default() };
        let operator = Box::new(Filter { divisor: self.divisor, of_new_rows: "insert" });
        let mut run = Run::begin_with(self.next_run(), operator, hooks).await.unwrap();
        let mut feed = run.feed().unwrap();
        for _ in 0..steps {
            if run.is_settled() && run.has_read(LOG, self.tail()) {
                return run.end().await.unwrap();
            }
            while !(run.is_due() || run.input().has_batches()) {
                timeout(HANG_TIMEOUT, run.input().ready(&mut feed)).await.unwrap().unwrap();
                run.input().fetch(&mut feed).await.unwrap();
            }
            run.advance().await.unwrap();
        }
    }

    async fn replace(&mut self, divisor: u8) {
        let withdrawal = Withdrawal {
            operator: Box::new(Filter { divisor: self.divisor, of_new_rows: "delete" }),
            needed_tables: vec![INITIAL],
            column: "op".to_owned(),
            change_key: Vec::new(),
            result_key: Vec::new(),
        };
        let old_results =
            OldResults::list(self.next_run(), withdrawal, self.followed(), BTreeSet::new()).await.unwrap();
        self.create(self.journal + 1).await;
        copy_journal_without_state(self.next_run(), self.journal + 1).await.unwrap();
        (self.divisor, self.start, self.journal) = (divisor, self.tail() + 1, self.journal + 1);
        Seed { old_results, ..Seed::default() }.write(self.next_run()).await.unwrap();
    }
}

#[tokio::test]
async fn the_results_of_replaced_queries_add_up_to_those_of_the_last() {
    for seed in sample::every(20, 0..200_u64) {
        let mut random = StdRng::seed_from_u64(seed);
        let (harness, keys) = (Harness::new(ProducerLimits::default()).await, (0..6).collect());
        let mut history = History { harness, keys, divisor: 2, start: FIRST_LSN, journal: LOG + 1, runs: 0 };
        for shard in [LOG, history.journal] {
            history.create(shard).await;
        }
        for _ in 0..8 {
            history.commit(&mut random).await;
            history.run(random.random_range(0..20)).await;
            if random.random() {
                history.replace(random.random_range(2..5)).await;
            }
        }
        history.run(usize::MAX).await;
        let changes =
            (0..KEYS).flat_map(|key| ["insert", "delete"].map(|change| (fields(key, change), key, change)));
        let (changes, mut keys) = (Vec::from_iter(changes), BTreeSet::new());
        for result in history.harness.results().await {
            let (_, key, change) = changes.iter().find(|known| known.0 == result.as_bytes()).unwrap();
            assert!(*change == "insert" || ![1, 5].contains(key), "every query has key {key}, seed {seed}");
            let _ = if *change == "insert" { keys.insert(*key) } else { keys.remove(key) };
        }
        history.keys.retain(|key| !key.is_multiple_of(history.divisor));
        assert_eq!(keys, history.keys, "seed {seed}");
    }
}
