//! The per-shard producer table, which detects duplicate batches and returns their original ids.
//!
//! The table does no I/O. The metadata keys in `hstreamdb_proto::metadata` and [`StampError`] document its
//! rules. An evicted producer leaves a tombstone, and gets [`StampError::Expired`] if it appends again.
//! A [named producer](crate::named_producer) is never evicted. Its stream limits the number of names.

use super::append_time::is_ahead;
use super::named_producer::{self, NamedPosition};
use super::{Lsn, ProducerStamp, StampError, varint};
use hstreamdb_proto::metadata::PRODUCER_WINDOW;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

/// Limits of a [`ProducerTable`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerLimits {
    /// Maximum number of producers, each with its recent batches. Default 4,096.
    pub producers: usize,
    /// Maximum number of tombstones for evicted producers. The oldest is dropped first. Default 16,384.
    ///
    /// The default covers 160 seconds of evictions. A client retries a batch for 120 seconds by default.
    pub forgotten: usize,
    /// Minimum idle time in milliseconds before a producer can be evicted. Default 40,000.
    ///
    /// The defaults sustain 102 new producers per second. A retry after eviction is rejected, not stored
    /// twice.
    pub retention_ms: u64,
}

impl Default for ProducerLimits {
    fn default() -> Self {
        ProducerLimits { producers: 4096, forgotten: 16_384, retention_ms: 40_000 }
    }
}

/// A stored batch of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownBatch {
    /// Producer sequence number.
    pub sequence: u64,
    /// LSN of the batch.
    pub lsn: Lsn,
    /// Number of records.
    pub records: u32,
    /// Append time in milliseconds.
    pub time_ms: u64,
}

/// The action for a batch with a valid stamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StampOutcome {
    /// Store it, then [`ProducerTable::record`] it.
    Store,
    /// The batch is a duplicate. Reply with this original.
    Repeat(KnownBatch),
}

/// The producers of one shard. Clones share their data, copy-on-write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerTable {
    producers: HashMap<u128, Arc<Producer>>,
    forgotten: Arc<Forgotten>,
}

/// Tombstones of evicted producers, with their epochs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Forgotten {
    epochs: HashMap<u128, u32>,
    /// Eviction order.
    order: VecDeque<u128>,
}

impl Forgotten {
    fn push(&mut self, id: u128, epoch: u32) {
        if self.epochs.insert(id, epoch).is_none() {
            self.order.push_back(id);
        }
    }

    fn remove(&mut self, id: u128) {
        self.epochs.remove(&id);
        self.order.retain(|other| *other != id);
    }

    fn keep(&mut self, max: usize) {
        while self.order.len() > max {
            if let Some(oldest) = self.order.pop_front() {
                self.epochs.remove(&oldest);
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Producer {
    epoch: u32,
    next: u64,
    last_ms: u64,
    /// For a named producer, the sequence number of its last record.
    record_sequence: u64,
    /// The newest batches, at most `PRODUCER_WINDOW` + 1, by sequence.
    window: VecDeque<KnownBatch>,
}

impl Producer {
    /// Returns whether the producer can be evicted. A future time counts as idle, or it could stay for years.
    fn is_idle(&self, id: u128, limits: &ProducerLimits, now_ms: u64) -> bool {
        named_producer::slot_of(id).is_none()
            && (now_ms.saturating_sub(self.last_ms) >= limits.retention_ms || is_ahead(self.last_ms, now_ms))
    }
}

impl ProducerTable {
    /// Validates a stamp.
    ///
    /// A new producer is accepted if the table has space, or [`ProducerTable::shrink`] can evict another.
    ///
    /// # Errors
    /// Returns the [`StampError`] to send to the producer.
    pub fn check(
        &self,
        stamp: &ProducerStamp,
        limits: &ProducerLimits,
        now_ms: u64,
    ) -> Result<StampOutcome, StampError> {
        let epoch = stamp.epoch;
        let sequence = stamp.sequence;
        let Some(producer) = self.producers.get(&stamp.producer()) else {
            return self.check_unknown(stamp, limits, now_ms);
        };
        if epoch < producer.epoch {
            return Err(StampError::Fenced { current: producer.epoch, got: epoch });
        }
        let expected = if epoch > producer.epoch { 0 } else { producer.next };
        if sequence > expected {
            return Err(StampError::Gap { expected, got: sequence });
        }
        if sequence == expected {
            return Ok(StampOutcome::Store);
        }
        match producer.window.binary_search_by_key(&sequence, |known| known.sequence) {
            Ok(at) => producer.window.get(at).copied().map(StampOutcome::Repeat).ok_or(StampError::Expired),
            Err(_) => {
                let oldest = producer.window.front().map_or(producer.next, |known| known.sequence);
                Err(StampError::TooOld { oldest, got: sequence })
            }
        }
    }

    /// Like [`ProducerTable::check`], for a producer that has given up the `skipped` sequence numbers before this one.
    ///
    /// # Errors
    /// Those of [`ProducerTable::check`].
    pub fn check_skipping(
        &self,
        stamp: &ProducerStamp,
        skipped: u32,
        limits: &ProducerLimits,
        now_ms: u64,
    ) -> Result<StampOutcome, StampError> {
        let lowest = stamp.sequence.saturating_sub(skipped.into());
        match self.check(stamp, limits, now_ms) {
            Err(StampError::Gap { expected, .. }) if expected >= lowest => Ok(StampOutcome::Store),
            Err(StampError::Expired) => {
                self.check(&ProducerStamp { sequence: lowest, ..*stamp }, limits, now_ms)
            }
            outcome => outcome,
        }
    }

    fn check_unknown(
        &self,
        stamp: &ProducerStamp,
        limits: &ProducerLimits,
        now_ms: u64,
    ) -> Result<StampOutcome, StampError> {
        if stamp.sequence > 0
            || self.forgotten.epochs.get(&stamp.id).is_some_and(|&epoch| stamp.epoch <= epoch)
        {
            return Err(StampError::Expired);
        }
        let idle = |(id, producer): (&u128, &Arc<Producer>)| producer.is_idle(*id, limits, now_ms);
        if self.producers.len() >= limits.producers
            && named_producer::slot_of(stamp.id).is_none()
            && !self.producers.iter().any(idle)
        {
            return Err(StampError::TableFull);
        }
        Ok(StampOutcome::Store)
    }

    /// Evicts idle producers above the limit, longest idle first. Call this after [`ProducerTable::record`].
    pub fn shrink(&mut self, limits: &ProducerLimits, now_ms: u64) {
        let excess = self.producers.len().saturating_sub(limits.producers);
        if excess == 0 {
            return;
        }
        let idle = self.producers.iter().filter(|(id, producer)| producer.is_idle(**id, limits, now_ms));
        let mut idle: Vec<(u64, u128)> = idle.map(|(id, producer)| (producer.last_ms, *id)).collect();
        if idle.len() > excess {
            idle.select_nth_unstable(excess);
            idle.truncate(excess);
        }
        if idle.is_empty() {
            // Return before `make_mut`, which would clone shared tombstones.
            return;
        }
        idle.sort_unstable();
        let forgotten = Arc::make_mut(&mut self.forgotten);
        for (_, id) in idle {
            if let Some(producer) = self.producers.remove(&id) {
                forgotten.push(id, producer.epoch);
            }
        }
        forgotten.keep(limits.forgotten);
    }

    /// Records a stored batch. This never fails, so recovery can use it to replay the log.
    pub fn record(&mut self, stamp: &ProducerStamp, lsn: Lsn, records: u32, time_ms: u64) {
        if self.forgotten.epochs.contains_key(&stamp.id) {
            Arc::make_mut(&mut self.forgotten).remove(stamp.id);
        }
        let (id, record_sequence) = named_producer::split(stamp.id);
        let fresh = || Producer {
            epoch: stamp.epoch,
            next: 0,
            last_ms: time_ms,
            record_sequence,
            window: VecDeque::new(),
        };
        let producer = self.producers.entry(id).or_insert_with(|| Arc::new(fresh()));
        let producer = Arc::make_mut(producer);
        if stamp.epoch > producer.epoch {
            *producer = fresh();
        }
        if stamp.epoch < producer.epoch || stamp.sequence < producer.next {
            return;
        }
        producer.next = stamp.sequence.saturating_add(1);
        producer.last_ms = time_ms;
        producer.record_sequence = record_sequence;
        // Data loss can leave gaps in the sequence, so limit the window by distance, not by count.
        let window = &mut producer.window;
        while window
            .front()
            .is_some_and(|oldest| stamp.sequence.saturating_sub(oldest.sequence) > PRODUCER_WINDOW)
        {
            window.pop_front();
        }
        if window.len() == window.capacity() {
            // Doubling the capacity would exceed the maximum window size.
            let max = PRODUCER_WINDOW as usize + 1;
            window.reserve_exact(window.len().clamp(2, max.saturating_sub(window.len()).max(2)));
        }
        window.push_back(KnownBatch { sequence: stamp.sequence, lsn, records, time_ms });
    }

    /// Returns the last batch of each named producer, in no particular order.
    pub fn named_positions(&self) -> Vec<NamedPosition> {
        let position = |(id, producer): (&u128, &Arc<Producer>)| {
            let epoch = producer.epoch;
            let sequence = producer.record_sequence;
            let time_ms = producer.last_ms;
            Some(NamedPosition { slot: named_producer::slot_of(*id)?, epoch, sequence, time_ms })
        };
        self.producers.iter().filter_map(position).collect()
    }

    /// Returns the number of producers, excluding evicted ones.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Returns whether the table has no producers and no tombstones.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.forgotten.order.is_empty()
    }

    /// Appends a deterministic encoding of the table to `out`. Each remembered batch takes about five bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut ids: Vec<_> = self.producers.iter().collect();
        ids.sort_by_key(|(id, _)| **id);
        varint::put(out, ids.len() as u64);
        for (id, producer) in ids {
            out.extend((id | u128::from(producer.record_sequence)).to_le_bytes());
            varint::put(out, u64::from(producer.epoch));
            varint::put(out, producer.next);
            varint::put(out, producer.last_ms);
            varint::put(out, producer.window.len() as u64);
            let mut sequence = producer.next;
            let mut lsn = 0;
            let mut time_ms = producer.last_ms;
            for known in producer.window.iter().rev() {
                varint::put(out, sequence.wrapping_sub(known.sequence));
                varint::put(out, lsn_step(lsn, known.lsn));
                varint::put(out, u64::from(known.records));
                varint::put(out, time_ms.wrapping_sub(known.time_ms));
                (sequence, lsn, time_ms) = (known.sequence, known.lsn, known.time_ms);
            }
        }
        varint::put(out, self.forgotten.order.len() as u64);
        for id in &self.forgotten.order {
            out.extend(id.to_le_bytes());
            varint::put(out, u64::from(self.forgotten.epochs.get(id).copied().unwrap_or_default()));
        }
    }

    /// Decodes the output of [`ProducerTable::encode`] and advances `input`. Returns `None` if it is
    /// malformed.
    pub fn decode(input: &mut &[u8]) -> Option<ProducerTable> {
        let mut table = ProducerTable::default();
        for _ in 0..varint::take(input)? {
            let (id, record_sequence) = named_producer::split(u128::from_le_bytes(take(input)?));
            let epoch = varint::take_u32(input)?;
            let next = varint::take(input)?;
            let last_ms = varint::take(input)?;
            let mut window = VecDeque::new();
            let mut sequence = next;
            let mut lsn = 0;
            let mut time_ms = last_ms;
            for _ in 0..varint::take(input)? {
                sequence = sequence.wrapping_sub(varint::take(input)?);
                lsn = lsn_step(lsn, varint::take(input)?);
                let records = varint::take_u32(input)?;
                time_ms = time_ms.wrapping_sub(varint::take(input)?);
                window.push_front(KnownBatch { sequence, lsn, records, time_ms });
            }
            table.keep_newest(id, Producer { epoch, next, last_ms, record_sequence, window });
        }
        for _ in 0..varint::take(input)? {
            let id = u128::from_le_bytes(take(input)?);
            let epoch = varint::take_u32(input)?;
            if named_producer::slot_of(id).is_none() {
                Arc::make_mut(&mut table.forgotten).push(id, epoch);
                continue;
            }
            // An earlier release has evicted the entry. Its id still has the number, but the instance cannot continue.
            let (id, record_sequence) = named_producer::split(id);
            let window = VecDeque::new();
            table.keep_newest(id, Producer { epoch, next: u64::MAX, last_ms: 0, record_sequence, window });
        }
        Some(table)
    }

    /// Adds a decoded producer. A release without named producers writes an entry for each of their batches.
    fn keep_newest(&mut self, id: u128, producer: Producer) {
        let position = |producer: &Producer| (producer.epoch, producer.record_sequence);
        if self.producers.get(&id).is_none_or(|known| position(known) < position(&producer)) {
            self.producers.insert(id, Arc::new(producer));
        }
    }

    /// Decodes a table in store format 1.
    pub fn decode_v1(input: &mut &[u8]) -> Option<ProducerTable> {
        let mut table = ProducerTable::default();
        for _ in 0..u32::from_le_bytes(take(input)?) {
            let id = u128::from_le_bytes(take(input)?);
            let mut producer = Producer {
                epoch: u32::from_le_bytes(take(input)?),
                next: u64::from_le_bytes(take(input)?),
                last_ms: u64::from_le_bytes(take(input)?),
                record_sequence: 0,
                window: VecDeque::new(),
            };
            for _ in 0..u8::from_le_bytes(take(input)?) {
                producer.window.push_back(KnownBatch {
                    sequence: u64::from_le_bytes(take(input)?),
                    lsn: u64::from_le_bytes(take(input)?),
                    records: u32::from_le_bytes(take(input)?),
                    time_ms: u64::from_le_bytes(take(input)?),
                });
            }
            table.producers.insert(id, Arc::new(producer));
        }
        for _ in 0..u32::from_le_bytes(take(input)?) {
            let id = u128::from_le_bytes(take(input)?);
            Arc::make_mut(&mut table.forgotten).push(id, u32::from_le_bytes(take(input)?));
        }
        Some(table)
    }

    /// Returns the encoded length of the table in store format 1.
    pub fn len_v1(&self) -> usize {
        let producers = self.producers.values().map(|producer| 37 + 28 * producer.window.len());
        8 + producers.sum::<usize>() + 20 * self.forgotten.order.len()
    }
}

/// Encodes or decodes an LSN as a delta from the next newer one. The newest LSN is stored as it is.
fn lsn_step(newer: Lsn, value: Lsn) -> Lsn {
    if newer == 0 { value } else { newer.wrapping_sub(value) }
}

fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (head, rest) = input.split_first_chunk::<N>()?;
    *input = rest;
    Some(*head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const LIMITS: ProducerLimits = ProducerLimits { producers: 2, forgotten: 8, retention_ms: 100 };

    fn stamp(id: u128, epoch: u32, sequence: u64) -> ProducerStamp {
        ProducerStamp { id, epoch, sequence }
    }

    /// Checks a stamp and, if it is accepted, records it with LSN 1000 + sequence.
    fn offer(table: &mut ProducerTable, stamp: ProducerStamp, now: u64) -> Result<StampOutcome, StampError> {
        let stamp_outcome = table.check(&stamp, &LIMITS, now)?;
        if stamp_outcome == StampOutcome::Store {
            table.record(&stamp, 1000 + stamp.sequence, 3, now);
            table.shrink(&LIMITS, now);
        }
        Ok(stamp_outcome)
    }

    #[test]
    fn duplicate_batch_returns_the_original_ids() {
        let mut table = ProducerTable::default();
        assert_eq!(offer(&mut table, stamp(1, 0, 0), 5), Ok(StampOutcome::Store));
        let known = KnownBatch { sequence: 0, lsn: 1000, records: 3, time_ms: 5 };
        assert_eq!(offer(&mut table, stamp(1, 0, 0), 9), Ok(StampOutcome::Repeat(known)));
    }

    #[test]
    fn a_batch_before_its_predecessors_is_a_gap() {
        let mut table = ProducerTable::default();
        offer(&mut table, stamp(1, 0, 0), 0).unwrap();
        assert_eq!(offer(&mut table, stamp(1, 0, 2), 0), Err(StampError::Gap { expected: 1, got: 2 }));
        assert_eq!(offer(&mut table, stamp(1, 0, 1), 0), Ok(StampOutcome::Store));
    }

    #[test]
    fn a_higher_epoch_fences_lower_ones_and_starts_at_zero() {
        let mut table = ProducerTable::default();
        offer(&mut table, stamp(1, 1, 0), 0).unwrap();
        assert_eq!(offer(&mut table, stamp(1, 2, 1), 0), Err(StampError::Gap { expected: 0, got: 1 }));
        // The rejected batch did not fence the old epoch.
        assert_eq!(offer(&mut table, stamp(1, 1, 1), 0), Ok(StampOutcome::Store));
        assert_eq!(offer(&mut table, stamp(1, 2, 0), 0), Ok(StampOutcome::Store));
        assert_eq!(offer(&mut table, stamp(1, 1, 2), 0), Err(StampError::Fenced { current: 2, got: 1 }));
        assert_eq!(offer(&mut table, stamp(1, 1, 0), 0), Err(StampError::Fenced { current: 2, got: 1 }));
    }

    #[test]
    fn duplicates_are_recognized_only_within_the_window() {
        let mut table = ProducerTable::default();
        for sequence in 0..=PRODUCER_WINDOW + 1 {
            offer(&mut table, stamp(1, 0, sequence), 0).unwrap();
        }
        assert!(matches!(offer(&mut table, stamp(1, 0, 1), 0), Ok(StampOutcome::Repeat(k)) if k.lsn == 1001));
        assert_eq!(offer(&mut table, stamp(1, 0, 0), 0), Err(StampError::TooOld { oldest: 1, got: 0 }));
    }

    #[test]
    fn an_unknown_producer_must_start_at_its_first_batch() {
        let mut table = ProducerTable::default();
        assert_eq!(offer(&mut table, stamp(1, 0, 4), 0), Err(StampError::Expired));
    }

    #[test]
    fn a_live_producer_is_never_forgotten() {
        let mut table = ProducerTable::default();
        offer(&mut table, stamp(1, 0, 0), 0).unwrap();
        offer(&mut table, stamp(2, 0, 0), 50).unwrap();
        assert_eq!(offer(&mut table, stamp(3, 0, 0), 99), Err(StampError::TableFull));
        assert!(matches!(offer(&mut table, stamp(1, 0, 0), 99), Ok(StampOutcome::Repeat(_))));
    }

    #[test]
    fn future_dated_producers_are_evicted_after_idle_ones() {
        const NOW: u64 = 1_800_000_000_000;
        let mut table = ProducerTable::default();
        offer(&mut table, stamp(1, 0, 0), NOW + 1_000_000_000).unwrap();
        offer(&mut table, stamp(2, 0, 0), NOW).unwrap();
        offer(&mut table, stamp(3, 0, 0), NOW + 100).unwrap();
        assert!(matches!(offer(&mut table, stamp(1, 0, 0), NOW + 100), Ok(StampOutcome::Repeat(_))));
        assert_eq!(offer(&mut table, stamp(4, 0, 0), NOW + 101), Ok(StampOutcome::Store));
        assert_eq!(offer(&mut table, stamp(1, 0, 0), NOW + 101), Err(StampError::Expired));
        assert_eq!(offer(&mut table, stamp(5, 0, 0), NOW + 101), Err(StampError::TableFull));
    }

    #[test]
    fn short_lived_producers_never_fill_the_table() {
        let (mut table, limits) = (ProducerTable::default(), ProducerLimits::default());
        for id in 0..20_000 {
            let now = id as u64 * 10;
            assert_eq!(
                table.check(&stamp(id, 0, 0), &limits, now),
                Ok(StampOutcome::Store),
                "after {id} of them"
            );
            table.record(&stamp(id, 0, 0), 1000, 1, now);
            table.shrink(&limits, now);
        }
        assert_eq!(table.len(), limits.producers);
        assert_eq!(table.check(&stamp(9_000, 0, 0), &limits, 200_000), Err(StampError::Expired), "once only");
    }

    #[test]
    fn evicted_producer_is_refused_as_expired_even_for_its_first_batch() {
        let mut table = ProducerTable::default();
        offer(&mut table, stamp(1, 7, 0), 0).unwrap();
        offer(&mut table, stamp(2, 0, 0), 50).unwrap();
        assert_eq!(offer(&mut table, stamp(3, 0, 0), 100), Ok(StampOutcome::Store));
        assert_eq!(offer(&mut table, stamp(1, 7, 1), 200), Err(StampError::Expired));
        assert_eq!(offer(&mut table, stamp(1, 7, 0), 200), Err(StampError::Expired));
        assert_eq!(offer(&mut table, stamp(1, 8, 0), 200), Ok(StampOutcome::Store));
        assert_eq!(table.len(), 2);
    }

    #[test]
    fn batch_lost_inside_the_window_is_not_accepted_as_new() {
        let mut table = ProducerTable::default();
        for sequence in [0, 1, 3] {
            table.record(&stamp(1, 0, sequence), 1000 + sequence, 3, 0);
        }
        assert_eq!(offer(&mut table, stamp(1, 0, 2), 0), Err(StampError::TooOld { oldest: 0, got: 2 }));
    }

    fn named(slot: u16, record_sequence: u64, epoch: u32, sequence: u64) -> ProducerStamp {
        stamp(named_producer::id_of(slot) | u128::from(record_sequence), epoch, sequence)
    }

    #[test]
    fn a_named_producer_enters_a_full_table_and_is_never_evicted() {
        let mut table = ProducerTable::default();
        offer(&mut table, stamp(1, 0, 0), 0).unwrap();
        offer(&mut table, stamp(2, 0, 0), 0).unwrap();
        offer(&mut table, named(3, 70, 5, 0), 1).unwrap();
        offer(&mut table, named(3, 90, 5, 1), 2).unwrap();
        for id in 10..30 {
            offer(&mut table, stamp(id, 0, 0), 1000 * id as u64).unwrap();
        }
        let expected = [NamedPosition { slot: 3, epoch: 5, sequence: 90, time_ms: 2 }];
        assert_eq!(table.named_positions(), expected);
        assert_eq!(reopened(&table).unwrap(), table);
    }

    #[test]
    fn entries_that_an_earlier_release_wrote_per_batch_are_merged() {
        let mut earlier = ProducerTable::default();
        for stamp in [named(3, 900, 4, 9), named(3, 70, 5, 0), named(3, 90, 5, 1)] {
            let (epoch, next, window) = (stamp.epoch, stamp.sequence + 1, VecDeque::new());
            let producer = Producer { epoch, next, last_ms: 8, record_sequence: 0, window };
            earlier.producers.insert(stamp.id, Arc::new(producer));
        }
        let expected = [NamedPosition { slot: 3, epoch: 5, sequence: 90, time_ms: 8 }];
        assert_eq!(reopened(&earlier).unwrap().named_positions(), expected);

        let evicted = named(3, 95, 5, 2);
        Arc::make_mut(&mut earlier.forgotten).push(evicted.id, evicted.epoch);
        let expected = [NamedPosition { slot: 3, epoch: 5, sequence: 95, time_ms: 0 }];
        assert_eq!(reopened(&reopened(&earlier).unwrap()).unwrap().named_positions(), expected);
    }

    /// A table after a restart.
    fn reopened(table: &ProducerTable) -> Option<ProducerTable> {
        let mut bytes = Vec::new();
        table.encode(&mut bytes);
        ProducerTable::decode(&mut bytes.as_slice())
    }

    proptest! {
        #![proptest_config(hstream_testkit::sample::seeded())]

        /// Five producers share two slots. They append, retry, skip, raise epochs and idle, across restarts.
        #[test]
        fn no_batch_is_stored_twice_and_live_producers_always_progress(
            steps in proptest::collection::vec((0..5_u128, 0..3_u32, 0..6_u64, 0..60_u64, any::<bool>()), 0..150),
        ) {
            let mut table = ProducerTable::default();
            let mut stored: HashMap<(u128, u32, u64), KnownBatch> = HashMap::new();
            // Epoch, next sequence and last time of each producer.
            let mut latest: HashMap<u128, (u32, u64, u64)> = HashMap::new();
            let mut now = 0;
            for (step, (id, newer, back, pause, restarts)) in (1..).zip(steps) {
                now += pause;
                let (epoch, next, last_ms) = latest.get(&id).copied().unwrap_or((0, 0, 0));
                // Usually send the next sequence number or an earlier one.
                let stamp = match (newer, back) {
                    (2, 0) => stamp(id, epoch + 1, 0),
                    (2, 1) => stamp(id, epoch, next + 1),
                    _ => stamp(id, epoch, next.saturating_sub(back / 2)),
                };
                let key = (id, stamp.epoch, stamp.sequence);
                let stamp_outcome = table.check(&stamp, &LIMITS, now);
                match stamp_outcome {
                    Ok(StampOutcome::Store) => {
                        let known = KnownBatch { sequence: stamp.sequence, lsn: 1000 + step, records: 1, time_ms: now };
                        prop_assert_eq!(stored.insert(key, known), None, "{:?} is stored twice", stamp);
                        table.record(&stamp, known.lsn, known.records, now);
                        table.shrink(&LIMITS, now);
                        latest.insert(id, (stamp.epoch, stamp.sequence + 1, now));
                    }
                    Ok(StampOutcome::Repeat(known)) => prop_assert_eq!(stored.get(&key), Some(&known)),
                    Err(error) => {
                        let is_live = next > 0 && now - last_ms < LIMITS.retention_ms;
                        let is_next = stamp.sequence == next && stamp.epoch == epoch;
                        prop_assert!(!(is_live && is_next), "{:?} was refused: {}", stamp, error);
                    }
                }
                if restarts {
                    let again = reopened(&table);
                    prop_assert_eq!(again.as_ref(), Some(&table));
                    table = again.unwrap_or_default();
                }
            }
        }

        #[test]
        fn damaged_tables_are_refused_or_round_trip(
            ids in proptest::collection::vec((0..5_u128, 0..4_u64), 0..40),
            damage in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
            cut: prop::sample::Index,
        ) {
            let mut table = ProducerTable::default();
            for (now, (id, sequence)) in (0..).zip(ids) {
                table.record(&stamp(id, 0, sequence), 1000 + now, 1, now * 30);
                table.shrink(&LIMITS, now * 30);
            }
            let mut bytes = Vec::new();
            table.encode(&mut bytes);
            for (position, byte) in damage {
                *position.get_mut(&mut bytes) = byte;
            }
            for bytes in [&bytes[..], &bytes[..cut.index(bytes.len())]] {
                if let Some(read) = ProducerTable::decode(&mut &*bytes) {
                    prop_assert_eq!(reopened(&read), Some(read));
                }
                // The first format has no checks either.
                let _ = ProducerTable::decode_v1(&mut &*bytes);
            }
        }
    }

    #[test]
    fn a_table_survives_encoding() {
        let mut table = ProducerTable::default();
        for sequence in 0..100 {
            offer(&mut table, stamp(1, 7, sequence), sequence).unwrap();
        }
        offer(&mut table, stamp(2, 0, 0), 50).unwrap();
        offer(&mut table, stamp(3, 0, 0), 160).unwrap();
        let mut bytes = Vec::new();
        table.encode(&mut bytes);
        bytes.push(42);
        let mut input = bytes.as_slice();
        assert_eq!(ProducerTable::decode(&mut input), Some(table));
        assert_eq!(input, [42]);
        for len in 0..bytes.len() - 1 {
            assert_eq!(ProducerTable::decode(&mut &bytes[..len]), None);
        }
    }
}
