//! Questions to a running query: what a view has now.

use crate::engine::{Query, SqlError};
use crate::failure::Failure;
use crate::run::Run;
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use tokio::sync::{mpsc, oneshot};

/// A `SELECT … FROM view`.
#[derive(Debug)]
pub struct ViewRead {
    /// What is asked for.
    pub select: Query,
    /// Batches that the view has to have read before.
    pub read: Vec<(ShardId, Lsn)>,
    /// Gets the rows. It is dropped if the run ends before that.
    pub answer: oneshot::Sender<Result<Vec<Bytes>, SqlError>>,
}

/// Questions that wait for their answer.
#[derive(Debug)]
pub(crate) struct ViewReads<'a> {
    arriving: &'a mut mpsc::Receiver<ViewRead>,
    waiting: Vec<ViewRead>,
}

impl ViewReads<'_> {
    pub fn new(arriving: &mut mpsc::Receiver<ViewRead>) -> ViewReads<'_> {
        ViewReads { arriving, waiting: Vec::new() }
    }

    /// Returns when another one has come. Cancellation loses none.
    pub async fn come(&mut self) {
        match self.arriving.recv().await {
            Some(view_read) => self.waiting.push(view_read),
            None => std::future::pending().await,
        }
    }

    /// Answers those for which the run has read enough.
    ///
    /// # Errors
    /// The engine has failed altogether.
    pub async fn answer(&mut self, run: &mut Run) -> Result<(), Failure> {
        while let Ok(view_read) = self.arriving.try_recv() {
            self.waiting.push(view_read);
        }
        let is_ready = |view_read: &mut ViewRead| {
            view_read.answer.is_closed()
                || view_read.read.iter().all(|(shard, lsn)| run.has_read(*shard, *lsn))
        };
        let ready: Vec<ViewRead> = self.waiting.extract_if(.., is_ready).collect();
        for ViewRead { select, answer, .. } in ready {
            let rows = run.select(select).await?;
            // Who asked may have gone.
            let _ = answer.send(rows);
        }
        Ok(())
    }
}
