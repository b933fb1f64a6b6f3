//! Serves reads from a running view.

use crate::engine::{Query, SqlError};
use crate::failure::Failure;
use crate::run::Run;
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use tokio::sync::{mpsc, oneshot};

/// A request to evaluate `SELECT … FROM view`.
#[derive(Debug)]
pub struct ViewRead {
    /// The query to evaluate.
    pub select: Query,
    /// Batches that the view must process before it answers.
    pub read: Vec<(ShardId, Lsn)>,
    /// Receives the rows. The sender is dropped if the run ends first.
    pub answer: oneshot::Sender<Result<Vec<Bytes>, SqlError>>,
}

/// Reads that are waiting for a response.
#[derive(Debug)]
pub(crate) struct ViewReads<'a> {
    arriving: &'a mut mpsc::Receiver<ViewRead>,
    waiting: Vec<ViewRead>,
}

impl ViewReads<'_> {
    pub fn new(arriving: &mut mpsc::Receiver<ViewRead>) -> ViewReads<'_> {
        ViewReads { arriving, waiting: Vec::new() }
    }

    /// Waits for the next read. Cancel-safe.
    pub async fn come(&mut self) {
        match self.arriving.recv().await {
            Some(view_read) => self.waiting.push(view_read),
            None => std::future::pending().await,
        }
    }

    /// Answers the reads for which the run has caught up.
    ///
    /// # Errors
    /// The engine has failed and the run cannot continue.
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
            // The caller may have disconnected.
            let _ = answer.send(rows);
        }
        Ok(())
    }
}
