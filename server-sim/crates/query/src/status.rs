//! Progress and statistics of a query.

use crate::capacity::TableLimit;
use crate::engine::Operator;
use crate::engine::change_class::ColumnSet;
use crate::engine::warning::Warning;
use crate::engine::watcher::Holdup;
use crate::index_link::IndexLink;
use crate::notice::Notice;
use crate::positions::Positions;
use crate::watermark::IDLE_LAG_MS;
use hstream_store::{Backoff, Lsn, ShardId};
use hstreamdb_proto::sql_error::Fault;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// Back-off between retries of a failed store call.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));

/// The statistics of a query, accumulated over all its runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// Rows that were read.
    pub read: u64,
    /// Results that were written.
    pub written: u64,
    /// Rows that were dropped because of errors, by reason.
    pub dropped: BTreeMap<String, DroppedRows>,
    /// The reason why the query is blocked, as a clause for a status message.
    pub waits: Option<String>,
    /// The next LSN to read from each source shard.
    pub positions: BTreeMap<ShardId, Lsn>,
    /// Size of the operator's state in bytes.
    pub held_bytes: usize,
}

/// Rows that were dropped for one reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DroppedRows {
    /// Number of rows.
    pub rows: u64,
    /// Shard, LSN and batch index of the last dropped row, if it was a single record.
    pub last: Option<(ShardId, Lsn, u32)>,
    /// The error message for the last dropped row.
    pub why: String,
}

/// The condition of a table that cannot grow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fullness {
    /// The limit that it has reached.
    pub limit: TableLimit,
    /// Whether a change waits.
    pub has_backlog: bool,
    /// The columns that the expressions of waiting changes may name.
    pub named_columns: ColumnSet,
}

/// A shared handle to a query's live [`Status`]. Clones refer to the same status.
#[derive(Debug, Clone, Default)]
pub struct QueryStats(Arc<LiveStatus>);

#[derive(Debug, Default)]
struct LiveStatus {
    status: Mutex<Status>,
    warnings: Mutex<Vec<Warning>>,
    notices: Mutex<Vec<Notice>>,
    holdup: Mutex<Option<Holdup>>,
    failures: Mutex<Vec<(String, u64, Fault)>>,
    copy_bytes: Mutex<Vec<usize>>,
    build: Mutex<Option<String>>,
    indexes: IndexLink,
    fullness: watch::Sender<Option<Fullness>>,
    /// The shard of the journal, and the positions that it has.
    journalled: Mutex<Option<(ShardId, Positions)>>,
    /// The journal entries that take more MiB to unpack than all later ones, with that number.
    large_entries: Mutex<Vec<(Lsn, usize)>>,
    /// The append-time watermark of the last step.
    watermark_ms: AtomicU64,
    /// Whether the operator then had state that the passing of time changes.
    has_deadline: AtomicBool,
    is_finished: AtomicBool,
    initial_results: OnceLock<u64>,
    /// Changes once per run, when the run is healthy.
    health: watch::Sender<()>,
}

impl QueryStats {
    /// Returns a snapshot of the status.
    pub fn now(&self) -> Status {
        self.status().clone()
    }

    /// Returns whether a run has ended because the query reached its `LIMIT`. All results are written by then.
    pub fn is_finished(&self) -> bool {
        self.0.is_finished.load(Ordering::Acquire)
    }

    /// Returns a receiver that sees a change when the next run is healthy: it has no work left, or has passed the row
    /// at which the previous run stopped.
    pub fn health(&self) -> watch::Receiver<()> {
        self.0.health.subscribe()
    }

    /// Returns the number of written results when the operator first had no work left. They include the
    /// results for all rows that the query's copies of views began with.
    pub fn initial_results(&self) -> Option<u64> {
        self.0.initial_results.get().copied()
    }

    pub(crate) fn note_initial_results(&self) {
        self.0.initial_results.get_or_init(|| self.status().written);
    }

    /// Returns the current warnings about the statement.
    pub fn warnings(&self) -> Vec<Warning> {
        let mut warnings = self.0.warnings.lock().clone();
        warnings.extend(self.0.indexes.warnings());
        warnings
    }

    /// Returns the link to the indexes of a table or a view.
    pub fn indexes(&self) -> &IndexLink {
        &self.0.indexes
    }

    /// Returns the reasons why the table, or tables that the query follows, were wrong after the last step.
    pub fn notices(&self) -> Vec<Notice> {
        self.0.notices.lock().clone()
    }

    pub(crate) fn set_notices(&self, notices: Vec<Notice>) {
        *self.0.notices.lock() = notices;
    }

    /// Returns why results waited after the last step. Its end is a time of this node's clock.
    pub fn holdup(&self) -> Option<Holdup> {
        let holdup = self.0.holdup.lock().clone()?;
        Some(Holdup { until_ms: holdup.until_ms.map(|until| until.saturating_add(IDLE_LAG_MS)), ..holdup })
    }

    /// Returns the append-time watermark, in milliseconds since 1970.
    pub fn watermark_ms(&self) -> u64 {
        self.0.watermark_ms.load(Ordering::Relaxed)
    }

    /// Returns whether the passing of time will change the state, as with open windows or `NOW()`.
    pub fn has_deadline(&self) -> bool {
        self.0.has_deadline.load(Ordering::Relaxed)
    }

    pub(crate) fn set_watermark(&self, time_ms: u64) {
        self.0.watermark_ms.store(time_ms, Ordering::Relaxed);
    }

    /// Returns the durable positions, once a run has replayed this journal.
    pub fn journalled(&self, journal: ShardId) -> Option<Positions> {
        self.0.journalled.lock().clone().filter(|known| known.0 == journal).map(|known| known.1)
    }

    /// Returns the memory that a replay needs to unpack the largest entry of the journal.
    pub fn unpack_bytes(&self) -> usize {
        self.0.large_entries.lock().first().map_or(0, |(_, mebibytes)| mebibytes << 20)
    }

    /// Notes an entry of the journal, which takes `bytes` to unpack.
    pub(crate) fn note_entry(&self, lsn: Lsn, bytes: usize) {
        if let mebibytes @ 1.. = bytes >> 20 {
            let mut entries = self.0.large_entries.lock();
            entries.retain(|(_, earlier)| *earlier > mebibytes);
            entries.push((lsn, mebibytes));
        }
    }

    pub(crate) fn inherit_entries(&self, earlier: &QueryStats) {
        let entries = earlier.0.large_entries.lock().clone();
        *self.0.large_entries.lock() = entries;
    }

    pub(crate) fn forget_entries_before(&self, first: Lsn) {
        self.0.large_entries.lock().retain(|(lsn, _)| *lsn >= first);
    }

    /// Sets what an earlier owner has reported. It is shown until a run has restored the state.
    pub fn inherit(&self, held_bytes: usize, reached: Option<TableLimit>) {
        self.status().held_bytes = held_bytes;
        let unscanned = |limit| Fullness { limit, has_backlog: true, named_columns: ColumnSet(u64::MAX) };
        self.set_fullness(reached.map(unscanned));
    }

    /// Returns the condition of a table while it is full.
    pub fn fullness(&self) -> Option<Fullness> {
        self.0.fullness.borrow().clone()
    }

    /// Returns a receiver of [`QueryStats::fullness`].
    pub fn watch_fullness(&self) -> watch::Receiver<Option<Fullness>> {
        self.0.fullness.subscribe()
    }

    pub(crate) fn set_fullness(&self, fullness: Option<Fullness>) {
        self.0.fullness.send_if_modified(|known| std::mem::replace(known, fullness) != *known);
    }

    pub(crate) fn set_journalled(&self, journal: ShardId, positions: Positions) {
        *self.0.journalled.lock() = Some((journal, positions));
    }

    pub(crate) fn advance_journalled(&self, moved: impl Iterator<Item = (ShardId, (Lsn, u32))>) {
        if let Some((_, positions)) = &mut *self.0.journalled.lock() {
            positions.extend(moved);
        }
    }

    /// While the query lacks initial rows of a table, says what it does, as a predicate.
    pub fn build(&self) -> Option<String> {
        self.0.build.lock().clone()
    }

    pub(crate) fn set_build(&self, activity: Option<String>) {
        *self.0.build.lock() = activity;
    }

    pub(crate) fn set_warnings(&self, warnings: Vec<Warning>) {
        *self.0.warnings.lock() = warnings;
    }

    /// Returns [`Operator::current_failures`] after the last step.
    pub fn current_failures(&self) -> Vec<(String, u64, Fault)> {
        self.0.failures.lock().clone()
    }

    /// Returns [`Operator::copy_bytes`] after the last step.
    pub fn copy_bytes(&self) -> Vec<usize> {
        self.0.copy_bytes.lock().clone()
    }

    pub(crate) fn observe(&self, operator: &mut dyn Operator) {
        self.set_holdup(operator.holdup());
        let has_deadline =
            operator.table().is_none() && operator.due_ms().or(operator.clock_due_ms()).is_some();
        self.0.has_deadline.store(has_deadline, Ordering::Relaxed);
        *self.0.failures.lock() = operator.current_failures().unwrap_or_default();
        *self.0.copy_bytes.lock() = operator.copy_bytes();
    }

    pub(crate) fn set_holdup(&self, holdup: Option<Holdup>) {
        *self.0.holdup.lock() = holdup;
    }

    pub(crate) fn set_finished(&self) {
        self.0.is_finished.store(true, Ordering::Release);
    }

    pub(crate) fn set_healthy(&self) {
        self.0.health.send_replace(());
    }

    pub(crate) fn status(&self) -> MutexGuard<'_, Status> {
        self.0.status.lock()
    }
}

/// Retries one call for as long as the query runs, and reports the reason in the query's status.
#[derive(Debug)]
pub(crate) struct Retry<'a> {
    stats: &'a QueryStats,
    backoff: Backoff,
    has_waited: bool,
}

impl Retry<'_> {
    pub fn new(stats: &QueryStats) -> Retry<'_> {
        Retry { stats, backoff: BACKOFF, has_waited: false }
    }

    /// Records a failure and waits for the back-off.
    pub async fn again(&mut self, why: String) {
        self.stats.status().waits = Some(why);
        self.backoff.wait().await;
        self.has_waited = true;
    }
}

impl Drop for Retry<'_> {
    fn drop(&mut self) {
        if self.has_waited {
            self.stats.status().waits = None;
        }
    }
}
