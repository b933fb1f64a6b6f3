//! Stores the progress of a running subscription: its checkpoints, ack windows and leases.

use super::definition::{Definition, SCHEDULES};
use super::live::{CheckpointWrite, LiveSubscription, Writing, moved};
use super::schedule::StoredList;
use super::snapshot::{Snapshot, StoredPages};
use super::state::UnsavedWindow;
use crate::error::{Result, ServerError};
use bytes::Bytes;
use hstream_store::{Expect, Lsn, MetaStore, ShardId, StoreError, background};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Code;

/// Acknowledgements are batched for this long before their checkpoint is written.
const CHECKPOINT_DELAY: Duration = Duration::from_millis(100);
/// Delay before a failed checkpoint write is retried.
const CHECKPOINT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Changes of a window are batched for this long before its snapshot is written.
const SNAPSHOT_DELAY: Duration = Duration::from_millis(500);
/// Large windows wait longer, so that their snapshots take a small share of the time.
const SNAPSHOT_DELAY_PER_PART: Duration = Duration::from_micros(10);
/// Maximum number of pages of schedules and cancellations in one write, about 1 MiB.
const MAX_LIST_PAGES: usize = 32;
/// Maximum wait for a checkpoint to become durable.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// What a write stores besides the leases and the cancellations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    Checkpoints,
    /// The checkpoints and the snapshots.
    Windows,
}

impl LiveSubscription {
    /// Persists the checkpoints, the ack windows and the leases.
    ///
    /// # Errors
    /// Returns any store error, or UNAVAILABLE after [`FLUSH_TIMEOUT`]. The acknowledgements then still apply
    /// in this process, and the write is retried.
    ///
    /// Returns UNAVAILABLE if the subscription moved to another node, or its end reason if it ended first.
    /// The acknowledgements are then lost.
    pub(super) async fn flush(self: &Arc<Self>) -> Result<()> {
        self.write(Extent::Windows).await
    }

    pub(super) async fn write(self: &Arc<Self>, extent: Extent) -> Result<()> {
        // Use a separate task, because a cancelled write could be applied after a later one.
        let written = background::spawn(self.clone().write_once(extent));
        match tokio::time::timeout(FLUSH_TIMEOUT, written).await {
            Ok(Ok(result)) => result,
            Ok(Err(error)) => Err(ServerError::plain(Code::Internal, format!("checkpoint: {error}"))),
            Err(_) => Err(ServerError::plain(
                Code::Unavailable,
                format!(
                    "the checkpoint of subscription {:?} was not written within {FLUSH_TIMEOUT:?}; records \
                     acknowledged last may be delivered again",
                    self.definition.id
                ),
            )),
        }
    }

    /// Waits for any checkpoint write in progress and prevents further ones.
    pub(super) async fn seal(&self) {
        self.writing.lock().await.last = CheckpointWrite::Sealed;
    }

    async fn write_once(self: Arc<Self>, extent: Extent) -> Result<()> {
        let mut writing = self.writing.lock().await;
        let (checkpoints, windows, leases, cancelled) = {
            let mut state = self.state();
            // The leases of an ended subscription say that its windows are stored.
            let has_windows = extent == Extent::Windows || state.ended().is_some();
            let windows = if has_windows { state.unsaved_windows() } else { Vec::new() };
            (state.unsaved(), windows, state.unsaved_leases(), state.unsaved_cancellations())
        };
        let has_progress = !checkpoints.is_empty() || !windows.is_empty() || !cancelled.is_empty();
        if writing.last == CheckpointWrite::Sealed && has_progress {
            let ended = self.state().ended().cloned();
            return Err(ended.unwrap_or_else(|| moved(&self.definition.id)));
        }
        if writing.last == CheckpointWrite::Sealed {
            return Ok(());
        }
        let prefix = self.definition.checkpoints();
        let encode =
            |(shard, lsn): &(ShardId, Lsn)| (format!("{prefix}{shard}"), Bytes::from(lsn.to_string()));
        // A crash can leave any part of one write, so a shard's pages and the leases each go in a later one.
        let mut writes: Vec<Vec<(String, Bytes)>> = vec![checkpoints.iter().map(encode).collect()];
        for UnsavedWindow { shard, snapshot, .. } in &windows {
            let pages = writing.pages.entry(*shard).or_default().update(snapshot, &self.definition, *shard);
            writes.resize(writes.len().max(pages.len()), Vec::new());
            writes.iter_mut().zip(pages).for_each(|(values, page)| values.push(page));
        }
        let mut new_pages: Vec<_> = cancelled.iter().map(|page| page.encode(self.incarnation())).collect();
        let mut emptied_pages = Vec::new();
        for UnsavedWindow { shard, schedule, .. } in &windows {
            let prefix = StoredList::prefix(self.incarnation(), *shard);
            new_pages.extend(schedule.new_pages(prefix.clone()));
            emptied_pages.extend(schedule.emptied_pages(prefix));
        }
        writes.splice(..0, new_pages.chunks(MAX_LIST_PAGES).map(<[_]>::to_vec));
        writes.extend(leases.iter().map(|leases| vec![leases.encode(&self.definition)]));
        for values in writes.into_iter().filter(|values| !values.is_empty()) {
            self.put(&mut writing, values).await?;
        }
        {
            let mut state = self.state();
            checkpoints.into_iter().for_each(|(shard, lsn)| state.saved(shard, lsn));
            windows.iter().for_each(|window| state.saved_window(window));
            cancelled.iter().for_each(|page| state.saved_cancellations(page));
            if let Some(leases) = leases {
                state.saved_leases(leases);
            }
        }
        self.wake.notify_one();
        if has_progress && self.is_finished() {
            self.finished.notify_one();
        }
        if !emptied_pages.is_empty() {
            self.put(&mut writing, emptied_pages).await?;
        }
        Ok(())
    }

    async fn put(&self, writing: &mut Writing, values: Vec<(String, Bytes)>) -> Result<()> {
        writing.last = CheckpointWrite::Unanswered;
        let error = match self.ownership.write(&self.claim, &*self.meta, values).await {
            Ok(()) => {
                writing.last = CheckpointWrite::Answered;
                return Ok(());
            }
            Err(StoreError::Conflict { .. }) => {
                writing.last = CheckpointWrite::Sealed;
                self.fenced();
                moved(&self.definition.id)
            }
            Err(error) => error.into(),
        };
        writing.pages.values_mut().for_each(StoredPages::invalidate);
        Err(error)
    }

    /// Stores the progress until the subscription ends.
    pub(super) async fn save_periodically(self: Arc<Self>) {
        let mut windows_due: Option<Instant> = None;
        loop {
            let windows = futures::future::OptionFuture::from(windows_due.map(tokio::time::sleep_until));
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.claim.lost().cancelled() => return self.lost().await,
                () = self.dirty.notified() => {}
                Some(()) = windows => {}
            }
            let delay = if self.state().awaits_saved_leases() { Duration::ZERO } else { CHECKPOINT_DELAY };
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.claim.lost().cancelled() => return self.lost().await,
                () = tokio::time::sleep(delay) => {}
            }
            let now = Instant::now();
            let extent = if windows_due.take_if(|due| *due <= now).is_some() {
                Extent::Windows
            } else {
                let delay = |parts| SNAPSHOT_DELAY.max(SNAPSHOT_DELAY_PER_PART * parts);
                windows_due =
                    windows_due.or_else(|| self.state().unsaved_parts().map(|parts| now + delay(parts)));
                Extent::Checkpoints
            };
            let flushed = tokio::select! {
                // Notify consumers of a lost claim even if the store hangs. The write continues in its task.
                () = self.claim.lost().cancelled() => return self.lost().await,
                flushed = self.write(extent) => flushed,
            };
            if let Err(error) = flushed {
                tracing::warn!(subscription = self.definition.id, %error, "checkpoint not written, trying again");
                self.state().note_failed_save();
                self.wake.notify_one();
                tokio::select! {
                    () = self.stop.cancelled() => return,
                    () = tokio::time::sleep(CHECKPOINT_RETRY_DELAY) => self.dirty.notify_one(),
                }
            }
        }
    }

    /// Handles the loss of the claim.
    async fn lost(self: Arc<Self>) {
        self.fenced();
        // If no node has taken over yet, this write avoids redelivering the last acknowledged records.
        if let Err(error) = self.flush().await {
            tracing::debug!(subscription = self.definition.id, %error, "cannot save the last acknowledgements after losing ownership");
        }
    }

    /// Removes the checkpoints of a removed definition. The next start removes any that remain.
    pub(super) async fn forget_checkpoints(definition: &Definition, meta: &dyn MetaStore) {
        let schedules = format!("{SCHEDULES}{}/", definition.incarnation);
        let prefixes =
            [schedules, definition.checkpoints(), definition.acknowledged(), Snapshot::prefix(definition)];
        let keys = match futures::future::try_join_all(prefixes.iter().map(|prefix| meta.list(prefix))).await
        {
            Ok(lists) => lists.into_iter().flatten().map(|(key, _)| key).collect::<Vec<_>>(),
            Err(error) => {
                tracing::warn!(subscription = definition.id, %error, "checkpoints of a deleted subscription remain");
                return;
            }
        };
        // Delete concurrently, so that the store can commit them as a group.
        let deletions = keys.iter().map(|key| meta.delete(key, Expect::Any));
        for outcome in futures::future::join_all(deletions).await {
            if let Err(error) = outcome {
                tracing::warn!(subscription = definition.id, %error, "checkpoint of a deleted subscription remains");
            }
        }
    }
}
