//! A table in the commit log of a source.

use super::condition::Condition;
use super::snapshots::Snapshot;
use crate::run::Run;
use hstream_records::commit_log::TableCommit;
use hstream_store::{Lsn, ShardId};
use hstream_streams::stream::Stream;
use hstream_task::TableHealth;
use hstreamdb_proto::change::{Position, TableState};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A table that the source captures, or has captured in an earlier run.
#[derive(Debug)]
pub(super) struct Table {
    /// Its name with the namespace.
    pub name: String,
    pub stream: Arc<Stream>,
    /// Whether this run has a target for it.
    pub is_captured: bool,
    /// Whether a user has reset it since the last run. Its copies may then have rows that its stream never had.
    pub is_reset: bool,
    pub condition: Condition,
    /// The position of the last record in each shard. It may be missing if an entry covers that record.
    pub written: BTreeMap<ShardId, Position>,
    pub snapshot: Option<Snapshot>,
    /// The last LSN of each shard before an unfinished snapshot that replaces rows. At its end, they are `superseded`.
    pub before_snapshot: Vec<Lsn>,
    /// See [`TableCommit::superseded`].
    pub superseded: Vec<Lsn>,
    pub schema_version: u32,
    /// Whether the target's declaration may differ from the newest schema in the link.
    pub is_redeclared: bool,
    /// The number of the entry that has the last change of the condition, until that entry is durable.
    pub changed_in: Option<u64>,
}

impl Table {
    pub fn new(name: String, stream: Arc<Stream>) -> Table {
        Table {
            name,
            stream,
            is_captured: false,
            is_reset: false,
            condition: Condition::default(),
            written: BTreeMap::new(),
            snapshot: None,
            before_snapshot: Vec::new(),
            superseded: Vec::new(),
            schema_version: 0,
            is_redeclared: false,
            changed_in: None,
        }
    }

    pub fn shards(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.stream.shards.iter().map(|shard| shard.id)
    }

    /// Returns the greatest position in [`Table::written`].
    pub fn newest(&self) -> Position {
        self.written.values().max().copied().unwrap_or_default()
    }

    /// Returns the table's part of an entry, without the LSNs.
    pub fn entry(&self, run: &Run) -> TableCommit {
        let has_left = !self.is_captured && !self.condition.has_failed();
        let (state, reason) = match has_left {
            true => {
                (TableState::Failed, "the table was dropped, or the source no longer selects it".to_owned())
            }
            false => self.condition.state(&run.name, &self.name),
        };
        TableCommit {
            table: self.name.clone(),
            stream: self.stream.name.clone(),
            stream_id: self.stream.id.0,
            ends: self.shards().map(|shard| (shard, 0)).collect(),
            state,
            reason,
            is_dropped: has_left || self.condition.is_dropped,
            schema_version: self.schema_version,
            superseded: self.superseded.clone(),
        }
    }

    /// Returns the table's line in the status of the source. A dropped table has none, because only its copies are
    /// wrong.
    pub fn health(&self, run: &Run) -> Option<TableHealth> {
        let TableCommit { table, stream, state, reason, is_dropped, .. } = self.entry(run);
        (!is_dropped).then_some(TableHealth { table, stream, state, reason })
    }
}
