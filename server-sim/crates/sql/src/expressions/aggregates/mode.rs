//! The `MODE` aggregate.

use super::accumulator::{Accumulator, LeftOut, check_size};
use super::ranking::normalised;
use crate::expressions::sort_key::Direction;
use crate::state::state_codec;
use crate::values::Value;
use hashbrown::HashMap;

/// The most frequent value. Of equally frequent values, it is the first in the given direction.
///
/// A row is a value. In a compacted log, the value's count follows.
#[derive(Debug)]
pub(super) struct Mode(pub(super) Direction);

#[derive(Debug, Default)]
pub(super) struct Frequencies {
    /// The first form of each value and its count, by the encoded value.
    counts: HashMap<Vec<u8>, (Value<'static>, i64)>,
    key_bytes: usize,
    most_frequent: Option<(Value<'static>, i64)>,
    /// A buffer for encoding a value.
    key: Vec<u8>,
}

impl Accumulator for Mode {
    type State = Frequencies;

    fn add(&self, state: &mut Frequencies, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let (value, rows) = match row {
            [value, Value::Integer(rows)] => (value, *rows),
            [value, ..] => (value, 1),
            [] => return Ok(()),
        };
        check_size(value)?;
        state.key.clear();
        state_codec::write(&mut state.key, value);
        let (value, count) = state.counts.entry_ref(state.key.as_slice()).or_insert_with(|| {
            state.key_bytes += state.key.len();
            (normalised(value).into_owned(), 0)
        });
        *count = count.saturating_add(rows);
        match &mut state.most_frequent {
            Some((held, highest)) if held == value => *highest = *count,
            Some((held, highest)) if (*highest).cmp(count).then(self.0.compare(value, held)).is_gt() => {}
            held => *held = Some((value.clone(), *count)),
        }
        Ok(())
    }

    fn value<'s>(&self, state: &'s Frequencies) -> Value<'s> {
        state.most_frequent.as_ref().map_or(Value::Null, |(value, _)| value.borrowed())
    }

    fn held_bytes(state: &Frequencies) -> usize {
        // Allow for allocator overhead per key.
        state.counts.allocation_size() + 2 * state.key_bytes + 16 * state.counts.len() + state.key.capacity()
    }

    fn compacted(state: &Frequencies, logged_bytes: usize) -> Option<Vec<Vec<Value<'_>>>> {
        // An upper bound: the count, the length prefixes and the exact form add less than 32 bytes to a key.
        let compact_bytes = state.key_bytes + 32 * state.counts.len();
        (logged_bytes > 2 * compact_bytes).then(|| {
            let mut counts: Vec<_> = state.counts.iter().collect();
            counts.sort_unstable_by_key(|(key, _)| *key);
            counts
                .into_iter()
                .map(|(_, (value, count))| vec![value.borrowed(), Value::Integer(*count)])
                .collect()
        })
    }
}
