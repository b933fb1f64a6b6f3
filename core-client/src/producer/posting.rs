//! Non-blocking appends with a completion callback.

use super::{
    Completion, Producer, WhenFull, background, fitting,
    outcome::{Call, closed, ending, seeing},
    post_worker::PostWorker,
    posted::{Acceptance, Posted},
    sequencing,
    waiting_post::{Part, Refusal},
};
use crate::{
    declared::Doubt,
    error::{Error, ErrorKind, Result},
    record::{RecordBatch, RecordView, Records},
};
use std::{iter, sync::Arc};
use tokio::time::Instant;

impl Producer {
    /// Appends records without waiting, for callers such as event loops that cannot await.
    ///
    /// In code that can await, prefer [`append_many`](Self::append_many).
    ///
    /// If no capacity is available and `when_full` allows waiting, the records queue inside the producer.
    /// Call order is preserved. [`pending`](Self::pending) counts queued records, and [`flush`](Self::flush)
    /// and [`close`](Self::close) wait for them.
    ///
    /// `done` is called exactly once, when all records are resolved, even if they are rejected immediately.
    /// It runs on a runtime thread: never inside this call, but possibly before this call returns.
    ///
    /// Up to 1,000,000 records and 256 MiB can queue in addition to the flow-control limits. Further posts
    /// fail with `Overloaded`. To avoid that, periodically await the appends or [`Posted::wait`]. A call that
    /// exceeds the flow-control limits is split into parts.
    pub fn post(&self, batch: RecordBatch, done: Completion) -> Posted {
        self.post_unseen(batch, seeing(done))
    }

    /// Like [`post`](Self::post), but the call of `done` does not count as showing failures to the application.
    pub(crate) fn post_unseen(&self, mut batch: RecordBatch, done: Completion) -> Posted {
        let done = ending(self.tracing().send_batch(self.stream(), &mut batch), done);
        match self.examine(&batch) {
            Ok(converted) => self.post_fitted(converted.map_or(batch, |converted| *converted), done),
            Err(doubt) => self.post_in_doubt(doubt, batch, done),
        }
    }

    /// Like [`post`](Self::post), but for borrowed records. They need an extra copy only if they have to
    /// queue.
    pub(crate) fn post_in_place(&self, records: &[RecordView<'_>], done: Completion) -> Posted {
        let copy = || records.iter().copied().collect();
        match self.examine(records) {
            Ok(None) => self
                .accept_now(records, done)
                .unwrap_or_else(|(error, done)| self.post_later(error, copy(), None, done)),
            Ok(Some(converted)) => self.post_fitted(*converted, done),
            Err(doubt) => self.post_in_doubt(doubt, copy(), done),
        }
    }

    fn post_fitted(&self, batch: RecordBatch, done: Completion) -> Posted {
        self.accept_now(&batch, done)
            .unwrap_or_else(|(error, done)| self.post_later(error, batch, None, done))
    }

    /// Queues a call until the declared columns have been looked up, unless it cannot wait as a whole.
    fn post_in_doubt(&self, doubt: Doubt, batch: RecordBatch, done: Completion) -> Posted {
        let shared = self.shared();
        if shared.settings.when_full != WhenFull::Fail
            && shared.flow.check(batch.len(), batch.flow_bytes()).is_ok()
        {
            return self.post_later(Error::new(ErrorKind::Overloaded, "append"), batch, Some(doubt), done);
        }
        match self.fit_now(&batch) {
            Ok(converted) => self.post_fitted(converted.map_or(batch, |converted| *converted), done),
            Err(error) => {
                let call = Call::new(batch.len(), batch.tag(), done);
                let posted = Posted::new(shared, Arc::downgrade(&call), Acceptance::Known(Ok(())));
                let telling = shared.intake().telling();
                shared.refuse_later(fitting::refusal(Part::new(batch, 0, call), &error), telling);
                posted
            }
        }
    }

    /// Accepts records if capacity is available now. On error, `done` is returned uncalled.
    pub(crate) fn append_now(
        &self,
        records: &(impl Records + ?Sized),
        done: Completion,
    ) -> Result<Posted, (Error, Completion)> {
        match self.fit_now(records) {
            Ok(None) => self.accept_now(records, done),
            Ok(Some(converted)) => self.accept_now(&*converted, done),
            Err(error) => Err((error, done)),
        }
    }

    fn accept_now(
        &self,
        records: &(impl Records + ?Sized),
        done: Completion,
    ) -> Result<Posted, (Error, Completion)> {
        match self.shared().flow.try_acquire(records.count(), records.flow_bytes()) {
            Ok(permit) => self
                .hand_over(None, records, permit, done)
                .map(|call| Posted::new(self.shared(), call, Acceptance::Known(Ok(())))),
            Err(error) => Err((self.named(error), done)),
        }
    }

    /// Queues records that were rejected with `error`, if they can be accepted later.
    fn post_later(&self, error: Error, batch: RecordBatch, doubt: Option<Doubt>, done: Completion) -> Posted {
        let shared = self.shared();
        let counts = sequencing::check_counts(shared.instance.as_deref(), &batch);
        let is_valid = counts.is_ok();
        let error = counts.map_or_else(|invalid| self.named(invalid), |()| error);
        let telling = shared.intake().telling();
        let call = Call::new(batch.len(), batch.tag(), done);
        let handle = Arc::downgrade(&call);
        let (parts, mut refused) = match error.kind() {
            ErrorKind::InvalidArgument if is_valid => self.split(&batch, &call),
            ErrorKind::Overloaded => (vec![Part { batch, offset: 0, call, doubt }], Vec::new()),
            _ => (Vec::new(), vec![Refusal::new(Part::new(batch, 0, call), &error)]),
        };
        let deadline = match shared.settings.when_full {
            WhenFull::WaitTimeout(limit) => Instant::now().checked_add(limit),
            WhenFull::Wait | WhenFull::Fail => None,
        };
        let acceptance = if parts.is_empty() {
            Acceptance::Known(Err(error))
        } else if shared.settings.when_full == WhenFull::Fail {
            Acceptance::Known(self.append_parts_now(parts, &mut refused))
        } else {
            match shared.flow.push(parts, deadline) {
                Ok((ticket, has_no_worker)) => {
                    refused.iter_mut().for_each(|refusal| refusal.is_rest = true);
                    shared.intake().want_room(true);
                    if has_no_worker {
                        background::run(&shared.runtime, PostWorker::new(self.clone()).run());
                    }
                    Acceptance::Waits(ticket)
                }
                Err((error, parts)) => {
                    let error = self.named(error);
                    shared.stop_if_named(&error);
                    refused.extend(parts.into_iter().map(|part| Refusal::new(part, &error)));
                    Acceptance::Known(Err(error))
                }
            }
        };
        shared.refuse_later(refused, telling);
        Posted::new(shared, handle, acceptance)
    }

    /// Accepts parts while capacity lasts. All parts after a rejected one are rejected too, to avoid a gap.
    fn append_parts_now(&self, parts: Vec<Part>, refused: &mut Vec<Refusal>) -> Result<()> {
        let mut is_begun = false;
        let mut outcome = Ok(());
        for part in parts {
            let room = outcome
                .clone()
                .and_then(|()| self.shared().flow.try_acquire(part.batch.len(), part.batch.flow_bytes()));
            let (error, part) = match room {
                Err(error) => (error, part),
                Ok(permit) => match self.hand_over_part(part, permit) {
                    Some(part) => (closed(), part),
                    None => {
                        is_begun = true;
                        continue;
                    }
                },
            };
            let error = self.named(error);
            refused.push(Refusal::new(part, &error));
            outcome = Err(error);
        }
        refused.iter_mut().for_each(|refusal| refusal.is_rest = is_begun);
        outcome.map_err(|error| error.with_may_have_been_applied(is_begun))
    }

    /// Splits a batch into parts that fit the flow-control limits, and rejects records that exceed them
    /// alone.
    fn split(&self, batch: &RecordBatch, call: &Arc<Call>) -> (Vec<Part>, Vec<Refusal>) {
        let flow = &self.shared().flow;
        let mut parts = Vec::new();
        let mut refused = Vec::new();
        let mut offset = 0;
        let mut views = batch.views().peekable();
        let mut sequences = batch.sequences().iter().copied();
        while views.peek().is_some() {
            let mut records = 0;
            let mut bytes = 0;
            let next = || {
                views.next_if(|view| {
                    records += 1;
                    bytes += view.flow_bytes();
                    records == 1 || flow.check(records, bytes).is_ok()
                })
            };
            let mut part: RecordBatch = iter::from_fn(next).collect();
            part.copy_annotations_at(batch, offset..offset + part.len());
            let sequences = sequences.by_ref().take(part.len());
            let batch = part.with_sequences(sequences);
            let end = offset + batch.len();
            let admitted = flow.check(batch.len(), batch.flow_bytes());
            let part = Part::new(batch, offset, call.clone());
            match admitted {
                Ok(()) => parts.push(part),
                Err(error) => refused.push(Refusal::new(part, &self.named(error))),
            }
            offset = end;
        }
        (parts, refused)
    }
}
