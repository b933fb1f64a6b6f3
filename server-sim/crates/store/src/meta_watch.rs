//! Watches for metadata changes.
//!
//! An engine publishes changes through one [`MetaFeeds`], and each subscriber holds a [`MetaWatch`]. To cache
//! a prefix in memory, use a [`MetaMirror`](super::MetaMirror), which recovers from missed changes.

use super::gate::GateWatch;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::broadcast::{self, error::RecvError, error::TryRecvError};

/// Number of changes that a watch can fall behind before it misses some.
pub(super) const MAX_WATCH_BACKLOG: usize = 1024;

/// A write or removal of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetaChange {
    /// The key.
    pub key: String,
    /// The new value, or `None` for a removal.
    pub value: Option<Bytes>,
    /// The version of this write or removal. Later changes of the key have higher versions.
    pub version: u64,
}

/// An event from a [`MetaWatch`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchEvent {
    /// A change. Changes arrive in commit order.
    Change(MetaChange),
    /// Some changes were missed: list the prefix again.
    Missed,
}

/// Distributes an engine's changes to watches. Each prefix has its own channel.
#[derive(Debug)]
pub struct MetaFeeds {
    /// `None` once closed.
    feeds: Mutex<Option<Vec<Feed>>>,
}

#[derive(Debug)]
struct Feed {
    prefix: String,
    changes: broadcast::Sender<MetaChange>,
    /// Incremented before and after changes are sent.
    sent: Arc<AtomicU64>,
}

impl Default for MetaFeeds {
    fn default() -> Self {
        MetaFeeds { feeds: Mutex::new(Some(Vec::new())) }
    }
}

impl MetaFeeds {
    /// Watches the keys that start with `prefix` for changes published after this call.
    pub fn watch(&self, prefix: &str) -> MetaWatch {
        let mut feeds = self.feeds.lock();
        let Some(feeds) = &mut *feeds else {
            return MetaWatch::new(broadcast::channel(1).1, Arc::default());
        };
        if let Some(feed) = feeds.iter().find(|feed| feed.prefix == prefix) {
            return MetaWatch::new(feed.changes.subscribe(), Arc::clone(&feed.sent));
        }
        let (changes, receiver) = broadcast::channel(MAX_WATCH_BACKLOG);
        let sent = Arc::new(AtomicU64::new(0));
        feeds.push(Feed { prefix: prefix.to_owned(), changes, sent: Arc::clone(&sent) });
        MetaWatch::new(receiver, sent)
    }

    /// Sends changes to the matching watches. An engine calls this before it acknowledges the write.
    pub fn publish(&self, changes: &[MetaChange]) {
        let mut feeds = self.feeds.lock();
        let Some(feeds) = &mut *feeds else { return };
        feeds.retain(|feed| feed.changes.receiver_count() > 0);
        for feed in feeds {
            let mut news = changes.iter().filter(|change| change.key.starts_with(&feed.prefix)).peekable();
            if news.peek().is_none() {
                continue;
            }
            // The first increment is for a receiver that a change wakes. The second makes a receiver that
            // checked in between check again.
            feed.sent.fetch_add(1, Ordering::Release);
            for change in news {
                // Fails only if the last receiver was just dropped.
                let _ = feed.changes.send(change.clone());
            }
            feed.sent.fetch_add(1, Ordering::Release);
        }
    }

    /// Ends every watch.
    pub fn close(&self) {
        self.feeds.lock().take();
    }
}

/// A subscription to the changes under one key prefix.
///
/// On the embedded engine, a change reaches every watch before its write returns. A cache that drains the
/// watch before each read therefore reflects all completed writes.
#[derive(Debug)]
pub struct MetaWatch {
    changes: broadcast::Receiver<MetaChange>,
    sent: Arc<AtomicU64>,
    /// The value of `sent` when the channel was last empty.
    taken: u64,
    gate: Option<GateWatch>,
}

impl MetaWatch {
    fn new(changes: broadcast::Receiver<MetaChange>, sent: Arc<AtomicU64>) -> Self {
        // Start as pending, because a concurrent change may already be counted.
        MetaWatch { changes, sent, taken: u64::MAX, gate: None }
    }

    /// Puts the watch behind a gate. It yields nothing while the gate is closed, then [`WatchEvent::Missed`].
    pub(super) fn behind(self, gate: GateWatch) -> Self {
        MetaWatch { gate: Some(gate), ..self }
    }

    /// Waits for the next event. Returns `None` once the store is closed. This method is cancel safe.
    pub async fn next(&mut self) -> Option<WatchEvent> {
        let Some(gate) = &mut self.gate else { return next_of(&mut self.changes).await };
        loop {
            gate.opened().await;
            if gate.was_cut() {
                self.changes = self.changes.resubscribe();
                return Some(WatchEvent::Missed);
            }
            tokio::select! {
                biased;
                () = gate.changed() => {}
                next = next_of(&mut self.changes) => return next,
            }
        }
    }

    /// Returns the next event without waiting.
    pub fn try_next(&mut self) -> Option<WatchEvent> {
        if let Some(gate) = &mut self.gate {
            if !gate.is_open() {
                return None;
            }
            if gate.was_cut() {
                self.changes = self.changes.resubscribe();
                return Some(WatchEvent::Missed);
            }
        }
        let sent = self.sent.load(Ordering::Acquire);
        match self.changes.try_recv() {
            Ok(change) => Some(WatchEvent::Change(change)),
            Err(TryRecvError::Lagged(_)) => Some(WatchEvent::Missed),
            Err(TryRecvError::Empty | TryRecvError::Closed) => {
                self.taken = sent;
                None
            }
        }
    }

    /// Returns whether [`MetaWatch::try_next`] may return an event. This costs only a few atomic loads.
    pub fn has_pending(&self) -> bool {
        match &self.gate {
            Some(gate) if !gate.is_open() => false,
            Some(gate) if gate.has_changed() => true,
            _ => self.sent.load(Ordering::Acquire) != self.taken,
        }
    }

    /// Returns whether the watch is connected and has not been cut since it was last polled.
    pub(super) fn is_open(&self) -> bool {
        self.gate.as_ref().is_none_or(|gate| gate.is_open() && !gate.has_changed())
    }
}

async fn next_of(changes: &mut broadcast::Receiver<MetaChange>) -> Option<WatchEvent> {
    match changes.recv().await {
        Ok(change) => Some(WatchEvent::Change(change)),
        Err(RecvError::Lagged(_)) => Some(WatchEvent::Missed),
        Err(RecvError::Closed) => None,
    }
}
