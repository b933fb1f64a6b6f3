//! The order of each key among the records that the application has.
//!
//! An application that has several records of a key may settle them in any order. An acknowledgement waits here until
//! the earlier records of its key are settled. If one of those fails instead, the later ones must run again.

use crate::record::RecordId;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, VecDeque};

/// The hash of a key.
pub(super) type Key = u64;

#[derive(Debug, Default)]
pub(super) struct OpenKeys {
    /// The records of each key in the order of their starts, except for the overtaking ones.
    chains: HashMap<Key, VecDeque<RecordId>>,
    records: HashMap<RecordId, Place>,
    /// The number of overtaking records of each key.
    overtaking: HashMap<Key, u32>,
    /// The records whose acknowledgements wait.
    acknowledged: BTreeSet<RecordId>,
}

#[derive(Debug, Clone, Copy)]
struct Place {
    key: Key,
    /// Whether an earlier record of its key has failed.
    is_overtaking: bool,
}

/// The consequences of some outcomes.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The acknowledgements that may be sent.
    pub acks: Vec<RecordId>,
    /// The acknowledged records that must run again.
    pub repeats: Vec<RecordId>,
    /// The keys of which a record goes back to the server.
    pub failed_keys: Vec<Key>,
}

impl OpenKeys {
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the records whose acknowledgements wait.
    pub fn acknowledged(&self) -> &BTreeSet<RecordId> {
        &self.acknowledged
    }

    /// Returns whether records have overtaken a failed one, and have not gone back yet.
    pub fn has_overtaking(&self) -> bool {
        !self.overtaking.is_empty()
    }

    /// Adds the latest record of a key. It replaces an earlier delivery of the same record.
    pub fn push(&mut self, id: RecordId, key: Key, effects: &mut Effects) {
        self.remove(id, effects);
        if let Some(count) = self.overtaking.get_mut(&key) {
            // A crash has made the server forget the failure. Those records run again, so this one must follow them.
            self.records.insert(id, Place { key, is_overtaking: true });
            *count += 1;
        } else {
            self.records.insert(id, Place { key, is_overtaking: false });
            self.chains.entry(key).or_default().push_back(id);
        }
    }

    fn take(&mut self, id: RecordId) -> Option<Place> {
        let place = self.records.remove(&id)?;
        if place.is_overtaking
            && let Entry::Occupied(mut count) = self.overtaking.entry(place.key)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        Some(place)
    }

    pub fn acknowledge(&mut self, id: RecordId, effects: &mut Effects) {
        let Some(&Place { key, is_overtaking }) = self.records.get(&id) else { return effects.acks.push(id) };
        if is_overtaking {
            self.take(id);
            effects.repeats.push(id);
            effects.failed_keys.push(key);
        } else if self.chains.get(&key).and_then(VecDeque::front) == Some(&id) {
            effects.acks.push(id);
            self.remove(id, effects);
        } else {
            self.acknowledged.insert(id);
        }
    }

    /// Removes a record that will not run again, so that the later ones of its key need not either.
    pub fn remove(&mut self, id: RecordId, effects: &mut Effects) {
        let Some(place) = self.take(id).filter(|place| !place.is_overtaking) else { return };
        self.acknowledged.remove(&id);
        let Entry::Occupied(mut entry) = self.chains.entry(place.key) else { return };
        let chain = entry.get_mut();
        if let Some(position) = chain.iter().position(|other| *other == id) {
            chain.remove(position);
        }
        while let Some(&first) = chain.front()
            && self.acknowledged.remove(&first)
        {
            chain.pop_front();
            self.records.remove(&first);
            effects.acks.push(first);
        }
        if chain.is_empty() {
            entry.remove();
        }
    }

    /// Removes a record that goes back to the server. The later ones of its key have overtaken it.
    pub fn fail(&mut self, id: RecordId, effects: &mut Effects) {
        let Some(Place { key, is_overtaking }) = self.take(id) else { return };
        effects.failed_keys.push(key);
        let Entry::Occupied(mut entry) = self.chains.entry(key) else { return };
        let chain = entry.get_mut();
        let position = if is_overtaking { None } else { chain.iter().position(|other| *other == id) };
        let Some(position) = position else { return };
        for later in chain.drain(position..).skip(1) {
            if self.acknowledged.remove(&later) {
                self.records.remove(&later);
                effects.repeats.push(later);
            } else {
                self.records.insert(later, Place { key, is_overtaking: true });
                *self.overtaking.entry(key).or_default() += 1;
            }
        }
        if chain.is_empty() {
            entry.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_record_of_a_key_is_acknowledged_until_the_overtaking_ones_have_gone_back() {
        let id = |batch_index| RecordId { shard_id: 1, batch_id: 1, batch_index };
        let mut open = OpenKeys::default();
        let mut effects = Effects::default();
        open.push(id(0), 7, &mut effects);
        open.push(id(1), 7, &mut effects);
        open.fail(id(0), &mut effects);
        for index in [0, 2] {
            open.push(id(index), 7, &mut effects);
            open.acknowledge(id(index), &mut effects);
        }
        open.acknowledge(id(1), &mut effects);
        assert_eq!((&effects.acks[..], &effects.repeats[..]), (&[][..], &[id(0), id(2), id(1)][..]));
        open.push(id(0), 7, &mut effects);
        open.acknowledge(id(0), &mut effects);
        assert_eq!(effects.acks, [id(0)]);
    }
}
