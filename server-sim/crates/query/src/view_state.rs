//! Reads the state of a view from its journal, for a query that copies the view.

use crate::failure::Failure;
use crate::follow::Progress;
use crate::journal::{Journal, Replay};
use crate::lanes::Lane;
use crate::memory::StateMemory;
use crate::positions::Positions;
use crate::recovery::JournalState;
use crate::restore::entries;
use hstream_store::memory::scaled;
use hstream_store::{LogStore, Lsn, ShardId, StoreError};
use std::fmt;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Size of one page of state entries, and so of the journal entry that stores it.
const MAX_PAGE_BYTES: usize = if cfg!(test) { 64 } else { 4 << 20 };

/// The state entries of a view at one instant, and the source positions that belong to them.
pub struct ViewState {
    /// The entries in key order, in the encoding of [`crate::restore::entries`].
    pub(crate) pages: Vec<Vec<u8>>,
    positions: Positions,
    pub(crate) progress: Progress,
    _memory: StateMemory,
}

impl fmt::Debug for ViewState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ViewState").field("positions", &self.positions).finish_non_exhaustive()
    }
}

impl ViewState {
    /// Reads the journal in this shard. It writes nothing, so the view may be running on any node.
    ///
    /// It follows the journal until the view has processed the batches in `awaited`, or until `deadline`.
    ///
    /// # Errors
    /// [`Failure::Lost`] if the view trimmed entries before they were read; the caller can try again. Otherwise see
    /// [`Failure`].
    pub async fn load(
        log: Arc<dyn LogStore>,
        journal: ShardId,
        awaited: &[(ShardId, Lsn)],
        deadline: Instant,
    ) -> Result<ViewState, Failure> {
        let state = match follow(&log, journal, awaited, deadline).await {
            Err(Failure::Store(StoreError::ShardNotFound(_))) => return Err(Failure::NoJournal),
            state => state?,
        };
        let JournalState { table, entries, memory, .. } = state;
        let pages = Lane::Restore
            .unless_small(entries.bytes())
            .run(move || Ok(entries.into_pages(scaled(MAX_PAGE_BYTES))))
            .await?;
        Ok(ViewState { pages, positions: table.positions(), progress: Progress::of(&table), _memory: memory })
    }

    /// Returns whether a state key has this prefix.
    pub fn has_entries(&self, prefix: &[u8]) -> bool {
        let is_earlier = |page: &Vec<u8>| entries(page).next().is_some_and(|(key, _)| key < prefix);
        let pages = self.pages.iter().skip(self.pages.partition_point(is_earlier).saturating_sub(1));
        let next = pages.flat_map(|page| entries(page)).find(|(key, _)| *key >= prefix);
        next.is_some_and(|(key, _)| key.starts_with(prefix))
    }

    /// Returns the next record to process in each shard. A shard is absent if the view has not read from it.
    pub fn positions(&self) -> &Positions {
        &self.positions
    }
}

async fn follow(
    log: &Arc<dyn LogStore>,
    shard: ShardId,
    awaited: &[(ShardId, Lsn)],
    deadline: Instant,
) -> Result<JournalState, Failure> {
    log.catch_up(&[shard]).await?;
    let mut journal = Journal::read_only(log.clone(), shard);
    let mut state = JournalState::new();
    // The tail is read after the trim point, so the replay includes the rewrites that made the trim possible.
    let mut replay = journal.begin_replay(Lsn::MAX)?;
    let mut tail = log.watch_tail(shard)?;
    loop {
        let last = tail.latest();
        while replay.next() <= last {
            let from = replay.next();
            let replayed = replay_next(&mut journal, &mut replay, &mut state).await;
            if replayed.is_err() {
                // A trim that this node has not observed yet looks like damage.
                log.catch_up(&[shard]).await?;
            }
            if replay.was_trimmed() || (replayed.is_err() && log.trim_point(shard)? > from) {
                return Err(Failure::Lost);
            }
            replayed?;
        }
        let positions = state.table.positions();
        let is_read = |(shard, lsn): &(ShardId, Lsn)| positions.get(shard).is_some_and(|next| next.0 > *lsn);
        if awaited.iter().all(is_read) || Instant::now() >= deadline {
            return Ok(state);
        }
        if let Ok(moved) = timeout_at(deadline, tail.moved()).await {
            moved.map_err(|_| Failure::NoJournal)?;
        }
    }
}

async fn replay_next(
    journal: &mut Journal,
    replay: &mut Replay,
    state: &mut JournalState,
) -> Result<(), Failure> {
    for packed in journal.continue_replay(replay).await? {
        state.apply(&journal.unpack(packed).await?).await?;
    }
    Ok(())
}
