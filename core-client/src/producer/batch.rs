//! A batch of records for one shard, stored atomically, and the generations that flushes wait for.

use super::{
    flow::Permit,
    observer::{BatchPart, BatchReport, Observer},
    omissions::{self, Omissions},
    outgoing::{Outgoing, SharedOutgoing},
    sequencing::NamedInstance,
    settings::ProducerSettings,
    unseen::UnseenFailures,
    waiters::Waiters,
};
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    record::{
        Annotation, RecordId,
        codec::{BatchEncoder, RecordLayout},
    },
};
use hstreamdb_proto::annotations::{MAX_BYTES_PER_RECORD, MAX_KEYED_RECORDS};
use std::mem::take;
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};
use tokio::{sync::watch, time::Instant};

/// A batch, from its first record until its waiters have been notified.
#[derive(Debug)]
pub(super) struct Batch {
    pub shard_id: u64,
    pub encoder: BatchEncoder,
    /// Number of records. Remains valid after the encoder is taken out.
    pub records: usize,
    /// Content length in bytes. After packing, the length that is sent.
    pub bytes: usize,
    /// For a named producer, the sequence number of each record.
    pub sequences: Vec<u64>,
    /// The annotation of each record, up to the last record that has one.
    pub annotations: Vec<Annotation>,
    /// Holds the content, the sequence numbers, the annotations and the waiters after packing.
    outgoing: Option<SharedOutgoing>,
    /// When the first record was added.
    pub opened: Instant,
    pub waiters: Waiters,
    pub permit: Permit,
    observer: Option<Observer>,
    unseen: UnseenFailures,
    generation: Arc<Generation>,
    resolved: bool,
}

impl Batch {
    /// An empty batch.
    pub fn open(
        shard_id: u64,
        encoder: BatchEncoder,
        waiters: Waiters,
        permit: Permit,
        generation: Arc<Generation>,
        observer: Option<Observer>,
        unseen: UnseenFailures,
    ) -> Self {
        Batch {
            shard_id,
            encoder,
            records: 0,
            bytes: 0,
            sequences: Vec::new(),
            annotations: Vec::new(),
            outgoing: None,
            opened: Instant::now(),
            waiters,
            permit,
            observer,
            unseen,
            generation,
            resolved: false,
        }
    }

    /// Prefetches the memory that the next record is written to.
    pub fn touch(&self) -> usize {
        let last = self.encoder.last_byte().map_or(0, usize::from);
        last.wrapping_add(self.waiters.touch()).wrapping_add(usize::from(self.resolved))
    }

    /// For a named producer, the sequence number of the last record. Otherwise 0.
    pub fn last_sequence(&self) -> u64 {
        self.sequences.last().copied().unwrap_or_default()
    }

    /// Whether the batch stays within `max_bytes` and the server's limits if a record is added.
    #[inline]
    pub fn has_room(&self, layout: RecordLayout, is_annotated: bool, max_bytes: usize) -> bool {
        let bytes = self.encoder.encoded_len_with(layout);
        if !is_annotated && self.annotations.is_empty() {
            return bytes <= max_bytes;
        }
        // The share of one more record covers the field headers.
        self.records < MAX_KEYED_RECORDS && bytes + (self.records + 2) * MAX_BYTES_PER_RECORD <= max_bytes
    }

    /// Compresses the records for sending.
    pub fn pack(
        &mut self,
        settings: &ProducerSettings,
        instance: Option<Arc<NamedInstance>>,
    ) -> Result<SharedOutgoing> {
        let encoded =
            take(&mut self.encoder).finish(settings.compression.to_wire(), settings.compression_level)?;
        self.bytes = encoded.payload.len();
        if !self.annotations.is_empty() {
            self.annotations.resize(self.records, Annotation::default());
        }
        let outgoing = Outgoing {
            shard_id: self.shard_id,
            encoded,
            compression_level: settings.compression_level,
            annotations: take(&mut self.annotations),
            waiters: take(&mut self.waiters),
            omissions: Omissions::new(self.records),
            instance,
            sequences: take(&mut self.sequences),
            is_committed: false,
        };
        Ok(self.outgoing.insert(Arc::new(Mutex::new(outgoing))).clone())
    }

    /// Returns the number of records that are not omitted, and the number of duplicates among the others.
    pub fn remaining_and_duplicates(&self, is_stored: bool) -> (usize, usize) {
        self.outgoing.as_ref().map_or((self.records, 0), |outgoing| {
            let omissions = &outgoing.lock().omissions;
            (omissions.remaining(), omissions.duplicates(is_stored))
        })
    }

    /// Keeps the first records that fit into `bytes`, at least one. Returns the others, if there are any.
    pub fn split_off(&mut self, bytes: usize) -> Option<Batch> {
        let encoder = self.encoder.split_off(bytes)?;
        let records = encoder.records() as usize;
        (self.records, self.bytes) = (self.records - records, self.encoder.content_len());
        Some(Batch {
            shard_id: self.shard_id,
            records,
            bytes: encoder.content_len(),
            encoder,
            sequences: self.sequences.split_off(self.records.min(self.sequences.len())),
            annotations: self.annotations.split_off(self.records.min(self.annotations.len())),
            outgoing: None,
            opened: self.opened,
            waiters: self.waiters.split_off(self.records),
            permit: self.permit.split_share(records),
            observer: self.observer.clone(),
            unseen: self.unseen.clone(),
            generation: self.generation.clone(),
            resolved: false,
        })
    }

    /// Releases the flow-control permit and notifies the waiters. Runs application code, so the caller must
    /// not hold a lock. `result` is that of the records that are not omitted.
    pub fn resolve(mut self, result: Result<&[RecordId], &Error>) {
        self.notify(result);
    }

    fn notify(&mut self, result: Result<&[RecordId], &Error>) {
        self.resolved = true;
        let mut omissions = Omissions::new(self.records);
        if let Some(outgoing) = self.outgoing.take() {
            Outgoing { waiters: self.waiters, omissions, .. } = take(&mut *outgoing.lock());
        }
        if result.is_err() {
            self.waiters.omit_withdrawn(&mut omissions);
        }
        let parts = self.observer.as_ref().map(|_| self.waiters.parts()).unwrap_or_default();
        // Release first, so that a waiter that appends again finds the capacity free.
        self.permit.release();
        // `on_batch` shows every failed batch to the application.
        let unseen = self.observer.is_none().then_some((&self.unseen, self.shard_id));
        if omissions.is_empty() {
            if let Err(error) = result {
                self.generation.fail(error);
            }
            self.waiters.resolve(result, unseen);
            return self.report(self.records, result, &parts);
        }
        let results = omissions.results(self.shard_id, result);
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        if let Some(error) = errors.find(|error| error.kind() != ErrorKind::Cancelled) {
            self.generation.fail(error);
        }
        self.waiters.resolve_each(&results, unseen);
        let mut parts = parts.into();
        for (records, result) in omissions::runs(&results) {
            self.report(records, result.as_deref(), &BatchPart::take_first(&mut parts, records));
        }
    }

    /// Passes the result of consecutive records to `on_batch`.
    fn report(&self, records: usize, result: Result<&[RecordId], &Error>, parts: &[BatchPart]) {
        if let Some(observer) = &self.observer {
            observer.notify(&BatchReport {
                stream: observer.stream(),
                shard_id: self.shard_id,
                records,
                bytes: self.bytes.saturating_mul(records) / self.records.max(1),
                took: self.opened.elapsed(),
                result,
                parts,
            });
        }
    }
}

impl Drop for Batch {
    /// Fails a batch that is dropped unsent with its runtime or producer. The pipeline resolves sent batches.
    fn drop(&mut self) {
        if !self.resolved {
            let error = Error::new(ErrorKind::Closed, "append")
                .with_message("the producer was closed before the record was sent");
            self.notify(Err(&error));
        }
    }
}

/// The batches of a shard that were opened between two flushes. A flush waits until none of them is left.
#[derive(Debug)]
pub(super) struct Generation {
    alive: watch::Sender<()>,
    flush_outcome: Arc<FlushOutcome>,
}

/// The result that a flush reports for a generation.
#[derive(Debug, Default)]
struct FlushOutcome {
    /// The first error.
    error: OnceLock<Error>,
    /// Whether a flush has reported the error.
    is_reported: AtomicBool,
}

impl Generation {
    /// Records that a record of this generation failed.
    pub fn fail(&self, error: &Error) {
        // A flush reports the first error only.
        let _ = self.flush_outcome.error.set(error.clone());
    }
}

/// A flush's view of a generation.
#[derive(Debug, Clone)]
struct WatchedGeneration {
    alive: watch::Receiver<()>,
    flush_outcome: Arc<FlushOutcome>,
}

impl WatchedGeneration {
    fn is_over(&self) -> bool {
        self.alive.has_changed().is_err()
    }

    fn is_unreported(&self) -> bool {
        self.flush_outcome.error.get().is_some() && !self.flush_outcome.is_reported.load(Ordering::Acquire)
    }
}

/// The generations of one shard that the next flush must wait for or report.
#[derive(Debug, Default)]
pub(super) struct Generations {
    /// The generation that new batches join.
    current: Option<Arc<Generation>>,
    /// Generations with unresolved batches, plus at most one finished generation with an unreported failure.
    known: Vec<WatchedGeneration>,
}

impl Generations {
    /// Returns the generation that new batches join.
    pub fn current(&mut self) -> Arc<Generation> {
        if let Some(current) = &self.current {
            return current.clone();
        }
        let new = Arc::new(Generation { alive: watch::Sender::new(()), flush_outcome: Arc::default() });
        self.prune();
        self.known.push(WatchedGeneration {
            alive: new.alive.subscribe(),
            flush_outcome: new.flush_outcome.clone(),
        });
        self.current = Some(new.clone());
        new
    }

    /// Adds all batches opened so far to `wait`.
    pub fn wait_for_all(&mut self, wait: &mut FlushWait) {
        // From now on only its batches keep the generation alive.
        self.current = None;
        self.prune();
        wait.0.extend_from_slice(&self.known);
    }

    /// Takes over the generations of a removed shard.
    pub fn adopt(&mut self, other: Generations) {
        self.known.extend(other.known);
        drop(other.current);
        self.prune();
    }

    fn prune(&mut self) {
        let mut has_failure = false;
        self.known.retain(|generation| {
            !generation.is_over()
                || (generation.is_unreported() && !std::mem::replace(&mut has_failure, true))
        });
    }
}

/// Waits for the batches opened before a flush. If it is dropped early, the next flush reports their errors.
#[derive(Debug, Default)]
pub(super) struct FlushWait(Vec<WatchedGeneration>);

impl FlushWait {
    /// Waits until all batches are resolved, and returns the first error.
    pub async fn wait(mut self) -> Result<()> {
        for generation in &mut self.0 {
            while generation.alive.changed().await.is_ok() {}
        }
        let mut first = None;
        for WatchedGeneration { flush_outcome, .. } in &self.0 {
            if let Some(error) = flush_outcome.error.get() {
                flush_outcome.is_reported.store(true, Ordering::Release);
                first = first.or_else(|| Some(error.clone()));
            }
        }
        first.map_or(Ok(()), Err)
    }
}
