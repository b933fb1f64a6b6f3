//! The receipts and calls that wait for the records of a batch.

use super::{
    observer::BatchPart,
    omissions::{self, NEVER_SENT, Omission, Omissions},
    outcome::{Call, Positions},
    receipt::{Receipt, ReceiptGroup, withdrawn},
    unseen::UnseenFailures,
};
use crate::{
    error::{Error, Result},
    record::RecordId,
};
use std::{hint::black_box, sync::Arc};
use tokio::time::Instant;

#[derive(Debug)]
enum Waiter {
    Singles(ReceiptGroup),
    Many(Arc<Call>, Positions),
}

impl Waiter {
    fn records(&self) -> usize {
        match self {
            Waiter::Singles(group) => group.records(),
            Waiter::Many(_, positions) => positions.len(),
        }
    }

    fn split_off(&mut self, records: usize) -> Waiter {
        match self {
            Waiter::Singles(group) => Waiter::Singles(group.split_off(records)),
            Waiter::Many(call, positions) => Waiter::Many(call.clone(), positions.split_off(records)),
        }
    }

    fn tag(&self) -> u64 {
        match self {
            Waiter::Singles(_) => 0,
            Waiter::Many(call, _) => call.tag(),
        }
    }
}

/// The waiters for the records of one batch, in batch order.
#[derive(Debug, Default)]
pub(super) struct Waiters(Vec<Waiter>);

impl Waiters {
    /// Creates a list with capacity for `waiters`.
    pub fn with_capacity(waiters: usize) -> Self {
        Waiters(Vec::with_capacity(waiters))
    }

    /// The number of waiters. One waiter can stand for many records.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns a receipt for the batch's next record.
    pub fn push_one(&mut self) -> Receipt {
        if let Some(Waiter::Singles(group)) = self.0.last_mut() {
            return group.issue();
        }
        let mut group = ReceiptGroup::default();
        let receipt = group.issue();
        self.0.push(Waiter::Singles(group));
        receipt
    }

    /// Registers the batch's next record as `position` of `call`. `handle` supplies a clone of `call` if
    /// needed.
    pub fn push_many(&mut self, call: &Arc<Call>, position: usize, mut handle: impl FnMut() -> Arc<Call>) {
        if let Some(Waiter::Many(last, positions)) = self.0.last_mut()
            && Arc::ptr_eq(last, call)
        {
            positions.push(position);
            return;
        }
        // Construct in place: `push` would copy the value, stalling the CPU until earlier writes complete.
        let waiters = self.0.len() + 1;
        self.0.resize_with(waiters, || Waiter::Many(handle(), Positions::Run(position..position + 1)));
    }

    /// Prefetches the last waiter.
    pub fn touch(&self) -> usize {
        match self.0.last() {
            Some(Waiter::Many(_, positions)) => positions.len(),
            Some(Waiter::Singles(_)) | None => 0,
        }
    }

    /// Keeps the waiters of the first `records` records, and returns the others.
    pub fn split_off(&mut self, mut records: usize) -> Waiters {
        let mut others = Vec::new();
        let mut kept = 0;
        for waiter in &mut self.0 {
            if records == 0 {
                break;
            }
            if waiter.records() > records {
                others.push(waiter.split_off(records));
            }
            records -= waiter.records();
            kept += 1;
        }
        others.extend(self.0.drain(kept..));
        Waiters(others)
    }

    /// Returns the latest deadline of the callers, or `None` if one has no deadline.
    pub fn end(&self) -> Option<Instant> {
        let mut last = None;
        for waiter in &self.0 {
            match waiter {
                Waiter::Singles(_) => return None,
                Waiter::Many(call, _) => last = last.max(Some(call.end?)),
            }
        }
        last
    }

    /// Returns the calls that the records came from, in batch order.
    pub fn parts(&self) -> Vec<BatchPart> {
        let mut parts = Vec::with_capacity(self.0.len());
        for waiter in &self.0 {
            match waiter {
                Waiter::Singles(group) => {
                    parts.extend((0..group.records()).map(|_| BatchPart { tag: 0, positions: 0..1 }));
                }
                Waiter::Many(call, positions) => {
                    parts.extend(positions.runs().map(|positions| BatchPart { tag: call.tag(), positions }));
                }
            }
        }
        parts
    }

    /// Rules out later withdrawals.
    pub fn commit(&self) {
        for waiter in &self.0 {
            match waiter {
                Waiter::Singles(group) => group.commit(),
                Waiter::Many(call, _) => call.commit(),
            }
        }
    }

    pub fn are_all_withdrawn(&self) -> bool {
        // Appends time out in order, so the last one usually decides.
        self.0.iter().rev().all(|waiter| match waiter {
            Waiter::Singles(group) => group.is_withdrawn(),
            Waiter::Many(call, _) => call.is_withdrawn(),
        })
    }

    /// Omits the withdrawn records, and returns the position of the first.
    pub fn omit_withdrawn(&self, omissions: &mut Omissions) -> Option<usize> {
        let mut start = 0;
        let mut first = None;
        for waiter in &self.0 {
            let omit = |index: usize| {
                let (_, error) = first.get_or_insert_with(|| (start + index, withdrawn()));
                omissions.add(start + index, Omission::Failed(error.clone()), NEVER_SENT);
            };
            match waiter {
                Waiter::Singles(group) => group.for_each_withdrawn(omit),
                Waiter::Many(call, positions) if call.is_withdrawn() => (0..positions.len()).for_each(omit),
                Waiter::Many(..) => {}
            }
            start += waiter.records();
        }
        first.map(|(position, _)| position)
    }

    /// Like [`resolve`](Self::resolve), with one result per record.
    pub fn resolve_each(&mut self, mut results: &[Result<RecordId>], unseen: Option<(&UnseenFailures, u64)>) {
        let register = |error: Error, records| match unseen {
            Some((unseen, shard)) => unseen.add(&error, Some(shard), records, records),
            None => error,
        };
        for waiter in self.0.drain(..) {
            let mine = results.split_off(..waiter.records()).unwrap_or_default();
            match waiter {
                Waiter::Singles(group) => {
                    group.resolve_each(
                        mine.iter()
                            .map(|result| result.clone().map_err(|error| register(error, 1)))
                            .collect(),
                    );
                }
                Waiter::Many(call, positions) => {
                    let mut positions = positions.iter().map(|position| position as u32);
                    for (records, result) in omissions::runs(mine) {
                        let run = Positions::List(positions.by_ref().take(records).collect());
                        call.resolve(run, result.map_err(|error| register(error, records)).as_deref());
                    }
                }
            }
        }
    }

    /// Notifies all waiters. The caller has checked that `result` holds one id per record.
    ///
    /// A failure is registered in `unseen` under the shard id that comes with it.
    pub fn resolve(&mut self, result: Result<&[RecordId], &Error>, unseen: Option<(&UnseenFailures, u64)>) {
        // Prefetch the calls together instead of taking one cache miss after another.
        black_box(self.0.iter().map(Waiter::tag).fold(0, u64::wrapping_add));
        let mut rest = result;
        for waiter in self.0.drain(..) {
            let (count, per_receipt) = match &waiter {
                Waiter::Singles(group) => (group.records(), 1),
                Waiter::Many(_, positions) => (positions.len(), positions.len()),
            };
            let registered;
            let mine = match rest {
                Ok(ids) => {
                    let (mine, others) = ids.split_at(count.min(ids.len()));
                    rest = Ok(others);
                    Ok(mine)
                }
                Err(error) => {
                    registered =
                        unseen.map(|(unseen, shard)| unseen.add(error, Some(shard), count, per_receipt));
                    Err(registered.as_ref().unwrap_or(error))
                }
            };
            match waiter {
                Waiter::Singles(group) => group.resolve(mine),
                Waiter::Many(call, positions) => call.resolve(positions, mine),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::outcome::{closed, many_receipt},
        *,
    };
    use crate::error::ErrorKind;
    use std::time::Duration;

    fn id(batch_index: u32) -> RecordId {
        RecordId { shard_id: 1, batch_id: 2, batch_index }
    }

    #[tokio::test]
    async fn a_call_spread_over_batches_completes_once_with_everything_in_order() {
        let (done, receipt) = many_receipt(6);
        let call = Call::new(6, 0, done);
        let (mut first, mut second) = (Waiters::default(), Waiters::default());
        for position in 0..6 {
            if position % 2 == 0 { &mut first } else { &mut second }
                .push_many(&call, position, || call.clone());
        }
        drop(call);
        second.resolve(Err(&closed()), None);
        first.resolve(Ok(&[id(0), id(1), id(2)]), None);
        let outcome = receipt.await;
        assert_eq!(outcome.ids, [Some(id(0)), None, Some(id(1)), None, Some(id(2)), None]);
        let failed: Vec<_> = outcome.errors.iter().map(|(range, _)| range.clone()).collect();
        assert_eq!(failed, [1..2, 3..4, 5..6]);
        assert_eq!(outcome.into_result().unwrap_err().kind(), ErrorKind::Closed);
    }

    #[tokio::test]
    async fn receipts_and_calls_share_a_batch() {
        let (done, many) = many_receipt(3);
        let call = Call::new(3, 7, done);
        let mut waiters = Waiters::default();
        waiters.push_many(&call, 0, || call.clone());
        let one = waiters.push_one();
        waiters.push_many(&call, 1, || call.clone());
        waiters.push_many(&call, 2, || call.clone());
        let parts: Vec<_> = waiters.parts().into_iter().map(|part| (part.tag, part.positions)).collect();
        assert_eq!(parts, [(7, 0..1), (0, 0..1), (7, 1..3)]);
        waiters.resolve(Ok(&[id(0), id(1), id(2), id(3)]), None);
        assert_eq!(one.await.unwrap(), id(1));
        assert_eq!(many.await.into_result().unwrap(), [id(0), id(2), id(3)]);
    }

    #[tokio::test]
    async fn dropped_call_fails_unresolved_records_as_closed() {
        let (done, many) = many_receipt(3);
        let call = Call::new(3, 7, done);
        call.fail(1..2, Error::new(ErrorKind::InvalidArgument, "append"));
        drop(call);
        let outcome = many.await;
        let kinds: Vec<_> = outcome.errors.iter().map(|(range, e)| (range.clone(), e.kind())).collect();
        assert_eq!(
            kinds,
            [(0..1, ErrorKind::Closed), (1..2, ErrorKind::InvalidArgument), (2..3, ErrorKind::Closed)]
        );
        let one = Waiters::default().push_one();
        assert_eq!(one.await.unwrap_err().kind(), ErrorKind::Closed);
    }

    #[tokio::test]
    async fn batch_deadline_is_the_latest_of_its_callers() {
        let now = Instant::now();
        let call = |seconds| Call::until(Some(now + Duration::from_secs(seconds)), 1, 0, many_receipt(1).0);
        let mut waiters = Waiters::default();
        assert_eq!(waiters.end(), None);
        for seconds in [2, 5, 3] {
            let call = call(seconds);
            waiters.push_many(&call, 0, || call.clone());
        }
        assert_eq!(waiters.end(), Some(now + Duration::from_secs(5)));
        let with_min_timeout = Call::new(1, 0, many_receipt(1).0);
        waiters.push_many(&with_min_timeout, 0, || with_min_timeout.clone());
        assert_eq!(waiters.end(), None);
    }
}
