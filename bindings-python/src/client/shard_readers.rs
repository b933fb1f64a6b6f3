//! Polls a server-side reader by its id.

use super::ClientBase;
use crate::{batch::ReceivedBatch, durations::Seconds};
use pyo3::{IntoPyObjectExt, prelude::*, types::PyList};

#[pymethods]
impl ClientBase {
    /// Polls a server-side reader once and returns up to `max_batches` batches.
    ///
    /// Prefer `stream_reader`. Use this call if several programs take turns at one reader.
    ///
    /// The reader can belong to any program. The list is empty if nothing arrives within the reader's own timeout.
    /// `wait` is an upper bound for that timeout, in seconds.
    ///
    /// A poll advances the reader, so the client does not retry one that may have reached the server. Batches can be
    /// skipped after a cancellation or an error with `may_have_been_applied`. A `polled_reader` never skips batches.
    ///
    /// Raises `NotFoundError`, `FailedPreconditionError` for a gap in the log, `UnavailableError`, `TimeoutError` or
    /// `ClosedError`.
    #[pyo3(signature = (reader_id, max_batches = 1, *, wait = Seconds(0.0)))]
    #[pyo3(text_signature = "($self, reader_id, max_batches=1, *, wait=0.0)")]
    fn read_shard_reader<'py>(
        &self,
        py: Python<'py>,
        reader_id: String,
        max_batches: u32,
        wait: Seconds,
    ) -> PyResult<Bound<'py, PyAny>> {
        let wait = wait.duration("wait")?;
        let client = self.connection.get(py)?;
        let core = client.core.clone();
        let read = async move { core.read_shard_reader(&reader_id, max_batches, wait).await };
        client.caller.call(py, read, move |py, batches| {
            let batches: Vec<_> = batches
                .into_iter()
                .map(|batch| Py::new(py, ReceivedBatch::new(batch, None, None)))
                .collect::<PyResult<_>>()?;
            PyList::new(py, batches)?.into_py_any(py)
        })
    }
}
