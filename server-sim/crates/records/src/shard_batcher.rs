//! Builds batches per shard, filling one batch while the previous one is in flight.
//!
//! Each shard has at most one append in flight, so its batches are stored in order and its sequence numbers
//! have no gaps. A batch is ready as soon as its shard is idle. Batches therefore grow when the store is
//! slow, and a slow source sees no added latency.

use super::durable_watermark::DurableWatermark;
use super::encoder::{Batch, Encode, added_len};
use hstream_store::{NewBatch, ProducerStamp, ShardId};
use std::collections::{HashMap, VecDeque};

/// Identifies a shard's queue in a [`ShardBatcher`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ShardQueueId(usize);

/// A batch that is ready to be appended.
#[derive(Debug, Clone)]
pub struct ReadyBatch<S> {
    /// The queue to pass to [`ShardBatcher::stored`] after the append.
    pub lane: ShardQueueId,
    /// The owner of the queue, such as its stream.
    pub owner: S,
    /// The target shard.
    pub shard: ShardId,
    /// The batch to append.
    pub batch: NewBatch,
}

/// The error for a record that exceeds the batch size limit on its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooLarge {
    /// Size of a batch that contains only this record.
    pub bytes: usize,
}

/// Pending records of one shard, in arrival order.
#[derive(Debug)]
struct ShardQueue<S> {
    owner: S,
    shard: ShardId,
    ready: VecDeque<PendingBatch>,
    /// The newest batch, which still takes records.
    open: Option<PendingBatch>,
    /// First record number and size of the batch in flight.
    in_flight: Option<(u64, usize)>,
    /// Producer sequence number of the next batch.
    sequence: u64,
    /// Size of the previous batch, used to preallocate the next one.
    capacity_hint: usize,
}

#[derive(Debug)]
struct PendingBatch {
    /// Number of its first record.
    first: u64,
    batch: Batch,
}

/// Buffers records per shard until they are durable.
#[derive(Debug)]
pub struct ShardBatcher<S> {
    queues: Vec<ShardQueue<S>>,
    by_shard: HashMap<ShardId, ShardQueueId>,
    watermark: DurableWatermark,
    /// Queues that have a batch to append and none in flight.
    idle: Vec<ShardQueueId>,
    pending_bytes: usize,
    /// Maximum size of a stored batch.
    max_bytes: usize,
    /// Bytes that the caller adds to a batch for each record, and once more for the batch.
    reserved: usize,
    /// Producer id and epoch.
    producer: Option<(u128, u32)>,
}

impl<S: Clone> ShardBatcher<S> {
    /// Creates a batcher for batches of up to `max_bytes`. With a producer id and epoch, it stamps each
    /// batch.
    pub fn new(max_bytes: usize, producer: Option<(u128, u32)>) -> Self {
        let queues = Vec::new();
        let by_shard = HashMap::new();
        let idle = Vec::new();
        ShardBatcher {
            queues,
            by_shard,
            watermark: DurableWatermark::default(),
            idle,
            pending_bytes: 0,
            max_bytes,
            reserved: 0,
            producer,
        }
    }

    /// Keeps `bytes` free in a batch for each of its records, and once more for the batch.
    pub fn reserve_per_record(&mut self, bytes: usize) {
        self.reserved = bytes;
    }

    /// Returns the queue of a shard, creating it if necessary. `owner` labels it, for example with its
    /// stream.
    pub fn queue(&mut self, owner: &S, shard: ShardId) -> ShardQueueId {
        let next = ShardQueueId(self.queues.len());
        let found = *self.by_shard.entry(shard).or_insert(next);
        if found != next {
            return found;
        }
        self.queues.push(ShardQueue {
            owner: owner.clone(),
            shard,
            ready: VecDeque::new(),
            open: None,
            in_flight: None,
            sequence: 0,
            capacity_hint: 0,
        });
        next
    }

    /// Adds a record to a queue.
    ///
    /// # Errors
    /// Returns [`TooLarge`] if the record does not fit in any batch. The record is not added.
    pub fn push(&mut self, id: ShardQueueId, record: &impl Encode) -> Result<(), TooLarge> {
        self.push_with_excess(id, record, 0)
    }

    /// Like [`ShardBatcher::push`], but a batch with only this record may exceed the limit by `excess` bytes.
    pub fn push_with_excess(
        &mut self,
        id: ShardQueueId,
        record: &impl Encode,
        excess: usize,
    ) -> Result<(), TooLarge> {
        let Some(queue) = self.queues.get_mut(id.0) else { return Ok(()) };
        let len = added_len(record);
        let needed = |batch: &Batch| len + self.reserved * (batch.records() as usize + 2);
        if let Some(sealed) =
            queue.open.take_if(|open| !open.batch.has_room(needed(&open.batch), self.max_bytes))
        {
            queue.ready.push_back(sealed);
        }
        if queue.open.is_none() {
            let bytes = Batch::len_alone(len);
            if bytes.saturating_sub(excess) > self.max_bytes {
                return Err(TooLarge { bytes });
            }
        }
        let number = self.watermark.next();
        let open = queue.open.get_or_insert_with(|| {
            self.watermark.open(number);
            PendingBatch { first: number, batch: Batch::with_capacity(len.max(queue.capacity_hint)) }
        });
        open.batch.push(record);
        self.pending_bytes += len;
        if open.first == number && queue.in_flight.is_none() && queue.ready.is_empty() {
            self.idle.push(id);
        }
        Ok(())
    }

    /// Closes all open batches, so that no batch has both earlier and later records.
    pub fn seal(&mut self) {
        for queue in &mut self.queues {
            queue.ready.extend(queue.open.take());
        }
    }

    /// Returns the number of the first record of a queue's batch in flight.
    pub fn first_in_flight(&self, id: ShardQueueId) -> Option<u64> {
        self.queues.get(id.0)?.in_flight.map(|(first, _)| first)
    }

    /// Returns the next batch whose shard has no append in flight, and marks it as in flight.
    pub fn next_ready(&mut self) -> Option<ReadyBatch<S>> {
        let id = self.idle.pop()?;
        let queue = self.queues.get_mut(id.0)?;
        let PendingBatch { first, batch } = queue.ready.pop_front().or_else(|| queue.open.take())?;
        queue.capacity_hint = batch.content_len();
        queue.in_flight = Some((first, queue.capacity_hint));
        let sequence = queue.sequence;
        let producer = self.producer.map(|(id, epoch)| ProducerStamp { id, epoch, sequence });
        queue.sequence += 1;
        let batch = NewBatch { producer, ..batch.finish() };
        Some(ReadyBatch { lane: id, owner: queue.owner.clone(), shard: queue.shard, batch })
    }

    /// Marks the in-flight batch of a queue as durable.
    pub fn stored(&mut self, id: ShardQueueId) {
        let Some(queue) = self.queues.get_mut(id.0) else { return };
        let Some((first, bytes)) = queue.in_flight.take() else { return };
        self.watermark.close(first);
        self.pending_bytes -= bytes;
        if queue.open.is_some() || !queue.ready.is_empty() {
            self.idle.push(id);
        }
    }

    /// Returns the size of the records that are not durable yet, in bytes.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// Returns the durable watermark, which also has the last record number assigned.
    pub fn watermark(&self) -> &DurableWatermark {
        &self.watermark
    }

    /// Ensures that the next record number is greater than `number`.
    pub fn skip(&mut self, number: u64) {
        self.watermark.skip(number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoder::{Header, NewRecord};
    use crate::{MAX_ID_BYTES, MAX_MESSAGE_BYTES};
    use hstreamdb_proto::api::{BatchHStreamRecords, BatchedRecord};
    use proptest::prelude::*;
    use prost::Message as _;

    fn texts(ready_batch: &ReadyBatch<()>) -> Vec<String> {
        let stored = BatchedRecord::decode(ready_batch.batch.bytes.clone()).unwrap();
        let records = BatchHStreamRecords::decode(stored.payload).unwrap().records;
        assert_eq!(records.len(), ready_batch.batch.records as usize);
        records.into_iter().map(|record| String::from_utf8(record.payload.to_vec()).unwrap()).collect()
    }

    fn push(batcher: &mut ShardBatcher<()>, queue: ShardQueueId, payload: &str) -> Result<(), TooLarge> {
        let header = Header::new();
        let record =
            NewRecord { header: &header, attributes: [("", None); 2], key: "", payload: payload.as_bytes() };
        batcher.push(queue, &record)
    }

    #[test]
    fn a_batch_gathers_while_another_is_under_way() {
        let mut batcher = ShardBatcher::new(1000, Some((7, 3)));
        let queue = batcher.queue(&(), 11);
        assert_eq!(batcher.queue(&(), 11), queue);
        push(&mut batcher, queue, "a").unwrap();
        let first = batcher.next_ready().unwrap();
        assert_eq!(texts(&first), ["a"]);
        assert_eq!(first.batch.producer, Some(ProducerStamp { id: 7, epoch: 3, sequence: 0 }));
        push(&mut batcher, queue, "b").unwrap();
        push(&mut batcher, queue, "c").unwrap();
        assert!(batcher.next_ready().is_none());
        assert_eq!(batcher.watermark().durable(), 0);
        batcher.stored(queue);
        assert_eq!(batcher.watermark().durable(), 1);
        let second = batcher.next_ready().unwrap();
        assert_eq!(texts(&second), ["b", "c"]);
        assert_eq!(second.batch.producer, Some(ProducerStamp { id: 7, epoch: 3, sequence: 1 }));
        batcher.stored(queue);
        assert_eq!((batcher.watermark().durable(), batcher.pending_bytes()), (3, 0));
        assert!(batcher.next_ready().is_none());
    }

    #[test]
    fn the_largest_record_fits_to_the_byte() {
        let (mut fits, mut max_bytes) = (0, 0);
        for size in 150..250 {
            let mut batcher = ShardBatcher::new(200, Some((7, 3)));
            let queue = batcher.queue(&(), 11);
            match push(&mut batcher, queue, &"x".repeat(size)) {
                Ok(()) => {
                    fits = size;
                    max_bytes = batcher.next_ready().unwrap().batch.bytes.len();
                }
                Err(TooLarge { bytes }) => {
                    assert_eq!(bytes, 200 + size - fits);
                    assert_eq!((batcher.pending_bytes(), batcher.watermark().read()), (0, 0));
                    assert!(batcher.next_ready().is_none());
                }
            }
        }
        assert_eq!(max_bytes, 200);
    }

    #[test]
    fn batch_of_tiny_records_fits_into_a_message_with_its_ids() {
        let mut batcher = ShardBatcher::new(1 << 20, None);
        let queue = batcher.queue(&(), 11);
        (0..300_000).for_each(|_| batcher.push(queue, &[0x0a_u8, 0].as_slice()).unwrap());
        let mut records = 0;
        while let Some(ReadyBatch { batch, .. }) = batcher.next_ready() {
            assert!(
                batch.bytes.len() + batch.records as usize * MAX_ID_BYTES <= MAX_MESSAGE_BYTES,
                "{}",
                batch.records
            );
            records += batch.records;
            batcher.stored(queue);
        }
        assert_eq!(records, 300_000);
    }

    proptest! {
        #[test]
        fn every_record_leaves_once_and_in_the_order_of_its_shard(
            steps in proptest::collection::vec((0..3usize, 0..3usize, 1..60usize), 0..300),
        ) {
            let mut batcher = ShardBatcher::new(150, Some((7, 3)));
            let ids: Vec<_> = (0..3).map(|shard| batcher.queue(&(), shard)).collect();
            let mut sent = vec![Vec::new(); 3];
            let mut stored = vec![Vec::new(); 3];
            let mut sequences = [0; 3];
            let mut in_flight: [Option<ReadyBatch<()>>; 3] = Default::default();
            let mut take = |batcher: &mut ShardBatcher<()>, in_flight: &mut [Option<ReadyBatch<()>>; 3]| {
                while let Some(ready_batch) = batcher.next_ready() {
                    let shard = ready_batch.shard as usize;
                    assert!(ready_batch.batch.bytes.len() <= 150);
                    assert_eq!(ready_batch.batch.producer.unwrap().sequence, sequences[shard]);
                    sequences[shard] += 1;
                    assert!(in_flight[shard].replace(ready_batch).is_none(), "one at a time");
                }
            };
            let mut settle = |batcher: &mut ShardBatcher<()>, ready_batch: ReadyBatch<()>| {
                stored[ready_batch.shard as usize].extend(texts(&ready_batch));
                batcher.stored(ready_batch.lane);
            };
            for (number, (shard, what, size)) in steps.into_iter().enumerate() {
                match what {
                    0 => take(&mut batcher, &mut in_flight),
                    1 => in_flight[shard].take().into_iter().for_each(|ready_batch| settle(&mut batcher, ready_batch)),
                    _ => {
                        let text = format!("{number:size$}");
                        prop_assert_eq!(push(&mut batcher, ids[shard], &text), Ok(()));
                        sent[shard].push(text);
                    }
                }
            }
            while batcher.pending_bytes() > 0 {
                take(&mut batcher, &mut in_flight);
                in_flight.iter_mut().filter_map(Option::take).for_each(|ready_batch| settle(&mut batcher, ready_batch));
            }
            prop_assert_eq!(batcher.watermark().durable(), batcher.watermark().read());
            prop_assert_eq!(stored, sent);
        }
    }
}
