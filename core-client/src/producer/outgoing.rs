//! The content of a packed batch, which shrinks when records are withdrawn, refused or found to be duplicates.

use super::{
    omissions::{NEVER_SENT, Omission, Omissions},
    receipt::withdrawn,
    sequencing::NamedInstance,
    waiters::Waiters,
};
use crate::{
    error::{Error, Result},
    lock::Mutex,
    record::{Annotation, codec},
};
use hstreamdb_proto::{
    annotations::{BatchAnnotations, DuplicateRecord},
    api::BatchedRecord,
};
use std::sync::Arc;

/// Shared by a batch and its attempts, which all run in the task of their pipeline.
pub(super) type SharedOutgoing = Arc<Mutex<Outgoing>>;

#[derive(Debug, Default)]
pub(super) struct Outgoing {
    pub shard_id: u64,
    /// All records, including the omitted ones.
    pub encoded: BatchedRecord,
    pub compression_level: Option<i32>,
    /// Empty, or one per record.
    pub annotations: Vec<Annotation>,
    pub waiters: Waiters,
    pub omissions: Omissions,
    /// Set for a named producer.
    pub instance: Option<Arc<NamedInstance>>,
    /// For a named producer, the sequence numbers that the batch's stamp covers.
    pub sequences: Vec<u64>,
    /// Whether the batch has reached a connection. Its records can then no longer be withdrawn.
    pub is_committed: bool,
}

impl Outgoing {
    /// For a named producer, the sequence number of the last record. Otherwise 0.
    pub fn last_sequence(&self) -> u64 {
        self.sequences.last().copied().unwrap_or_default()
    }

    /// Returns the remaining records and their annotations.
    pub fn current(&self) -> Result<(BatchedRecord, BatchAnnotations)> {
        if self.omissions.is_empty() {
            return Ok((self.encoded.clone(), Annotation::to_wire(&self.annotations)));
        }
        let kept = self.omissions.kept();
        let annotations: Vec<_> =
            kept.iter().filter_map(|position| self.annotations.get(*position).copied()).collect();
        Ok((codec::select(&self.encoded, &kept, self.compression_level)?, Annotation::to_wire(&annotations)))
    }

    /// Ends the time for withdrawals, and omits the withdrawn records. Returns whether the batch is unchanged.
    pub fn commit(&mut self) -> bool {
        if std::mem::replace(&mut self.is_committed, true) {
            return true;
        }
        self.waiters.commit();
        let first_withdrawn = self.waiters.omit_withdrawn(&mut self.omissions);
        if let Some(instance) = &self.instance {
            let allowed = instance.admit(self.shard_id, &self.sequences, first_withdrawn);
            for position in allowed..self.sequences.len() {
                self.omissions.add(position, Omission::Failed(instance.stop(&withdrawn())), NEVER_SENT);
            }
            self.sequences.truncate(allowed);
        }
        self.omissions.is_empty()
    }

    /// Whether no record is left to send.
    pub fn is_exhausted(&mut self) -> bool {
        if !self.is_committed && self.waiters.are_all_withdrawn() {
            self.commit();
        }
        self.omissions.remaining() == 0
    }

    /// Omits the duplicates that the server has found in the current version.
    pub fn omit_duplicates(&mut self, duplicates: &[DuplicateRecord]) {
        let kept = self.omissions.kept();
        for duplicate in duplicates {
            let Some(&position) = kept.get(duplicate.index as usize) else { continue };
            let reason = match (duplicate.batch_id, kept.get(duplicate.batch_index as usize)) {
                (0, Some(&original)) if original < position => Omission::CopyOf(original),
                (0, _) => continue,
                _ => Omission::Duplicate,
            };
            self.omissions.add(position, reason, kept.len());
        }
    }

    /// Fails the annotated records that `is_refused` selects by their index in the current version. The batch of a
    /// named producer stays whole, because its next instance would skip the refused records.
    pub fn omit_refused(&mut self, error: &Error, is_refused: impl Fn(u32, &Annotation) -> bool) {
        if self.instance.is_some() {
            return;
        }
        let kept = self.omissions.kept();
        for (index, &position) in (0..).zip(&kept) {
            if self.annotations.get(position).is_some_and(|of| !of.is_empty() && is_refused(index, of)) {
                self.omissions.add(position, Omission::Failed(error.clone()), kept.len());
            }
        }
    }
}
