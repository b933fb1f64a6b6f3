//! Rebuilds operator state from the journal.
//!
//! A journal may hold millions of changes. Replay only appends them to buckets. Each bucket fits in the CPU cache and
//! is sorted once, at the end. The buffers are freed while the operator takes the state, so the state is not in memory
//! twice.

use crate::memory::CopyMeter;
use crate::state_table::{PARTS, part_of};
use hstream_store::varint;
use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, HashMap};
use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};

/// A part doubles its buckets when their average size exceeds this.
const BUCKET_BYTES: usize = if cfg!(test) { 1024 } else { 1 << 20 };
/// Size of the pages in which a sorted bucket is freed.
const PAGE_BYTES: usize = if cfg!(test) { 256 } else { 32 << 10 };
/// The two lengths of an encoded change take at most this much.
const MAX_LENGTH_BYTES: usize = 20;

/// A key and its state, or `None` for a deletion.
type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// The changes of one part. Keys that differ only in their last bytes share a part, so one part can hold most of a
/// state.
#[derive(Debug, Clone)]
struct Part {
    /// Their number is a power of two. All changes of a key are in the same bucket.
    buckets: Vec<Vec<u8>>,
    bytes: usize,
}

impl Default for Part {
    fn default() -> Self {
        Part { buckets: vec![Vec::new()], bytes: 0 }
    }
}

impl Part {
    fn add(&mut self, hasher: &RandomState, change @ (key, _): Change<'_>) {
        let count = self.buckets.len();
        let index = if count == 1 { 0 } else { hasher.hash_one(key) as usize % count };
        let Some(bucket) = self.buckets.get_mut(index) else { return };
        self.bytes -= bucket.len();
        // Splitting does not spread the versions of one key.
        if bucket.len() > 4 * BUCKET_BYTES && !has_space(bucket, change) {
            compact(bucket);
        }
        append(bucket, change);
        self.bytes += bucket.len();
        if self.bytes > count * BUCKET_BYTES {
            self.split(hasher);
        }
    }

    fn split(&mut self, hasher: &RandomState) {
        let count = self.buckets.len();
        let mut meter = CopyMeter::default();
        let upper = self.buckets.iter_mut().map(|lower| {
            meter.add(lower.len());
            let mut upper = Vec::new();
            for change @ (key, _) in changes(&std::mem::take(lower)) {
                let is_lower = hasher.hash_one(key) as usize & count == 0;
                append(if is_lower { &mut *lower } else { &mut upper }, change);
            }
            upper
        });
        let upper: Vec<Vec<u8>> = upper.collect();
        self.buckets.extend(upper);
    }
}

fn has_space(bucket: &mut Vec<u8>, (key, state): Change<'_>) -> bool {
    bucket.spare_capacity_mut().len() >= encoded_len(key, state.unwrap_or_default())
}

fn append(bucket: &mut Vec<u8>, change @ (key, state): Change<'_>) {
    // All buckets grow alike, so they would double at the same time.
    if !has_space(bucket, change) {
        bucket.reserve_exact(encoded_len(key, state.unwrap_or_default()) + bucket.len() / 4);
    }
    write(bucket, change);
}

/// Discards the changes that later ones have replaced.
fn compact(bucket: &mut Vec<u8>) {
    let states = latest(bucket);
    let mut live = Vec::with_capacity(states.iter().map(|((_, key), state)| encoded_len(key, state)).sum());
    states.into_iter().for_each(|((_, key), state)| write(&mut live, (key, Some(state))));
    live.shrink_to_fit();
    *bucket = live;
}

/// Collects state changes during replay.
#[derive(Debug)]
pub(crate) struct RestoreBuffer {
    parts: Vec<Part>,
    hasher: RandomState,
}

impl Default for RestoreBuffer {
    fn default() -> Self {
        RestoreBuffer { parts: vec![Part::default(); PARTS as usize], hasher: RandomState::new() }
    }
}

impl RestoreBuffer {
    pub fn set(&mut self, key: &[u8], state: Option<&[u8]>) {
        if let Some(part) = self.parts.get_mut(part_of(key) as usize) {
            part.add(&self.hasher, (key, state));
        }
    }

    /// Discards the changes of one part.
    pub fn clear(&mut self, part: u32) {
        if let Some(part) = self.parts.get_mut(part as usize) {
            *part = Part::default();
        }
    }

    /// Returns the size of the changes.
    pub fn bytes(&self) -> usize {
        self.parts.iter().map(|part| part.bytes).sum()
    }

    /// Discards the changes that later ones have replaced.
    pub fn compact(&mut self) {
        let mut meter = CopyMeter::default();
        for part in &mut self.parts {
            for bucket in &mut part.buckets {
                meter.add(bucket.len());
                compact(bucket);
            }
            part.bytes = part.buckets.iter().map(Vec::len).sum();
        }
    }

    /// Calls `each` with the latest state of every key, in key order. Returns the number of entries in each part.
    ///
    /// # Errors
    /// The first error from `each`.
    pub fn hand_over<E>(self, mut each: impl FnMut(&[u8], &[u8]) -> Result<(), E>) -> Result<Vec<usize>, E> {
        let mut buckets = BinaryHeap::new();
        let mut counts = Vec::new();
        let mut meter = CopyMeter::default();
        for part in self.parts {
            let unsorted = part.buckets.into_iter().inspect(|bucket| meter.add(bucket.len()));
            let (sorted, entries): (Vec<_>, Vec<usize>) = unsorted.map(sort).unzip();
            buckets.extend(sorted.into_iter().flatten());
            counts.push(entries.iter().sum());
        }
        while let Some(mut first) = buckets.peek_mut() {
            let mut rest = first.rest();
            if let Some((key, state)) = take(&mut rest) {
                each(key, state.unwrap_or_default())?;
            }
            let left = rest.len();
            if !first.advance(left) {
                PeekMut::pop(first);
            }
        }
        Ok(counts)
    }

    /// Returns the latest state of every key, in key order, in pages of about `max_bytes`. [`entries`] decodes a page.
    pub fn into_pages(self, max_bytes: usize) -> Vec<Vec<u8>> {
        let mut pages = Vec::new();
        let mut page = Vec::new();
        let mut meter = CopyMeter::default();
        let Ok(_) = self.hand_over(|key, state| {
            meter.add(key.len() + state.len());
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

/// The live entries of a bucket that have not been handed over. In a heap, the bucket with the lowest key comes first.
struct SortedBucket {
    /// The [`ordered`] prefix of the next key.
    prefix: u128,
    /// In reverse order, so that the current page is the last.
    pages: Vec<Vec<u8>>,
    /// The start of the next entry in the current page.
    offset: usize,
}

impl SortedBucket {
    fn rest(&self) -> &[u8] {
        self.pages.last().and_then(|page| page.get(self.offset..)).unwrap_or_default()
    }

    fn key(&self) -> &[u8] {
        take(&mut self.rest()).map(|(key, _)| key).unwrap_or_default()
    }

    /// Moves to the entry that begins `left` bytes before the end of the page. Returns `false` at the end of the
    /// bucket.
    fn advance(&mut self, left: usize) -> bool {
        self.offset += self.rest().len() - left;
        if left == 0 {
            self.pages.pop();
            self.offset = 0;
        }
        self.prefix = ordered(self.key()).0;
        !self.pages.is_empty()
    }
}

impl Ord for SortedBucket {
    fn cmp(&self, other: &Self) -> Ordering {
        other.prefix.cmp(&self.prefix).then_with(|| other.key().cmp(self.key()))
    }
}

impl PartialOrd for SortedBucket {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SortedBucket {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for SortedBucket {}

/// An [`ordered`] key and its state.
type Live<'a> = ((u128, &'a [u8]), &'a [u8]);

/// Reduces a bucket's changes to its live entries in key order.
fn latest(bucket: &[u8]) -> Vec<Live<'_>> {
    let mut last = HashMap::new();
    for (key, state) in changes(bucket) {
        last.insert(key, state);
    }
    let mut states: Vec<_> =
        last.into_iter().filter_map(|(key, state)| Some((ordered(key), state?))).collect();
    states.sort_unstable();
    states
}

/// Returns the live entries of a bucket, if it has any, and their number.
fn sort(bucket: Vec<u8>) -> (Option<SortedBucket>, usize) {
    let states = latest(&bucket);
    let mut pages = Vec::<Vec<u8>>::new();
    for ((_, key), state) in &states {
        let len = encoded_len(key, state);
        if pages.last().is_none_or(|page| page.capacity() - page.len() < len) {
            pages.last_mut().into_iter().for_each(Vec::shrink_to_fit);
            pages.push(Vec::with_capacity(len.max(PAGE_BYTES.min(bucket.len()))));
        }
        pages.last_mut().into_iter().for_each(|page| write(page, (key, Some(state))));
    }
    pages.reverse();
    (states.first().map(|((prefix, _), _)| SortedBucket { prefix: *prefix, pages, offset: 0 }), states.len())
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

/// Returns an upper bound for the size of an encoded change.
fn encoded_len(key: &[u8], state: &[u8]) -> usize {
    key.len() + state.len() + MAX_LENGTH_BYTES
}

fn take<'a>(rest: &mut &'a [u8]) -> Option<Change<'a>> {
    let length = varint::take(rest)? as usize;
    let key = rest.split_off(..length)?;
    let length = (varint::take(rest)? as usize).checked_sub(1);
    Some((key, length.and_then(|length| rest.split_off(..length))))
}

fn changes(mut rest: &[u8]) -> impl Iterator<Item = Change<'_>> {
    std::iter::from_fn(move || take(&mut rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};
    use std::collections::BTreeMap;

    #[test]
    fn buckets_stay_small_if_keys_share_a_part_or_repeat() {
        let mut states = RestoreBuffer::default();
        for number in 0..5000_u32 {
            states.set(&number.to_be_bytes(), Some(&[0; 20]));
            states.set(b"hot", Some(&[0; 20]));
        }
        assert!(states.parts.iter().any(|part| part.bytes > 32 * BUCKET_BYTES));
        let buckets = states.parts.iter().flat_map(|part| &part.buckets);
        assert!(buckets.map(Vec::capacity).all(|bytes| bytes < 8 * BUCKET_BYTES));
        assert_eq!(states.hand_over(|_, _| Ok::<(), ()>(())).unwrap().iter().sum::<usize>(), 5001);
    }

    #[test]
    fn latest_states_are_restored_in_key_order() {
        for seed in hstream_testkit::sample::every(5, 0..20) {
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
                    1 if seed % 2 == 0 => states.compact(),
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
