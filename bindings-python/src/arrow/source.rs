//! [`Source`]: the batches of a bounded reader or a finite query, for a thread without the GIL.

use super::{
    chunk::Layout,
    mismatch::Mismatch,
    waiting::{Failure, Waiter},
};
use crate::{gate, lazy_handle::LazyHandle, query_start::QueryStart, reports};
use arrow_array::RecordBatch;
use hstreamdb::{
    Client, Error, ErrorKind, Reader, ReaderBuilder, ReceivedBatch, RecordId, Result,
    bindings::{
        CancelSafe, PendingDelivery, QueryDelivery,
        declared::{DeclaredColumn, stream_columns},
    },
};
use pyo3::prelude::*;
use std::{collections::VecDeque, sync::Arc, time::Duration};

pub const OPERATION: &str = "read table";
/// Maximum number of batches that one call takes from a reader's buffer.
const MAX_PULLED_BATCHES: u32 = 64;

/// A reader or a query that may not be open yet.
#[derive(Clone)]
pub enum Origin {
    Reader {
        slot: Arc<LazyHandle<ReaderBuilder, CancelSafe<Reader>>>,
        client: Client,
        stream: String,
        is_bounded: bool,
    },
    Query(Arc<QueryStart>),
}

impl Origin {
    pub fn error(&self, kind: ErrorKind, message: impl Into<String>) -> Error {
        let error = Error::new(kind, OPERATION).with_message(message);
        match self {
            Origin::Reader { stream, .. } => error.with_resource(format!("from stream {stream:?}")),
            Origin::Query(_) => error,
        }
    }

    /// Returns the error for a record, with its id, or for a row, with its index.
    pub fn mismatch(&self, id: RecordId, row: usize, mismatch: &Mismatch, advice: &str) -> Error {
        let record = match self {
            Origin::Reader { .. } => format!("record {id}"),
            Origin::Query(_) => format!("row {row}"),
        };
        let advice = if mismatch.takes_advice() { advice } else { "" };
        self.error(ErrorKind::Codec, format!("{record}: {mismatch}{advice}"))
    }

    async fn open(self) -> Result<Handle> {
        match &self {
            Origin::Reader { is_bounded: false, .. } => Err(self.error(
                ErrorKind::InvalidArgument,
                "the reader has no end; create it with until=\"latest\" for the stored records, or with another until or max_batches",
            )),
            Origin::Reader { slot, .. } => {
                if let Ok(builder) = slot.begin() {
                    slot.opened(CancelSafe::new(builder.open().await?))?;
                }
                slot.get().map(Handle::Reader)
            }
            Origin::Query(start) => {
                start.release_writes();
                let query = start.wait().await?;
                query.check_finite().map(|()| Handle::Query(query))
            }
        }
    }
}

#[derive(Clone)]
enum Handle {
    Reader(CancelSafe<Reader>),
    Query(QueryDelivery),
}

impl Handle {
    /// Returns `None` if a query has new warnings. Cancel-safe.
    async fn read(self) -> Option<PendingDelivery> {
        match self {
            Handle::Reader(reader) => Some(reader.read(MAX_PULLED_BATCHES).await),
            Handle::Query(query) => query.read().await,
        }
    }

    fn is_closed(&self) -> bool {
        match self {
            Handle::Reader(reader) => reader.source().is_closed(),
            Handle::Query(query) => query.query().is_closed(),
        }
    }
}

/// The chunks that the first batches of a source give with one layout.
pub struct ConvertedPrefix {
    pub layout: Layout,
    pub chunks: Vec<RecordBatch>,
    pub batches: usize,
}

pub struct Source {
    pub origin: Origin,
    pub waiter: Waiter,
    /// The batches that were pulled and not yet read.
    pub batches: VecDeque<ReceivedBatch>,
    pub converted: Option<ConvertedPrefix>,
    handle: Handle,
    has_ended: bool,
    /// The error of `pull_ahead`, for every later `pull`.
    deferred_error: Option<Error>,
}

impl Source {
    /// Opens a reader that is not open yet, or waits until a query has started. Fails if there is no last record.
    pub fn open(origin: Origin, mut waiter: Waiter) -> Result<Self, Failure> {
        let handle = waiter.run(origin.clone().open())?;
        let batches = VecDeque::new();
        Ok(Source {
            origin,
            waiter,
            batches,
            converted: None,
            handle,
            has_ended: false,
            deferred_error: None,
        })
    }

    /// Returns the columns of a query, as far as they are known.
    pub fn columns(&self) -> Vec<String> {
        match &self.handle {
            Handle::Reader(_) => Vec::new(),
            Handle::Query(query) => query.query().columns(),
        }
    }

    /// Asks the server for the declared columns of the stream or of the result.
    pub fn declared_columns(&mut self) -> Result<Vec<DeclaredColumn>, Failure> {
        let origin = self.origin.clone();
        let handle = self.handle.clone();
        self.waiter.run(async move {
            match (origin, handle) {
                (Origin::Reader { client, stream, .. }, _) => stream_columns(&client, &stream).await,
                (_, Handle::Query(query)) => query.declared_columns().await,
                (Origin::Query(_), Handle::Reader(_)) => Ok(Vec::new()),
            }
        })
    }

    /// Removes the batches that are already converted with this layout, and returns their chunks.
    pub fn take_converted(&mut self, layout: &Layout) -> Vec<RecordBatch> {
        let Some(prefix) = self.converted.take().filter(|prefix| prefix.layout == *layout) else {
            return Vec::new();
        };
        self.batches.drain(..prefix.batches);
        prefix.chunks
    }

    /// Like `pull`, but leaves an error of the client to the next `pull`, so that the rows before it can be read.
    pub fn pull_ahead(&mut self, timeout: Duration) -> Result<bool, Failure> {
        match self.pull(Some(timeout)) {
            Err(Failure::Client(error)) => {
                self.deferred_error = Some(error);
                Ok(false)
            }
            pulled => pulled,
        }
    }

    /// Waits for more batches. Returns `false` at the end, or after `timeout`.
    pub fn pull(&mut self, timeout: Option<Duration>) -> Result<bool, Failure> {
        if let Some(error) = &self.deferred_error {
            return Err(error.clone().into());
        }
        while !self.has_ended {
            let read = self.handle.clone().read();
            let read = self.waiter.run(async move {
                Ok(match timeout {
                    Some(timeout) => tokio::time::timeout(timeout, read).await.ok(),
                    None => Some(read.await),
                })
            })?;
            match read.map(|delivery| delivery.map(PendingDelivery::take).transpose()).transpose()? {
                None => break,
                Some(None) => self.warn()?,
                Some(Some(batches)) if !batches.is_empty() => {
                    self.batches.extend(batches);
                    return Ok(true);
                }
                Some(Some(_)) if self.handle.is_closed() => {
                    let message = "the source or its client was closed before the last record was read";
                    return Err(self.origin.error(ErrorKind::Closed, message).into());
                }
                Some(Some(_)) => self.has_ended = true,
            }
        }
        Ok(false)
    }

    /// Passes the new warnings of a query to `warnings.warn`.
    fn warn(&self) -> Result<(), Failure> {
        let Handle::Query(query) = &self.handle else { return Ok(()) };
        let warnings = query.take_warnings();
        let warned = gate::attach(|py| {
            warnings.into_iter().try_for_each(|warning| {
                py.import("warnings")?.call_method1("warn", (reports::query_warning(py, warning)?,)).map(drop)
            })
        });
        warned.unwrap_or(Ok(())).map_err(Failure::Warning)
    }
}
