//! The receipt for one record. Consecutive single appends to a batch share one result.

use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    record::RecordId,
    telemetry::SendSpan,
};
use std::{
    collections::BTreeMap,
    future::Future,
    mem,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, Waker},
};

/// A future that resolves to the id of an appended record once the record is stored.
///
/// Dropping the receipt does not cancel the append.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// # client.create_stream("orders", Default::default()).await?;
/// use hstreamdb::Record;
///
/// let producer = client.producer("orders").build().await?;
/// // Queue both records before awaiting a receipt, so that they can share a batch.
/// let first = producer.append(Record::raw("created").with_key("order-1")).await?;
/// let second = producer.append(Record::raw("paid").with_key("order-1")).await?;
///
/// let (first, second) = (first.await?, second.await?);
/// assert!(first < second);
/// # Ok(())
/// # }
/// ```
#[must_use = "the record may fail: await the receipt, or flush the producer"]
#[derive(Debug)]
pub struct Receipt {
    shared: Arc<SharedResult>,
    index: usize,
}

/// Returns the error for an operation on a closed producer.
pub(super) fn closed() -> Error {
    Error::new(ErrorKind::Closed, "append").with_message("the producer is closed")
}

/// The result of consecutive records, and the tasks that wait for it.
#[derive(Debug, Default)]
struct SharedResult {
    ids: OnceLock<Result<Box<[RecordId]>>>,
    /// By the index of the receipt.
    wakers: Mutex<BTreeMap<usize, Waker>>,
    /// The spans of traced records, with the index of their receipt.
    spans: Mutex<Vec<(usize, SendSpan)>>,
}

impl SharedResult {
    /// Sets the result, unless it is set. Spans end first, because a program may exit as soon as it has the result.
    fn set(&self, result: impl FnOnce() -> Result<Box<[RecordId]>>) {
        if self.ids.get().is_some() {
            return;
        }
        let (result, mut spans) = (result(), self.spans.lock());
        for (index, span) in spans.drain(..) {
            span.end(id_at(&result, index).as_ref());
        }
        let _ = self.ids.set(result);
    }
}

#[inline]
fn id_at(ids: &Result<Box<[RecordId]>>, index: usize) -> Result<RecordId> {
    ids.as_ref().map_err(Error::clone)?.get(index).copied().ok_or_else(closed)
}

/// Ends the span of a traced append when its result is known.
#[inline]
pub(super) fn ending(span: Option<SendSpan>, receipt: Result<Receipt>) -> Result<Receipt> {
    match (span, &receipt) {
        (None, _) => {}
        (Some(span), Err(error)) => span.end(Err(error)),
        (Some(span), Ok(receipt)) => {
            let mut spans = receipt.shared.spans.lock();
            match receipt.result() {
                Some(result) => span.end(result.as_ref()),
                None => spans.push((receipt.index, span)),
            }
        }
    }
    receipt
}

impl Receipt {
    /// Returns the result if the record is resolved. Takes no lock.
    pub(crate) fn result(&self) -> Option<Result<RecordId>> {
        self.shared.ids.get().map(|ids| id_at(ids, self.index))
    }

    /// Like [`Future::poll`]. Only the most recent waker is woken.
    pub(crate) fn poll_result(&self, waker: &Waker) -> Poll<Result<RecordId>> {
        if let Some(result) = self.result() {
            return Poll::Ready(result);
        }
        let waker = waker.clone();
        // Dropped after the lock is released.
        let _replaced = self.shared.wakers.lock().insert(self.index, waker);
        // The result may have been set before the waker was registered.
        self.result().map_or(Poll::Pending, Poll::Ready)
    }
}

impl Future for Receipt {
    type Output = Result<RecordId>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_result(context.waker()).map(|result| result.inspect_err(Error::mark_seen))
    }
}

/// Issues and resolves the receipts of consecutive records. If it is dropped unresolved, they fail as closed.
#[derive(Debug, Default)]
pub(super) struct ReceiptGroup {
    shared: Arc<SharedResult>,
    records: usize,
}

impl ReceiptGroup {
    /// Returns the receipt for the next record.
    pub fn issue(&mut self) -> Receipt {
        self.records += 1;
        Receipt { shared: self.shared.clone(), index: self.records - 1 }
    }

    /// The number of receipts issued.
    pub fn records(&self) -> usize {
        self.records
    }

    /// Resolves all receipts. `result` holds one id for each, in order.
    pub fn resolve(self, result: Result<&[RecordId], &Error>) {
        self.shared.set(|| result.map(Box::from).map_err(Error::clone));
    }
}

impl Drop for ReceiptGroup {
    fn drop(&mut self) {
        self.shared.set(|| Err(closed()));
        let wakers = mem::take(&mut *self.shared.wakers.lock());
        wakers.into_values().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn each_waiting_task_gets_the_id_of_its_record() {
        let mut group = ReceiptGroup::default();
        let tasks: Vec<_> = (0..3).map(|_| tokio::spawn(group.issue())).collect();
        // The paused clock advances only when all tasks wait.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let ids = [0, 1, 2].map(|batch_index| RecordId { shard_id: 1, batch_id: 2, batch_index });
        group.resolve(Ok(&ids));
        for (task, id) in tasks.into_iter().zip(ids) {
            let resolved = tokio::time::timeout(Duration::from_secs(1), task).await;
            assert_eq!(resolved.unwrap().unwrap().unwrap(), id);
        }
    }
}
