//! Replays a journal straight into the rows of a table or a view. The rows are smaller than their journal entries, so a
//! full table has no room to collect those first.
//!
//! A rewritten part need not be cleared, because the deletion of a replayed key is in the journal too.

use crate::compute::step_cancelled;
use crate::engine::Operator;
use crate::failure::Failure;
use crate::journal::{Change, Entry};
use crate::lanes::Lane;
use crate::memory::{Holder, StateMemory};
use crate::state_table::{KeyKind, PARTS, StateTable, part_of};
use bytes::Bytes;

/// The size of the changes that are applied between two checks of the memory.
const CHUNK_BYTES: usize = if cfg!(test) { 256 } else { 1 << 20 };

/// The outcome of the journal entries that have been replayed.
pub(crate) struct TableReplay {
    pub table: StateTable,
    pub memory: StateMemory,
    /// Number of state entries in each part.
    pub counts: Vec<usize>,
    /// `None` while changes are being applied.
    operator: Option<Box<dyn Operator>>,
    /// The start of the journal keys that the operator takes.
    prefix: Bytes,
    chunk: Vec<Change>,
    chunk_bytes: usize,
}

impl TableReplay {
    /// Replays the state keys that start with `prefix`.
    pub fn new(operator: Box<dyn Operator>, prefix: &[u8], holder: Holder) -> TableReplay {
        TableReplay {
            table: StateTable::default(),
            memory: StateMemory::new(holder),
            prefix: KeyKind::State.key(prefix),
            counts: vec![0; PARTS as usize],
            operator: Some(operator),
            chunk: Vec::new(),
            chunk_bytes: 0,
        }
    }

    /// Applies the next entry, and takes the replayed changes out of it.
    ///
    /// # Errors
    /// [`Failure::Engine`] if the rows do not fit in memory, or cannot be decoded.
    pub async fn apply(&mut self, entry: &mut Entry) -> Result<(), Failure> {
        self.table.apply(entry);
        for change in std::mem::take(&mut entry.changes) {
            if !change.key.starts_with(&self.prefix) {
                entry.changes.push(change);
                continue;
            }
            self.chunk_bytes += size_of::<Change>() + change.value.as_ref().unwrap_or(&change.key).len();
            self.chunk.push(change);
            if self.chunk_bytes >= CHUNK_BYTES {
                self.operator = Some(self.flush().await?);
            }
        }
        Ok(())
    }

    /// Applies the collected changes, and takes the operator.
    ///
    /// # Errors
    /// As [`TableReplay::apply`].
    pub async fn flush(&mut self) -> Result<Box<dyn Operator>, Failure> {
        let mut operator = self.operator.take().ok_or_else(step_cancelled)?;
        let chunk = std::mem::take(&mut self.chunk);
        let mut counts = std::mem::take(&mut self.counts);
        // Tables come first after a restart, so views do not share their lane.
        let lane = if operator.table().is_some() { Lane::Long } else { Lane::Restore };
        let replayed = lane.unless_small(std::mem::take(&mut self.chunk_bytes)).run(move || {
            for Change { key, value } in &chunk {
                let Some(key) = KeyKind::State.of(key) else { continue };
                let existed = operator.replay_row(key, value.as_deref())?;
                if let Some(count) = counts.get_mut(part_of(key) as usize) {
                    *count = (*count + usize::from(value.is_some())).saturating_sub(existed.into());
                }
            }
            Ok((operator, counts))
        });
        let (operator, counts) = replayed.await?;
        self.counts = counts;
        self.memory.resize(operator.held_bytes()).await?;
        Ok(operator)
    }
}
