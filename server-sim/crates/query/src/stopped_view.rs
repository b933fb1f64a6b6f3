//! The last state of a view whose query does not run.

use crate::capture::Mark;
use crate::compute::run_short;
use crate::counters;
use crate::engine::row_snapshot::RowSnapshot;
use crate::engine::{Context, Operator, Query, RowSet};
use crate::failure::Failure;
use crate::follow::Progress;
use crate::journal::Journal;
use crate::lanes::Lane;
use crate::memory::{StateMemory, snapshot_limit};
use crate::notice::{Notice, with_notices};
use crate::recovery::{Recovered, recover};
use crate::result_writer::last_stored;
use crate::state_table::{KeyKind, StateTable};
use crate::status::Status;
use hstream_store::{FIRST_LSN, LogStore, Lsn, ShardId, StoreError};
use std::fmt;
use std::sync::Arc;
use tokio::sync::Mutex;

/// A view that is restored from its journal for reading only. It writes nothing and fences no run.
pub struct StoppedView {
    operator: Arc<Mutex<Box<dyn Operator>>>,
    status: Status,
    journal: ShardId,
    journal_tail: Lsn,
    /// The state apart from that of the operator.
    table: StateTable,
    progress: Progress,
    /// Whether it is a table whose journal ends with a whole commit.
    is_whole_table: bool,
    _memory: StateMemory,
}

impl fmt::Debug for StoppedView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoppedView").field("journal_tail", &self.journal_tail).finish_non_exhaustive()
    }
}

impl StoppedView {
    /// Restores an operator from the journal in this shard.
    ///
    /// # Errors
    /// [`Failure::Lost`] if a run trimmed the journal during the replay; the caller can try again. Otherwise see
    /// [`Failure`].
    pub async fn load(
        log: Arc<dyn LogStore>,
        journal: ShardId,
        operator: Box<dyn Operator>,
    ) -> Result<StoppedView, Failure> {
        let missing = |error| match error {
            StoreError::ShardNotFound(_) => Failure::NoJournal,
            error => error.into(),
        };
        log.catch_up(&[journal]).await?;
        let start = log.trim_point(journal).map_err(missing)?;
        let journal_tail = log.tail(journal).map_err(missing)?;
        let mut reader = Journal::read_only(log.clone(), journal);
        let recovered = recover(&mut reader, journal_tail, operator, |_, _| ()).await;
        log.catch_up(&[journal]).await?;
        if log.trim_point(journal).map_err(missing)? != start {
            return Err(Failure::Lost);
        }
        let Recovered { table, mut operator, memory, .. } = recovered?;
        let is_whole_table = operator.table().is_some_and(|table| !table.has_unfinished_change());
        // A truncation is decided by its first journal entry, so reads must see all of it.
        let watermark_ms = table.number(&KeyKind::Clock.key(&[])).unwrap_or(0);
        while operator.table().is_some_and(|table| table.is_truncating()) {
            operator = Lane::Long.run(move || operator.step(&[], watermark_ms).map(|_| operator)).await?;
        }
        let mut status = Status { held_bytes: table.bytes() + operator.held_bytes(), ..Status::default() };
        counters::restore(&mut status, &table);
        Ok(StoppedView {
            operator: Arc::new(Mutex::new(operator)),
            status,
            journal_tail,
            progress: Progress::of(&table),
            journal,
            table,
            is_whole_table,
            _memory: memory,
        })
    }

    /// Keeps the state of a view whose run has ended.
    pub(crate) fn of_run(
        operator: Box<dyn Operator>,
        table: StateTable,
        journal: &Journal,
        status: Status,
        memory: StateMemory,
    ) -> StoppedView {
        StoppedView {
            operator: Arc::new(Mutex::new(operator)),
            status,
            journal: journal.shard,
            journal_tail: journal.last(),
            progress: Progress::of(&table),
            table,
            is_whole_table: false,
            _memory: memory,
        }
    }

    /// Returns the counters of the view and the size of its state.
    pub fn status(&self) -> &Status {
        &self.status
    }

    /// Returns whether a view with this many uses of followed tables has all their initial rows, and only
    /// whole commits.
    pub fn is_complete(&self, uses: usize) -> bool {
        self.progress.is_complete(uses)
    }

    /// Returns the last LSN of the journal that the state includes.
    pub fn journal_tail(&self) -> Lsn {
        self.journal_tail
    }

    /// Returns the first batch of a table's change log that the rows do not reflect. It is unknown until the
    /// table runs again if its last commit is incomplete, or may be missing from the log.
    ///
    /// # Errors
    /// The store failed.
    pub async fn log_position(&self, log: &dyn LogStore, shard: ShardId) -> Result<Option<Lsn>, Failure> {
        if !self.is_whole_table {
            return Ok(None);
        } else if let Some(sent) = self.table.get(&KeyKind::Results.shard(shard)) {
            return Ok(last_stored(sent.clone()).map(|last| last + 1));
        }
        // The next run begins the log with these rows.
        log.catch_up(&[self.journal]).await?;
        Ok((log.tail(self.journal)? == self.journal_tail).then_some(FIRST_LSN))
    }

    /// Returns the rows of a table.
    pub async fn rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        self.operator.lock().await.rows()
    }

    /// Evaluates `SELECT … FROM view`, as [`Operator::snapshot`] does.
    ///
    /// # Errors
    /// [`Failure::Engine`].
    pub async fn snapshot(
        &self,
        select: Query,
        context: Context,
        max_bytes: usize,
    ) -> Result<Box<dyn RowSet>, Failure> {
        let (operator, mark) = (self.operator.clone().lock_owned().await, Mark::of(&self.table));

        let mut notices = if mark.is_open { mark.partial().notices } else { mark.notices };
        notices.extend(self.progress.notices.iter().flatten().cloned());
        notices.extend(operator.rows().iter().flat_map(|rows| rows.warnings()).map(Notice::from));
        let rows = run_short(move || operator.snapshot(&select, &context, snapshot_limit(max_bytes))).await?;
        Ok(with_notices(rows, notices))
    }
}
