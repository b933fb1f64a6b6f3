//! Finds what earlier runs have committed, and what they have written after that.

use super::condition::Condition;
use super::lifecycle::find_log;
use super::log_writer::NextTrim;
use super::policy::Policy;
use super::table::Table;
use crate::airbyte::States;
use crate::run::{Failure, Run};
use crate::source::target::{STREAM_ATTRIBUTE, Targets};
use hstream_records::commit_log::{Commit, TableCommit, last_commit};
use hstream_records::cursor::{Cursor, Step};
use hstream_records::decoder::Unpacked;
use hstream_store::{LogStore, Lsn, ReadLimits, ShardId, StoreError};
use hstream_streams::stream::StreamId;
use hstreamdb_proto::change::{Attributes, Position, TableState};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};

const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 1024, max_bytes: 1 << 20 };
/// The search in a shard gives up after this many bytes of other writers.
const MAX_FOREIGN_BYTES: usize = 256 << 20;

/// The contents of [`Commit::writer_state`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct WriterState {
    pub timeline: Option<String>,
    pub next_trim: NextTrim,
    /// The tables that are not in sync, by the id of their stream.
    pub conditions: BTreeMap<u64, Condition>,
    /// [`Table::before_snapshot`], by the id of the stream.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub before_snapshots: BTreeMap<u64, Vec<Lsn>>,
}

/// Returns whether no table of an entry waits for a snapshot or for more of the database's log. The state of a stale
/// table does not show that.
pub(crate) fn has_caught_up(commit: &Commit) -> bool {
    let state: WriterState = serde_json::from_slice(&commit.writer_state).unwrap_or_default();
    let is_replaying = |condition: &Condition| condition.consistent_at.is_some() && !condition.has_failed();
    let is_waiting =
        |table: &TableCommit| matches!(table.state, TableState::Copying | TableState::CatchingUp);
    !state.conditions.values().any(is_replaying) && !commit.tables.iter().any(is_waiting)
}

/// The state from which a run continues the commit log.
#[derive(Debug, Default)]
pub(in crate::source) struct Recovered {
    pub(super) log: Option<ShardId>,
    /// The last entry, or the default.
    pub(super) last: Commit,
    pub(super) state: WriterState,
    /// Whether it is known exactly which changes are stored.
    pub(super) is_certain: bool,
    /// The tables of all targets in their order, and then those of earlier runs.
    pub(super) tables: Vec<Table>,
}

impl Recovered {
    /// Reads the log and the ends of the streams. Earlier runs must be fenced.
    ///
    /// Discards the states of the tables that need a new snapshot.
    pub async fn load(run: &Run, targets: &Targets, states: &mut States) -> Result<Recovered, Failure> {
        let mut recovered = Recovered { log: find_log(run).await?, ..Recovered::default() };
        let mut earlier = recovered.read_tables(run).await?;
        let policy = Policy::of(run);
        let mut discarded = Vec::new();
        let resumed: HashSet<String> = states.streams().into_iter().map(ToString::to_string).collect();
        for target in targets.iter() {
            let name = target.name.to_string();
            let mut table = earlier
                .remove(&target.stream.id.0)
                .unwrap_or_else(|| Table::new(name.clone(), target.stream.clone()));
            (table.name, table.is_captured) = (name, true);
            table.condition.resume();
            let has_moved =
                |old: &TableCommit| old.table == table.name && old.stream_id != target.stream.id.0;
            let has_new_stream = recovered.last.tables.iter().any(has_moved);
            if has_new_stream {
                earlier.retain(|_, old| old.name != table.name);
                table.condition.gap =
                    Some(format!("its stream {} is new, and lacks the earlier rows", target.stream.name));
            }
            if has_new_stream && policy.repairs_gaps {
                discarded.extend(states.forget(&target.name));
                table.condition.await_snapshot();
            }
            recovered.tables.push(table);
        }
        // This run leaves out their changes.
        earlier.values_mut().for_each(|table| table.condition.open_snapshot = None);
        recovered.tables.extend(earlier.into_values());
        for table in recovered.tables.iter_mut().filter(|table| !resumed.contains(&table.name)) {
            let earlier = recovered.last.table(table.stream.id.0);
            table.is_reset = earlier.is_some_and(|earlier| earlier.state == TableState::InSync);
            table.condition.await_snapshot();
        }
        if !discarded.is_empty() {
            // Only the last value of a key counts.
            run.saved.put(BTreeMap::from_iter(discarded).into_iter().collect()).await?;
        }
        Ok(recovered)
    }

    /// Returns the greatest position of any stored record.
    pub(super) fn newest(&self) -> Position {
        self.tables.iter().map(Table::newest).fold(self.last.position, Position::max)
    }

    /// Names the newest stored transaction and its timeline. It can be later than the saved state, and a failover can
    /// lose it.
    pub fn written(&self) -> Option<String> {
        let transaction = self.newest().transaction;
        let timeline = self.state.timeline.as_ref()?;
        (transaction > 0).then(|| format!("{transaction} {timeline}"))
    }

    /// Lists the ids of the snapshots that the source may continue.
    pub fn open_snapshots(&self) -> String {
        let ids = self.tables.iter().filter_map(|table| table.condition.open_snapshot);
        ids.map(|id| id.to_string()).collect::<Vec<_>>().join(" ")
    }

    /// Reads the last entry, and returns those of its tables whose streams still exist, by stream id.
    async fn read_tables(&mut self, run: &Run) -> Result<BTreeMap<u64, Table>, StoreError> {
        let log = &*run.records;
        let mut tables = BTreeMap::new();
        let Some(shard) = self.log else { return Ok(tables) };
        let Some(last) = last_commit(log, shard).await? else { return Ok(tables) };
        self.state = serde_json::from_slice(&last.writer_state).map_err(|error| {
            StoreError::Corrupt(format!("the last commit of the source cannot be read: {error}"))
        })?;
        // A backup of NATS can have an entry without all its records. The source's state is then older than both.
        let is_restored = log.first_lsn_since_restore(shard).is_some_and(|first| last.lsn < first);
        let mut is_certain = !is_restored;
        let shards: Vec<ShardId> =
            last.tables.iter().flat_map(|table| &table.ends).map(|(shard, _)| *shard).collect();
        log.catch_up(&shards).await?;
        for committed in &last.tables {
            let stream = run.streams.by_name(&committed.stream);
            let Some(stream) = stream.filter(|stream| stream.id == StreamId(committed.stream_id)) else {
                continue;
            };
            let mut table = Table::new(committed.table.clone(), stream);
            table.schema_version = committed.schema_version;
            table.superseded.clone_from(&committed.superseded);
            table.before_snapshot =
                self.state.before_snapshots.remove(&committed.stream_id).unwrap_or_default();
            table.condition = self.state.conditions.remove(&committed.stream_id).unwrap_or_default();
            for &(shard, end) in &committed.ends {
                let tail = log.tail(shard)?;
                if tail > end {
                    is_certain &= search(log, &mut table, shard, (end, tail), last.position.epoch).await?;
                } else if tail < end && !is_restored {
                    table.condition.gap =
                        Some(format!("the store has lost records of its stream {}", committed.stream));
                    is_certain = false;
                }
            }
            tables.insert(committed.stream_id, table);
        }
        if !is_certain {
            tables.values_mut().for_each(|table| table.condition.open_snapshot = None);
        }
        (self.last, self.is_certain) = (last, is_certain);
        Ok(tables)
    }
}

/// Notes the source's records after the committed `end` of a shard. Returns false if there may be others.
async fn search(
    log: &dyn LogStore,
    table: &mut Table,
    shard: ShardId,
    (end, tail): (Lsn, Lsn),
    epoch: u32,
) -> Result<bool, StoreError> {
    let mut cursor = Cursor::open(log, shard, end + 1, Some(tail))?;
    let mut foreign_bytes = 0;
    let mut is_complete = true;
    while let Step::Batches(batches) = cursor.step(log, READ_LIMITS).await? {
        is_complete &= cursor.gap().is_none();
        for batch in batches {
            let bytes = batch.bytes.len();
            // Appends are not validated, so a malformed batch is that of another writer.
            let unpacked = Unpacked::open_aside(batch).await.ok();
            let records = unpacked.as_ref().map_or(&[][..], Unpacked::records);
            let last = records.last().map_or(&[][..], |record| record);
            match Attributes::of(last).position {
                Some(position) if position.epoch == epoch => {
                    let written = table.written.entry(shard).or_default();
                    *written = position.max(*written);
                    // No saved state covers this snapshot, so the source repeats it even if it is complete.
                    let condition = &mut table.condition;
                    if (!condition.is_in_snapshot || condition.open_snapshot.is_some())
                        && records.iter().any(|record| Attributes::of(record).snapshot.is_some())
                    {
                        (condition.is_in_snapshot, condition.open_snapshot) = (true, None);
                    }
                }
                // The source has run on a node of release 0.7, where it takes its snapshots without this log.
                None if Attributes::find(last, STREAM_ATTRIBUTE).is_some() => {
                    table.condition.forget_progress();
                    return Ok(false);
                }
                _ => foreign_bytes += bytes,
            }
        }
        if foreign_bytes > MAX_FOREIGN_BYTES {
            return Ok(false);
        }
    }
    Ok(is_complete)
}
