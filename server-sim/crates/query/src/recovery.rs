//! Replays a journal into the state table and an operator.

use crate::engine::{Operator, SqlError};
use crate::failure::Failure;
use crate::journal::{Change, Entry, Journal};
use crate::lanes::Lane;
use crate::memory::{Holder, StateMemory};
use crate::restore::RestoreBuffer;
use crate::state_table::{KeyKind, PARTS, StateTable};
use crate::table_replay::TableReplay;
use bytes::Bytes;
use hstream_store::{FIRST_LSN, Lsn};

/// The size of the restored entries after which the operator's memory is checked.
const CHECK_INTERVAL_BYTES: usize = 128 << 10;

/// The outcome of the journal entries that have been replayed.
#[derive(Debug)]
pub(crate) struct JournalState {
    pub table: StateTable,
    /// The operator's state.
    pub entries: RestoreBuffer,
    pub memory: StateMemory,
    /// The size of `entries` after they were last compacted.
    compacted_bytes: usize,
}

impl JournalState {
    pub fn new() -> JournalState {
        let table = StateTable::default();
        let entries = RestoreBuffer::default();
        let memory = StateMemory::new(Holder::Recovery);
        JournalState { table, entries, memory, compacted_bytes: 0 }
    }

    /// Applies the next entry.
    ///
    /// # Errors
    /// [`Failure::Engine`] if the state does not fit in memory.
    pub async fn apply(&mut self, entry: &Entry) -> Result<(), Failure> {
        self.table.apply(entry);
        entry.parts.iter().for_each(|part| self.entries.clear(*part));
        for Change { key, value } in &entry.changes {
            if let Some(key) = KeyKind::State.of(key) {
                self.entries.set(key, value.as_deref());
            }
        }
        if self.memory.fits(self.entries.bytes()) {
            return Ok(());
        }
        // A journal has about two versions of each entry.
        if self.entries.bytes() > self.compacted_bytes + self.compacted_bytes / 16 {
            let mut entries = std::mem::take(&mut self.entries);
            self.entries = Lane::Restore
                .run(move || {
                    entries.compact();
                    Ok(entries)
                })
                .await?;
            self.compacted_bytes = self.entries.bytes();
            self.memory.fits(self.compacted_bytes);
        }
        Ok(self.memory.wait_for_room().await?)
    }
}

/// Passes state entries to an operator, within the memory limit.
pub(crate) struct Restorer {
    pub operator: Box<dyn Operator>,
    pub memory: StateMemory,
    unchecked_bytes: usize,
    /// The memory that the caller needs to delete the obsolete entries.
    obsolete_bytes: usize,
}

impl Restorer {
    pub fn new(operator: Box<dyn Operator>, memory: StateMemory) -> Restorer {
        Restorer { operator, memory, unchecked_bytes: 0, obsolete_bytes: 0 }
    }

    /// Like [`Operator::restore`]. It blocks.
    pub fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        let is_needed = self.operator.restore(key, state)?;
        self.obsolete_bytes += if is_needed { 0 } else { key.len() + size_of::<Change>() };
        self.unchecked_bytes += key.len() + state.len();
        if self.unchecked_bytes >= CHECK_INTERVAL_BYTES {
            self.unchecked_bytes = 0;
            self.memory.resize_blocking(self.operator.held_bytes() + self.obsolete_bytes)?;
        }
        Ok(is_needed)
    }
}

/// The state that a journal describes.
pub(crate) struct Recovered {
    pub table: StateTable,
    pub operator: Box<dyn Operator>,
    pub memory: StateMemory,
    /// The table keys of the state entries that the operator no longer needs.
    pub obsolete: Vec<Bytes>,
    /// LSN of the latest full rewrite of each table part.
    pub parts: Vec<Lsn>,
    /// Number of state entries in each part.
    pub counts: Vec<usize>,
}

/// Receives the operator's changes during a replay.
enum Target {
    Table(TableReplay),
    /// The rows of a view, and the state of its other operators.
    View(TableReplay, JournalState),
    Buffer(JournalState, Box<dyn Operator>),
}

/// Replays the entries up to `up_to`. `each` then receives every entry with its LSN, possibly without the operator's
/// changes.
///
/// # Errors
/// [`Failure::Damaged`], [`Failure::Engine`], or a store error.
pub(crate) async fn recover(
    journal: &mut Journal,
    up_to: Lsn,
    mut operator: Box<dyn Operator>,
    mut each: impl FnMut(Lsn, Entry),
) -> Result<Recovered, Failure> {
    let mut target = match (operator.table().is_some(), operator.replayed_prefix()) {
        (true, _) => Target::Table(TableReplay::new(operator, &[], Holder::TableRecovery)),
        (false, Some(prefix)) => {
            Target::View(TableReplay::new(operator, &prefix, Holder::Recovery), JournalState::new())
        }
        (false, None) => Target::Buffer(JournalState::new(), operator),
    };
    let mut parts = vec![FIRST_LSN; PARTS as usize];
    let mut replay = journal.begin_replay(up_to)?;
    while !replay.is_complete() {
        for packed in journal.continue_replay(&mut replay).await? {
            let lsn = packed.lsn;
            let mut entry = journal.unpack(packed).await?;
            match &mut target {
                Target::Table(rows) => rows.apply(&mut entry).await?,
                Target::View(rows, state) => {
                    rows.apply(&mut entry).await?;
                    state.apply(&entry).await?;
                }
                Target::Buffer(state, _) => state.apply(&entry).await?,
            }
            for part in &entry.parts {
                parts.get_mut(*part as usize).into_iter().for_each(|at| *at = lsn);
            }
            each(lsn, entry);
        }
    }
    match target {
        Target::Table(mut rows) => {
            let operator = rows.flush().await?;
            let TableReplay { table, memory, counts, .. } = rows;
            Ok(Recovered { table, operator, memory, obsolete: Vec::new(), parts, counts })
        }
        Target::View(mut rows, state) => {
            let operator = rows.flush().await?;
            // The memory of `state` covers the whole operator from here on.
            drop(rows.memory);
            let mut recovered = hand_over(state, operator, parts).await?;
            recovered.counts.iter_mut().zip(rows.counts).for_each(|(count, rows)| *count += rows);
            Ok(recovered)
        }
        Target::Buffer(state, operator) => hand_over(state, operator, parts).await,
    }
}

/// Passes the collected state to an operator, in key order.
async fn hand_over(
    state: JournalState,
    operator: Box<dyn Operator>,
    parts: Vec<Lsn>,
) -> Result<Recovered, Failure> {
    let JournalState { table, entries, memory, .. } = state;
    Lane::Restore
        .unless_small(entries.bytes())
        .run(move || {
            let mut restorer = Restorer::new(operator, memory);
            let mut obsolete = Vec::new();
            let counts = entries.hand_over(|key, state| {
                if !restorer.restore(key, state)? {
                    obsolete.push(KeyKind::State.key(key));
                }
                Ok(())
            })?;
            let Restorer { operator, mut memory, .. } = restorer;
            memory.resize_blocking(operator.held_bytes())?;
            Ok(Recovered { table, operator, memory, obsolete, parts, counts })
        })
        .await
}
