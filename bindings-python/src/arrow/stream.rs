//! [`TableStream`]: the Arrow stream that a library reads.
//!
//! DuckDB asks for several streams, and reads only the schema of all but one. The streams of a reader therefore share
//! its records, and the first stream that is read takes them.

use super::{
    chunk::{Chunk, Layout},
    source::{OPERATION, Source},
    waiting::{Failure, without_gil},
};
use crate::{fork_guard::ForkGuard, lock::lock};
use arrow_array::{RecordBatch, RecordBatchReader};
use arrow_schema::{ArrowError, SchemaRef};
use hstreamdb::{Error, ErrorKind, bindings::Runtime};
use std::{
    collections::VecDeque,
    fmt::Display,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex},
    time::Duration,
};

/// How long a chunk that is not full waits for more records.
const MAX_CHUNK_DELAY: Duration = Duration::from_millis(100);

/// The source of a table, until a stream takes it.
pub type SharedSource = Arc<Mutex<Option<Source>>>;

/// The error for a second read.
pub fn already_read() -> Error {
    Error::new(ErrorKind::FailedPrecondition, OPERATION).with_message(
        "the records can be read only once, and a library has begun to read them; create a new reader or query, or keep the rows in a table",
    )
}

pub struct TableStream {
    layout: Layout,
    /// `None` only while it is dropped.
    scan: Option<ForkGuard<Scan>>,
    /// The message of the failure that has ended the stream.
    failure: Option<String>,
}

struct Scan {
    runtime: Arc<Runtime>,
    shared: SharedSource,
    /// Ends the message of a mismatch.
    advice: String,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    source: Option<Source>,
    /// The chunks that were converted before the schema was final.
    converted: VecDeque<RecordBatch>,
    /// The next record in the source's first batch.
    index: usize,
    rows: usize,
}

impl TableStream {
    pub fn new(runtime: Arc<Runtime>, shared: SharedSource, layout: Layout, advice: String) -> Self {
        let scan = Scan { runtime, shared, advice, progress: Mutex::default() };
        TableStream { layout, scan: Some(ForkGuard::new(scan)), failure: None }
    }
}

impl Scan {
    fn next(&self, layout: &Layout) -> Result<Option<RecordBatch>, Failure> {
        self.runtime.check_process()?;
        let Progress { source, converted, index, rows } = &mut *lock(&self.progress);
        let source = match source {
            Some(source) => source,
            None => source.insert(lock(&self.shared).take().ok_or_else(already_read)?),
        };
        converted.extend(source.take_converted(layout));
        if let Some(chunk) = converted.pop_front() {
            source.waiter.check_signals()?;
            *rows += chunk.num_rows();
            return Ok(Some(chunk));
        }
        let mut chunk = Chunk::new(layout).map_err(internal)?;
        while !chunk.is_full() {
            source.waiter.check_signals()?;
            let Some(batch) = source.batches.front() else {
                if source.pull((!chunk.is_empty()).then_some(MAX_CHUNK_DELAY))? {
                    continue;
                }
                break;
            };
            let content = batch.content()?;
            while *index < batch.len() && !chunk.is_full() {
                chunk.push(batch, content, *index).map_err(|mismatch| {
                    source.origin.mismatch(batch.ids()[*index], *rows, &mismatch, &self.advice)
                })?;
                (*index, *rows) = (*index + 1, *rows + 1);
            }
            if *index == batch.len() {
                source.batches.pop_front();
                *index = 0;
            }
        }
        Ok((!chunk.is_empty()).then(|| chunk.finish()).transpose().map_err(internal)?)
    }
}

fn internal(reason: impl Display) -> Error {
    Error::new(ErrorKind::Internal, OPERATION).with_message(reason.to_string())
}

impl Iterator for TableStream {
    type Item = Result<RecordBatch, ArrowError>;

    fn next(&mut self) -> Option<Self::Item> {
        let scan = self.scan.as_ref()?;
        let layout = &self.layout;
        let next = match &self.failure {
            Some(message) => Err(message.clone()),
            None => without_gil(|| {
                // A panic would abort the process, because the caller is C code.
                let next = catch_unwind(AssertUnwindSafe(|| scan.next(layout)));
                next.unwrap_or_else(|_| Err(internal("the conversion panicked").into()))
                    .map_err(Failure::into_message)
            }),
        };
        // The C interface needs a message without null bytes.
        let fail = |message: String| {
            ArrowError::ExternalError(self.failure.insert(message).replace('\0', " ").into())
        };
        next.map_err(fail).transpose()
    }
}

impl RecordBatchReader for TableStream {
    fn schema(&self) -> SchemaRef {
        self.layout.schema.clone()
    }
}

impl Drop for TableStream {
    fn drop(&mut self) {
        // The scan may have the last reference to a client, and so to its Python callbacks.
        let scan = self.scan.take();
        without_gil(|| drop(scan));
    }
}
