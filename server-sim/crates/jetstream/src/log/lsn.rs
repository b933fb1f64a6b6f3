//! Converts between LSNs and pairs of lane sequence and batch index.

use hstream_store::{FIRST_LSN, Lsn};

/// Maximum number of batches in a frame.
pub const MAX_FRAME_BATCHES: usize = 1 << SHIFT;
const SHIFT: u32 = 10;
/// The tail of a shard without any appends.
pub const EMPTY_TAIL: Lsn = FIRST_LSN - 1;

/// Returns the LSN of the batch at `index` in the frame with the lane sequence `seq`.
///
/// Sequences start at 1, so no LSN is below [`FIRST_LSN`]. Sequences are clamped so that an LSN fits into 63 bits. The
/// limit is above 8 * 10^15, which no stream reaches.
pub fn lsn(seq: u64, index: usize) -> Lsn {
    let seq = seq.min((i64::MAX as u64 - EMPTY_TAIL) >> SHIFT);
    EMPTY_TAIL + (seq << SHIFT) + (index as u64).min(MAX_FRAME_BATCHES as u64 - 1)
}

/// Returns the sequence of the frame that holds an LSN, or 0 below the first frame.
pub fn seq(lsn: Lsn) -> u64 {
    lsn.saturating_sub(EMPTY_TAIL) >> SHIFT
}

/// Returns the index of an LSN within its frame.
pub fn index(lsn: Lsn) -> usize {
    (lsn.saturating_sub(EMPTY_TAIL) & (MAX_FRAME_BATCHES as u64 - 1)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lsn_encodes_frame_and_index_in_order() {
        for (at, position) in [(1, 0), (1, 1023), (7, 5), (u64::from(u32::MAX), 9)] {
            let lsn = lsn(at, position);
            assert_eq!((seq(lsn), index(lsn)), (at, position));
            assert_eq!(lsn.to_string().len(), 19);
        }
        assert!(lsn(1, 0) >= FIRST_LSN && lsn(1, 1023) < lsn(2, 0));
        assert_eq!((seq(EMPTY_TAIL), seq(0)), (0, 0));
    }

    #[test]
    fn no_lsn_has_the_64th_bit_or_a_20th_digit() {
        let last = lsn(u64::MAX, MAX_FRAME_BATCHES - 1);
        assert!(last < 1 << 63 && last.to_string().len() == 19);
    }
}
