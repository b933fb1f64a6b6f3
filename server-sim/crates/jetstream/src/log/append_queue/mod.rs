//! The queue of batches that this node appends to one shard. It performs no I/O.
//!
//! The first batches of the queue may be in flight in a frame. The shard's next message decides their outcome. If it is
//! that frame, they are acknowledged. If it is another node's message, the frame's precondition can no longer hold, so
//! the batches are deduplicated again and requeued.

use super::frame_header::{self, Frame, FrameHeader};
use super::frame_keys::{FINGERPRINT_BYTES, FrameKeys};
use super::lsn::{self, MAX_FRAME_BATCHES};
use super::precondition::AppendStreak;
use hstream_store::condition::{AppendCondition, Priority, RecentKeys};
use hstream_store::producer_table::{ProducerLimits, ProducerTable, StampOutcome};
use hstream_store::{Appended, Lsn, NewBatch, ProducerStamp, Result, StampError, StoreError};
use std::collections::VecDeque;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

/// Base of the placeholder LSNs of queued batches, to which the queue number is added.
const QUEUED_LSN_BASE: Lsn = 1 << 63;
/// Upper bound of the bytes that a batch adds to a frame header.
const MAX_BATCH_HEADER_BYTES: usize = 64;
/// Maximum size of a frame header with fingerprints. NATS allows 64 KiB for all headers of a message.
const MAX_KEYED_HEADER_BYTES: usize = 60 << 10;

/// The append queue and deduplication state of one shard.
#[derive(Debug, Default)]
pub struct Writer {
    /// The stamps of all producers up to the last message; `None` until they are loaded.
    table: Option<ProducerTable>,
    /// `table` plus the stamps of the queued batches; built on demand.
    accepted: Option<ProducerTable>,
    line: VecDeque<Queued>,
    /// Queue number of the first queued batch.
    first: u64,
    /// The number of batches in flight, and the id of their frame.
    batches_in_flight: usize,
    frame_in_flight: u128,
    /// Whether the frame in flight may have been stored and removed without being observed.
    is_uncertain: bool,
    /// Whether another node's message arrived, so that the queue must be deduplicated again before sending.
    stale: bool,
    /// Whether the same is true of the queue's idempotency keys.
    has_stale_keys: bool,
    /// The id and sequence of this writer's last stored frame.
    landed: (u128, u64),
    /// Stamps observed while older ones are being loaded. `None` if no load is running or some were missed.
    gathered: Option<Vec<ObservedStamp>>,
    /// This writer's recent frames.
    pub row: AppendStreak,
    /// LSNs up to which there are snapshots of the stamps.
    pub snapshots: Vec<Lsn>,
    /// Whether the writer task is running.
    pub running: bool,
    /// The frames and bytes appended since the last snapshot.
    pub uncovered: SinceSnapshot,
}

/// A stamp observed in the lane.
#[derive(Debug, Clone, Copy)]
struct ObservedStamp {
    stamp: ProducerStamp,
    lsn: Lsn,
    records: u32,
    time_ms: u64,
}

/// The data appended since the last snapshot of the stamps.
#[derive(Debug, Clone, Copy, Default)]
pub struct SinceSnapshot {
    /// Number of frames with stamps.
    pub frames: u64,
    /// Bytes of all frames.
    pub bytes: usize,
    /// Arrival time of the last frame with stamps.
    pub since: Option<Instant>,
    /// Whether a snapshot is being written.
    pub writing: bool,
}

/// A batch that is about to be queued.
#[derive(Debug)]
pub struct Submitted {
    pub batch: NewBatch,
    pub condition: AppendCondition,
    pub crc: u32,
    /// Its share of the queue's capacity.
    pub room: OwnedSemaphorePermit,
}

#[derive(Debug)]
struct Queued {
    batch: NewBatch,
    condition: AppendCondition,
    crc: u32,
    since: Instant,
    waiters: Vec<Waiter>,
    _room: OwnedSemaphorePermit,
}

#[derive(Debug)]
struct Waiter {
    repeat: bool,
    reply: oneshot::Sender<Result<Appended>>,
}

/// The result of submitting a batch.
#[derive(Debug)]
pub enum Admission {
    /// The batch is queued.
    Queued(oneshot::Receiver<Result<Appended>>),
    /// The batch is a duplicate of a stored one.
    Known(Appended),
}

/// The batches of one frame.
#[derive(Debug)]
pub struct FrameBatches {
    pub batches: Vec<frame_header::Batch>,
    pub bodies: Vec<bytes::Bytes>,
    pub keys: FrameKeys,
    /// The lowest priority of the batches.
    pub priority: Priority,
    /// When the first batch was queued.
    pub since: Instant,
}

impl Writer {
    /// Whether the stamps are loaded.
    pub fn is_loaded(&self) -> bool {
        self.table.is_some()
    }

    /// Starts collecting observed stamps for [`Writer::load`].
    pub fn gather(&mut self) {
        self.gathered = Some(Vec::new());
    }

    /// Stops collecting observed stamps.
    pub fn stop_gathering(&mut self) {
        self.gathered = None;
    }

    /// Returns the number of collected stamps.
    #[cfg(test)]
    pub fn gathered(&self) -> Option<usize> {
        self.gathered.as_ref().map(Vec::len)
    }

    /// Installs the stamps loaded up to the call of [`Writer::gather`]. Returns false if some were missed since then.
    pub fn load(&mut self, mut table: ProducerTable) -> bool {
        let Some(gathered) = self.gathered.take() else { return false };
        for ObservedStamp { stamp, lsn, records, time_ms } in gathered {
            table.record(&stamp, lsn, records, time_ms);
        }
        self.table = Some(table);
        self.accepted = None;
        true
    }

    /// Returns the sequence of frame `id` if it is this writer's last stored frame.
    pub fn landed(&self, id: u128) -> Option<u64> {
        (self.landed.0 == id).then_some(self.landed.1)
    }

    /// A copy of all stamps up to the last message.
    pub fn table(&self) -> Option<ProducerTable> {
        self.table.clone()
    }

    pub fn is_in_flight(&self) -> bool {
        self.batches_in_flight > 0
    }

    /// Whether the frame in flight may have been stored and removed without being observed.
    pub fn doubts(&self) -> bool {
        self.is_uncertain
    }

    /// Records that the servers confirmed that the frame in flight was not stored.
    pub fn is_sure(&mut self) {
        self.is_uncertain = false;
    }

    pub fn is_idle(&self) -> bool {
        self.line.is_empty()
    }

    /// Whether a queued batch needs stamps that are not loaded yet.
    pub fn waits_for_stamps(&self) -> bool {
        self.table.is_none() && self.line.iter().any(|waiting| waiting.batch.producer.is_some())
    }

    /// Queues a batch, or returns its position if it is a duplicate.
    ///
    /// # Errors
    /// [`StoreError::Stamp`] or [`StoreError::Conflict`]. The writer is unchanged.
    pub fn accept(
        &mut self,
        Submitted { batch, condition, crc, room }: Submitted,
        recent_keys: &RecentKeys,
        limits: &ProducerLimits,
        time_ms: u64,
    ) -> Result<Admission> {
        if let Some(stamp) = &batch.producer {
            match self.deduplicate(stamp, condition.skipped_sequences, limits, time_ms)? {
                DedupOutcome::Store => {}
                DedupOutcome::Known(appended) => return Ok(Admission::Known(appended)),
                DedupOutcome::Queued(at) => {
                    let Some(waiting) = self.line.get_mut(at) else {
                        return Err(StoreError::Io("a queued batch is missing".into()));
                    };
                    waiting.waiters.retain(|waiter| !waiter.reply.is_closed());
                    let (reply, answer) = oneshot::channel();
                    waiting.waiters.push(Waiter { repeat: true, reply });
                    return Ok(Admission::Queued(answer));
                }
            }
        }
        recent_keys
            .check(&condition, self.line.iter().filter_map(|queued| queued.condition.fingerprints()))?;
        if let Some(stamp) = &batch.producer {
            self.note(stamp, batch.records, time_ms);
        }
        let (reply, answer) = oneshot::channel();
        let waiters = vec![Waiter { repeat: false, reply }];
        self.line.push_back(Queued { batch, condition, crc, since: Instant::now(), waiters, _room: room });
        Ok(Admission::Queued(answer))
    }

    fn deduplicate(
        &mut self,
        stamp: &ProducerStamp,
        skipped: u32,
        limits: &ProducerLimits,
        time_ms: u64,
    ) -> Result<DedupOutcome> {
        let Some(table) = &mut self.table else {
            return Err(StoreError::Io("the producer stamps of this shard are not loaded yet".into()));
        };
        let accepted = self.accepted.get_or_insert_with(|| {
            let mut accepted = table.clone();
            for (number, waiting) in (self.first..).zip(&self.line) {
                if let Some(stamp) = &waiting.batch.producer
                    && accepted.check_skipping(stamp, waiting.condition.skipped_sequences, limits, time_ms)
                        == Ok(StampOutcome::Store)
                {
                    accepted.record(stamp, QUEUED_LSN_BASE + number, waiting.batch.records, time_ms);
                }
            }
            accepted
        });
        let mut stamp_outcome = accepted.check_skipping(stamp, skipped, limits, time_ms);
        if matches!(&stamp_outcome, Ok(StampOutcome::Repeat(known)) if known.lsn >= QUEUED_LSN_BASE && known.lsn - QUEUED_LSN_BASE < self.first)
        {
            // The original has been stored since.
            stamp_outcome = table.check_skipping(stamp, skipped, limits, time_ms);
        }
        Ok(match stamp_outcome? {
            StampOutcome::Store => DedupOutcome::Store,
            StampOutcome::Repeat(known) if known.lsn >= QUEUED_LSN_BASE => DedupOutcome::Queued(
                usize::try_from(known.lsn - QUEUED_LSN_BASE - self.first).unwrap_or(usize::MAX),
            ),
            StampOutcome::Repeat(known) => DedupOutcome::Known(Appended {
                lsn: known.lsn,
                records: known.records,
                time_ms: known.time_ms,
                repeat: true,
            }),
        })
    }

    /// Records the stamp of a batch that is about to be queued.
    fn note(&mut self, stamp: &ProducerStamp, records: u32, time_ms: u64) {
        let number = self.first + self.line.len() as u64;
        if let Some(accepted) = &mut self.accepted {
            accepted.record(stamp, QUEUED_LSN_BASE + number, records, time_ms);
        }
    }

    /// Fails the queued batches that `check` rejects. No frame may be in flight.
    pub fn reject_fenced(&mut self, check: impl Fn(&ProducerStamp) -> Result<(), StampError>) {
        self.reject(|waiting| Ok(waiting.batch.producer.as_ref().map_or(Ok(()), &check)?));
    }

    /// Fails the queued batches whose keys another node may have stored meanwhile. No frame may be in flight.
    pub fn reject_conflicts(&mut self, recent_keys: &RecentKeys, limits: &ProducerLimits, time_ms: u64) {
        if !std::mem::take(&mut self.has_stale_keys) {
            return;
        }
        // A batch that is stored already would conflict with itself.
        if self.stale {
            self.requeue(limits, time_ms);
        }
        // The later batches of a rejected batch's producer must not be stored before it.
        self.stale |= self.reject(|waiting| recent_keys.check(&waiting.condition, []));
    }

    /// Fails the queued batches that `check` rejects, and returns whether there were any.
    fn reject(&mut self, check: impl Fn(&Queued) -> Result<()>) -> bool {
        if self.line.iter().all(|waiting| check(waiting).is_ok()) {
            return false;
        }
        self.accepted = None;
        for waiting in std::mem::take(&mut self.line) {
            match check(&waiting) {
                Ok(()) => self.line.push_back(waiting),
                Err(refused) => waiting.answer(&Err(refused)),
            }
        }
        true
    }

    /// Marks as many batches as fit into a frame as in flight, and returns them. Deduplicates the queue first if other
    /// nodes have appended.
    pub fn start_frame(
        &mut self,
        id: u128,
        max_bytes: usize,
        limits: &ProducerLimits,
        time_ms: u64,
    ) -> Option<FrameBatches> {
        if self.stale {
            self.requeue(limits, time_ms);
        }
        let since = self.line.front()?.since;
        let mut load = FrameBatches {
            batches: Vec::new(),
            bodies: Vec::new(),
            keys: FrameKeys::None,
            priority: Priority::Freeing,
            since,
        };
        let mut body_bytes = 0;
        let mut header_bytes = 0;
        let mut fingerprints = Vec::new();
        let mut has_room = true;
        for waiting in self.line.iter().take(MAX_FRAME_BATCHES) {
            let own: &[u32] = waiting.condition.fingerprints().map_or(&[], |own| own);
            body_bytes += waiting.batch.bytes.len();
            header_bytes += MAX_BATCH_HEADER_BYTES + own.len() * FINGERPRINT_BYTES;
            let has_keys = fingerprints.len() + own.len() > 0;
            let fits = body_bytes + header_bytes <= max_bytes
                && !(has_keys && header_bytes > MAX_KEYED_HEADER_BYTES);
            if !load.batches.is_empty() && !fits {
                break;
            }
            has_room = fits;
            load.priority = load.priority.min(waiting.condition.priority);
            fingerprints.extend_from_slice(own);
            load.batches.push(frame_header::Batch {
                len: u32::try_from(waiting.batch.bytes.len()).unwrap_or(u32::MAX),
                crc: waiting.crc,
                records: waiting.batch.records,
                stamp: waiting.batch.producer,
            });
            load.bodies.push(waiting.batch.bytes.clone());
        }
        load.keys = FrameKeys::new(fingerprints, has_room);
        self.batches_in_flight = load.batches.len();
        self.frame_in_flight = id;
        Some(load)
    }

    /// Applies the shard's new last message. `missed` means that messages before it were not observed, and `skipped`
    /// that they may have held stamps.
    pub fn observe(&mut self, seq: u64, frame_header: Option<&FrameHeader>, skipped: bool, missed: bool) {
        if skipped {
            self.table = None;
            self.gathered = None;
        }
        let ours = matches!(frame_header, Some(FrameHeader::Frame(frame)) if self.batches_in_flight > 0 && frame.id == self.frame_in_flight);
        if !ours {
            self.accepted = None;
            self.stale = !self.line.is_empty();
            self.has_stale_keys = self.stale;
            self.is_uncertain |= missed && self.batches_in_flight > 0;
        }
        let Some(FrameHeader::Frame(frame)) = frame_header else { return };
        for (at, batch) in frame.batches.iter().enumerate() {
            let Some(stamp) = batch.stamp else { continue };
            let lsn = lsn::lsn(seq, at);
            let records = batch.records;
            let time_ms = frame.time_ms;
            if let Some(table) = &mut self.table {
                table.record(&stamp, lsn, records, time_ms);
            } else if let Some(gathered) = &mut self.gathered {
                gathered.push(ObservedStamp { stamp, lsn, records, time_ms });
            }
        }
        if frame.is_stamped() {
            self.uncovered.frames += 1;
            self.uncovered.since = Some(Instant::now());
        }
        self.uncovered.bytes += frame.body_len();
        if ours {
            self.settle(seq, frame);
        }
    }

    /// Completes the frame in flight, which was stored at `seq`, when later messages have already been observed.
    pub fn stored_earlier(&mut self, seq: u64, frame: &Frame) {
        if self.batches_in_flight == 0 || frame.id != self.frame_in_flight {
            return;
        }
        if frame.is_stamped() {
            // These stamps precede others in the table, so reload all of them.
            self.table = None;
            self.gathered = None;
        }
        self.is_uncertain = false;
        self.settle(seq, frame);
    }

    /// Acknowledges the batches of this writer's stored frame.
    fn settle(&mut self, seq: u64, frame: &Frame) {
        self.batches_in_flight = 0;
        self.landed = (self.frame_in_flight, seq);
        for (at, batch) in frame.batches.iter().enumerate() {
            let Some(landed) = self.line.pop_front() else { break };
            self.first += 1;
            let appended = Appended {
                lsn: lsn::lsn(seq, at),
                records: batch.records,
                time_ms: frame.time_ms,
                repeat: false,
            };
            for waiter in landed.waiters {
                // The caller may have stopped waiting.
                let _ = waiter.reply.send(Ok(Appended { repeat: waiter.repeat, ..appended }));
            }
        }
        if self.line.is_empty() {
            self.accepted = None;
        }
    }

    /// Requeues the batches of a frame that can no longer be stored. If the stamps are loaded, the whole queue is
    /// deduplicated again.
    pub fn requeue(&mut self, limits: &ProducerLimits, time_ms: u64) {
        let flew = std::mem::take(&mut self.batches_in_flight);
        self.accepted = None;
        // Without the stamps, deduplication waits until they are loaded.
        self.stale = self.table.is_none();
        if std::mem::take(&mut self.is_uncertain) {
            self.give_up_unstamped(flew);
        }
        if self.table.is_none() {
            return;
        }
        let line = std::mem::take(&mut self.line);
        for waiting in line {
            let Some(stamp) = waiting.batch.producer else {
                self.line.push_back(waiting);
                continue;
            };
            match self.deduplicate(&stamp, waiting.condition.skipped_sequences, limits, time_ms) {
                Ok(DedupOutcome::Store) => {
                    self.note(&stamp, waiting.batch.records, time_ms);
                    self.line.push_back(waiting);
                }
                Ok(DedupOutcome::Known(appended)) => waiting.answer(&Ok(appended)),
                Ok(DedupOutcome::Queued(at)) => {
                    if let Some(first) = self.line.get_mut(at) {
                        let waiters = waiting.waiters.into_iter();
                        first.waiters.extend(waiters.map(|waiter| Waiter { repeat: true, ..waiter }));
                    }
                }
                Err(error) => waiting.answer(&Err(error)),
            }
        }
        if self.line.is_empty() {
            self.accepted = None;
        }
    }

    /// Fails the unstamped batches among the first `count`, because only a stamp could show whether they were stored.
    fn give_up_unstamped(&mut self, count: usize) {
        let behind = self.line.split_off(count.min(self.line.len()));
        for waiting in std::mem::replace(&mut self.line, behind).into_iter().rev() {
            if waiting.batch.producer.is_some() {
                self.line.push_front(waiting);
                continue;
            }
            let text = "appending: the response was lost, and other nodes have since trimmed the shard; it may have been stored";
            waiting.answer(&Err(StoreError::Unreachable(text.into())));
        }
    }

    /// Fails all queued batches.
    pub fn fail(&mut self, error: &StoreError) {
        self.batches_in_flight = 0;
        self.is_uncertain = false;
        self.accepted = None;
        self.first += self.line.len() as u64;
        for waiting in std::mem::take(&mut self.line) {
            waiting.answer(&Err(error.clone()));
        }
    }

    /// Evicts idle producers.
    pub fn shrink(&mut self, limits: &ProducerLimits, now_ms: u64) {
        for table in [&mut self.table, &mut self.accepted].into_iter().flatten() {
            table.shrink(limits, now_ms);
        }
    }
}

#[derive(Debug)]
enum DedupOutcome {
    Store,
    Known(Appended),
    /// The original is queued at this index.
    Queued(usize),
}

impl Queued {
    fn answer(self, outcome: &Result<Appended>) {
        for waiter in self.waiters {
            let _ = waiter.reply.send(outcome.clone());
        }
    }
}

#[cfg(test)]
mod tests;
