//! Groups records into batches, with one open batch and a queue of sealed batches per shard.
//!
//! A batch is sealed when it reaches its record, size or age limit, or when its shard is idle.

use super::{
    batch::{Batch, FlushWait, Generation, Generations},
    flow::Permit,
    lookup::Fetched,
    observer::Observer,
    outcome::Call,
    receipt::Receipt,
    sequencing::{self, NamedInstance},
    settings::{Compression, ProducerSettings},
    unseen::UnseenFailures,
    waiters::Waiters,
};
use crate::{
    error::{Error, ErrorKind, Result},
    record::{
        Annotation, RecordBatch, RecordView, Records,
        codec::{BatchEncoder, RecordLayout},
    },
    routing::ShardMap,
};
use hstreamdb_proto::api::ErrorCode;
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    hint::black_box,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// The unsent batches of one shard.
#[derive(Debug)]
struct ShardQueue {
    shard_id: u64,
    open: Option<Batch>,
    ready: VecDeque<Batch>,
    generations: Generations,
    /// Length of the previous batch, used to preallocate the next buffer.
    last_batch_len: usize,
    /// Number of waiters of the previous batch, used likewise.
    last_batch_waiters: usize,
    wake: Arc<Notify>,
    /// Whether a pipeline serves it.
    served: bool,
}

/// A shard queue that has received its first records and needs a pipeline.
#[derive(Debug)]
pub(super) struct NewShardQueue {
    pub shard_id: u64,
    pub wake: Arc<Notify>,
}

/// The next action of a pipeline.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is only returned, and a box would allocate for each batch")]
pub(super) enum Next {
    /// Send this batch.
    Batch(Batch),
    /// Wait until this instant, or until woken.
    At(Instant),
    /// Wait until woken.
    Idle,
    /// Exit: no more batches will come.
    Finished,
}

/// Accepted records that no pipeline has taken yet.
#[derive(Debug)]
pub(super) struct Intake {
    settings: Arc<ProducerSettings>,
    observer: Option<Observer>,
    pub unseen: UnseenFailures,
    shards: Fetched,
    queues: Vec<ShardQueue>,
    index: HashMap<u64, usize>,
    /// Queues of removed shards whose pipelines still run. A shard that reappears reuses its pipeline.
    retired: HashMap<u64, ShardQueue>,
    /// Generations of removed shards.
    gone: Generations,
    /// Whether appends are waiting for flow-control capacity.
    has_blocked_appends: bool,
    /// Set for a named producer.
    instance: Option<Arc<NamedInstance>>,
    /// The sequence number of the record that is being added, or else of the last one.
    sequence: Option<u64>,
    closed: bool,
}

/// The in-flight state of a pipeline that asks for a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InFlight {
    /// Nothing is in flight: an open batch is sent immediately.
    Nothing,
    /// The pipeline was idle and has just started sending: the remaining batches follow immediately.
    JustStarted,
    /// Batches await responses: an open batch keeps collecting records.
    Batches,
}

/// Maximum age of an open batch while an append waits for capacity. That batch may hold all the capacity.
const MAX_AGE_WHEN_FULL: Duration = Duration::from_millis(100);

/// Number of shards at which the open batches no longer fit in the CPU cache.
const CACHE_PREFETCH_MIN_SHARDS: usize = 256;
/// Number of records whose batches are prefetched together.
const CACHE_PREFETCH_RECORDS: usize = 32;

impl Intake {
    pub fn new(settings: Arc<ProducerSettings>, observer: Option<Observer>, map: ShardMap) -> Self {
        let shards = Fetched { asked: Instant::now(), map: Arc::new(map) };
        let mut intake = Intake {
            settings,
            observer,
            unseen: UnseenFailures::default(),
            shards: shards.clone(),
            queues: Vec::new(),
            index: HashMap::new(),
            retired: HashMap::new(),
            gone: Generations::default(),
            has_blocked_appends: false,
            instance: None,
            sequence: None,
            closed: false,
        };
        // A new intake has no batches to return.
        drop(intake.route_by(shards));
        intake
    }

    /// Makes this the intake of a named producer, if there is an instance.
    pub fn of_instance(self, instance: Option<Arc<NamedInstance>>) -> Self {
        Intake { instance, ..self }
    }

    /// Checks the sequence number of the record that is pushed next.
    #[inline]
    pub fn accept_sequence(&mut self, sequence: Option<u64>) -> Result<()> {
        match (&self.instance, sequence) {
            (None, None) => return Ok(()),
            (None, Some(_)) => return Err(sequencing::unexpected()),
            (Some(instance), None) => return Err(instance.refuse(sequencing::missing())),
            (Some(_), Some(sequence)) => self.check_sequences(&[sequence])?,
        }
        self.sequence = sequence;
        Ok(())
    }

    /// Checks that a named producer can accept records with these sequence numbers.
    fn check_sequences(&self, sequences: &[u64]) -> Result<()> {
        let Some(instance) = &self.instance else { return Ok(()) };
        instance.check_running()?;
        sequencing::check_order(self.sequence, sequences).map_err(|error| instance.refuse(error))
    }

    /// Whether the intake rejects new records.
    pub fn is_closed(&self) -> bool {
        self.closed
    }

    /// Records whether appends are waiting for capacity. When they start to, pipelines recheck their open
    /// batches.
    pub fn want_room(&mut self, is_wanted: bool) {
        let begins = is_wanted && !self.has_blocked_appends;
        self.has_blocked_appends = is_wanted;
        if begins && self.settings.batch_max_age.is_some() {
            let open = self.queues.iter().filter(|queue_index| queue_index.open.is_some());
            open.for_each(|queue_index| queue_index.wake.notify_one());
        }
    }

    /// Whether every key has a shard.
    pub fn takes_every_key(&self) -> bool {
        self.shards.map.is_complete()
    }

    /// Accepts one record, or returns the reason why it cannot be sent.
    pub fn push(
        &mut self,
        view: &RecordView<'_>,
        layout: RecordLayout,
        permit: &mut Permit,
        started: &mut Vec<NewShardQueue>,
    ) -> Result<Receipt> {
        let queue_index = self.queue_of(view.key)?;
        let batch = self.push_record(queue_index, view, None, layout, permit, started)?;
        let receipt = batch.waiters.push_one();
        self.seal_if_full(queue_index);
        Ok(receipt)
    }

    /// Accepts the records of a call; the first has position `offset`. A record that cannot be sent fails
    /// individually, and the next flush also reports it.
    pub fn push_many(
        &mut self,
        stream: &str,
        records: &(impl Records + ?Sized),
        offset: usize,
        mut permit: Permit,
        call: &Arc<Call>,
        started: &mut Vec<NewShardQueue>,
    ) -> Vec<(usize, Error)> {
        let sequences = records.sequences();
        if let Err(error) = self.check_sequences(sequences) {
            let error = error.with_resource(format!("stream {stream:?}"));
            self.gone.current().fail(&error);
            let error = self.refused(call, &error, None, records.count());
            return (offset..offset + records.count()).map(|position| (position, error.clone())).collect();
        }
        let mut refused = Vec::new();
        let mut keys = records.views().map(|view| view.key);
        // A binding posts each single append as a call of one record, which needs no list on the heap.
        let queues: &[Option<usize>] = if records.count() == 1 {
            &[keys.next().and_then(|key| self.shards.map.index_for_key(key))]
        } else {
            &self.shards.map.indexes_for_keys(keys)
        };
        let prefetches = queues.len() > 1 && self.queues.len() >= CACHE_PREFETCH_MIN_SHARDS;
        // Cloned in bulk: each atomic increment stalls the CPU until earlier writes complete.
        let mut handles = Vec::new();
        for (at, view) in records.views().enumerate() {
            if prefetches && at % CACHE_PREFETCH_RECORDS == 0 {
                self.prefetch_buffers(queues.iter().skip(at).take(CACHE_PREFETCH_RECORDS));
                handles.resize_with(CACHE_PREFETCH_RECORDS.min(queues.len() - at), || call.clone());
            }
            let position = offset + at;
            self.sequence = sequences.get(at).copied();
            let found = queues.get(at).copied().flatten();
            let placed = found.ok_or_else(|| no_shard(view.key)).and_then(|queue_index| {
                let layout = measure(&self.settings, &view)?;
                let batch = self.push_record(
                    queue_index,
                    &view,
                    records.annotations().get(at),
                    layout,
                    &mut permit,
                    started,
                )?;
                batch.waiters.push_many(call, position, || handles.pop().unwrap_or_else(|| call.clone()));
                self.seal_if_full(queue_index);
                Ok(())
            });
            if let Err(error) = placed {
                let error = error.with_resource(format!("stream {stream:?}"));
                let generations = found.and_then(|queue_index| self.queues.get_mut(queue_index));
                generations
                    .map_or(&mut self.gone, |queue_index| &mut queue_index.generations)
                    .current()
                    .fail(&error);
                refused.push((position, self.refused(call, &error, self.shard_of(view.key), 1)));
            }
        }
        refused
    }

    /// Returns the error for the completion of refused records, and registers them unless `on_batch` reports them.
    fn refused(&self, call: &Call, error: &Error, shard_id: Option<u64>, records: usize) -> Error {
        if self.observes(call.tag()) {
            error.clone()
        } else {
            self.unseen.add(error, shard_id, records, records)
        }
    }

    /// Whether `on_batch` reports records with this tag that never enter a batch.
    pub fn observes(&self, tag: u64) -> bool {
        tag != 0 && self.observer.is_some()
    }

    /// Returns the id of the key's shard, if it has one.
    pub fn shard_of(&self, key: &str) -> Option<u64> {
        self.queues.get(self.shards.map.index_for_key(key)?).map(|queue| queue.shard_id)
    }

    /// Returns a guard that blocks flushes while the failure of unbatched records is being reported.
    pub fn telling(&mut self) -> Arc<Generation> {
        self.gone.current()
    }

    /// Counts the records per shard, skipping keys that have no shard.
    pub fn shards_of(&self, records: &RecordBatch) -> BTreeMap<u64, usize> {
        let mut counts = BTreeMap::new();
        for shard_id in records.views().filter_map(|view| self.shard_of(view.key)) {
            *counts.entry(shard_id).or_default() += 1;
        }
        counts
    }

    fn queue_of(&self, key: &str) -> Result<usize> {
        self.shards.map.index_for_key(key).ok_or_else(|| no_shard(key))
    }

    /// Prefetches the memory that the next records are written to. The CPU overlaps these loads, which it
    /// cannot do while it writes records one by one.
    fn prefetch_buffers<'a>(&self, queues: impl Iterator<Item = &'a Option<usize>> + Clone) {
        let queues = || queues.clone().flatten().filter_map(|queue_index| self.queues.get(*queue_index));
        let open = || queues().filter_map(|queue_index| queue_index.open.as_ref());
        black_box(queues().filter(|queue_index| queue_index.served).count());
        black_box(open().map(|batch| batch.records).fold(0, usize::wrapping_add));
        black_box(open().map(Batch::touch).fold(0, usize::wrapping_add));
    }

    /// Writes the record to the shard's open batch, opening one if necessary.
    fn push_record(
        &mut self,
        queue_index: usize,
        view: &RecordView<'_>,
        annotation: Option<&Annotation>,
        layout: RecordLayout,
        permit: &mut Permit,
        started: &mut Vec<NewShardQueue>,
    ) -> Result<&mut Batch> {
        let annotation = match (annotation, view.attributes) {
            (None, []) => None,
            _ => annotation.copied().unwrap_or_default().with_attributes(view.key, view.attributes)?,
        };
        let unknown = || Error::new(ErrorKind::Internal, "append").with_message("the shard has no queue");
        let queue_index = self.queues.get_mut(queue_index).ok_or_else(unknown)?;
        if queue_index
            .open
            .as_ref()
            .is_some_and(|batch| !batch.has_room(layout, annotation.is_some(), self.settings.batch_max_bytes))
        {
            queue_index.seal();
        }
        let sequence = self.sequence.unwrap_or_default();
        // Duplicates are not sent, so they must not share a batch with new records.
        if let (Some(instance), Some(batch)) = (&self.instance, &queue_index.open)
            && instance.is_duplicate(batch.shard_id, batch.last_sequence())
            && !instance.is_duplicate(batch.shard_id, sequence)
        {
            queue_index.seal();
        }
        if !queue_index.served {
            queue_index.served = true;
            started.push(NewShardQueue { shard_id: queue_index.shard_id, wake: queue_index.wake.clone() });
        }
        if queue_index.open.is_none() {
            // Wake the pipeline so that it sets the age timer.
            queue_index.wake.notify_one();
        }
        let batch = match &mut queue_index.open {
            Some(batch) => batch,
            none => {
                let generation = queue_index.generations.current();
                let observer = self.observer.clone();
                let encoder = BatchEncoder::with_capacity(with_headroom(queue_index.last_batch_len));
                let waiters = Waiters::with_capacity(with_headroom(queue_index.last_batch_waiters));
                none.insert(Batch::open(
                    queue_index.shard_id,
                    encoder,
                    waiters,
                    permit.split(0, 0),
                    generation,
                    observer,
                    self.unseen.clone(),
                ))
            }
        };
        batch.permit.absorb(permit, 1, view.flow_bytes());
        batch.encoder.push(view, layout);
        if let Some(annotation) = annotation {
            batch.annotations.resize(batch.records, Annotation::default());
            batch.annotations.push(annotation);
        }
        batch.records += 1;
        if self.instance.is_some() {
            batch.sequences.push(sequence);
        }
        batch.bytes = batch.encoder.content_len();
        Ok(batch)
    }

    fn seal_if_full(&mut self, queue_index: usize) {
        let settings = &self.settings;
        if let Some(queue_index) = self.queues.get_mut(queue_index)
            && queue_index.open.as_ref().is_some_and(|batch| {
                batch.encoder.records() >= settings.batch_max_records
                    || batch.encoder.encoded_len() >= settings.batch_max_bytes
            })
        {
            queue_index.seal();
        }
    }

    /// Returns the shard's next batch that is full, flushed, old enough, or has no reason to wait.
    pub fn next(&mut self, shard_id: u64, in_flight: InFlight, now: Instant) -> Next {
        let age = match self.settings.batch_max_age {
            Some(age) if self.has_blocked_appends => Some(age.min(MAX_AGE_WHEN_FULL)),
            age => age,
        };
        // Without an age limit, or without capacity for more records, a batch waits only for pending
        // responses.
        let leaves =
            self.closed || (in_flight != InFlight::Batches && (age.is_none() || self.has_blocked_appends));
        let closed = self.closed;
        // A pipeline with batches in flight is not finished.
        let finished = if in_flight == InFlight::Nothing { Next::Finished } else { Next::Idle };
        let Some(queue_index) = self.queue_mut(shard_id) else {
            if in_flight == InFlight::Nothing {
                // If the shard reappears, it gets a new pipeline.
                self.retired.remove(&shard_id);
            }
            return finished;
        };
        if let Some(batch) = queue_index.ready.pop_front() {
            return Next::Batch(batch);
        }
        match &queue_index.open {
            Some(_) if leaves => queue_index.take_open().map_or(Next::Idle, Next::Batch),
            Some(batch) => match age.and_then(|age| batch.opened.checked_add(age)) {
                Some(due) if due > now => Next::At(due),
                Some(_) => queue_index.take_open().map_or(Next::Idle, Next::Batch),
                // No age limit, or one that overflows `Instant`: wait for a response, a flush or a close.
                None => Next::Idle,
            },
            None if closed => finished,
            None => Next::Idle,
        }
    }

    /// Seals the open batches that wait for `batch_max_age`.
    pub fn end_linger(&mut self) {
        if self.settings.batch_max_age.is_some_and(|age| !age.is_zero()) {
            for queue in &mut self.queues {
                queue.seal();
            }
        }
    }

    /// Seals all open batches. The result waits for all records accepted so far.
    pub fn flush(&mut self) -> FlushWait {
        let mut wait = FlushWait::default();
        for queue_index in &mut self.queues {
            queue_index.flush(&mut wait);
        }
        self.gone.wait_for_all(&mut wait);
        wait
    }

    /// Seals the open batch of the key's shard. The result waits for that shard's accepted records.
    pub fn flush_key(&mut self, key: &str) -> Result<FlushWait> {
        let mut wait = FlushWait::default();
        let queue_index = self.queue_of(key)?;
        if let Some(queue_index) = self.queues.get_mut(queue_index) {
            queue_index.flush(&mut wait);
        }
        Ok(wait)
    }

    /// Like [`flush_key`](Self::flush_key), but by shard id.
    pub fn flush_shard(&mut self, shard_id: u64) -> Result<FlushWait> {
        let mut wait = FlushWait::default();
        let queue_index = self.queue_mut(shard_id).ok_or_else(|| {
            Error::new(ErrorKind::Routing, "flush")
                .with_resource(format!("shard {shard_id}"))
                .with_message("the stream has no such shard")
        })?;
        queue_index.flush(&mut wait);
        Ok(wait)
    }

    /// Rejects new records. Accepted records are still sent.
    pub fn close(&mut self) {
        // Every dropped pipeline calls this.
        if std::mem::replace(&mut self.closed, true) {
            return;
        }
        for queue_index in &mut self.queues {
            queue_index.seal();
            queue_index.wake.notify_one();
        }
    }

    /// Removes a shard's unsent batches. The caller resolves or drops them outside the lock.
    pub fn drain(&mut self, shard_id: u64) -> VecDeque<Batch> {
        let Some(queue_index) = self.queue_mut(shard_id) else { return VecDeque::new() };
        queue_index.seal();
        std::mem::take(&mut queue_index.ready)
    }

    /// Switches to this shard map unless a newer one is known. Returns the batches of removed shards.
    #[must_use]
    pub fn route_by(&mut self, shards: Fetched) -> Vec<Batch> {
        if shards.asked < self.shards.asked {
            return Vec::new();
        }
        let mut old = std::mem::take(&mut self.retired);
        old.extend(
            std::mem::take(&mut self.queues)
                .into_iter()
                .map(|queue_index| (queue_index.shard_id, queue_index)),
        );
        self.queues = shards
            .map
            .ranges()
            .iter()
            .map(|range| old.remove(&range.id).unwrap_or_else(|| ShardQueue::new(range.id)))
            .collect();
        self.index =
            self.queues.iter().enumerate().map(|(at, queue_index)| (queue_index.shard_id, at)).collect();
        self.shards = shards;
        let mut left = Vec::new();
        for mut queue_index in old.into_values() {
            queue_index.seal();
            left.extend(std::mem::take(&mut queue_index.ready));
            self.gone.adopt(std::mem::take(&mut queue_index.generations));
            if queue_index.served {
                // The pipeline finds no queue for its shard and exits once nothing is in flight.
                queue_index.wake.notify_one();
                self.retired.insert(queue_index.shard_id, queue_index);
            }
        }
        left
    }

    fn queue_mut(&mut self, shard_id: u64) -> Option<&mut ShardQueue> {
        let at = *self.index.get(&shard_id)?;
        self.queues.get_mut(at)
    }
}

/// Returns the capacity for a batch that follows one of this size. A slightly larger batch is then not moved.
fn with_headroom(previous: usize) -> usize {
    previous + previous / 8
}

fn no_shard(key: &str) -> Error {
    Error::new(ErrorKind::Routing, "append")
        .with_resource(format!("key {key:?}"))
        .with_message("no shard of the stream covers the hash of this key; append it again later")
}

/// Measures a record, and rejects it if it is too large for any batch.
pub(super) fn measure(settings: &ProducerSettings, view: &RecordView<'_>) -> Result<RecordLayout> {
    let layout = RecordLayout::of(view);
    let alone = BatchEncoder::default().encoded_len_with(layout);
    let limit = settings.record_limit();
    if alone > limit {
        let hint = match settings.compression {
            Compression::None => ", and more if the producer compresses",
            Compression::Gzip | Compression::Zstd => "",
        };
        return Err(Error::new(ErrorKind::InvalidArgument, "append")
            .with_code(ErrorCode::StreamInvalidRecordSize as i32)
            .with_message(format!(
                "the record takes {alone} bytes encoded, at most {limit} are accepted{hint}"
            )));
    }
    Ok(layout)
}

impl ShardQueue {
    fn new(shard_id: u64) -> Self {
        ShardQueue {
            shard_id,
            open: None,
            ready: VecDeque::new(),
            generations: Generations::default(),
            last_batch_len: 0,
            last_batch_waiters: 0,
            wake: Arc::default(),
            served: false,
        }
    }

    fn flush(&mut self, wait: &mut FlushWait) {
        self.seal();
        self.generations.wait_for_all(wait);
    }

    fn take_open(&mut self) -> Option<Batch> {
        let batch = self.open.take()?;
        self.last_batch_len = batch.bytes;
        self.last_batch_waiters = batch.waiters.count();
        Some(batch)
    }

    fn seal(&mut self) {
        if let Some(batch) = self.take_open() {
            self.ready.push_back(batch);
            self.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests;
