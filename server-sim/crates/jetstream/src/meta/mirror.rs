//! The in-memory mirror of the metadata bucket.

use super::chain::{Chain, WriteOutcome};
use super::message::{Change, Content, REMOVAL_TTL};
use bytes::Bytes;
use hstream_store::{MetaChange, MetaFeeds, Result, StoreError, Versioned};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The content of every key, up to a position in the bucket's stream.
#[derive(Debug)]
pub(super) struct Mirror {
    state: Mutex<State>,
    /// All changes up to this sequence have been applied and announced. 0 until the first list is complete.
    position: watch::Sender<u64>,
    /// Number of gaps seen, where changes were replaced before delivery.
    missed: AtomicU64,
    /// The watchers.
    pub(super) feeds: MetaFeeds,
}

#[derive(Debug, Default)]
struct State {
    entries: BTreeMap<String, Entry>,
    /// Tombstones in the order of their arrival.
    removed: VecDeque<(Instant, String, u64)>,
    /// The keys and versions received during the current list; `None` outside a list.
    listed: Option<HashMap<String, u64>>,
    /// Whether the mirror holds a change that the servers have lost.
    ahead: bool,
}

/// The last change of a key.
#[derive(Debug, Clone)]
struct Entry {
    version: u64,
    change: Change,
}

/// The version and presence of a key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct KeyState {
    /// The version of its last change; 0 if there is none or its tombstone has expired.
    pub(super) version: u64,
    /// Whether it holds a value.
    pub(super) present: bool,
}

impl Mirror {
    pub(super) fn new() -> Self {
        Mirror {
            state: Mutex::default(),
            position: watch::Sender::new(0),
            missed: AtomicU64::new(0),
            feeds: MetaFeeds::default(),
        }
    }

    pub(super) fn get(&self, key: &str) -> Result<Option<Versioned>> {
        self.state.lock().entries.get(key).map_or(Ok(None), |entry| entry.value(key))
    }

    pub(super) fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>> {
        let state = self.state.lock();
        let from = state.entries.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let mut found = Vec::new();
        for (key, entry) in from.take_while(|(key, _)| key.starts_with(prefix)) {
            found.extend(entry.value(key)?.map(|value| (key.clone(), value)));
        }
        Ok(found)
    }

    pub(super) fn last(&self, key: &str) -> KeyState {
        let state = self.state.lock();
        state.entries.get(key).map_or(KeyState::default(), |entry| KeyState {
            version: entry.version,
            present: entry.is_present(),
        })
    }

    /// Returns the chain for a write that expects this version.
    pub(super) fn chain(&self, key: &str, version: u64) -> Chain {
        let state = self.state.lock();
        let entry = state.entries.get(key).filter(|entry| entry.version == version);
        match entry.and_then(|entry| Some((entry, entry.change.chain.as_ref()?))) {
            Some((entry, chain)) => chain.then(version, entry.change.id),
            None => Chain::from(version),
        }
    }

    /// Returns the outcome of a write that expected a version of this key.
    pub(super) fn outcome_of(&self, key: &str, expected: u64, id: u128) -> WriteOutcome {
        let state = self.state.lock();
        let Some(entry) = state.entries.get(key) else { return WriteOutcome::Unknown };
        if entry.change.id == Some(id) {
            return WriteOutcome::Stored(entry.version);
        }
        let chain = entry.change.chain.as_ref().map(|chain| chain.then(entry.version, entry.change.id));
        chain.map_or(WriteOutcome::Unknown, |chain| chain.outcome_of(expected, id))
    }

    /// Applies a change and notifies the watchers, unless a later version of the key is known.
    pub(super) fn take(&self, key: &str, version: u64, change: Change) {
        let now = Instant::now();
        let mut state = self.state.lock();
        if let Some(listed) = &mut state.listed {
            // The consumer may deliver a change after the list has had a later one.
            let newest = listed.entry(key.to_owned()).or_default();
            *newest = version.max(*newest);
        }
        let events = state.take(key, version, change, now);
        state.forget(now);
        drop(state);
        self.feeds.publish(events.as_slice());
    }

    /// Starts a full list. Keys that it omits count as deleted.
    pub(super) fn begin_list(&self) {
        self.state.lock().listed = Some(HashMap::new());
    }

    /// Ends a list that is complete up to `position`.
    pub(super) fn end_list(&self, position: u64) {
        let now = Instant::now();
        let mut state = self.state.lock();
        let listed = state.listed.take().unwrap_or_default();
        // An entry that is newer than the listed version, or than the whole list, was lost by the servers.
        let is_ahead =
            |(key, entry): (&String, &Entry)| entry.version > listed.get(key).copied().unwrap_or(position);
        state.ahead |= state.entries.iter().any(is_ahead);
        let gone =
            |(key, entry): &(&String, &Entry)| entry.version < position && !listed.contains_key(key.as_str());
        let gone: Vec<String> = state.entries.iter().filter(gone).map(|(key, _)| key.clone()).collect();
        let mut events = Vec::new();
        for key in gone {
            // The key's tombstone has expired. `position` is higher than any version that the key had.
            let absent = Change { content: Content::Absent, id: None, chain: None };
            events.extend(state.take(&key, position, absent, now));
        }
        drop(state);
        self.feeds.publish(&events);
    }

    /// Whether the servers have lost a change that the mirror holds. This is permanent, because readers may have acted
    /// on it.
    pub(super) fn is_ahead(&self) -> bool {
        self.state.lock().ahead
    }

    /// Records that all changes up to `position` have arrived.
    pub(super) fn reach(&self, position: u64) {
        self.position.send_if_modified(|reached| {
            let further = position > *reached;
            *reached = position.max(*reached);
            further
        });
    }

    /// Records a gap before the last change.
    pub(super) fn miss(&self) {
        self.missed.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn missed(&self) -> u64 {
        self.missed.load(Ordering::SeqCst)
    }

    pub(super) fn position(&self) -> u64 {
        *self.position.borrow()
    }

    /// Waits until all changes up to `position` have arrived. Returns false at the deadline.
    pub(super) async fn reached(&self, position: u64, deadline: Instant) -> bool {
        let mut reached = self.position.subscribe();
        let wait = reached.wait_for(|reached| *reached >= position);
        matches!(timeout_at(deadline, wait).await, Ok(Ok(_)))
    }
}

impl State {
    fn take(&mut self, key: &str, version: u64, change: Change, now: Instant) -> Option<MetaChange> {
        let before = self.entries.get(key);
        if before.is_some_and(|before| before.version >= version) {
            return None;
        }
        let was_there = before.is_some_and(Entry::is_present);
        let value = match &change.content {
            Content::Value(value) => Some(Some(value.clone())),
            Content::Absent => was_there.then_some(None),
            // Watchers keep the old value, and reads report the damage.
            Content::Damaged => None,
        };
        if change.content == Content::Absent {
            self.removed.push_back((now, key.to_owned(), version));
        }
        self.entries.insert(key.to_owned(), Entry { version, change });
        value.map(|value: Option<Bytes>| MetaChange { key: key.to_owned(), value, version })
    }

    fn forget(&mut self, now: Instant) {
        while self.removed.front().is_some_and(|(since, ..)| now.duration_since(*since) > REMOVAL_TTL) {
            let Some((_, key, version)) = self.removed.pop_front() else { return };
            if self.entries.get(&key).is_some_and(|entry| entry.version == version) {
                self.entries.remove(&key);
            }
        }
    }
}

impl Entry {
    fn is_present(&self) -> bool {
        self.change.content != Content::Absent
    }

    fn value(&self, key: &str) -> Result<Option<Versioned>> {
        match &self.change.content {
            Content::Value(value) => Ok(Some(Versioned { value: value.clone(), version: self.version })),
            Content::Absent => Ok(None),
            Content::Damaged => Err(StoreError::Corrupt(format!(
                "the value of {key:?} in the metadata does not match its checksum"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_store::WatchEvent;
    use std::time::Duration;

    fn change(content: Content, id: u128) -> Change {
        Change { content, id: Some(id), chain: Some(Chain::from(0)) }
    }

    fn value(text: &str) -> Change {
        change(Content::Value(Bytes::copy_from_slice(text.as_bytes())), 1)
    }

    fn keys(mirror: &Mirror) -> Vec<String> {
        mirror.list("").unwrap().into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn keys_missing_from_a_listing_are_removed_and_watchers_notified() {
        let mirror = Mirror::new();
        mirror.take("a", 1, value("1"));
        mirror.take("b", 2, value("2"));
        mirror.take("c", 3, value("3"));
        mirror.reach(3);
        let mut watch = mirror.feeds.watch("");
        mirror.begin_list();
        mirror.take("b", 2, value("2"));
        mirror.take("c", 7, value("4"));
        mirror.end_list(9);
        assert_eq!(keys(&mirror), ["b", "c"]);
        let mut seen = Vec::new();
        while let Some(WatchEvent::Change(change)) = watch.try_next() {
            seen.push((change.key, change.value.is_some(), change.version));
        }
        assert_eq!(seen, [("c".to_owned(), true, 7), ("a".to_owned(), false, 9)]);
        // A late change to the deleted key is ignored, but a newer value is applied.
        mirror.take("a", 1, value("1"));
        assert_eq!(keys(&mirror), ["b", "c"]);
        mirror.take("a", 10, value("5"));
        assert_eq!(keys(&mirror), ["a", "b", "c"]);
    }

    #[test]
    fn server_rollback_is_detected_despite_later_writes() {
        let mirror = Mirror::new();
        for (key, version) in [("a", 1), ("b", 2), ("a", 3), ("gone", 4)] {
            mirror.take(key, version, value("1"));
        }
        let list = |found: &[(&str, u64)], position| {
            mirror.begin_list();
            found.iter().for_each(|&(key, version)| mirror.take(key, version, value("1")));
            mirror.end_list(position);
            mirror.is_ahead()
        };
        // A key whose tombstone has expired is not a rollback.
        assert!(!list(&[("b", 2), ("a", 3)], 9));
        assert!(!list(&[("b", 2), ("a", 3), ("a", 12)], 13));
        assert!(list(&[("a", 3), ("b", 20)], 21), "and not the change of a");
        assert!(list(&[("a", 22), ("b", 20)], 23), "for good");
        let mirror = Mirror::new();
        mirror.take("a", 7, value("1"));
        mirror.begin_list();
        mirror.end_list(3);
        assert!(mirror.is_ahead());
    }

    #[test]
    fn change_made_during_a_listing_is_kept() {
        let mirror = Mirror::new();
        mirror.begin_list();
        mirror.take("new", 12, value("1"));
        mirror.end_list(9);
        assert_eq!(keys(&mirror), ["new"]);
    }

    #[tokio::test(start_paused = true)]
    async fn tombstones_expire() {
        let mirror = Mirror::new();
        mirror.take("a", 1, value("1"));
        mirror.take("a", 2, change(Content::Absent, 5));
        assert_eq!(mirror.last("a"), KeyState { version: 2, present: false });
        assert_eq!(mirror.get("a").unwrap(), None);
        tokio::time::advance(REMOVAL_TTL + Duration::from_secs(1)).await;
        mirror.take("b", 3, value("1"));
        assert_eq!(mirror.last("a"), KeyState::default());
        assert_eq!(mirror.state.lock().entries.len(), 1);
        assert!(mirror.state.lock().removed.is_empty());
    }

    #[test]
    fn a_damaged_value_is_reported_and_not_shown() {
        let mirror = Mirror::new();
        mirror.take("a", 1, value("1"));
        let mut watch = mirror.feeds.watch("");
        mirror.take("a", 2, change(Content::Damaged, 2));
        assert!(matches!(mirror.get("a"), Err(StoreError::Corrupt(_))));
        assert!(matches!(mirror.list(""), Err(StoreError::Corrupt(_))));
        assert_eq!(watch.try_next(), None);
    }

    #[test]
    fn write_outcome_follows_from_later_writes() {
        let mirror = Mirror::new();
        assert_eq!(mirror.outcome_of("a", 0, 1), WriteOutcome::Unknown);
        let mut version = 0;
        for id in 1..=3 {
            let chain = Some(mirror.chain("a", version));
            version += 10;
            mirror.take("a", version, Change { chain, ..change(Content::Absent, id) });
        }
        assert_eq!(mirror.outcome_of("a", 20, 3), WriteOutcome::Stored(30));
        assert_eq!(mirror.outcome_of("a", 10, 2), WriteOutcome::Stored(20));
        assert_eq!(mirror.outcome_of("a", 10, 9), WriteOutcome::Refused);
        assert_eq!(mirror.outcome_of("a", 30, 9), WriteOutcome::Unknown);
        // A guarded write carries no chain.
        mirror.take("a", 40, Change { chain: None, ..change(Content::Absent, 4) });
        assert_eq!(mirror.outcome_of("a", 10, 2), WriteOutcome::Unknown);
        let chain = Some(mirror.chain("a", 40));
        mirror.take("a", 50, Change { chain, ..change(Content::Absent, 5) });
        assert_eq!(mirror.outcome_of("a", 40, 6), WriteOutcome::Refused);
        assert_eq!(mirror.outcome_of("a", 30, 6), WriteOutcome::Unknown);
    }

    #[tokio::test(start_paused = true)]
    async fn wait_for_a_position_ends_when_it_is_reached_or_times_out() {
        let mirror = Mirror::new();
        let soon = Instant::now() + Duration::from_secs(1);
        assert!(!mirror.reached(5, soon).await);
        mirror.reach(7);
        mirror.reach(6);
        assert_eq!(mirror.position(), 7);
        assert!(mirror.reached(7, Instant::now()).await);
    }
}
