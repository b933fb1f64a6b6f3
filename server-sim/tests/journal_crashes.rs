//! Restores a table before and after every write with which it frees space, and compares the rows with a model.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use hstream_query::engine::{Action, Context, Dialect, Operator, Query, QueryCreation};
use hstream_query::{
    Engine as _, InputHold, RunHooks, RunStart, StatementRequest, StoppedView, TableHooks, TableLink,
    serve_with_hold,
};
use hstream_sql::Sql;
use hstream_store::condition::AppendCondition;
use hstream_store::disk::{Disk, FaultDisk};
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{Appended, FIRST_LSN, Layer, Layered, LogStore, NewBatch, Result, ShardId, ShardSpec};
use hstream_testkit::{HANG_TIMEOUT, eventually, sample};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::time::Instant;

const OWN: ShardId = 1;
const JOURNAL: ShardId = 2;
const RESERVE_BYTES: u64 = 2 << 20;

/// The start of each row's note, by id.
type Model = BTreeMap<u32, String>;

fn table() -> Query {
    match Sql.parse("CREATE TABLE t (id INT PRIMARY KEY, note TEXT)", &Context::new(Dialect::STANDARD)) {
        Ok(Action::CreateQuery(QueryCreation { query, .. })) => query,
        other => panic!("{other:?}"),
    }
}

fn operator() -> Box<dyn Operator> {
    Sql.plan(&table(), &Context::new(Dialect::STANDARD)).unwrap()
}

/// Checks the journal around each append to a store that is short of space, and so after each trim.
#[derive(Debug)]
struct Checked {
    log: Arc<dyn LogStore>,
    /// The rows before and after the current statement.
    allowed: Mutex<Vec<Model>>,
    checks: AtomicUsize,
}

impl Checked {
    async fn check(&self) {
        let allowed = self.allowed.lock().unwrap().clone();
        let restored = StoppedView::load(self.log.clone(), JOURNAL, operator()).await.unwrap();
        let rows = restored.rows().await.unwrap().page(&[], usize::MAX);
        let matches = |model: &Model| {
            rows.len() == model.len()
                && rows
                    .iter()
                    .zip(model.values())
                    .all(|(row, note)| String::from_utf8_lossy(&row.fields[..200]).contains(note))
        };
        assert!(allowed.iter().any(matches), "seed {}: {} rows", sample::seed(), rows.len());
        self.checks.fetch_add(1, Ordering::Relaxed);
    }

    async fn execute(&self, link: &TableLink, sql: &str, after: &Model) {
        let (table, mut context) = (table(), Context::new(Dialect::STANDARD));
        let schema = Sql.table(&table, &context).unwrap().schema;
        context.schemas.insert("t".to_owned(), Arc::new(schema));
        context.tables.insert("t".to_owned(), table.text.clone());
        context.waits = true;
        let Action::ChangeTable(statement) = Sql.parse(sql, &context).unwrap() else { panic!("{sql}") };
        let request = Arc::new(StatementRequest {
            statement,
            inputs: Vec::new(),
            shows_values: true,
            log_drains: false,
        });
        self.allowed.lock().unwrap().push(after.clone());
        link.execute(&*self.log, &InputHold::default(), &request, Instant::now() + HANG_TIMEOUT)
            .await
            .unwrap();
        *self.allowed.lock().unwrap() = vec![after.clone()];
    }
}

impl Layer for Checked {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> BoxFuture<'_, Result<Appended>> {
        if shard != JOURNAL {
            return self.log.append_if(shard, batch, condition);
        }
        Box::pin(async move {
            self.check().await;
            let appended = self.log.append_if(shard, batch, condition).await;
            self.check().await;
            appended
        })
    }
}

#[tokio::test]
async fn a_crash_at_any_write_of_a_rotation_a_pass_or_a_truncation_leaves_whole_statements() {
    let (disk, mut chance) = (FaultDisk::new(), StdRng::seed_from_u64(sample::seed()));
    let options = EmbeddedOptions {
        reserve_bytes: RESERVE_BYTES,
        segment_bytes: 256 << 10,
        ..EmbeddedOptions::default()
    };
    let store = EmbeddedStore::open(Arc::new(disk.clone()) as Arc<dyn Disk>, options).await.unwrap();
    let log = Arc::new(Layered(Checked {
        log: store.log(),
        allowed: Mutex::default(),
        checks: AtomicUsize::new(0),
    }));
    log.create_shards(&[OWN, JOURNAL].map(|shard| ShardSpec { shard, retention_secs: 0, replicas: 1 }))
        .await
        .unwrap();
    let start = RunStart {
        log: log.clone(),
        query: 7,
        number: 1,
        journal: JOURNAL,
        sources: [(OWN, (FIRST_LSN, 0))].into(),
        results: Vec::new(),
        dead_letters: None,
        // Larger entries have several pieces.
        max_batch_bytes: 128 << 10,
        figures: Default::default(),
        standstill: Default::default(),
    };
    let link = TableLink::default();
    let hooks = RunHooks {
        table: Some(TableHooks {
            link: link.clone(),
            definition: table().text,
            own_stream: vec![(u128::MAX, OWN)],
            hidden: log.clone(),
            source: None,
        }),
        classifier: Sql.classifier(&table()),
        ..RunHooks::default()
    };
    let (_reads, mut reads) = tokio::sync::mpsc::channel(1);
    let run = Box::pin(serve_with_hold(
        start,
        operator(),
        &mut reads,
        pending().boxed(),
        pending().boxed(),
        InputHold::default(),
        hooks,
    ));
    let statements = async {
        link.watch().wait_for(Option::is_some).await.unwrap();
        let mut model = Model::new();
        for index in 0..44 {
            let id = if index < 40 { index } else { chance.random_range(0..40) };
            let note = String::from_iter((0..800).map(|_| format!("{:032x}", chance.random::<u128>())));
            model.insert(id, note[..32].to_owned());
            let sql = format!(
                "INSERT INTO t VALUES ({id}, '{note}') ON CONFLICT (id) DO UPDATE SET note = excluded.note"
            );
            log.0.execute(&link, &sql, &model).await;
        }
        // Only the second deletion has room for a pass.
        for (room, count) in [(0, 10), (4 << 20, 15), (0, 15)] {
            let deleted = model.keys().copied().choose_multiple(&mut chance, count);
            model.retain(|id, _| !deleted.contains(id));
            let ids = Vec::from_iter(deleted.iter().map(u32::to_string)).join(", ");
            let sql = if model.is_empty() {
                "TRUNCATE t".to_owned()
            } else {
                format!("DELETE FROM t WHERE id IN ({ids})")
            };
            let tail = log.tail(JOURNAL).unwrap();
            disk.set_capacity(Some(disk.used() + RESERVE_BYTES + room));
            log.0.execute(&link, &sql, &model).await;
            let is_rewritten = async || (log.trim_point(JOURNAL).unwrap() > tail).then_some(());
            eventually("the journal is rewritten", HANG_TIMEOUT, is_rewritten).await;
        }
    };
    tokio::select! {
        () = statements => {}
        ended = run => panic!("{ended:?}"),
    }
    assert!(log.0.checks.load(Ordering::Relaxed) > 20);
}
