//! The stamps of named producers, which also carry the highest record sequence number of their batch.
//!
//! The id in such a stamp has three parts, from the highest bit down:
//!
//! | Bits | Content |
//! | --- | --- |
//! | 48 | A constant tag. |
//! | 16 | The slot that the stream has assigned to the name. |
//! | 64 | The sequence number of the batch's last record. |
//!
//! The number is thus stored atomically with its batch, in the format of every other stamp.

use crate::batch::ProducerStamp;

const TAG: u128 = 0x6e61_6d65_642e;
const SEQUENCE_BITS: u32 = 64;
const SLOT_BITS: u32 = 16;

/// Returns the producer id of a slot, for [`LogStore::fence`](crate::LogStore::fence).
pub fn id_of(slot: u16) -> u128 {
    (TAG << SLOT_BITS | u128::from(slot)) << SEQUENCE_BITS
}

/// Returns the slot in an id, or `None` if the id is not that of a named producer.
pub fn slot_of(id: u128) -> Option<u16> {
    (id >> (SEQUENCE_BITS + SLOT_BITS) == TAG).then_some((id >> SEQUENCE_BITS) as u16)
}

/// Splits the id of a stamp into the producer's id and the record sequence number. The number is 0 without a name.
pub(crate) fn split(id: u128) -> (u128, u64) {
    slot_of(id).map_or((id, 0), |slot| (id_of(slot), id as u64))
}

impl ProducerStamp {
    /// Returns the id that all batches of the producer share.
    pub fn producer(&self) -> u128 {
        split(self.id).0
    }
}

/// The last batch that a shard has stored for a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct NamedPosition {
    /// The slot.
    pub slot: u16,
    /// The epoch of the batch.
    pub epoch: u32,
    /// The sequence number of its last record.
    pub sequence: u64,
    /// Its append time in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tagged_ids_have_a_slot_and_a_sequence_number() {
        for (slot, sequence) in [(0, 0), (7, 42), (u16::MAX, u64::MAX)] {
            let id = id_of(slot) | u128::from(sequence);
            assert_eq!((slot_of(id), split(id)), (Some(slot), (id_of(slot), sequence)));
        }
        for id in [1, u128::MAX, id_of(3) ^ (1 << 127), id_of(3) ^ (1 << 80)] {
            assert_eq!((slot_of(id), split(id)), (None, (id, 0)));
        }
    }
}
