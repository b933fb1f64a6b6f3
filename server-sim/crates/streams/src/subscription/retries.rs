//! The stored ack window of a shard whose records wait for a retry.
//!
//! A delayed record holds the checkpoint back for as long as it waits. Without this snapshot, the next owner would
//! lose its delay and attempt count, and redeliver every record that was acknowledged after it. An outdated snapshot
//! only causes redeliveries, because acknowledgements are final within an incarnation.

use super::ack_window::{AckWindow, Part};
use super::attempt::Stage;
use super::definition::{Definition, RETRIES};
use crate::error::{Result, ServerError};
use bytes::Bytes;
use hstream_store::{Lsn, MetaStore, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use tokio::time::Instant;
use tonic::Code;

/// Consecutive unacknowledged records of one batch with the same history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenRecords {
    pub(super) lsn: Lsn,
    pub(super) indexes: Range<u32>,
    /// Attempts that have begun.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) attempts: u32,
    /// The end of their delay in milliseconds since the Unix epoch, or 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) due_ms: u64,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// A snapshot of an ack window. Every record before `end` is acknowledged, unless it is in `open`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Retries {
    /// The batch and index of the first record that the snapshot does not cover.
    pub(super) end: (Lsn, u32),
    /// In record order.
    pub(super) open: Vec<OpenRecords>,
}

impl Retries {
    /// Takes a snapshot of at most `max` entries. `end` is the first record that is not in the window yet.
    pub(super) fn of(window: &AckWindow, end: Part, max: usize, to_ms: impl Fn(Instant) -> u64) -> Self {
        let mut entries: Vec<OpenRecords> = Vec::new();
        for (part, attempts) in window.open_parts() {
            let delayed_until = window.deadline(part).filter(|_| attempts.stage == Stage::Delayed);
            let (lsn, attempts, due_ms) = (part.lsn, attempts.count, delayed_until.map_or(0, &to_ms));
            for indexes in window.open(part).unwrap_or_default() {
                let is_continued = |last: &&mut OpenRecords| {
                    (last.lsn, last.indexes.end, last.attempts, last.due_ms)
                        == (lsn, indexes.start, attempts, due_ms)
                };
                if let Some(last) = entries.last_mut().filter(is_continued) {
                    last.indexes.end = indexes.end;
                } else if entries.len() < max {
                    entries.push(OpenRecords { lsn, indexes, attempts, due_ms });
                } else {
                    return Retries { end: (lsn, indexes.start), open: entries };
                }
            }
        }
        Retries { end: (end.lsn, end.first), open: entries }
    }

    /// Returns the attempts and due time of a record, or `None` if it is acknowledged.
    pub(super) fn history(&self, Part { lsn, first: index }: Part) -> Option<(u32, u64)> {
        if (lsn, index) >= self.end {
            return Some((0, 0));
        }
        let open =
            self.first_from(lsn, index).filter(|open| open.lsn == lsn && open.indexes.start <= index)?;
        Some((open.attempts, open.due_ms))
    }

    /// Returns the first batch from `lsn` on that may have an unacknowledged record.
    pub(super) fn next_open(&self, lsn: Lsn) -> Lsn {
        self.first_from(lsn, 0).map_or(self.end.0, |open| open.lsn).max(lsn)
    }

    fn first_from(&self, lsn: Lsn, index: u32) -> Option<&OpenRecords> {
        self.open.get(self.open.partition_point(|open| (open.lsn, open.indexes.end) <= (lsn, index)))
    }

    /// Returns the last batch that the snapshot refers to.
    pub(super) fn last_batch(&self) -> Lsn {
        if self.end.1 == 0 { self.end.0.saturating_sub(1) } else { self.end.0 }
    }

    pub(super) fn encode(&self, definition: &Definition, shard: ShardId) -> Result<(String, Bytes)> {
        let text = serde_json::to_vec(self).map_err(|error| {
            ServerError::plain(Code::Internal, format!("cannot write the retries of shard {shard}: {error}"))
        })?;
        Ok((format!("{}{shard}", Self::prefix(definition)), text.into()))
    }

    /// Decodes a metadata entry. The records of an unreadable one are redelivered.
    pub(super) fn decode(key: &str, value: &[u8]) -> Option<(ShardId, Self)> {
        Some((Definition::parse_checkpoint(key)?.1, serde_json::from_slice(value).ok()?))
    }

    /// Prefix of the snapshots of a subscription's incarnation.
    pub(super) fn prefix(definition: &Definition) -> String {
        format!("{RETRIES}{}/", definition.incarnation)
    }

    pub(super) async fn read(
        definition: &Definition,
        meta: &dyn MetaStore,
    ) -> Result<BTreeMap<ShardId, Self>> {
        let stored = meta.list(&Self::prefix(definition)).await?;
        Ok(stored.iter().filter_map(|(key, found)| Self::decode(key, &found.value)).collect())
    }
}
