//! `COUNT(DISTINCT …)` over rows that can be withdrawn.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use crate::state::state_codec;
use crate::values::Value;
use hashbrown::HashMap;

/// Counts the rows that have each value. The state is rebuilt from the rows, so it is never stored or merged.
#[derive(Debug)]
pub(super) struct Occurrences;

#[derive(Debug, Default)]
pub(super) struct Counts {
    by_value: HashMap<Vec<u8>, u64>,
    key_bytes: usize,
}

fn key_of(row: &[Value<'_>]) -> Vec<u8> {
    let mut key = Vec::new();
    state_codec::write(&mut key, argument(row));
    key
}

impl Accumulator for Occurrences {
    type State = Counts;

    fn add(&self, counts: &mut Counts, row: &[Value<'_>]) -> Result<(), LeftOut> {
        *counts.by_value.entry(key_of(row)).or_insert_with_key(|key| {
            counts.key_bytes += key.len();
            0
        }) += 1;
        Ok(())
    }

    fn value<'s>(&self, counts: &'s Counts) -> Value<'s> {
        Value::Integer(counts.by_value.len() as i64)
    }

    fn held_bytes(counts: &Counts) -> usize {
        // Allow for allocator overhead per key.
        counts.by_value.allocation_size() + counts.key_bytes + 16 * counts.by_value.len()
    }
}

impl Stored for Occurrences {
    fn subtract(&self, counts: &mut Counts, row: &[Value<'_>]) {
        let key = key_of(row);
        match counts.by_value.get_mut(&key) {
            Some(1) => {
                counts.by_value.remove(&key);
                counts.key_bytes -= key.len();
            }
            Some(count) => *count -= 1,
            None => {}
        }
    }

    fn join(&self, _: &mut Counts, _: &Counts) {}

    fn write(&self, _: &Counts, _: &mut Vec<u8>) {}

    fn read(&self, _: u8, _: &[u8]) -> Option<Counts> {
        None
    }
}
