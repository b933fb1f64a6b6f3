//! Rebuilds operator state from the journal.
//!
//! A journal may hold millions of changes. Replay only appends them to one buffer per part. Each part fits in the CPU cache and
//! is sorted once, at the end.

use crate::state_table::{PARTS, part_of};
use hstream_store::varint;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::convert::Infallible;

/// A key and its state, or `None` for a deletion.
type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// Collects state changes during replay.
#[derive(Debug)]
pub(crate) struct RestoreBuffer {
    parts: Vec<Vec<u8>>,
}

impl Default for RestoreBuffer {
    fn default() -> Self {
        RestoreBuffer { parts: vec![Vec::new(); PARTS as usize] }
    }
}

impl RestoreBuffer {
    pub fn set(&mut self, key: &[u8], state: Option<&[u8]>) {
        if let Some(part) = self.parts.get_mut(part_of(key) as usize) {
            write(part, (key, state));
        }
    }

    /// Discards the changes of one part.
    pub fn clear(&mut self, part: u32) {
        if let Some(part) = self.parts.get_mut(part as usize) {
            part.clear();
        }
    }

    /// Calls `each` with the latest state of every key, in key order. Returns the number of entries in each part.
    ///
    /// # Errors
    /// The first error from `each`.
    pub fn hand_over<E>(self, mut each: impl FnMut(&[u8], &[u8]) -> Result<(), E>) -> Result<Vec<usize>, E> {
        let (sorted, counts): (Vec<Vec<u8>>, Vec<usize>) = self.parts.into_iter().map(sort).unzip();
        let mut parts: Vec<_> = sorted.iter().map(|part| changes(part)).collect();
        let mut of_part = |part: usize| {
            let (key, state) = parts.get_mut(part)?.next()?;
            Some(Reverse((ordered(key), state.unwrap_or_default(), part)))
        };
        let mut next: BinaryHeap<_> = (0..sorted.len()).filter_map(&mut of_part).collect();
        while let Some(Reverse(((_, key), state, part))) = next.pop() {
            each(key, state)?;
            next.extend(of_part(part));
        }
        Ok(counts)
    }

    /// Returns the latest state of every key, in key order, in pages of about `max_bytes`. [`entries`] decodes a page.
    pub fn into_pages(self, max_bytes: usize) -> Vec<Vec<u8>> {
        let (mut pages, mut page) = (Vec::new(), Vec::new());
        let Ok(_) = self.hand_over(|key, state| {
            write(&mut page, (key, Some(state)));
            if page.len() >= max_bytes {
                page.shrink_to_fit();
                pages.push(std::mem::take(&mut page));
            }
            Ok::<(), Infallible>(())
        });
        pages.extend((!page.is_empty()).then_some(page));
        pages
    }
}

/// Returns the keys and states in a page.
pub(crate) fn entries(page: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    changes(page).filter_map(|(key, state)| Some((key, state?)))
}

/// Reduces a part's changes to its live entries in key order, and counts them.
fn sort(part: Vec<u8>) -> (Vec<u8>, usize) {
    let mut last = HashMap::new();
    for (key, state) in changes(&part) {
        last.insert(key, state);
    }
    let mut states: Vec<_> =
        last.into_iter().filter_map(|(key, state)| Some((ordered(key), state?))).collect();
    states.sort_unstable();
    let mut sorted = Vec::new();
    states.iter().for_each(|((_, key), state)| write(&mut sorted, (key, Some(state))));
    sorted.shrink_to_fit();
    (sorted, states.len())
}

/// Pairs a key with its prefix as an integer, which sorts the same way and avoids most `memcmp` calls.
fn ordered(key: &[u8]) -> (u128, &[u8]) {
    let mut first = [0; 16];
    first.iter_mut().zip(key).for_each(|(to, byte)| *to = *byte);
    (u128::from_be_bytes(first), key)
}

/// Encodes a change: key length, key, state length plus 1 (0 for a deletion), state.
fn write(out: &mut Vec<u8>, (key, state): Change<'_>) {
    varint::put(out, key.len() as u64);
    out.extend_from_slice(key);
    varint::put(out, state.map_or(0, |state| state.len() as u64 + 1));
    out.extend_from_slice(state.unwrap_or_default());
}

fn changes(mut rest: &[u8]) -> impl Iterator<Item = Change<'_>> {
    std::iter::from_fn(move || {
        let length = varint::take(&mut rest)? as usize;
        let key = rest.split_off(..length)?;
        let length = (varint::take(&mut rest)? as usize).checked_sub(1);
        Some((key, length.and_then(|length| rest.split_off(..length))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};
    use std::collections::BTreeMap;

    #[test]
    fn latest_states_are_restored_in_key_order() {
        for seed in 0..20 {
            let mut random = StdRng::seed_from_u64(seed);
            let (mut states, mut expected) = (RestoreBuffer::default(), BTreeMap::<Vec<u8>, Vec<u8>>::new());
            for _ in 0..5000 {
                // Some keys differ only after their first 16 bytes.
                let mut key = vec![0; [0, 15][random.random_range(0..2)]];
                key.extend((0..random.random_range(0..4)).map(|_| random.random_range(0..9_u8)));
                let state = vec![random.random(); random.random_range(0..200)];
                match random.random_range(0..100) {
                    0 => {
                        states.clear(part_of(&key));
                        expected.retain(|other, _| part_of(other) != part_of(&key));
                    }
                    1..30 => {
                        states.set(&key, None);
                        expected.remove(&key);
                    }
                    _ => {
                        states.set(&key, Some(&state));
                        expected.insert(key, state);
                    }
                }
            }
            let mut found = Vec::new();
            let counts = states.hand_over(|key, state| {
                found.push((key.to_vec(), state.to_vec()));
                Ok::<(), ()>(())
            });
            let of_part = |part| expected.keys().filter(|key| part_of(key) == part).count();
            assert_eq!(counts, Ok((0..PARTS).map(of_part).collect()), "seed {seed}");
            assert_eq!(found, Vec::from_iter(expected), "seed {seed}");
        }
    }
}
