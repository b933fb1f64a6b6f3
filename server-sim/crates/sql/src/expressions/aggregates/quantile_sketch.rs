//! The `APPROX_PERCENTILE` aggregate: a log-linear histogram that lowers its resolution to stay bounded.
//!
//! A number's bucket is its sign and the leading bits of its magnitude as a FLOAT. The histogram starts with all bits,
//! so it is exact for few distinct values. It drops one bit whenever it has too many buckets. Its state therefore does
//! not depend on the order of rows or merges, and its error is relative to the value.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use super::exact_codec::{float, write_float};
use super::percentile::{Fractions, discrete_rank};
use crate::expressions::functions::number;
use crate::state::state_codec::{signed, write_signed};
use crate::values::Value;
use crate::values::struct_codec::{varint, write_varint};

const MAX_BUCKETS: usize = 1024;
/// With this many bits dropped, all FLOATs together have fewer than [`MAX_BUCKETS`] buckets.
const MAX_DROPPED_BITS: u8 = 55;

#[derive(Debug)]
pub(super) struct ApproximatePercentile(pub(super) Fractions);

#[derive(Debug, Default)]
pub(super) struct Histogram {
    /// The key and count of each bucket, in order. The key of zero is 0. Other keys are the remaining bits plus 1, with
    /// the sign.
    buckets: Vec<(i64, u64)>,
    dropped_bits: u8,
    has_fractions: bool,
    min: f64,
    max: f64,
}

/// Drops more bits from a key.
fn coarser(key: i64, bits: u8) -> i64 {
    key.signum() * ((key.unsigned_abs().saturating_sub(1) >> bits) + 1) as i64
}

impl Histogram {
    /// Extends the range of values. Call this before their buckets are inserted.
    fn cover(&mut self, min: f64, max: f64, has_fractions: bool) {
        let is_empty = self.buckets.is_empty();
        (self.min, self.max) = if is_empty { (min, max) } else { (self.min.min(min), self.max.max(max)) };
        self.has_fractions |= has_fractions;
    }

    /// Adds to a bucket whose key lacks `dropped_bits`, which must not exceed those of the histogram.
    fn insert(&mut self, key: i64, dropped_bits: u8, count: u64) {
        let key = coarser(key, self.dropped_bits - dropped_bits);
        match self.buckets.binary_search_by_key(&key, |(key, _)| *key) {
            Ok(index) => self.buckets[index].1 = self.buckets[index].1.saturating_add(count),
            Err(index) => self.buckets.insert(index, (key, count)),
        }
        while self.buckets.len() > MAX_BUCKETS && self.dropped_bits < MAX_DROPPED_BITS {
            self.drop_bit();
        }
    }

    fn drop_bit(&mut self) {
        self.dropped_bits += 1;
        self.buckets.iter_mut().for_each(|(key, _)| *key = coarser(*key, 1));
        self.buckets.dedup_by(|(key, count), (kept_key, kept)| {
            if key == kept_key {
                *kept = kept.saturating_add(*count);
            }
            key == kept_key
        });
    }

    /// Estimates the value with this rank as the middle of its bucket.
    fn value_at(&self, rank: u64, count: u64) -> f64 {
        if rank == 0 || rank + 1 >= count {
            return if rank == 0 { self.min } else { self.max };
        }
        let mut seen = 0u64;
        let bucket = self.buckets.iter().find(|(_, count)| {
            seen = seen.saturating_add(*count);
            seen > rank
        });
        let Some((key, _)) = bucket.filter(|(key, _)| *key != 0) else { return 0.0 };
        let middle = (key.unsigned_abs() - 1) << self.dropped_bits | (1 << self.dropped_bits) >> 1;
        let middle = f64::from_bits(middle).copysign(*key as f64);
        (if self.has_fractions { middle } else { middle.trunc() }).max(self.min).min(self.max)
    }
}

impl Accumulator for ApproximatePercentile {
    type State = Histogram;

    fn add(&self, histogram: &mut Histogram, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let value = number(argument(row))?;
        let key = if value == 0.0 { 0 } else { (value.abs().to_bits() as i64 + 1) * value.signum() as i64 };
        histogram.cover(value, value, value.fract() != 0.0);
        histogram.insert(key, 0, 1);
        Ok(())
    }

    fn value<'s>(&self, histogram: &'s Histogram) -> Value<'s> {
        match histogram.buckets.iter().fold(0u64, |sum, (_, count)| sum.saturating_add(*count)) {
            0 => Value::Null,
            count => self
                .0
                .map(|fraction| Value::of_number(histogram.value_at(discrete_rank(fraction, count), count))),
        }
    }

    fn held_bytes(histogram: &Histogram) -> usize {
        histogram.buckets.capacity() * size_of::<(i64, u64)>()
    }
}

impl Stored for ApproximatePercentile {
    fn join(&self, histogram: &mut Histogram, other: &Histogram) {
        if other.buckets.is_empty() {
            return;
        }
        histogram.cover(other.min, other.max, other.has_fractions);
        while histogram.dropped_bits < other.dropped_bits {
            histogram.drop_bit();
        }
        other.buckets.iter().for_each(|(key, count)| histogram.insert(*key, other.dropped_bits, *count));
    }

    /// Each bucket is the difference from the previous key, and the count. The differences omit their common trailing
    /// zero bits.
    fn write(&self, histogram: &Histogram, out: &mut Vec<u8>) {
        let Some((first, count)) = histogram.buckets.first() else { return };
        let steps = histogram.buckets.windows(2).map(|pair| (pair[1].0.abs_diff(pair[0].0), pair[1].1));
        let zeros = steps.clone().map(|(step, _)| step.trailing_zeros()).min().unwrap_or(0);
        out.extend_from_slice(&[1, histogram.dropped_bits, histogram.has_fractions.into(), zeros as u8]);
        write_float(out, histogram.min);
        write_float(out, histogram.max);
        write_signed(out, *first);
        write_varint(out, *count);
        for (step, count) in steps {
            write_varint(out, step >> zeros);
            write_varint(out, count);
        }
    }

    fn read(&self, form: u8, stored: &[u8]) -> Option<Histogram> {
        let (&[dropped_bits @ ..=MAX_DROPPED_BITS, fractions @ ..=1, zeros @ ..64], mut rest) =
            stored.split_first_chunk()?
        else {
            return None;
        };
        let min = float(&mut rest)?;
        let max = float(&mut rest)?;
        let mut key = signed(&mut rest)?;
        let mut buckets = vec![(key, varint(&mut rest)?)];
        while !rest.is_empty() {
            key = key.checked_add_unsigned(varint(&mut rest)? << zeros)?;
            buckets.push((key, varint(&mut rest)?));
        }
        let is_valid = form == 1 && buckets.iter().all(|(key, _)| *key != i64::MIN);
        is_valid.then_some(Histogram { buckets, dropped_bits, has_fractions: fractions == 1, min, max })
    }
}
