//! Connects the run of a table to its callers: statements go in, and snapshots come out.
//!
//! A caller first fetches the tails of the table's input and of its journal. The former say which changes precede the
//! call. The latter shows a later run, so an owner that was deposed before the call cannot answer it.

use crate::capture::{AwaitedInput, Uncommitted};
use crate::engine::row_snapshot::RowSnapshot;
use crate::engine::table_operator::ChangeError;
use crate::engine::table_statement::{Applied, TableStatement};
use crate::hold::InputHold;
use crate::notice::Notice;
use bytes::Bytes;
use hstream_store::{LogStore, Lsn, ShardId, StoreError};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, OwnedRwLockReadGuard, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// Maximum number of statements that wait for one table.
const MAX_QUEUED: usize = 4096;
/// Maximum further wait for a statement that has begun before its deadline.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);
/// For this long after a statement, a table does not delay its steps to make them larger.
const RECENT_STATEMENT: Duration = Duration::from_secs(60);

/// The rows of a table after a commit that is in its journal, its change log and its own stream.
#[derive(Debug, Clone)]
pub struct Published {
    /// The rows.
    pub rows: Arc<dyn RowSnapshot>,
    /// The first batch of each input shard that the rows do not reflect.
    pub positions: BTreeMap<ShardId, Lsn>,
    /// Set while changes wait because the table is full. The rows also reflect the deletions before these batches.
    pub passed: Option<BTreeMap<ShardId, Lsn>>,
    /// The shard of the change log, and its first batch that the rows do not reflect.
    pub log: Option<(ShardId, Lsn)>,
    /// The reasons why the rows may be wrong.
    pub notices: Vec<Notice>,
    /// Set while further batches wait for a late commit of their source.
    pub uncommitted: Option<Uncommitted>,
    /// The last batch of the journal that the rows reflect.
    pub(crate) journalled: Lsn,
}

impl Published {
    /// Returns whether the rows reflect this batch. That holds for every shard that is no input.
    pub fn has_read(&self, shard: ShardId, lsn: Lsn) -> bool {
        has_read(&self.positions, &[(shard, lsn)])
    }
}

pub(crate) fn has_read(positions: &BTreeMap<ShardId, Lsn>, tails: &[(ShardId, Lsn)]) -> bool {
    tails.iter().all(|(shard, tail)| positions.get(shard).is_none_or(|next| next > tail))
}

/// A statement with the facts about its caller.
#[derive(Debug, Clone)]
pub struct StatementRequest {
    /// The statement.
    pub statement: TableStatement,
    /// The rows of each of its reads of other sources.
    pub inputs: Vec<Vec<Bytes>>,
    /// Whether the caller may read the table.
    pub shows_values: bool,
    /// Whether all followers of the table are known to keep up with its change log.
    pub log_drains: bool,
}

/// The reason why a statement has no row count. It was not applied, unless the reason is [`Rejection::Interrupted`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejection {
    /// It has failed on the table's rows.
    Failed(ChangeError),
    /// No run is active.
    NotRunning,
    /// It was bound with another definition of the table.
    Outdated,
    /// Too many statements are waiting.
    QueueFull,
    /// The table has not applied the earlier changes in time.
    TimedOut,
    /// The tails of the table's shards are unknown.
    Store(StoreError),
    /// Its commit has not completed, and may or may not be durable.
    Interrupted,
}

/// The caller of a statement.
#[derive(Debug)]
pub(crate) struct Answer {
    sender: oneshot::Sender<Result<Applied, Rejection>>,
    /// A held table must not change, even if the caller has gone.
    _unheld: OwnedRwLockReadGuard<()>,
}

impl Answer {
    pub fn send(self, outcome: Result<Applied, Rejection>) {
        let _ = self.sender.send(outcome);
    }

    fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

/// A statement that no run has begun.
#[derive(Debug)]
pub(crate) struct Queued {
    pub request: Arc<StatementRequest>,
    /// The last batch of each input shard that precedes it.
    pub tails: Vec<(ShardId, Lsn)>,
    pub answer: Answer,
}

/// The link of one table, for all its runs on this node. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct TableLink(Arc<Channels>);

#[derive(Debug, Default)]
struct Channels {
    run: Mutex<Option<RunState>>,
    wanted_log: Mutex<Option<ShardId>>,
    published: watch::Sender<Option<Arc<Published>>>,
    wake: Notify,
}

#[derive(Debug)]
struct RunState {
    /// The input shards, and then the journal. The allocation identifies the run.
    shards: Arc<[ShardId]>,
    definition: String,
    queue: VecDeque<Queued>,
    /// When the last statement was queued.
    last_statement: Option<Instant>,
}

impl TableLink {
    /// Watches the snapshots. There is none while no run is active, and there may be none until the next commit.
    pub fn watch(&self) -> watch::Receiver<Option<Arc<Published>>> {
        self.0.published.subscribe()
    }

    /// Returns a snapshot with all changes that were stored or applied before the call, or `None` if no run is active.
    ///
    /// # Errors
    /// The store failed.
    pub async fn current(&self, log: &dyn LogStore) -> Result<Option<Arc<Published>>, StoreError> {
        let Some(shards) = self.shards() else { return Ok(None) };
        let (inputs, journal) = tails(log, &shards).await?;
        let mut awaited = AwaitedInput { tails: inputs, commits: None };
        let mut outdated = None;
        loop {
            let is_applied =
                |rows: &Published| has_read(rows.passed.as_ref().unwrap_or(&rows.positions), &awaited.tails);
            let may_be_current = |rows: &Published| {
                rows.journalled >= journal && (is_applied(rows) || rows.uncommitted != outdated)
            };
            let Some(rows) = self.first_of_run(&shards, may_be_current).await else { return Ok(None) };
            if is_applied(&rows) || awaited.check(log, rows.uncommitted.as_ref()).await? {
                return Ok(Some(rows));
            }
            outdated.clone_from(&rows.uncommitted);
        }
    }

    /// Waits for a snapshot that passes a test. Returns `None` if no run is active, or if it ends first.
    pub async fn first(&self, passes: impl Fn(&Published) -> bool) -> Option<Arc<Published>> {
        self.first_of_run(&self.shards()?, passes).await
    }

    async fn first_of_run(
        &self,
        shards: &Arc<[ShardId]>,
        passes: impl Fn(&Published) -> bool,
    ) -> Option<Arc<Published>> {
        let mut published = self.watch();
        loop {
            let found = published.borrow_and_update().clone().filter(|rows| passes(rows));
            self.with_run(shards, |_| ())?;
            if found.is_some() {
                return found;
            }
            // A deposed run notices that when it looks at its journal.
            self.0.wake.notify_one();
            published.changed().await.ok()?;
        }
    }

    /// Applies a statement after all changes that were stored before the call, and waits for its commit. It does not
    /// begin after the deadline, or after the future was dropped.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn execute(
        &self,
        log: &dyn LogStore,
        hold: &InputHold,
        request: &Arc<StatementRequest>,
        deadline: Instant,
    ) -> Result<Applied, Rejection> {
        let shards = self.shards().ok_or(Rejection::NotRunning)?;
        let fetched = timeout_at(deadline, tails(log, &shards)).await.map_err(|_| Rejection::TimedOut)?;
        let unheld = timeout_at(deadline, hold.exclude()).await.map_err(|_| Rejection::TimedOut)?;
        let (sender, mut answered) = oneshot::channel();
        let answer = Answer { sender, _unheld: unheld };
        let queued = Queued { request: request.clone(), tails: fetched.map_err(Rejection::Store)?.0, answer };
        self.with_run(&shards, |run| run.push(queued)).ok_or(Rejection::NotRunning)??;
        self.0.wake.notify_one();
        let outcome = match timeout_at(deadline, &mut answered).await {
            Err(_) if self.with_run(&shards, |run| run.withdraw(request)).flatten().is_some() => {
                return Err(Rejection::TimedOut);
            }
            Err(_) => timeout(COMMIT_TIMEOUT, answered).await,
            outcome => outcome,
        };
        outcome.ok().and_then(Result::ok).unwrap_or(Err(Rejection::Interrupted))
    }

    /// Returns whether the active run has had a statement so recently that more are likely.
    pub(crate) fn expects_statements(&self) -> bool {
        let last = self.0.run.lock().as_ref().and_then(|run| run.last_statement);
        last.is_some_and(|last| last.elapsed() < RECENT_STATEMENT)
    }

    /// Sets the shard of the change log, for the active run and for later ones. A shard must never return once it was
    /// replaced. Calls of `choose` do not overlap, so an earlier choice cannot replace a later one.
    pub fn choose_log(&self, choose: impl FnOnce() -> Option<ShardId>) {
        let mut wanted = self.0.wanted_log.lock();
        if std::mem::replace(&mut *wanted, choose()) != *wanted {
            self.0.wake.notify_one();
        }
    }

    pub(crate) fn wanted_log(&self) -> Option<ShardId> {
        *self.0.wanted_log.lock()
    }

    /// Waits until a caller may need the run. Cancel-safe.
    pub(crate) async fn woken(&self) {
        self.0.wake.notified().await;
    }

    /// Makes a run the active one, until the result is dropped.
    pub(crate) fn activate(
        &self,
        inputs: impl Iterator<Item = ShardId>,
        journal: ShardId,
        definition: String,
    ) -> ActiveRun {
        let shards: Arc<[ShardId]> = inputs.chain([journal]).collect();
        let mut run = self.0.run.lock();
        *run = Some(RunState {
            shards: shards.clone(),
            definition,
            queue: VecDeque::new(),
            last_statement: None,
        });
        self.0.published.send_replace(None);
        ActiveRun { queue: StatementQueue { link: self.clone(), shards } }
    }

    fn shards(&self) -> Option<Arc<[ShardId]>> {
        self.0.run.lock().as_ref().map(|run| run.shards.clone())
    }

    /// Returns `None` if that run has ended.
    fn with_run<T>(&self, shards: &Arc<[ShardId]>, work: impl FnOnce(&mut RunState) -> T) -> Option<T> {
        self.0.run.lock().as_mut().filter(|run| Arc::ptr_eq(&run.shards, shards)).map(work)
    }
}

/// Returns the current tails of the inputs and of the journal. A deleted shard has no batch to wait for.
async fn tails(log: &dyn LogStore, shards: &[ShardId]) -> Result<(Vec<(ShardId, Lsn)>, Lsn), StoreError> {
    log.catch_up(shards).await?;
    let Some((journal, inputs)) = shards.split_last() else { return Ok((Vec::new(), 0)) };
    let inputs = inputs.iter().filter_map(|shard| Some((*shard, log.tail(*shard).ok()?)));
    // No snapshot of a dropped table is current.
    Ok((inputs.collect(), log.tail(*journal).unwrap_or(Lsn::MAX)))
}

impl RunState {
    fn push(&mut self, queued: Queued) -> Result<(), Rejection> {
        if self.queue.len() >= MAX_QUEUED {
            self.queue.retain(|queued| !queued.answer.is_closed());
        }
        if queued.request.statement.definition != self.definition {
            Err(Rejection::Outdated)
        } else if self.queue.len() >= MAX_QUEUED {
            Err(Rejection::QueueFull)
        } else {
            self.last_statement = Some(Instant::now());
            self.queue.push_back(queued);
            Ok(())
        }
    }

    fn withdraw(&mut self, request: &Arc<StatementRequest>) -> Option<Queued> {
        let index = self.queue.iter().position(|queued| Arc::ptr_eq(&queued.request, request))?;
        self.queue.remove(index)
    }

    /// Whether the table has applied all changes that precede the first statement.
    fn has_ready(&mut self, positions: &BTreeMap<ShardId, Lsn>) -> bool {
        while self.queue.front().is_some_and(|first| first.answer.is_closed()) {
            self.queue.pop_front();
        }
        self.queue.front().is_some_and(|first| has_read(positions, &first.tails))
    }
}

impl Drop for RunState {
    fn drop(&mut self) {
        for queued in self.queue.drain(..) {
            queued.answer.send(Err(Rejection::NotRunning));
        }
    }
}

/// The statements of one run. It is empty once that run has ended.
#[derive(Debug, Clone)]
pub(crate) struct StatementQueue {
    link: TableLink,
    shards: Arc<[ShardId]>,
}

impl StatementQueue {
    pub fn is_empty(&self) -> bool {
        self.link.with_run(&self.shards, |run| run.queue.is_empty()) != Some(false)
    }

    pub fn has_ready(&self, positions: &BTreeMap<ShardId, Lsn>) -> bool {
        self.link.with_run(&self.shards, |run| run.has_ready(positions)) == Some(true)
    }

    /// Takes the next statement, if the table has reached its tails.
    pub fn pop(&self, positions: &BTreeMap<ShardId, Lsn>) -> Option<Queued> {
        self.link.with_run(&self.shards, |run| {
            if run.has_ready(positions) { run.queue.pop_front() } else { None }
        })?
    }
}

/// A run's end of the link.
#[derive(Debug)]
pub(crate) struct ActiveRun {
    pub queue: StatementQueue,
}

impl ActiveRun {
    pub fn link(&self) -> &TableLink {
        &self.queue.link
    }

    pub fn publish(&self, rows: Published) {
        self.replace(Some(Arc::new(rows)));
    }

    /// Drops the snapshot unless a caller waits, so that the operator can change its rows in place.
    pub fn withdraw_unwanted(&self) {
        if self.link().0.published.receiver_count() == 0 {
            self.replace(None);
        }
    }

    fn replace(&self, rows: Option<Arc<Published>>) {
        // The previous rows are freed outside the lock.
        drop(self.link().with_run(&self.queue.shards, |_| self.link().0.published.send_replace(rows)));
    }
}

impl Drop for ActiveRun {
    fn drop(&mut self) {
        let StatementQueue { link, shards } = &self.queue;
        let mut run = link.0.run.lock();
        let ended = run.take_if(|run| Arc::ptr_eq(&run.shards, shards));
        let _rows = ended.map(|_| link.0.published.send_replace(None));
        drop(run);
    }
}
