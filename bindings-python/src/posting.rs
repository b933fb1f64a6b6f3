//! Posts the records of a call to the core, and withdraws them if the call is cancelled.

use crate::{annotations::Annotations, fork_guard::ForkGuard, gate, tracer::Append};
use hstreamdb::{
    Completion, Posted, Producer, RecordBatch,
    bindings::{RecordView, post_batch, post_views},
};
use pyo3::{intern, prelude::*};

/// The records of one call: a batch, or a borrowed record that needs no batch of its own.
pub trait Post: Send {
    const APPEND: Append;

    fn into_batch(self) -> RecordBatch;
    fn post(self, producer: &Producer, done: Completion) -> Posted;
}

impl Post for RecordBatch {
    const APPEND: Append = Append::Bulk;

    fn into_batch(self) -> RecordBatch {
        self
    }

    fn post(self, producer: &Producer, done: Completion) -> Posted {
        post_batch(producer, self, done)
    }
}

/// The record of a single append.
pub enum Single<'a> {
    Plain(RecordView<'a>),
    /// Only a batch can hold a sequence number and annotations.
    Batch(Box<RecordBatch>),
}

impl<'a> Single<'a> {
    pub fn new(
        record: RecordView<'a>,
        sequence: Option<u64>,
        annotations: Annotations<'_, '_>,
    ) -> PyResult<Self> {
        if sequence.is_none() && annotations.is_empty() {
            return Ok(Single::Plain(record));
        }
        Ok(Single::Batch(Box::new(
            annotations.for_one(RecordBatch::from_iter([record]).with_sequences(sequence))?,
        )))
    }
}

impl Post for Single<'_> {
    const APPEND: Append = Append::Single;

    fn into_batch(self) -> RecordBatch {
        match self {
            Single::Plain(record) => RecordBatch::from_iter([record]),
            Single::Batch(batch) => *batch,
        }
    }

    fn post(self, producer: &Producer, done: Completion) -> Posted {
        match self {
            Single::Plain(record) => post_views(producer, &[record], done),
            Single::Batch(batch) => post_batch(producer, *batch, done),
        }
    }
}

/// The hook that a cancelled future calls.
#[pyclass(frozen, module = "hstreamdb._native")]
struct Withdrawal(ForkGuard<Posted>);

#[pymethods]
impl Withdrawal {
    fn __call__(&self, future: &Bound<'_, PyAny>) {
        if self.0.is_same_process() {
            gate::detach(future.py(), || self.0.withdraw());
        }
    }
}

/// Makes the cancellation of a future withdraw the records of its call.
pub fn withdraw_on_cancel(future: &Bound<'_, PyAny>, posted: Posted) -> PyResult<()> {
    future.setattr(intern!(future.py(), "_on_cancel"), Withdrawal(ForkGuard::new(posted)))
}
