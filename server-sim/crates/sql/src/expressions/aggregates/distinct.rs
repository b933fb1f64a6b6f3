//! `COUNT(DISTINCT …)` in state format 1, which keeps a 64-bit hash of each value.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use crate::state::state_codec::{signed, write_signed};
use crate::values::Value;
use crate::values::number::to_float;
use hashbrown::HashSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Counts hashes. With a million values, about one group in 37 million has a collision.
#[derive(Debug)]
pub(super) struct DistinctHashes;

#[derive(Debug)]
pub(super) enum Hashes {
    Open(HashSet<u64>),
    /// The final count.
    Finished(i64),
}

impl Default for Hashes {
    fn default() -> Self {
        Hashes::Open(HashSet::new())
    }
}

impl Accumulator for DistinctHashes {
    type State = Hashes;

    fn add(&self, state: &mut Hashes, row: &[Value<'_>]) -> Result<(), LeftOut> {
        if let Hashes::Open(hashes) = state {
            hashes.insert(hash(argument(row)));
        }
        Ok(())
    }

    fn value<'s>(&self, state: &'s Hashes) -> Value<'s> {
        Value::Integer(match state {
            Hashes::Open(hashes) => hashes.len() as i64,
            Hashes::Finished(count) => *count,
        })
    }

    fn held_bytes(state: &Hashes) -> usize {
        match state {
            Hashes::Open(hashes) => hashes.allocation_size(),
            Hashes::Finished(_) => 0,
        }
    }
}

impl Stored for DistinctHashes {
    fn join(&self, state: &mut Hashes, other: &Hashes) {
        if let (Hashes::Open(hashes), Hashes::Open(others)) = (state, other) {
            hashes.extend(others);
        }
    }

    fn finish(&self, state: &mut Hashes) {
        if let Hashes::Open(hashes) = state {
            *state = Hashes::Finished(hashes.len() as i64);
        }
    }

    fn write(&self, state: &Hashes, out: &mut Vec<u8>) {
        match state {
            Hashes::Open(hashes) if hashes.is_empty() => {}
            Hashes::Open(hashes) => {
                // Release 0.6 Views searches the stored hashes by bisection.
                let mut sorted: Vec<u64> = hashes.iter().copied().collect();
                sorted.sort_unstable();
                out.push(1);
                out.extend(sorted.into_iter().flat_map(u64::to_le_bytes));
            }
            Hashes::Finished(count) => {
                out.push(2);
                write_signed(out, *count);
            }
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Hashes> {
        match (form, stored.as_chunks()) {
            (1, (hashes, [])) => Some(Hashes::Open(hashes.iter().copied().map(u64::from_le_bytes).collect())),
            (2, _) => signed(&mut stored).map(Hashes::Finished),
            _ => None,
        }
    }
}

/// Hashes a value. Hashes are stored, so this function must never change.
pub(super) fn hash(value: &Value<'_>) -> u64 {
    match (value, value.as_integer()) {
        (Value::Text(text), _) => xxh3_64_with_seed(text.as_bytes(), 1),
        (_, Some(number)) => xxh3_64_with_seed(&number.to_le_bytes(), 2),
        (Value::Decimal(number), _) => {
            // A DECIMAL has the hash of the FLOAT that it equals, if there is one.
            match Value::Float(to_float(*number)) {
                float if float.to_decimal() == Some(*number) => hash(&float),
                _ => match number.normalize() {
                    number if number.is_narrow() => xxh3_64_with_seed(number.to_string().as_bytes(), 3),
                    // Earlier releases take a wide number for an object.
                    number => xxh3_64_with_seed(Value::Decimal(number).to_json().as_bytes(), 3),
                },
            }
        }
        _ => xxh3_64_with_seed(value.to_json().as_bytes(), 3),
    }
}
