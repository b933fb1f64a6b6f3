//! Collects the state changes of a step in one buffer.

use bytes::Bytes;

/// Changes of states in the order in which they were made.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The concatenated keys and states.
    bytes: Vec<u8>,
    /// End offsets of each key and its state. `None` marks a deletion.
    ends: Vec<(usize, Option<usize>)>,
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    pub(crate) fn remove(&mut self, key: impl FnOnce(&mut Vec<u8>)) {
        key(&mut self.bytes);
        self.ends.push((self.bytes.len(), None));
    }

    pub(crate) fn set(&mut self, key: impl FnOnce(&mut Vec<u8>), state: impl FnOnce(&mut Vec<u8>)) {
        key(&mut self.bytes);
        let end = self.bytes.len();
        state(&mut self.bytes);
        self.ends.push((end, Some(self.bytes.len())));
    }

    /// Adds later changes.
    pub(crate) fn append(&mut self, later: Changes) {
        if self.is_empty() {
            *self = later;
            return;
        }
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&later.bytes);
        self.ends
            .extend(later.ends.iter().map(|(key, state)| (start + key, state.map(|state| start + state))));
    }

    /// The keys of the deletions.
    pub(crate) fn deleted(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().filter_map(move |(key, state)| {
            let key = std::mem::replace(&mut start, state.unwrap_or(*key))..*key;
            self.bytes.get(key).filter(|_| state.is_none())
        })
    }

    /// Key and state of the last change, unless it was a deletion.
    pub(crate) fn last(&self) -> Option<(&[u8], &[u8])> {
        let (last, before) = self.ends.split_last()?;
        let start = before.last().map_or(0, |(key, state)| state.unwrap_or(*key));
        let key = last.0;
        let state = last.1?;
        Some((self.bytes.get(start..key)?, self.bytes.get(key..state)?))
    }

    pub(crate) fn finish(self) -> Vec<(Bytes, Option<Bytes>)> {
        let bytes = Bytes::from(self.bytes);
        let mut start = 0;
        let changes = self.ends.into_iter().map(|(key, state)| {
            let change = (bytes.slice(start..key), state.map(|state| bytes.slice(key..state)));
            start = state.unwrap_or(key);
            change
        });
        changes.collect()
    }
}
