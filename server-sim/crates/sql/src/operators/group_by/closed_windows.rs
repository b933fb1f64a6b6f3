//! Retains a view's closed windows in their encoded form, which uses the least memory.

use crate::state::changes::Changes;
use crate::state::state_codec::{sized, write_sized};
use std::collections::{BTreeMap, BTreeSet};

/// Approximate size of a part. A part expires as a whole.
const PART_BYTES: usize = if cfg!(test) { 1 << 10 } else { 4 << 20 };

/// The second of closing, and a number.
pub(super) type PartId = (i64, u32);

/// The groups of closed windows, by the time of closing. Times are on the wall clock, in milliseconds since the Unix
/// epoch.
#[derive(Debug)]
pub(super) struct ClosedWindows {
    /// How long a group is retained after its window closes.
    keep: i64,
    /// Length-prefixed keys and states. A part only grows until it expires.
    pub(super) parts: BTreeMap<PartId, Vec<u8>>,
    /// While the view has indexes, the parts that have grown in this step.
    pub(super) unindexed: Option<BTreeSet<PartId>>,
    bytes: usize,
}

impl ClosedWindows {
    pub(super) fn new(keep: i64) -> ClosedWindows {
        ClosedWindows { keep, parts: BTreeMap::new(), unindexed: None, bytes: 0 }
    }

    /// Adds a group whose window closed at `closed`.
    pub(super) fn add(&mut self, closed: i64, key: &[u8], state: &[u8]) {
        let second = closed.saturating_add(999).div_euclid(1000);
        let last = self.parts.range((second, 0)..=(second, u32::MAX)).next_back();
        let part = last.map_or(0, |((_, part), groups)| part + u32::from(groups.len() >= PART_BYTES));
        self.unindexed.iter_mut().for_each(|parts| _ = parts.insert((second, part)));
        let groups = self.parts.entry((second, part)).or_default();
        let before = groups.len();
        write_sized(groups, key);
        write_sized(groups, state);
        self.bytes += groups.len() - before;
    }

    /// Keys and states of all groups.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.parts.values().flat_map(|groups| entries(groups))
    }

    /// The next expiry time. No window counts as closed before `oldest`.
    pub(super) fn next(&self, oldest: i64) -> Option<i64> {
        let ((second, _), _) = self.parts.first_key_value()?;
        Some(second.saturating_mul(1000).max(oldest).saturating_add(self.keep))
    }

    /// Removes expired groups of about the size of one part. [`ClosedWindows::next`] shows whether more are due.
    pub(super) fn remove(&mut self, (time, oldest): (i64, i64), changes: &mut Changes) {
        let before = self.bytes;
        while before - self.bytes < PART_BYTES
            && self.next(oldest).is_some_and(|next| next <= time)
            && let Some((_, groups)) = self.parts.pop_first()
        {
            self.bytes -= groups.len();
            entries(&groups).for_each(|(key, _)| changes.remove(|out| out.extend_from_slice(key)));
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.bytes
    }
}

fn entries(mut groups: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    std::iter::from_fn(move || sized(&mut groups).zip(sized(&mut groups)))
}
