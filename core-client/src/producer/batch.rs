//! A batch of records for one shard, stored atomically, and the generations that flushes wait for.

use super::{
    flow::Permit,
    observer::{BatchReport, Observer},
    outcome::Waiters,
    unseen::UnseenFailures,
};
use crate::{
    error::{Error, ErrorKind, Result},
    record::{RecordId, codec::BatchEncoder},
};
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
    /// not hold a lock.
    pub fn resolve(mut self, result: Result<&[RecordId], &Error>) {
        self.notify(result);
    }

    fn notify(&mut self, result: Result<&[RecordId], &Error>) {
        self.resolved = true;
        if let Err(error) = result {
            self.generation.fail(error);
        }
        let parts = self.observer.as_ref().map(|_| self.waiters.parts()).unwrap_or_default();
        // Release first, so that a waiter that appends again finds the capacity free.
        self.permit.release();
        // `on_batch` shows every failed batch to the application.
        self.waiters.resolve(result, self.observer.is_none().then_some((&self.unseen, self.shard_id)));
        if let Some(observer) = &self.observer {
            observer.notify(&BatchReport {
                stream: observer.stream(),
                shard_id: self.shard_id,
                records: self.records,
                bytes: self.bytes,
                took: self.opened.elapsed(),
                result,
                parts: &parts,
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
