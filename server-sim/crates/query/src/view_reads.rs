//! Serves reads from a running view.

use crate::engine::{Context, Operator, Query, RowSet, SqlError};
use crate::failure::Failure;
use crate::memory::snapshot_limit;
use crate::notice::{Notice, with_notices};
use crate::run::Run;
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use tokio::sync::{mpsc, oneshot};

/// A request to evaluate `SELECT … FROM view` with [`Operator::select`].
#[derive(Debug)]
pub struct ViewRead {
    /// The query to evaluate.
    pub select: Query,
    /// Batches that the view must process before it answers.
    pub read: Vec<(ShardId, Lsn)>,
    /// Receives the rows. The sender is dropped if the run ends first.
    pub answer: oneshot::Sender<Result<Vec<Bytes>, SqlError>>,
}

/// A request to evaluate `SELECT … FROM view` with [`Operator::snapshot`]. The query continues while the caller takes
/// the rows.
#[derive(Debug)]
pub struct SnapshotRead {
    /// The query to evaluate.
    pub select: Query,
    /// Its dialect and parameters.
    pub context: Context,
    /// Maximum size of the snapshot in bytes. The limit is lower while the node is short of memory.
    pub max_bytes: usize,
    /// Batches that the view must process before it answers.
    pub read: Vec<(ShardId, Lsn)>,
    /// Receives the rows. The sender is dropped if the run ends first.
    pub answer: oneshot::Sender<Result<Box<dyn RowSet>, SqlError>>,
}

/// A kind of view read.
pub(crate) trait Read: Send + 'static {
    /// Batches that the view must process before it answers.
    fn waits_for(&self) -> &[(ShardId, Lsn)];

    fn is_abandoned(&self) -> bool;

    /// Evaluates the read and sends the result, unless the caller has disconnected.
    fn answer(self, operator: &dyn Operator, notices: Vec<Notice>);
}

impl Read for ViewRead {
    fn waits_for(&self) -> &[(ShardId, Lsn)] {
        &self.read
    }

    fn is_abandoned(&self) -> bool {
        self.answer.is_closed()
    }

    fn answer(self, operator: &dyn Operator, _: Vec<Notice>) {
        let _ = self.answer.send(operator.select(&self.select));
    }
}

impl Read for SnapshotRead {
    fn waits_for(&self) -> &[(ShardId, Lsn)] {
        &self.read
    }

    fn is_abandoned(&self) -> bool {
        self.answer.is_closed()
    }

    fn answer(self, operator: &dyn Operator, notices: Vec<Notice>) {
        let rows = operator.snapshot(&self.select, &self.context, snapshot_limit(self.max_bytes));
        let _ = self.answer.send(rows.map(|rows| with_notices(rows, notices)));
    }
}

impl<R: Read> Read for Box<R> {
    fn waits_for(&self) -> &[(ShardId, Lsn)] {
        R::waits_for(self)
    }

    fn is_abandoned(&self) -> bool {
        R::is_abandoned(self)
    }

    fn answer(self, operator: &dyn Operator, notices: Vec<Notice>) {
        R::answer(*self, operator, notices);
    }
}

/// Reads that are waiting for a response.
#[derive(Debug)]
pub(crate) struct ViewReads<'a, R> {
    arriving: &'a mut mpsc::Receiver<R>,
    waiting: Vec<R>,
}

impl<'a, R: Read> ViewReads<'a, R> {
    pub fn new(arriving: &'a mut mpsc::Receiver<R>) -> Self {
        ViewReads { arriving, waiting: Vec::new() }
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Waits for the next read. Cancel-safe.
    pub async fn arrival(&mut self) {
        match self.arriving.recv().await {
            Some(read) => self.waiting.push(read),
            None => std::future::pending().await,
        }
    }

    /// Answers the reads for which the run has caught up.
    ///
    /// # Errors
    /// The engine has failed and the run cannot continue.
    pub async fn answer(&mut self, run: &mut Run) -> Result<(), Failure> {
        while let Ok(read) = self.arriving.try_recv() {
            self.waiting.push(read);
        }
        // Rows whose time has come enter or leave the view before a read.
        if !self.waiting.is_empty() && !run.is_busy() && run.is_behind_clock() {
            run.advance().await?;
        }
        let is_ready = |read: &mut R| {
            let has_read = |(shard, lsn): &(ShardId, Lsn)| run.has_read(*shard, *lsn);
            read.is_abandoned() || (run.is_settled() && read.waits_for().iter().all(has_read))
        };
        let ready: Vec<R> = self.waiting.extract_if(.., is_ready).collect();
        for read in ready {
            if !read.is_abandoned() {
                let notices = run.notices();
                run.inspect(move |operator| read.answer(operator, notices)).await?;
            }
        }
        Ok(())
    }
}
