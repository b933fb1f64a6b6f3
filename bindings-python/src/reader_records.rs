//! The `ReaderRecords` class, which iterates over the single records of a reader.

use crate::{
    advice::Advice,
    cancel_safe,
    lock::lock,
    reader::{ReaderBase, open},
    record::{ReceivedRecord, Settler},
};
use hstreamdb::{Reader, StreamPosition, bindings::CancelSafe};
use pyo3::{IntoPyObjectExt as _, exceptions::PyTypeError, prelude::*};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

/// How long a loop waits before it logs [`NO_END`].
const MAX_SILENT_WAIT: Duration = Duration::from_secs(3);

static NO_END: Advice = Advice::new(
    "this reader waits for new records until it is closed; create it with until=\"latest\" to end after the stored \
     records, or with from_=\"earliest\" to follow the stream without this warning",
);

/// The rest of a reader's current batch. The reader keeps it, so that leaving a loop loses no record.
#[derive(Default)]
pub struct UnreadRecords {
    records: VecDeque<hstreamdb::ReceivedRecord>,
    /// The position before `records`.
    position: StreamPosition,
}

impl UnreadRecords {
    /// Returns the position before the unread records, if there are any.
    pub fn position(&self) -> Option<&StreamPosition> {
        (!self.records.is_empty()).then_some(&self.position)
    }

    fn pop(&mut self) -> Option<hstreamdb::ReceivedRecord> {
        self.records.pop_front().inspect(|record| self.position.advance(record.id))
    }
}

/// Adds the next batch to `unread`. Returns false at the end. Cancel-safe.
async fn fill(reader: &CancelSafe<Reader>, unread: &Mutex<UnreadRecords>) -> hstreamdb::Result<bool> {
    let delivery = reader.next().await;
    let records = delivery.result().ok().and_then(<[_]>::first).map(hstreamdb::ReceivedBatch::records);
    let mut unread = lock(unread);
    if unread.records.is_empty() {
        unread.position = reader.position();
    }
    delivery.take()?;
    Ok(records.transpose()?.map(|records| unread.records.extend(records)).is_some())
}

/// The records of a reader, returned by its `records`. Use `async for`, or `for` with `hstreamdb.sync`.
#[pyclass(frozen, module = "hstreamdb")]
pub struct ReaderRecords(Py<ReaderBase>);

#[pymethods]
impl ReaderBase {
    /// Returns an iterator over single records. A loop over the reader itself gives batches.
    ///
    /// Unless the reader has an end, such as `until="latest"`, the loop then waits for new records. If you leave it,
    /// `position` and the next loop continue after its last record. Raises the errors of `next_batch`.
    fn records(slf: Py<Self>) -> ReaderRecords {
        ReaderRecords(slf)
    }
}

#[pymethods]
impl ReaderRecords {
    /// Returns a buffered record.
    fn _next(&self, py: Python<'_>) -> PyResult<Option<ReceivedRecord>> {
        let reader = self.0.get();
        reader.caller.check(py)?;
        let is_open = reader.slot.get().is_ok_and(|core| !core.source().is_closed());
        let record = if is_open { lock(&reader.unread).pop() } else { None };
        Ok(record.map(|record| ReceivedRecord::new(record, Settler::None, reader.codec.clone(), None)))
    }

    /// Waits for a batch. Returns whether more records can follow.
    fn _fill<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let reader = self.0.get();
        reader.table.check_unused(py)?;
        let slot = Arc::clone(&reader.slot);
        let unread = Arc::clone(&reader.unread);
        let advises = reader.follows_by_default && !NO_END.is_given();
        let filled = async move {
            let core = slot.get_or_open(open).await?;
            tokio::select! {
                has_more = fill(&core, &unread) => has_more.map(Some),
                () = tokio::time::sleep(MAX_SILENT_WAIT), if advises => Ok(None),
            }
        };
        reader.caller.call(py, filled, |py, has_more| {
            if has_more.is_none() {
                NO_END.give(py);
            }
            has_more.unwrap_or(true).into_py_any(py)
        })
    }

    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<Option<ReceivedRecord>> {
        if !self.0.get().caller.is_blocking() {
            return Err(PyTypeError::new_err("this is an asyncio reader: use `async for`"));
        }
        let mut has_more = true;
        loop {
            match self._next(py)? {
                None if has_more => has_more = self._fill(py)?.is_truthy()?,
                record => return Ok(record),
            }
        }
    }

    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        if slf.get().0.get().caller.is_blocking() {
            return Err(PyTypeError::new_err("this is a blocking reader: use `for`"));
        }
        cancel_safe::coroutine(slf.as_any(), "next_record")
    }
}
