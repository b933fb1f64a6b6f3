//! Batches per shard: one gathers records while another is under way.
//!
//! A shard has one append under way at a time, so its batches are stored in order and its stamps have no gaps. A batch that has
//! nothing to wait for leaves at once: a slow store makes batches grow, and a slow source waits for nothing.

use super::encoder::{Batch, Encode, added_len};
use super::front::Front;
use hstream_store::{NewBatch, ProducerStamp, ShardId};
use std::collections::{HashMap, VecDeque};

/// The lane of a shard, by its place in [`Lanes`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LaneId(usize);

/// A batch that is to be appended.
#[derive(Debug, Clone)]
pub struct Parcel<S> {
    /// Its lane, which waits for it.
    pub lane: LaneId,
    /// What its lane belongs to.
    pub owner: S,
    /// Where it goes.
    pub shard: ShardId,
    /// What is appended.
    pub batch: NewBatch,
}

/// A record that no batch can take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooLarge {
    /// What a batch with nothing else would take.
    pub bytes: usize,
}

/// Records of one shard, in the order in which they were read.
#[derive(Debug)]
struct Lane<S> {
    owner: S,
    shard: ShardId,
    ready: VecDeque<Gathered>,
    /// The newest batch, which still takes records.
    open: Option<Gathered>,
    /// First record and bytes of the batch that is under way.
    under_way: Option<(u64, usize)>,
    /// Sequence of the next batch that leaves.
    sequence: u64,
    /// Bytes of the last batch that left: the next one need not grow to it step by step.
    usual: usize,
}

#[derive(Debug)]
struct Gathered {
    /// Number of its first record.
    first: u64,
    batch: Batch,
}

/// All that a run has read and not yet stored.
#[derive(Debug)]
pub struct Lanes<S> {
    lanes: Vec<Lane<S>>,
    by_shard: HashMap<ShardId, LaneId>,
    front: Front,
    /// Lanes with something to append and nothing under way.
    idle: Vec<LaneId>,
    held: usize,
    /// Most bytes of a stored batch.
    most: usize,
    /// Id and epoch.
    producer: Option<(u128, u32)>,
}

impl<S: Clone> Lanes<S> {
    /// For batches of at most so many bytes, stamped with the id and epoch of a producer if there is one.
    pub fn new(most: usize, producer: Option<(u128, u32)>) -> Self {
        let (lanes, by_shard, idle) = (Vec::new(), HashMap::new(), Vec::new());
        Lanes { lanes, by_shard, front: Front::default(), idle, held: 0, most, producer }
    }

    /// The lane of a shard, which belongs to `owner`, such as its stream.
    pub fn lane(&mut self, owner: &S, shard: ShardId) -> LaneId {
        let next = LaneId(self.lanes.len());
        let found = *self.by_shard.entry(shard).or_insert(next);
        if found != next {
            return found;
        }
        self.lanes.push(Lane {
            owner: owner.clone(),
            shard,
            ready: VecDeque::new(),
            open: None,
            under_way: None,
            sequence: 0,
            usual: 0,
        });
        next
    }

    /// Takes a record.
    ///
    /// # Errors
    /// [`TooLarge`]: the record was not taken.
    pub fn push(&mut self, id: LaneId, record: &impl Encode) -> Result<(), TooLarge> {
        let Some(lane) = self.lanes.get_mut(id.0) else { return Ok(()) };
        let len = added_len(record);
        if let Some(sealed) = lane.open.take_if(|open| !open.batch.has_room(len, self.most)) {
            lane.ready.push_back(sealed);
        }
        if lane.open.is_none() {
            let bytes = Batch::len_alone(len);
            if bytes > self.most {
                return Err(TooLarge { bytes });
            }
        }
        let number = self.front.next();
        let open = lane.open.get_or_insert_with(|| {
            self.front.open(number);
            Gathered { first: number, batch: Batch::with_capacity(len.max(lane.usual)) }
        });
        open.batch.push(record);
        self.held += len;
        if open.first == number && lane.under_way.is_none() && lane.ready.is_empty() {
            self.idle.push(id);
        }
        Ok(())
    }

    /// The next batch that has nothing to wait for.
    pub fn leave(&mut self) -> Option<Parcel<S>> {
        let id = self.idle.pop()?;
        let lane = self.lanes.get_mut(id.0)?;
        let Gathered { first, batch } = lane.ready.pop_front().or_else(|| lane.open.take())?;
        lane.usual = batch.content_len();
        lane.under_way = Some((first, lane.usual));
        let sequence = lane.sequence;
        let producer = self.producer.map(|(id, epoch)| ProducerStamp { id, epoch, sequence });
        lane.sequence += 1;
        let batch = NewBatch { producer, ..batch.finish() };
        Some(Parcel { lane: id, owner: lane.owner.clone(), shard: lane.shard, batch })
    }

    /// The batch of this lane that was under way is durable.
    pub fn stored(&mut self, id: LaneId) {
        let Some(lane) = self.lanes.get_mut(id.0) else { return };
        let Some((first, bytes)) = lane.under_way.take() else { return };
        self.front.close(first);
        self.held -= bytes;
        if lane.open.is_some() || !lane.ready.is_empty() {
            self.idle.push(id);
        }
    }

    /// Bytes of records that are not durable.
    pub fn held(&self) -> usize {
        self.held
    }

    /// Up to which record everything is durable, and which one was read last.
    pub fn front(&self) -> &Front {
        &self.front
    }

    /// The next record has a number above this one.
    pub fn skip(&mut self, number: u64) {
        self.front.skip(number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoder::{Header, NewRecord};
    use crate::{ID_BYTES, MESSAGE_BYTES};
    use hstreamdb_proto::api::{BatchHStreamRecords, BatchedRecord};
    use proptest::prelude::*;
    use prost::Message as _;

    fn texts(parcel: &Parcel<()>) -> Vec<String> {
        let stored = BatchedRecord::decode(parcel.batch.bytes.clone()).unwrap();
        let records = BatchHStreamRecords::decode(stored.payload).unwrap().records;
        assert_eq!(records.len(), parcel.batch.records as usize);
        records.into_iter().map(|record| String::from_utf8(record.payload.to_vec()).unwrap()).collect()
    }

    fn push(lanes: &mut Lanes<()>, lane: LaneId, payload: &str) -> Result<(), TooLarge> {
        let header = Header::new();
        let record =
            NewRecord { header: &header, attributes: [("", None); 2], key: "", payload: payload.as_bytes() };
        lanes.push(lane, &record)
    }

    #[test]
    fn a_batch_gathers_while_another_is_under_way() {
        let mut lanes = Lanes::new(1000, Some((7, 3)));
        let lane = lanes.lane(&(), 11);
        assert_eq!(lanes.lane(&(), 11), lane);
        push(&mut lanes, lane, "a").unwrap();
        let first = lanes.leave().unwrap();
        assert_eq!(texts(&first), ["a"]);
        assert_eq!(first.batch.producer, Some(ProducerStamp { id: 7, epoch: 3, sequence: 0 }));
        push(&mut lanes, lane, "b").unwrap();
        push(&mut lanes, lane, "c").unwrap();
        assert!(lanes.leave().is_none());
        assert_eq!(lanes.front().durable(), 0);
        lanes.stored(lane);
        assert_eq!(lanes.front().durable(), 1);
        let second = lanes.leave().unwrap();
        assert_eq!(texts(&second), ["b", "c"]);
        assert_eq!(second.batch.producer, Some(ProducerStamp { id: 7, epoch: 3, sequence: 1 }));
        lanes.stored(lane);
        assert_eq!((lanes.front().durable(), lanes.held()), (3, 0));
        assert!(lanes.leave().is_none());
    }

    #[test]
    fn the_largest_record_fits_to_the_byte() {
        let (mut fits, mut most) = (0, 0);
        for size in 150..250 {
            let mut lanes = Lanes::new(200, Some((7, 3)));
            let lane = lanes.lane(&(), 11);
            match push(&mut lanes, lane, &"x".repeat(size)) {
                Ok(()) => {
                    fits = size;
                    most = lanes.leave().unwrap().batch.bytes.len();
                }
                Err(TooLarge { bytes }) => {
                    assert_eq!(bytes, 200 + size - fits);
                    assert_eq!((lanes.held(), lanes.front().read()), (0, 0));
                    assert!(lanes.leave().is_none());
                }
            }
        }
        assert_eq!(most, 200);
    }

    #[test]
    fn the_ids_of_a_batch_fit_into_a_message_with_it_however_small_its_records_are() {
        let mut lanes = Lanes::new(1 << 20, None);
        let lane = lanes.lane(&(), 11);
        (0..300_000).for_each(|_| lanes.push(lane, &[0x0a_u8, 0].as_slice()).unwrap());
        let mut records = 0;
        while let Some(Parcel { batch, .. }) = lanes.leave() {
            assert!(
                batch.bytes.len() + batch.records as usize * ID_BYTES <= MESSAGE_BYTES,
                "{}",
                batch.records
            );
            records += batch.records;
            lanes.stored(lane);
        }
        assert_eq!(records, 300_000);
    }

    proptest! {
        #[test]
        fn every_record_leaves_once_and_in_the_order_of_its_shard(
            steps in proptest::collection::vec((0..3usize, 0..3usize, 1..60usize), 0..300),
        ) {
            let mut lanes = Lanes::new(150, Some((7, 3)));
            let ids: Vec<_> = (0..3).map(|shard| lanes.lane(&(), shard)).collect();
            let mut sent = vec![Vec::new(); 3];
            let mut stored = vec![Vec::new(); 3];
            let mut sequences = [0; 3];
            let mut under_way: [Option<Parcel<()>>; 3] = Default::default();
            let mut take = |lanes: &mut Lanes<()>, under_way: &mut [Option<Parcel<()>>; 3]| {
                while let Some(parcel) = lanes.leave() {
                    let shard = parcel.shard as usize;
                    assert!(parcel.batch.bytes.len() <= 150);
                    assert_eq!(parcel.batch.producer.unwrap().sequence, sequences[shard]);
                    sequences[shard] += 1;
                    assert!(under_way[shard].replace(parcel).is_none(), "one at a time");
                }
            };
            let mut settle = |lanes: &mut Lanes<()>, parcel: Parcel<()>| {
                stored[parcel.shard as usize].extend(texts(&parcel));
                lanes.stored(parcel.lane);
            };
            for (number, (shard, what, size)) in steps.into_iter().enumerate() {
                match what {
                    0 => take(&mut lanes, &mut under_way),
                    1 => under_way[shard].take().into_iter().for_each(|parcel| settle(&mut lanes, parcel)),
                    _ => {
                        let text = format!("{number:size$}");
                        prop_assert_eq!(push(&mut lanes, ids[shard], &text), Ok(()));
                        sent[shard].push(text);
                    }
                }
            }
            while lanes.held() > 0 {
                take(&mut lanes, &mut under_way);
                under_way.iter_mut().filter_map(Option::take).for_each(|parcel| settle(&mut lanes, parcel));
            }
            prop_assert_eq!(lanes.front().durable(), lanes.front().read());
            prop_assert_eq!(stored, sent);
        }
    }
}
