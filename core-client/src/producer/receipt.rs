//! The receipt for one record. Consecutive single appends to a batch share one result.

use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    record::RecordId,
    telemetry::SendSpan,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    iter::successors,
    ops::Range,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, Waker},
};

/// A future that resolves to the id of an appended record once the record is stored.
///
/// Dropping the receipt does not cancel the append; [`withdraw`](super::Producer::withdraw) does.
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

/// Returns the error for a withdrawn record.
pub(super) fn withdrawn() -> Error {
    Error::new(ErrorKind::Cancelled, "append").with_message("the append was cancelled before it was sent")
}

/// The results of consecutive records, and the tasks that wait for them.
#[derive(Debug, Default)]
struct SharedResult {
    first: OnceLock<BatchResult>,
    /// By the index of the receipt.
    wakers: Mutex<BTreeMap<usize, Waker>>,
    /// The spans of traced records, with the index of their receipt.
    spans: Mutex<Vec<(usize, SendSpan)>>,
    withdrawals: Mutex<Withdrawals>,
    /// The result of the withdrawn receipts, if there are any.
    withdrawal_error: OnceLock<Error>,
}

#[derive(Debug, Default)]
struct Withdrawals {
    receipts: BTreeSet<usize>,
    /// The receipts before this index can no longer be withdrawn.
    committed: usize,
}

#[derive(Debug)]
enum Results {
    Stored(Box<[RecordId]>),
    Failed(Error),
    Mixed(Box<[Result<RecordId>]>),
}

/// The result of the receipts that were sent in one batch. There are several if a slow link made the producer split the
/// batch.
#[derive(Debug)]
struct BatchResult {
    receipts: Range<usize>,
    results: Results,
    next: OnceLock<Box<BatchResult>>,
}

impl BatchResult {
    #[inline]
    fn id_of(&self, receipt: usize) -> Result<RecordId> {
        let index = receipt - self.receipts.start;
        match &self.results {
            Results::Stored(ids) => ids.get(index).copied().ok_or_else(closed),
            Results::Failed(error) => Err(error.clone()),
            Results::Mixed(results) => results.get(index).cloned().ok_or_else(closed)?,
        }
    }
}

impl SharedResult {
    #[inline]
    fn results(&self) -> impl Iterator<Item = &BatchResult> {
        successors(self.first.get(), |result| result.next.get().map(Box::as_ref))
    }

    /// Resolves these receipts. Spans end first, because a program may exit as soon as it has the result.
    fn set(&self, receipts: Range<usize>, results: Results) {
        let result = BatchResult { receipts: receipts.clone(), results, next: OnceLock::new() };
        {
            // The lock also orders the results.
            let mut spans = self.spans.lock();
            for (index, span) in spans.extract_if(.., |(index, _)| receipts.contains(index)) {
                span.end(result.id_of(index).as_ref());
            }
            match self.results().last() {
                None => drop(self.first.set(result)),
                Some(last) => drop(last.next.set(Box::new(result))),
            }
        }
        let woken = {
            let mut wakers = self.wakers.lock();
            let mut woken = wakers.split_off(&receipts.start);
            wakers.append(&mut woken.split_off(&receipts.end));
            woken
        };
        woken.into_values().for_each(Waker::wake);
    }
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
    /// Returns the result if the record is resolved. Takes no lock, unless its batch has withdrawn records.
    pub(crate) fn result(&self) -> Option<Result<RecordId>> {
        if let Some(error) = self.shared.withdrawal_error.get()
            && self.shared.withdrawals.lock().receipts.contains(&self.index)
        {
            return Some(Err(error.clone()));
        }
        let result = self.shared.results().find(|result| result.receipts.contains(&self.index))?;
        Some(result.id_of(self.index))
    }

    /// Resolves the receipt with `error`, unless its record is committed to a connection. Returns whether it did.
    pub(super) fn withdraw(&self, error: impl FnOnce() -> Error) -> bool {
        {
            let mut withdrawals = self.shared.withdrawals.lock();
            if self.index < withdrawals.committed {
                return false;
            }
            self.shared.withdrawal_error.get_or_init(error);
            withdrawals.receipts.insert(self.index);
        }
        let waker = self.shared.wakers.lock().remove(&self.index);
        waker.into_iter().for_each(Waker::wake);
        true
    }

    /// Returns another receipt for the same record.
    pub(crate) fn share(&self) -> Receipt {
        Receipt { shared: Arc::clone(&self.shared), index: self.index }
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
    /// The unresolved receipts.
    receipts: Range<usize>,
}

impl ReceiptGroup {
    /// Returns the receipt for the next record.
    pub fn issue(&mut self) -> Receipt {
        self.receipts.end += 1;
        Receipt { shared: self.shared.clone(), index: self.receipts.end - 1 }
    }

    /// The number of receipts issued.
    pub fn records(&self) -> usize {
        self.receipts.len()
    }

    /// Keeps the first `records` receipts, and returns the others. Neither group may issue more.
    pub fn split_off(&mut self, records: usize) -> ReceiptGroup {
        let others = self.receipts.start + records..self.receipts.end;
        self.receipts.end = others.start;
        ReceiptGroup { shared: self.shared.clone(), receipts: others }
    }

    /// Rules out later withdrawals.
    pub fn commit(&self) {
        let mut withdrawals = self.shared.withdrawals.lock();
        withdrawals.committed = withdrawals.committed.max(self.receipts.end);
    }

    /// Whether all receipts are withdrawn.
    pub fn is_withdrawn(&self) -> bool {
        let withdrawals = self.shared.withdrawals.lock();
        self.receipts.clone().rev().all(|index| withdrawals.receipts.contains(&index))
    }

    /// Visits the withdrawn receipts in order, by their position in this group.
    pub fn for_each_withdrawn(&self, visit: impl FnMut(usize)) {
        let withdrawals = self.shared.withdrawals.lock();
        withdrawals
            .receipts
            .range(self.receipts.clone())
            .map(|index| index - self.receipts.start)
            .for_each(visit);
    }

    /// Resolves each receipt with its own result.
    pub fn resolve_each(mut self, results: Box<[Result<RecordId>]>) {
        self.shared.set(std::mem::take(&mut self.receipts), Results::Mixed(results));
    }

    /// Resolves all receipts. `result` holds one id for each, in order.
    pub fn resolve(mut self, result: Result<&[RecordId], &Error>) {
        let results =
            result.map_or_else(|error| Results::Failed(error.clone()), |ids| Results::Stored(ids.into()));
        self.shared.set(std::mem::take(&mut self.receipts), results);
    }
}

impl Drop for ReceiptGroup {
    fn drop(&mut self) {
        if !self.receipts.is_empty() {
            self.shared.set(self.receipts.clone(), Results::Failed(closed()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn the_parts_of_a_split_group_resolve_separately_and_in_any_order() {
        let mut first = ReceiptGroup::default();
        let tasks: Vec<_> = (0..3).map(|_| tokio::spawn(first.issue())).collect();
        tokio::time::sleep(Duration::from_secs(1)).await;
        let mut second = first.split_off(1);
        let third = second.split_off(1);
        let id = |batch_id| RecordId { shard_id: 1, batch_id, batch_index: 0 };
        third.resolve(Ok(&[id(3)]));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(tasks.iter().map(|task| task.is_finished()).collect::<Vec<_>>(), [false, false, true]);
        first.resolve(Ok(&[id(1)]));
        drop(second);
        let results = futures::future::join_all(tasks).await;
        let results: Vec<_> =
            results.into_iter().map(|task| task.unwrap().map_err(|error| error.kind())).collect();
        assert_eq!(results, [Ok(id(1)), Err(ErrorKind::Closed), Ok(id(3))]);
    }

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
