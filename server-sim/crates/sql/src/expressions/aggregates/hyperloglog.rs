//! The `APPROX_COUNT_DISTINCT` aggregate: a HyperLogLog sketch with the improved raw estimator of Otmar Ertl (2017).

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use super::distinct::hash;
use crate::state::state_codec::{signed, write_signed};
use crate::values::Value;

/// The number of hash bits that select a register. The standard error is 1.04 / √4096 = 1.6 %.
const INDEX_BITS: u32 = 12;
const REGISTERS: usize = 1 << INDEX_BITS;
const MAX_RANK: usize = 64 - INDEX_BITS as usize + 1;
/// Up to this many values, the sketch keeps their hashes and counts them exactly.
const MAX_SPARSE_HASHES: usize = 256;

#[derive(Debug)]
pub(super) struct HyperLogLog;

#[derive(Debug)]
pub(super) enum Sketch {
    /// Sorted hashes.
    Sparse(Vec<u64>),
    Dense(Box<Registers>),
    /// The final estimate.
    Finished(i64),
}

impl Default for Sketch {
    fn default() -> Self {
        Sketch::Sparse(Vec::new())
    }
}

#[derive(Debug)]
pub(super) struct Registers {
    ranks: [u8; REGISTERS],
    /// The number of registers with each rank, from which the estimate is computed.
    histogram: [u16; MAX_RANK + 1],
}

impl Registers {
    fn new() -> Box<Registers> {
        let mut histogram = [0; MAX_RANK + 1];
        histogram[0] = REGISTERS as u16;
        Box::new(Registers { ranks: [0; REGISTERS], histogram })
    }

    fn raise(&mut self, index: usize, rank: u8) {
        if rank > self.ranks[index] {
            self.histogram[usize::from(self.ranks[index])] -= 1;
            self.histogram[usize::from(rank)] += 1;
            self.ranks[index] = rank;
        }
    }

    fn insert(&mut self, hash: u64) {
        let rank = ((hash << INDEX_BITS).leading_zeros() + 1).min(MAX_RANK as u32);
        self.raise((hash >> (64 - INDEX_BITS)) as usize, rank as u8);
    }

    /// Omits the estimator's correction for saturated registers, which matters only near 2^64 values.
    fn estimate(&self) -> i64 {
        let size = REGISTERS as f64;
        let occupied =
            self.histogram[1..].iter().rev().fold(0.0, |sum, count| (sum + f64::from(*count)) / 2.0);
        let empty = size * sigma(f64::from(self.histogram[0]) / size);
        (size * size / (2.0 * std::f64::consts::LN_2) / (occupied + empty)).round() as i64
    }
}

/// Ertl's σ(x) = x + Σ x^(2^k) · 2^(k-1), which corrects for empty registers.
fn sigma(x: f64) -> f64 {
    let terms =
        std::iter::successors(Some((x * x, 1.0)), |(power, weight)| Some((power * power, weight * 2.0)));
    x + terms.take(32).map(|(power, weight): (f64, f64)| power * weight).sum::<f64>()
}

impl Sketch {
    fn insert(&mut self, hash: u64) {
        match self {
            Sketch::Sparse(hashes) => {
                if let Err(index) = hashes.binary_search(&hash) {
                    hashes.insert(index, hash);
                }
                if hashes.len() > MAX_SPARSE_HASHES {
                    self.make_dense();
                }
            }
            Sketch::Dense(registers) => registers.insert(hash),
            Sketch::Finished(_) => {}
        }
    }

    fn make_dense(&mut self) {
        if let Sketch::Sparse(hashes) = self {
            let mut registers = Registers::new();
            hashes.iter().for_each(|hash| registers.insert(*hash));
            *self = Sketch::Dense(registers);
        }
    }

    fn count(&self) -> i64 {
        match self {
            Sketch::Sparse(hashes) => hashes.len() as i64,
            Sketch::Dense(registers) => registers.estimate(),
            Sketch::Finished(count) => *count,
        }
    }
}

impl Accumulator for HyperLogLog {
    type State = Sketch;

    fn add(&self, sketch: &mut Sketch, row: &[Value<'_>]) -> Result<(), LeftOut> {
        sketch.insert(hash(argument(row)));
        Ok(())
    }

    fn value<'s>(&self, sketch: &'s Sketch) -> Value<'s> {
        Value::Integer(sketch.count())
    }

    fn held_bytes(sketch: &Sketch) -> usize {
        match sketch {
            Sketch::Sparse(hashes) => hashes.capacity() * size_of::<u64>(),
            Sketch::Dense(_) => size_of::<Registers>(),
            Sketch::Finished(_) => 0,
        }
    }
}

impl Stored for HyperLogLog {
    fn join(&self, sketch: &mut Sketch, other: &Sketch) {
        match other {
            Sketch::Sparse(hashes) => hashes.iter().for_each(|hash| sketch.insert(*hash)),
            Sketch::Dense(others) => {
                sketch.make_dense();
                if let Sketch::Dense(registers) = sketch {
                    others.ranks.iter().enumerate().for_each(|(index, rank)| registers.raise(index, *rank));
                }
            }
            Sketch::Finished(_) => {}
        }
    }

    fn finish(&self, sketch: &mut Sketch) {
        *sketch = Sketch::Finished(sketch.count());
    }

    fn write(&self, sketch: &Sketch, out: &mut Vec<u8>) {
        match sketch {
            Sketch::Sparse(hashes) if hashes.is_empty() => {}
            Sketch::Sparse(hashes) => {
                out.push(1);
                out.extend(hashes.iter().copied().flat_map(u64::to_le_bytes));
            }
            Sketch::Finished(count) => {
                out.push(2);
                write_signed(out, *count);
            }
            Sketch::Dense(registers) => {
                out.push(3);
                out.extend_from_slice(&registers.ranks);
            }
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Sketch> {
        match (form, stored.as_chunks()) {
            (1, (hashes, [])) => {
                Some(Sketch::Sparse(hashes.iter().copied().map(u64::from_le_bytes).collect()))
            }
            (2, _) => signed(&mut stored).map(Sketch::Finished),
            (3, _)
                if stored.len() == REGISTERS && stored.iter().all(|rank| usize::from(*rank) <= MAX_RANK) =>
            {
                let mut registers = Registers::new();
                stored.iter().enumerate().for_each(|(index, rank)| registers.raise(index, *rank));
                Some(Sketch::Dense(registers))
            }
            _ => None,
        }
    }
}
