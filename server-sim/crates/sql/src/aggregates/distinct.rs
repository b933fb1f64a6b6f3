//! The `COUNT(DISTINCT …)` aggregate.

use super::state::State;
use crate::state_codec::{signed, write_signed};
use crate::value::Value;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Maximum number of distinct values per group. Every change stores the whole state.
const MAX_VALUES: usize = 10_000;

/// The state of `COUNT(DISTINCT …)` for one group.
#[derive(Debug, Clone)]
pub(super) enum Distinct {
    /// Sorted hashes of the values. With 10,000 values, about one group in 10^11 has a collision.
    Open(Vec<u64>),
    /// The final count.
    Finished(i64),
}

impl Default for Distinct {
    fn default() -> Self {
        Distinct::Open(Vec::new())
    }
}

impl State for Distinct {
    fn add(&mut self, value: &Value<'_>) -> Result<(), String> {
        let (Distinct::Open(hashes), hash) = (self, hash(value)) else { return Ok(()) };
        match hashes.binary_search(&hash) {
            Ok(_) => Ok(()),
            Err(_) if hashes.len() == MAX_VALUES => {
                Err(format!("more than {MAX_VALUES} different values are not counted"))
            }
            Err(place) => {
                hashes.insert(place, hash);
                Ok(())
            }
        }
    }

    fn join(&mut self, other: &Self) {
        if let (Distinct::Open(hashes), Distinct::Open(others)) = (self, other) {
            hashes.extend_from_slice(others);
            hashes.sort_unstable();
            hashes.dedup();
            hashes.truncate(MAX_VALUES);
        }
    }

    fn value(&self) -> Value<'_> {
        Value::Integer(match self {
            Distinct::Open(hashes) => hashes.len() as i64,
            Distinct::Finished(count) => *count,
        })
    }

    fn finish(&mut self) {
        if let Distinct::Open(hashes) = self {
            *self = Distinct::Finished(hashes.len() as i64);
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Distinct::Open(hashes) if hashes.is_empty() => {}
            Distinct::Open(hashes) => {
                out.push(1);
                hashes.iter().for_each(|hash| out.extend_from_slice(&hash.to_le_bytes()));
            }
            Distinct::Finished(count) => {
                out.push(2);
                write_signed(out, *count);
            }
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Self> {
        match (form, stored.as_chunks()) {
            (1, (hashes, [])) => {
                Some(Distinct::Open(hashes.iter().map(|hash| u64::from_le_bytes(*hash)).collect()))
            }
            (2, _) => signed(&mut stored).map(Distinct::Finished),
            _ => None,
        }
    }

    fn held_bytes(&self) -> usize {
        match self {
            Distinct::Open(hashes) => hashes.capacity() * size_of::<u64>(),
            Distinct::Finished(_) => 0,
        }
    }
}

/// Hashes a value. Hashes are stored, so this function must never change.
fn hash(value: &Value<'_>) -> u64 {
    match value {
        Value::Text(text) => xxh3_64_with_seed(text.as_bytes(), 1),
        _ => match value.as_integer() {
            Some(number) => xxh3_64_with_seed(&number.to_le_bytes(), 2),
            None => xxh3_64_with_seed(value.to_json().as_bytes(), 3),
        },
    }
}
