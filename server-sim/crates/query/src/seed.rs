//! The initial state of a query: copies of the views that it reads, and the matching positions.

use crate::engine::SqlError;
use crate::failure::Failure;
use crate::follow::Progress;
use crate::handover::OldResults;
use crate::journal::{Change, Entry, Journal};
use crate::positions::Positions;
use crate::recovery::Restorer;
use crate::restore::entries;
use crate::run::RunStart;
use crate::state_table::{KeyKind, state_prefix, stored_number, stored_position};
use crate::view_state::ViewState;
use std::collections::BTreeMap;

/// The state with which a query begins.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Seed {
    /// The [generation](crate::engine::Context::generation) of the query.
    pub generation: u16,
    /// The state of each view, by its index in [`Context::sources`](crate::engine::Context::sources).
    pub views: BTreeMap<u8, ViewState>,
    /// The results of the statement that this one replaces.
    pub old_results: OldResults,
    /// The first record to read from each shard.
    pub positions: Positions,
    /// The positions of the statement that this one replaces. Errors in earlier records have been reported already.
    pub reported: Positions,
    /// For each source, the number of uses of followed tables in the sources before it.
    pub earlier_uses: Vec<u8>,
}

impl Seed {
    /// Appends the seed to the journal of `start`. The journal must have no state entries or positions, and no run may
    /// use it before this has succeeded.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn write(self, start: RunStart) -> Result<(), Failure> {
        let RunStart { log, query, number, journal, max_batch_bytes, figures, standstill, .. } = start;
        let mut journal = Journal::new(log, journal, query, number, max_batch_bytes, figures);
        let mut append = async |changes| {
            let _permit = standstill.step().await;
            journal.append(&Entry { changes, ..Entry::default() }).await
        };
        let progress = self.progress().changes_since(&Progress::default());
        for (slot, view) in self.views {
            let prefix = KeyKind::State.key(&state_prefix(self.generation, slot));
            for page in view.pages {
                let change = |(key, state): (&[u8], &[u8])| Change {
                    key: [&prefix, key].concat().into(),
                    value: Some(state.to_vec().into()),
                };
                append(entries(&page).map(change).collect()).await?;
            }
        }
        let mut changes = Vec::from_iter(progress.into_iter().map(|(key, value)| Change { key, value }));
        let mut set = |key, value| changes.push(Change { key, value: Some(value) });
        for (shard, position @ (batch, offset)) in self.positions {
            set(KeyKind::Position.shard(shard), stored_number(batch));
            if offset > 0 {
                set(KeyKind::Offset.shard(shard), stored_number(offset.into()));
            }
            if let Some(reported) = self.reported.get(&shard).filter(|reported| **reported > position) {
                set(KeyKind::Reported.shard(shard), stored_position(*reported));
            }
        }
        for change in self.old_results.changes {
            append(vec![change]).await?;
        }
        append(changes).await.map(drop)
    }

    /// A copy continues the builds and the commits that its view has begun.
    pub(crate) fn progress(&self) -> Progress {
        let mut progress = Progress::default();
        for (slot, view) in &self.views {
            progress.include(&view.progress, self.earlier_uses.get(usize::from(*slot)).copied().unwrap_or(0));
        }
        progress
    }

    /// Restores the state entries into an operator.
    pub(crate) fn restore(self, restorer: &mut Restorer) -> Result<(), SqlError> {
        for (slot, view) in self.views {
            let prefix = state_prefix(self.generation, slot);
            for page in view.pages {
                for (key, state) in entries(&page) {
                    restorer.restore(&[&prefix, key].concat(), state)?;
                }
            }
        }
        Ok(())
    }
}
