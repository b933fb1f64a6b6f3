//! Groups of a view whose windows have closed. They stay for a while in the form in which they are stored, which takes the least memory.

use super::state_schema::Changes;
use crate::state_codec::{sized, write_sized};
use std::collections::BTreeMap;

/// About the size of a part. A part goes as a whole.
const PART_BYTES: usize = if cfg!(test) { 1 << 10 } else { 4 << 20 };

/// See the module. Times are milliseconds since 1970.
#[derive(Debug)]
pub(super) struct ClosedWindows {
    /// How long a group stays after its window has closed.
    lasting: i64,
    /// Keys and states behind their lengths, by the second in which they go, in several parts if there are many.
    parts: BTreeMap<(i64, u32), Vec<u8>>,
    bytes: usize,
}

impl ClosedWindows {
    pub(super) fn new(lasting: i64) -> ClosedWindows {
        ClosedWindows { lasting, parts: BTreeMap::new(), bytes: 0 }
    }

    /// Adds a group whose window has closed at a time.
    pub(super) fn add(&mut self, closed: i64, key: &[u8], state: &[u8]) {
        let second = closed.saturating_add(self.lasting).saturating_add(999).div_euclid(1000);
        let last = self.parts.range((second, 0)..=(second, u32::MAX)).next_back();
        let part = last.map_or(0, |((_, part), groups)| part + u32::from(groups.len() >= PART_BYTES));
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

    /// When the next groups go.
    pub(super) fn next(&self) -> Option<i64> {
        self.parts.first_key_value().map(|((second, _), _)| second.saturating_mul(1000))
    }

    /// Removes a part whose time has come. [`ClosedWindows::next`] tells whether there are more.
    pub(super) fn remove(&mut self, time: i64, changes: &mut Changes) {
        if self.next().is_some_and(|next| next <= time)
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
