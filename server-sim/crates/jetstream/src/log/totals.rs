//! The running totals of a shard: its numbers of frames, records and bytes up to a frame.
//!
//! The difference between the totals of two frames is the exact amount of data between them. Totals have their own NATS
//! header, because the first release treats a longer frame header as corrupt. The encoding is a version, four varints
//! and a CRC32C over the shard id and those bytes, in base64.

use super::lsn::EMPTY_TAIL;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use hstream_store::{Lsn, ShardId, varint};
use std::ops::{Add, Sub};

/// Name of the header.
pub const HEADER: &str = "Ht";
const VERSION: u8 = 1;

/// An amount of data. It is negative if it reaches back from the position where counting started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Amount {
    pub records: i64,
    /// Size of the batches.
    pub bytes: i64,
}

impl Amount {
    /// Multiplies the amount and rounds the result.
    pub fn times(self, factor: f64) -> Amount {
        let scale = |value: i64| (value as f64 * factor).round() as i64;
        Amount { records: scale(self.records), bytes: scale(self.bytes) }
    }
}

impl Add for Amount {
    type Output = Amount;

    fn add(self, other: Amount) -> Amount {
        Amount {
            records: self.records.saturating_add(other.records),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }
}

impl Sub for Amount {
    type Output = Amount;

    fn sub(self, other: Amount) -> Amount {
        Amount {
            records: self.records.saturating_sub(other.records),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

/// The data of a shard after `since`, up to and including some frame. Only totals with the same `since` are comparable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Totals {
    /// The LSN after which counting started: at a mark, or after frames that were written without totals.
    pub since: Lsn,
    pub frames: u64,
    pub amount: Amount,
}

impl Totals {
    /// Starts counting after `since`.
    pub fn at(since: Lsn) -> Totals {
        Totals { since, frames: 0, amount: Amount::default() }
    }

    /// Returns the totals after one more frame of this size.
    pub fn after(self, frame: Amount) -> Totals {
        Totals { frames: self.frames.saturating_add(1), amount: self.amount + frame, ..self }
    }

    /// Encodes the header value.
    pub fn encode(&self, shard: ShardId) -> String {
        let Amount { records, bytes } = self.amount;
        let mut out = vec![VERSION];
        let since = self.since.saturating_sub(EMPTY_TAIL);
        for value in [since, self.frames, records.unsigned_abs(), bytes.unsigned_abs()] {
            varint::put(&mut out, value);
        }
        let crc = crc(&out, shard);
        out.extend(crc.to_le_bytes());
        BASE64.encode(out)
    }

    /// Decodes a header value and ignores further fields. Returns `None` if it is corrupt, of another shard or of a
    /// later version.
    pub fn decode(value: &str, shard: ShardId) -> Option<Totals> {
        let bytes = BASE64.decode(value).ok()?;
        let (input, stored) = bytes.split_last_chunk::<4>()?;
        let mut fields = input.strip_prefix(&[VERSION])?;
        if u32::from_le_bytes(*stored) != crc(input, shard) {
            return None;
        }
        let mut next = || varint::take(&mut fields);
        let since = EMPTY_TAIL.checked_add(next()?)?;
        let frames = next()?;
        let amount = Amount { records: next()?.try_into().ok()?, bytes: next()?.try_into().ok()? };
        Some(Totals { since, frames, amount })
    }
}

/// Returns the checksum of a header, which also covers the shard id.
pub fn crc(bytes: &[u8], shard: ShardId) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&shard.to_le_bytes()), bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_stable_and_detects_damage() {
        let totals =
            Totals { since: EMPTY_TAIL + 5, frames: 101, amount: Amount { records: 10_001, bytes: 1 << 40 } };
        let text = totals.encode(4);
        let bytes = BASE64.decode(&text).unwrap();
        assert_eq!(bytes[..bytes.len() - 4], [1, 5, 101, 0x91, 0x4e, 0x80, 0x80, 0x80, 0x80, 0x80, 0x20]);
        assert_eq!(Totals::decode(&text, 4), Some(totals));
        assert_eq!(Totals::decode(&text, 5), None, "of another shard");
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Totals::decode(&BASE64.encode(flipped), 4), None, "bit {bit}");
        }
        for len in 0..bytes.len() {
            assert_eq!(Totals::decode(&BASE64.encode(&bytes[..len]), 4), None);
        }
    }
}
