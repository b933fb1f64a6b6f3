//! Moves a query's journal to another shard.

use crate::failure::Failure;
use crate::journal::{Entry, Journal};
use crate::positions::Positions;
use crate::run::RunStart;
use crate::state_table::{KeyKind, StateTable, is_guard};
use hstream_store::ShardId;

/// Fences all earlier runs of a query, and copies its journal into the empty shard `to`. A later run can use either
/// journal.
///
/// # Errors
/// See [`Failure`].
pub async fn copy_journal(start: RunStart, to: ShardId) -> Result<(), Failure> {
    copy(start, to, |_| ()).await
}

/// Like [`copy_journal`], but copies only the counters and the results that may not be written yet. The operator's
/// state, the watermark and the positions are omitted. Returns those positions.
///
/// # Errors
/// See [`Failure`].
pub async fn copy_journal_without_state(start: RunStart, to: ShardId) -> Result<Positions, Failure> {
    let mut table = StateTable::default();
    let kept = [KeyKind::Results, KeyKind::Dropped, KeyKind::Totals];
    let filter = |entry: &mut Entry| {
        table.apply(entry);
        entry.changes.retain(|change| {
            !is_guard(&change.key) && kept.iter().any(|kind| kind.of(&change.key).is_some())
        });
    };
    copy(start, to, filter).await?;
    Ok(table.positions())
}

async fn copy(start: RunStart, to: ShardId, mut filter: impl FnMut(&mut Entry)) -> Result<(), Failure> {
    let RunStart { log, query, number, journal, max_batch_bytes, figures, .. } = start;
    let open = |shard| Journal::new(log.clone(), shard, query, number, max_batch_bytes, figures.clone());
    let mut original = open(journal);
    let mut copy = open(to);
    let opening = original.append(&Entry { opening: true, ..Entry::default() }).await?;
    let mut replay = original.begin_replay(opening)?;
    while !replay.is_complete() {
        // Each append waits for the disk, so entries that only add to the previous one are merged with it.
        let mut merged: Option<Entry> = None;
        for packed in original.continue_replay(&mut replay).await? {
            let mut entry = original.unpack(packed).await?;
            filter(&mut entry);
            match &mut merged {
                Some(last) if entry.parts.is_empty() && entry.renumbered.is_empty() && last.is_small() => {
                    last.changes.extend(entry.changes);
                    last.results.extend(entry.results);
                }
                _ => {
                    if let Some(complete) = merged.replace(entry) {
                        copy.append(&complete).await?;
                    }
                }
            }
        }
        if let Some(last) = merged {
            copy.append(&last).await?;
        }
    }
    Ok(())
}
