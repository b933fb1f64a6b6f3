//! Records of one shard that are stored together or not at all, and who waits for them.

use super::{
    flow::Permit,
    observer::{BatchReport, Observer},
    outcome::Waiters,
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

/// A batch from its first record until everybody was told what became of it.
#[derive(Debug)]
pub(super) struct Batch {
    pub shard_id: u64,
    pub encoder: BatchEncoder,
    /// How many records there are; stays when the encoder is taken out.
    pub records: usize,
    /// Length of the content, as sent once it is packed.
    pub bytes: usize,
    /// When its first record came.
    pub opened: Instant,
    pub waiters: Waiters,
    pub permit: Permit,
    observer: Option<Observer>,
    generation: Arc<Generation>,
    resolved: bool,
}

impl Batch {
    /// An empty batch.
    pub fn open(
        shard_id: u64,
        encoder: BatchEncoder,
        permit: Permit,
        generation: Arc<Generation>,
        observer: Option<Observer>,
    ) -> Self {
        Batch {
            shard_id,
            encoder,
            records: 0,
            bytes: 0,
            opened: Instant::now(),
            waiters: Waiters::default(),
            permit,
            observer,
            generation,
            resolved: false,
        }
    }

    /// Reads a little of everything that the next record is written to.
    pub fn touch(&self) -> usize {
        let last = self.encoder.last_byte().map_or(0, usize::from);
        last.wrapping_add(self.waiters.touch()).wrapping_add(usize::from(self.resolved))
    }

    /// Tells everybody what became of the records and gives their room back. Not under a lock: it runs code of the
    /// application.
    pub fn resolve(mut self, result: Result<&[RecordId], &Error>) {
        self.notify(result);
    }

    fn notify(&mut self, result: Result<&[RecordId], &Error>) {
        self.resolved = true;
        if let Err(error) = result {
            self.generation.fail(error);
        }
        let parts = self.observer.as_ref().map(|_| self.waiters.parts()).unwrap_or_default();
        // Before anybody is told, so that whoever reacts to it finds the room.
        self.permit.release();
        self.waiters.resolve(result);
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
    /// A batch that goes away unsent, with its runtime or its producer. Those that were sent are resolved by
    /// their pipeline.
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

/// What a flush has to tell of a generation.
#[derive(Debug, Default)]
struct FlushOutcome {
    /// The first one.
    error: OnceLock<Error>,
    /// Whether a flush has told it.
    told: AtomicBool,
}

impl Generation {
    /// Notes that a record of it failed.
    pub fn fail(&self, error: &Error) {
        // A flush reports the first error only.
        let _ = self.flush_outcome.error.set(error.clone());
    }
}

/// A generation as flushes see it.
#[derive(Debug, Clone)]
struct Watched {
    alive: watch::Receiver<()>,
    flush_outcome: Arc<FlushOutcome>,
}

impl Watched {
    fn is_over(&self) -> bool {
        self.alive.has_changed().is_err()
    }

    fn is_unreported(&self) -> bool {
        self.flush_outcome.error.get().is_some() && !self.flush_outcome.told.load(Ordering::Acquire)
    }
}

/// The generations of one shard that the next flush has to know of.
#[derive(Debug, Default)]
pub(super) struct Generations {
    /// The one that batches opened now belong to.
    current: Option<Arc<Generation>>,
    /// Those with batches left, and of the others one with a failure that no flush has told.
    known: Vec<Watched>,
}

impl Generations {
    /// The one that batches opened now belong to.
    pub fn current(&mut self) -> Arc<Generation> {
        if let Some(current) = &self.current {
            return current.clone();
        }
        let new = Arc::new(Generation { alive: watch::Sender::new(()), flush_outcome: Arc::default() });
        self.tidy();
        self.known.push(Watched { alive: new.alive.subscribe(), flush_outcome: new.flush_outcome.clone() });
        self.current = Some(new.clone());
        new
    }

    /// Adds all batches opened so far to what a flush waits for.
    pub fn wait_for_all(&mut self, wait: &mut FlushWait) {
        // From here on it is alive only as long as its batches are.
        self.current = None;
        self.tidy();
        wait.0.extend_from_slice(&self.known);
    }

    /// Takes over those of a shard that is gone.
    pub fn adopt(&mut self, other: Generations) {
        self.known.extend(other.known);
        drop(other.current);
        self.tidy();
    }

    fn tidy(&mut self) {
        let mut has_failure = false;
        self.known.retain(|generation| {
            !generation.is_over()
                || (generation.is_unreported() && !std::mem::replace(&mut has_failure, true))
        });
    }
}

/// Waits for the batches before a flush. Dropped earlier it has told nothing: the next flush will.
#[derive(Debug, Default)]
pub(super) struct FlushWait(Vec<Watched>);

impl FlushWait {
    /// Resolves when all are resolved, with the first error among them.
    pub async fn wait(mut self) -> Result<()> {
        for generation in &mut self.0 {
            while generation.alive.changed().await.is_ok() {}
        }
        let mut first = None;
        for Watched { flush_outcome, .. } in &self.0 {
            if let Some(error) = flush_outcome.error.get() {
                flush_outcome.told.store(true, Ordering::Release);
                first = first.or_else(|| Some(error.clone()));
            }
        }
        first.map_or(Ok(()), Err)
    }
}
