//! Replays a journal into the state table and an operator.

use crate::compute::run_blocking;
use crate::engine::Operator;
use crate::failure::Failure;
use crate::journal::{Change, Journal, ResultBatch};
use crate::restore::RestoreBuffer;
use crate::state_table::{KeyKind, PARTS, StateTable};
use bytes::Bytes;
use hstream_store::{FIRST_LSN, Lsn, ShardId};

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
    let (mut table, mut parts) = (StateTable::default(), vec![FIRST_LSN; PARTS as usize]);
    let mut states = RestoreBuffer::default();
    let replayed = journal.replay(up_to, |lsn, entry| {
        for part in &entry.parts {
            table.clear(*part);
            states.clear(*part);
            parts.get_mut(*part as usize).into_iter().for_each(|at| *at = lsn);
        }
        for Change { key, value } in entry.changes {
            match KeyKind::State.of(&key) {
                Some(key) => states.set(key, value.as_deref()),
                // A slice would keep the whole entry in memory.
                None => table.set(Bytes::copy_from_slice(&key), value.as_deref().map(Bytes::copy_from_slice)),
            }
        }
        results(lsn, &entry.renumbered, entry.results);
    });
    replayed.await?;
    run_blocking(move || {
        let mut obsolete = Vec::new();
        let counts = states.hand_over(|key, state| {
            if !operator.restore(key, state)? {
                obsolete.push(KeyKind::State.key(key));
            }
            Ok(())
        })?;
        Ok(Recovered { table, operator, obsolete, parts, counts })
    })
    .await
}
