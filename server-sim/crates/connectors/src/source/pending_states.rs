//! Holds a source's states until the records before them are durable.

use std::collections::BTreeMap;

/// The pending states of a run, keyed by scope: one stream or all streams.
///
/// Each key keeps two states: the next to become durable, and the newest. With only one, a source
/// that outpaces the log would keep replacing it, and no state would ever be stored.
#[derive(Debug)]
pub(super) struct PendingStates<K, S> {
    states: BTreeMap<K, (PendingState<S>, Option<PendingState<S>>)>,
    held: usize,
}

/// A state and the number of the last record that it covers.
#[derive(Debug)]
struct PendingState<S> {
    record: u64,
    state: S,
    bytes: usize,
}

impl<K: Ord + Clone, S> Default for PendingStates<K, S> {
    fn default() -> Self {
        PendingStates { states: BTreeMap::new(), held: 0 }
    }
}

impl<K: Ord + Clone, S> PendingStates<K, S> {
    /// Adds a state of size `bytes` that covers all records up to `record`.
    pub fn push(&mut self, about: K, record: u64, state: S, bytes: usize) {
        let at = PendingState { record, state, bytes };
        self.held += bytes;
        let replaced = match self.states.get_mut(&about) {
            None => {
                self.states.insert(about, (at, None));
                None
            }
            // No record came in between.
            Some((next, None)) if next.record == record => Some(std::mem::replace(next, at)),
            Some((_, newest)) => newest.replace(at),
        };
        self.held -= replaced.map_or(0, |replaced| replaced.bytes);
    }

    /// Removes and returns, for each key, the newest state that covers only records up to
    /// `durable`.
    pub fn take(&mut self, durable: u64) -> Vec<(K, S)> {
        let mut taken = Vec::new();
        let due: Vec<K> = self
            .states
            .iter()
            .filter(|(_, (next, _))| next.record <= durable)
            .map(|(key, _)| key.clone())
            .collect();
        for about in due {
            let Some((next, newest)) = self.states.remove(&about) else { continue };
            self.held -= next.bytes;
            let state = match newest {
                Some(newest) if newest.record <= durable => {
                    self.held -= newest.bytes;
                    newest.state
                }
                Some(newest) => {
                    self.states.insert(about.clone(), (newest, None));
                    next.state
                }
                None => next.state,
            };
            taken.push((about, state));
        }
        taken
    }

    /// Returns the total size of the pending states in bytes.
    pub fn held(&self) -> usize {
        self.held
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn states_are_released_while_newer_states_keep_arriving() {
        let mut waiting = PendingStates::default();
        let mut saved = Vec::new();
        for record in 1..=100 {
            waiting.push("users", record, record, 10);
            saved.extend(waiting.take(record.saturating_sub(5)));
        }
        let saved: Vec<u64> = saved.into_iter().map(|(_, state)| state).collect();
        assert!(saved.len() >= 15 && saved.is_sorted(), "{saved:?}");
        assert_eq!(waiting.take(100), [("users", 100)]);
        assert_eq!(waiting.held(), 0);
    }

    proptest! {
        #[test]
        fn states_are_released_only_when_durable_and_the_newest_is_never_lost(
            steps in proptest::collection::vec((0..3u8, 0..4u64, 0..4u64, 1..9usize), 0..200),
        ) {
            let mut waiting = PendingStates::default();
            let (mut read, mut durable) = (0, 0);
            let mut newest: BTreeMap<u8, u64> = BTreeMap::new();
            let mut saved: BTreeMap<u8, (u64, u64)> = BTreeMap::new();
            let mut number = 0;
            for (stream, records, stored, bytes) in steps {
                read += records;
                number += 1;
                waiting.push(stream, read, (number, read), bytes);
                newest.insert(stream, number);
                prop_assert!(waiting.held() <= 3 * 2 * 8);
                durable = (durable + stored).min(read);
                for (stream, (number, covers)) in waiting.take(durable) {
                    prop_assert!(covers <= durable);
                    let before = saved.insert(stream, (number, covers));
                    prop_assert!(before.is_none_or(|(before, _)| before < number), "never back");
                }
                let left = waiting.states.values().all(|(next, _)| next.record > durable);
                prop_assert!(left, "a covered state is left");
            }
            for (stream, state) in waiting.take(read) {
                saved.insert(stream, state);
            }
            prop_assert_eq!(waiting.held(), 0);
            let saved: BTreeMap<u8, u64> = saved.into_iter().map(|(stream, (number, _))| (stream, number)).collect();
            prop_assert_eq!(saved, newest);
        }
    }
}
