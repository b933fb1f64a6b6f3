//! Replays a journal into the state table and an operator.

use crate::compute::run_blocking;
use crate::engine::Operator;
use crate::failure::Failure;
use crate::journal::{Change, Entry, Journal, ResultBatch};
use crate::restore::RestoreBuffer;
use crate::state_table::{KeyKind, PARTS, StateTable};
use bytes::Bytes;
use hstream_store::{FIRST_LSN, Lsn, ShardId};

/// The outcome of the journal entries that have been replayed.
#[derive(Debug, Default)]
pub(crate) struct JournalState {
    pub table: StateTable,
    /// The operator's state.
    pub entries: RestoreBuffer,
}

impl JournalState {
    pub fn apply(&mut self, entry: &Entry) {
        self.table.apply(entry);
        entry.parts.iter().for_each(|part| self.entries.clear(*part));
        for Change { key, value } in &entry.changes {
            if let Some(key) = KeyKind::State.of(key) {
                self.entries.set(key, value.as_deref());
            }
        }
    }
}

/// The state that a journal describes.
pub(crate) struct Recovered {
    pub table: StateTable,
    pub operator: Box<dyn Operator>,
    /// The table keys of the state entries that the operator no longer needs.
    pub obsolete: Vec<Bytes>,
    /// LSN of the latest full rewrite of each table part.
    pub parts: Vec<Lsn>,
    /// Number of state entries in each part.
    pub counts: Vec<usize>,
}

/// Replays the entries up to `up_to`. `results` receives the LSN, the renumbered shards and the results of each entry.
///
/// # Errors
/// [`Failure::Damaged`], [`Failure::Engine`], or a store error.
pub(crate) async fn recover(
    journal: &mut Journal,
    up_to: Lsn,
    mut operator: Box<dyn Operator>,
    mut results: impl FnMut(Lsn, &[ShardId], Vec<ResultBatch>),
) -> Result<Recovered, Failure> {
    let (mut state, mut parts) = (JournalState::default(), vec![FIRST_LSN; PARTS as usize]);
    let replayed = journal.replay(up_to, |lsn, entry| {
        state.apply(&entry);
        for part in &entry.parts {
            parts.get_mut(*part as usize).into_iter().for_each(|at| *at = lsn);
        }
        results(lsn, &entry.renumbered, entry.results);
    });
    replayed.await?;
    let JournalState { table, entries } = state;
    run_blocking(move || {
        let mut obsolete = Vec::new();
        let counts = entries.hand_over(|key, state| {
            if !operator.restore(key, state)? {
                obsolete.push(KeyKind::State.key(key));
            }
            Ok(())
        })?;
        Ok(Recovered { table, operator, obsolete, parts, counts })
    })
    .await
}
