//! Remembers nacked and rejected records, so that the first outcome of a delivery stands.
//!
//! A batch gets an increasing number when it leaves the buffer for the application. A call on a batch or record
//! refers to that delivery, and a call with bare ids refers to the latest one.

use super::open_records::{BatchKey, batch_of};
use crate::record::{ReceivedBatch, RecordId};
use hstreamdb_proto::id_runs::Run;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};

/// Maximum number of remembered records, about 8 MB. Beyond it, the older half is forgotten.
const MAX_RELEASED_RECORDS: usize = 100_000;

/// The number of the last delivery, rounded up to an even one. All consumers share it, because one may settle a batch
/// of another.
static LAST_DELIVERY: AtomicU64 = AtomicU64::new(0);

/// One delivery of a batch to the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) struct DeliveryId {
    pub number: u64,
    /// `None` if the delivery has merged several batches.
    batch: Option<BatchKey>,
}

impl DeliveryId {
    /// Identifies the delivery `number` of the batch that holds `ids`. Returns `None` for 0, which is no delivery.
    pub fn new(number: u64, ids: &[RecordId]) -> Option<Self> {
        let (first, last) = (batch_of(ids.first()?), batch_of(ids.last()?));
        (number > 0).then_some(DeliveryId {
            number,
            batch: (first == last && number.is_multiple_of(2)).then_some(first),
        })
    }

    pub fn of(batch: &ReceivedBatch) -> Option<Self> {
        DeliveryId::new(batch.delivery_number(), batch.ids())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The report queue was full. The application may repeat the call, but must not acknowledge the record.
    Unreported,
    Reported,
    /// The application has received the record again.
    Redelivered,
}

#[derive(Debug, Clone, Copy)]
struct Release {
    /// The deliveries up to this number have an outcome.
    delivery: u64,
    stage: Stage,
}

/// The records that the application has nacked or rejected, and has not acknowledged in a later delivery.
#[derive(Debug, Default)]
pub(super) struct ReleasedRecords {
    records: BTreeMap<RecordId, Release>,
    /// The deliveries up to this number can have no outcome any more.
    ended: u64,
}

impl ReleasedRecords {
    /// Starts a new delivery of `ids`. Returns its number.
    pub fn deliver(&mut self, ids: &[RecordId]) -> u64 {
        if self.concerns(ids) {
            for id in ids {
                self.records.entry(*id).and_modify(|release| release.stage = Stage::Redelivered);
            }
        }
        LAST_DELIVERY.fetch_add(2, Ordering::Relaxed) + 2
    }

    /// Like [`deliver`](Self::deliver), for a merged batch. With scheduled records, other batches can lie between two
    /// parts of one. The number is then odd, because bindings keep only the number and the ids.
    pub fn deliver_merged(&mut self, ids: &[RecordId]) -> u64 {
        self.deliver(ids) - u64::from(!ids.is_sorted_by_key(batch_of))
    }

    /// Whether a batch of `ids` has released records. Costs one look-up per batch, and none while the map is empty.
    pub fn concerns(&self, ids: &[RecordId]) -> bool {
        let has_released = |id: &RecordId| self.records.range(whole_batch(id)).next().is_some();
        !self.records.is_empty()
            && ids
                .chunk_by(|one, next| batch_of(one) == batch_of(next))
                .any(|ids| ids.first().is_some_and(has_released))
    }

    /// Whether a delivery of one of these records has gone back to the server.
    pub fn contains_any(&self, ids: &[RecordId]) -> bool {
        self.concerns(ids) && ids.iter().any(|id| self.records.contains_key(id))
    }

    /// Whether `delivery`, or else the latest delivery of the record, may be acknowledged.
    pub fn may_ack(&self, id: &RecordId, delivery: Option<DeliveryId>) -> bool {
        let number = number_for(id, delivery);
        number.is_none_or(|number| number > self.ended)
            && self.records.get(id).is_none_or(|release| {
                // A merged delivery cannot tell its own records from others.
                let is_own = delivery.is_some_and(|delivery| delivery.batch == Some(batch_of(id)));
                number.is_none_or(|number| number > release.delivery)
                    && (is_own || release.stage == Stage::Redelivered)
            })
    }

    /// Like [`may_ack`](Self::may_ack), for a nack or a rejection.
    pub fn may_release(&self, id: &RecordId, delivery: Option<DeliveryId>) -> bool {
        self.may_ack(id, delivery)
            || self.records.get(id).is_some_and(|release| release.stage == Stage::Unreported)
    }

    /// Records a nack or a rejection, and whether its report was queued.
    pub fn release(&mut self, ids: &[RecordId], delivery: Option<DeliveryId>, is_reported: bool) {
        if self.records.len() >= MAX_RELEASED_RECORDS {
            self.forget_older_half();
        }
        let latest = LAST_DELIVERY.load(Ordering::Relaxed);
        let stage = if is_reported { Stage::Reported } else { Stage::Unreported };
        for id in ids {
            self.records.insert(*id, Release { delivery: number_for(id, delivery).unwrap_or(latest), stage });
        }
    }

    /// Makes all earlier deliveries void, because their ids may now belong to other records.
    pub fn end_all_deliveries(&mut self) {
        *self = ReleasedRecords { records: BTreeMap::new(), ended: LAST_DELIVERY.load(Ordering::Relaxed) };
    }

    /// Forgets acknowledged records.
    pub fn remove(&mut self, Run { shard_id, batch_id, first, last }: Run) {
        if self.records.is_empty() {
            return;
        }
        let id = |batch_index| RecordId { shard_id, batch_id, batch_index };
        self.records.extract_if(id(first)..=id(last), |_, _| true).for_each(drop);
    }

    fn forget_older_half(&mut self) {
        let mut ages: Vec<_> = self.records.iter().map(|(id, release)| (release.delivery, *id)).collect();
        let (_, &mut median, _) = ages.select_nth_unstable(self.records.len() / 2);
        self.records.retain(|id, release| (release.delivery, *id) >= median);
    }
}

/// Returns the number of `delivery` if it may be a delivery of the record's batch.
fn number_for(id: &RecordId, delivery: Option<DeliveryId>) -> Option<u64> {
    delivery
        .filter(|delivery| delivery.batch.is_none_or(|batch| batch == batch_of(id)))
        .map(|delivery| delivery.number)
}

fn whole_batch(id: &RecordId) -> RangeInclusive<RecordId> {
    RecordId { batch_index: 0, ..*id }..=RecordId { batch_index: u32::MAX, ..*id }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(batch_id: u64, records: u32) -> Vec<RecordId> {
        (0..records).map(|batch_index| RecordId { shard_id: 1, batch_id, batch_index }).collect()
    }

    fn deliver(released: &mut ReleasedRecords, ids: &[RecordId]) -> Option<DeliveryId> {
        DeliveryId::new(released.deliver(ids), ids)
    }

    #[test]
    fn a_release_settles_its_delivery_but_not_the_next() {
        let (mut released, ids) = (ReleasedRecords::default(), batch(5, 3));
        let first = deliver(&mut released, &ids);
        released.release(&ids[..2], None, true);
        assert!(released.concerns(&ids[2..]) && !released.concerns(&batch(6, 3)));
        for delivery in [first, None] {
            assert!(!released.may_ack(&ids[0], delivery) && !released.may_release(&ids[0], delivery));
            assert!(released.may_ack(&ids[2], delivery));
        }
        let second = deliver(&mut released, &ids[..1]);
        assert!(released.may_ack(&ids[0], second) && released.may_ack(&ids[0], None));
        assert!(!released.may_ack(&ids[0], first) && !released.may_release(&ids[0], first));
        assert!(!released.may_ack(&ids[1], None), "it was not redelivered");
    }

    #[test]
    fn a_delivery_of_another_batch_stands_for_the_latest_one() {
        let (mut released, ids) = (ReleasedRecords::default(), batch(5, 1));
        let other = deliver(&mut released, &batch(4, 1));
        deliver(&mut released, &ids);
        released.release(&ids, other, true);
        assert!(!released.may_ack(&ids[0], other));
        deliver(&mut released, &ids);
        assert!(released.may_ack(&ids[0], other));
    }

    #[test]
    fn an_unreported_release_can_be_repeated_but_not_acknowledged() {
        let (mut released, ids) = (ReleasedRecords::default(), batch(5, 1));
        let delivery = deliver(&mut released, &ids);
        released.release(&ids, delivery, false);
        assert!(released.may_release(&ids[0], delivery) && !released.may_ack(&ids[0], delivery));
    }

    #[test]
    fn the_oldest_releases_are_forgotten_first() {
        let mut released = ReleasedRecords::default();
        for batch_id in (0..15).rev() {
            let ids = batch(batch_id, 10_000);
            let delivery = deliver(&mut released, &ids);
            released.release(&ids, delivery, true);
            assert!(released.records.len() <= MAX_RELEASED_RECORDS);
        }
        assert!(released.concerns(&batch(0, 1)) && !released.concerns(&batch(14, 1)));
    }
}
