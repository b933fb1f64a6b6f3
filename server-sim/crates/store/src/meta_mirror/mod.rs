//! An in-memory mirror of the metadata under a set of key prefixes.
//!
//! # Usage
//!
//! Implement [`MirrorState`], or use `BTreeMap<String, Versioned>`, and open a [`MetaMirror`] with it.
//!
//! - Read with [`MetaMirror::read`], which first applies pending changes. On the embedded engine it reflects
//!   every completed write of any node. If nothing changed, it costs the lock and one atomic load per prefix.
//! - Write with [`MetaMirror::put`] and [`MetaMirror::delete`], so that the mirror reflects the write even if
//!   the watch lags. Direct writes to the store, such as `put_many`, arrive through the watch.
//! - Call [`MetaMirror::catch_up`] before a decision that depends on the absence of other writes. It fails if
//!   the mirror may be stale, which `read` never does. The decision still needs a compare-and-set.
//! - Call [`MetaMirror::fetch`] to refresh a single key from the store.
//! - React to changes in [`MirrorState::apply`], or wait on [`MetaMirror::changes`].
//!
//! # Guarantees
//!
//! A key never reverts to an older version. A response from the store, such as a listing, is applied only if
//! no newer version arrived while it was in flight. A removed key keeps a tombstone while such a request is
//! pending.
//!
//! If a watch misses changes because it lagged or the node was cut off, a background task lists the prefixes
//! again. Until then the mirror is stale, and only [`MetaMirror::catch_up`] detects that.
//!
//! On an engine whose watches lag behind its responses (see [`MetaStore::settle`]), a key that a response
//! showed as absent can reappear until the watch delivers its removal.

use super::{Expect, MetaStore, MetaWatch, Result, StoreError, Versioned, WatchEvent};
use crate::background;
use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Delay before a failed listing is retried.
const LIST_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The state that a [`MetaMirror`] keeps up to date.
pub trait MirrorState: Send + Sync + 'static {
    /// The error for an invalid entry.
    type Error: fmt::Display + From<StoreError> + Send;

    /// Applies a key's new value, or its removal.
    ///
    /// Calls for one key arrive in version order. The mirror's lock is held, so do not call back into the
    /// mirror.
    ///
    /// # Errors
    /// Fails for an invalid entry, leaving the key's previous value in place. The error fails
    /// [`MetaMirror::open`]. After that, errors are only logged.
    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<(), Self::Error>;
}

impl MirrorState for BTreeMap<String, Versioned> {
    type Error = StoreError;

    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<()> {
        match value {
            Some(value) => self.insert(key.to_owned(), value.clone()),
            None => self.remove(key),
        };
        Ok(())
    }
}

/// An in-memory mirror of part of a [`MetaStore`].
pub struct MetaMirror<M> {
    meta: Arc<dyn MetaStore>,
    /// The watches are drained in this order.
    prefixes: Vec<String>,
    state: RwLock<State<M>>,
    /// Held while the prefixes are listed.
    listing: tokio::sync::Mutex<()>,
    /// Number of changes applied so far.
    changes: watch::Sender<u64>,
    /// Stops the background task on drop.
    _end: DropGuard,
}

struct State<M> {
    mirror: M,
    watches: Vec<MetaWatch>,
    known: HashMap<String, Known>,
    /// Tombstones in time order, kept while an older response may still arrive.
    removed: VecDeque<(u64, String)>,
    /// Number of changes applied so far, used as a logical clock.
    time: u64,
    /// Number of pending requests by the logical time at which they started.
    asked: BTreeMap<u64, usize>,
    /// Number of times that a watch missed changes. `made_good` counts those that a listing has repaired.
    missed: u64,
    made_good: u64,
}

#[derive(Debug, Clone, Copy)]
struct Known {
    version: u64,
    /// False once removed.
    present: bool,
    /// Logical time of the last update.
    time: u64,
}

/// A read guard for the mirrored state.
pub struct MirrorGuard<'a, M>(RwLockReadGuard<'a, State<M>>);

impl<M> Deref for MirrorGuard<'_, M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.0.mirror
    }
}

impl<M> fmt::Debug for MirrorGuard<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").finish_non_exhaustive()
    }
}

impl<M> fmt::Debug for MetaMirror<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower").field("prefixes", &self.prefixes).finish_non_exhaustive()
    }
}

impl<M: MirrorState> MetaMirror<M> {
    /// Lists the prefixes and follows them until the mirror is dropped.
    ///
    /// Changes are applied in the order of `prefixes`. If entries move from one prefix to another, put the
    /// destination first, so that a moving entry is never missing.
    ///
    /// # Errors
    /// Returns any store error, or the error for an invalid entry.
    pub async fn open(meta: Arc<dyn MetaStore>, prefixes: &[&str], mirror: M) -> Result<Arc<Self>, M::Error> {
        let watches = |meta: &dyn MetaStore| prefixes.iter().map(|prefix| meta.watch(prefix)).collect();
        // The task has its own watches, so that it can wait without holding the lock.
        let own: Vec<_> = watches(&*meta);
        let of_task: Vec<_> = watches(&*meta);
        let state = State {
            mirror,
            watches: own,
            known: HashMap::new(),
            removed: VecDeque::new(),
            time: 0,
            asked: BTreeMap::new(),
            missed: 1,
            made_good: 0,
        };
        let end = CancellationToken::new();
        let follower = Arc::new(MetaMirror {
            meta,
            prefixes: prefixes.iter().map(|&prefix| prefix.to_owned()).collect(),
            state: RwLock::new(state),
            listing: tokio::sync::Mutex::new(()),
            changes: watch::Sender::new(0),
            _end: end.clone().drop_guard(),
        });
        follower.list(true).await?;
        background::spawn(keep(Arc::downgrade(&follower), of_task, end));
        Ok(follower)
    }

    /// Applies pending changes and returns the mirrored state.
    pub fn read(&self) -> MirrorGuard<'_, M> {
        let state = self.state.read();
        if !state.has_pending() {
            return MirrorGuard(state);
        }
        drop(state);
        self.look();
        MirrorGuard(self.state.read())
    }

    /// Waits until the mirror reflects every write that any node completed before this call.
    ///
    /// # Errors
    /// Returns any store error. The mirror may then be stale.
    pub async fn catch_up(&self) -> Result<(), M::Error> {
        if self.meta.settle().await? && self.look() {
            return Ok(());
        }
        self.list(false).await
    }

    /// Lists the prefixes again if the watches have missed changes. Otherwise does not contact the store.
    ///
    /// # Errors
    /// Returns any store error. The mirror is then stale.
    pub async fn resync_if_stale(&self) -> Result<(), M::Error> {
        self.look();
        let good = {
            let state = self.state.read();
            state.missed == state.made_good
        };
        if good { Ok(()) } else { self.list(false).await }
    }

    /// Reads one key from the store and updates the mirror.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn fetch(&self, key: &str) -> Result<Option<Versioned>> {
        let asked = self.ask();
        let found = self.meta.get(key).await?;
        self.look();
        let mut state = self.state.write();
        match &found {
            Some(found) => state.take(key, Some(&found.value), found.version),
            None => state.take_absent(key, asked.time),
        }
        self.notify(state);
        Ok(found)
    }

    /// Writes a value like [`MetaStore::put`]. The mirror reflects it on return.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64> {
        let _asked = self.ask();
        let version = self.meta.put(key, value.clone(), expect).await?;
        self.look();
        let mut state = self.state.write();
        state.take(key, Some(&value), version);
        self.notify(state);
        Ok(version)
    }

    /// Removes a value like [`MetaStore::delete`].
    ///
    /// The mirror reflects the removal on return. With [`Expect::Any`], it does so when the watch delivers
    /// it.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn delete(&self, key: &str, expect: Expect) -> Result<()> {
        let _asked = self.ask();
        self.meta.delete(key, expect).await?;
        self.look();
        if let Expect::Version(version) = expect {
            let mut state = self.state.write();
            state.take(key, None, version);
            self.notify(state);
        }
        Ok(())
    }

    /// Modifies the mirrored state locally, without writing to the store.
    pub fn change(&self, change: impl FnOnce(&mut M)) {
        change(&mut self.state.write().mirror);
    }

    /// Returns the underlying store.
    pub fn meta(&self) -> &Arc<dyn MetaStore> {
        &self.meta
    }

    /// Watches the number of applied changes. It increases after the changes become readable.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Applies pending changes. Returns true if the watches have missed nothing.
    fn look(&self) -> bool {
        {
            let state = self.state.read();
            if !state.has_pending() {
                return state.is_complete();
            }
        }
        let mut state = self.state.write();
        state.drain();
        let complete = state.is_complete();
        self.notify(state);
        complete
    }

    /// Releases the lock, then notifies the receivers of [`MetaMirror::changes`].
    fn notify(&self, state: RwLockWriteGuard<'_, State<M>>) {
        let time = state.time;
        drop(state);
        self.changes.send_if_modified(|published| {
            let more = time > *published;
            *published = time.max(*published);
            more
        });
    }

    fn ask(&self) -> PendingRequest<'_, M> {
        let mut state = self.state.write();
        let time = state.time;
        *state.asked.entry(time).or_default() += 1;
        PendingRequest { follower: self, time }
    }

    /// Lists all prefixes unconditionally. With `strict`, an invalid entry is an error.
    async fn list(&self, strict: bool) -> Result<(), M::Error> {
        let _guard = self.listing.lock().await;
        let (asked, missed) = (self.ask(), self.state.read().missed);
        let mut listed = Vec::new();
        for prefix in &self.prefixes {
            listed.extend(self.meta.list(prefix).await?);
        }
        self.look();
        let mut state = self.state.write();
        let keys: HashSet<&str> = listed.iter().map(|(key, _)| key.as_str()).collect();
        let unlisted =
            state.known.iter().filter(|(key, known)| known.present && !keys.contains(key.as_str()));
        let gone: Vec<String> = unlisted.map(|(key, _)| key.clone()).collect();
        for key in gone {
            state.take_absent(&key, asked.time);
        }
        for (key, found) in &listed {
            if let Err(error) = state.try_take(key, Some(&found.value), found.version) {
                if strict {
                    return Err(error);
                }
                refused(key, &error);
            }
        }
        // Changes missed during the listing may be absent from it, so use the earlier count.
        state.made_good = missed;
        self.notify(state);
        Ok(())
    }
}

impl<M: MirrorState> State<M> {
    fn has_pending(&self) -> bool {
        self.watches.iter().any(MetaWatch::has_pending)
    }

    /// Returns whether the mirror reflects all writes up to the last drain.
    fn is_complete(&self) -> bool {
        self.missed == self.made_good && self.watches.iter().all(MetaWatch::is_open)
    }

    fn drain(&mut self) {
        for at in 0..self.watches.len() {
            while let Some(seen) = self.watches.get_mut(at).and_then(MetaWatch::try_next) {
                match seen {
                    WatchEvent::Change(change) => {
                        self.take(&change.key, change.value.as_ref(), change.version)
                    }
                    WatchEvent::Missed => self.missed += 1,
                }
            }
        }
    }

    fn take(&mut self, key: &str, value: Option<&Bytes>, version: u64) {
        if let Err(error) = self.try_take(key, value, version) {
            refused(key, &error);
        }
    }

    /// Applies a version of a key, unless a newer one is known. A removal may carry the version that it
    /// removed.
    fn try_take(&mut self, key: &str, value: Option<&Bytes>, version: u64) -> Result<(), M::Error> {
        let known = self.known.get(key).copied();
        let news = match (known, value) {
            (Some(known), Some(_)) => version > known.version,
            (Some(known), None) => version >= known.version,
            (None, Some(_)) => true,
            (None, None) => false,
        };
        if !news {
            return Ok(());
        }
        self.time += 1;
        let taken = Known { version, present: value.is_some(), time: self.time };
        self.known.insert(key.to_owned(), taken);
        if value.is_none() {
            self.removed.push_back((self.time, key.to_owned()));
            self.forget();
            if !known.is_some_and(|known| known.present) {
                return Ok(());
            }
        }
        let value = value.map(|value| Versioned { value: value.clone(), version });
        self.mirror.apply(key, value.as_ref())
    }

    /// Applies a key's absence from a response that was requested at `time`.
    fn take_absent(&mut self, key: &str, time: u64) {
        if let Some(known) = self.known.get(key).copied().filter(|known| known.time <= time) {
            self.take(key, None, known.version);
        }
    }

    /// Drops the tombstones that no pending request predates.
    fn forget(&mut self) {
        let oldest = self.asked.keys().next().copied().unwrap_or(u64::MAX);
        while self.removed.front().is_some_and(|(time, _)| *time <= oldest) {
            let Some((time, key)) = self.removed.pop_front() else { return };
            if self.known.get(&key).is_some_and(|known| !known.present && known.time == time) {
                self.known.remove(&key);
            }
        }
    }
}

fn refused(key: &str, error: &impl fmt::Display) {
    tracing::error!(key, %error, "ignoring an invalid metadata entry; keeping its previous value");
}

/// Registers a pending store request until it is dropped.
struct PendingRequest<'a, M: MirrorState> {
    follower: &'a MetaMirror<M>,
    time: u64,
}

impl<M: MirrorState> Drop for PendingRequest<'_, M> {
    fn drop(&mut self) {
        let mut state = self.follower.state.write();
        if let Some(count) = state.asked.get_mut(&self.time) {
            *count -= 1;
            if *count == 0 {
                state.asked.remove(&self.time);
            }
        }
        state.forget();
    }
}

/// Applies changes as they arrive, and lists the prefixes again after missed changes.
async fn keep<M: MirrorState>(
    follower: Weak<MetaMirror<M>>,
    mut watches: Vec<MetaWatch>,
    end: CancellationToken,
) {
    loop {
        {
            let Some(follower) = follower.upgrade() else { return };
            follower.look();
            let missed = {
                let state = follower.state.read();
                state.missed != state.made_good
            };
            if missed && let Err(error) = follower.list(false).await {
                let prefixes = follower.prefixes.join(", ");
                tracing::warn!(prefixes, %error, "cannot reload the metadata after missed changes; retrying");
                drop(follower);
                tokio::select! {
                    () = end.cancelled() => return,
                    () = tokio::time::sleep(LIST_RETRY_DELAY) => continue,
                }
            }
        }
        let next = watches.iter_mut().map(|watch| Box::pin(watch.next()));
        tokio::select! {
            () = end.cancelled() => return,
            (seen, ..) = futures::future::select_all(next) => if seen.is_none() { return },
        }
        for watch in &mut watches {
            while watch.try_next().is_some() {}
        }
    }
}

#[cfg(test)]
mod tests;
