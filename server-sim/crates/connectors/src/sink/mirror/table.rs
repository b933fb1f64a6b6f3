//! One table of a mirror.

use super::messages::{self, RecordLines};
use super::position::TablePosition;
use super::projection::Projection;
use super::restore::HELD;
use crate::airbyte::{ConfiguredStream, StreamName};
use crate::sink::copy::LOST_CHANGES;
use crate::sink::payload::{Reading, Scratch};
use crate::sink::pending_states::ShardOffset;
use hstream_records::commit_log::{Link, TableCommit, TableSchema};
use hstream_records::content::Content;
use hstream_records::labels;
use hstream_store::{Backoff, FIRST_LSN, LogStore, Lsn, ShardId};
use hstreamdb_proto::change::payload::{Change, Input, Reader};
use hstreamdb_proto::change::{Attributes, Operation, Position, SnapshotMark, TableState};
use std::time::Duration;
use tokio::time::Instant;

/// Delays between the attempts to write a table that has failed in the destination.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// The destination repairs text itself.
pub(super) const READING: Reading = Reading { keeps_text: true, repairs_text: false };

/// The state of a table, with its reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Condition {
    pub state: TableState,
    pub reason: String,
}

/// Returns the name of a table in the destination. Sources omit their default namespace.
pub(super) fn name(link: &Link) -> StreamName {
    StreamName { namespace: link.namespace.clone(), name: link.name.clone() }
}

/// The buffers of [`Table::send`].
#[derive(Debug, Default)]
pub(super) struct Buffers {
    read: Scratch,
    plain: String,
    projected: String,
}

#[derive(Debug)]
pub(super) struct Table {
    /// The name in the destination.
    pub name: StreamName,
    /// The table in the commit to which the mirror advances.
    pub commit: TableCommit,
    /// The last LSN to send from each shard.
    pub ends: Vec<(ShardId, Lsn)>,
    pub link: Link,
    /// The schema version that the destination has, or 0.
    pub declared: u32,
    /// The position after the records that were sent.
    pub position: TablePosition,
    /// Whether the table starts at its earliest record, and the destination has not said yet whether it has rows.
    pub is_new: bool,
    pub has_stream: bool,
    /// Whether it gets no declaration and no records, because the source has not caught up since a restore.
    pub is_held: bool,
    /// Whether the older rows of other tables may need its superseded ones as their parents.
    pub needs_history: bool,
    /// Whether the destination was told that the table is dropped.
    pub has_ended: bool,
    /// Whether the destination has not answered the first declaration or a new start yet.
    pub awaits_report: bool,
    /// Whether this process has got any declaration of the table.
    pub is_announced: bool,
    /// The last condition that was sent to the destination, and the last one that it has committed.
    pub sent: Option<Condition>,
    pub committed: Option<Condition>,
    /// The destination's own finding.
    pub reported: Condition,
    /// Set while the destination discards the table's records.
    pub retry_at: Option<Instant>,
    /// The failure that the status shows until the state with this number is confirmed.
    pub failure: Option<(Condition, u64)>,
    pub attempts: u32,
    lines: RecordLines,
    /// The projection between the two versions.
    projection: Option<([u32; 2], Projection)>,
    last_truncation: Option<Position>,
}

impl Table {
    pub fn new(commit: TableCommit, link: Link, resets: u64) -> Table {
        let name = name(&link);
        Table {
            lines: RecordLines::new(&name),
            position: TablePosition { stream_id: commit.stream_id, resets, ..TablePosition::default() },
            name,
            commit,
            ends: Vec::new(),
            link,
            declared: 0,
            is_new: true,
            has_stream: true,
            is_held: false,
            needs_history: true,
            has_ended: false,
            awaits_report: false,
            is_announced: false,
            sent: None,
            committed: None,
            reported: Condition::default(),
            retry_at: None,
            failure: None,
            attempts: 0,
            projection: None,
            last_truncation: None,
        }
    }

    /// Continues after a stored position, or at the earliest record if that is of another stream or precedes a reset.
    pub fn go_to(&mut self, stored: Option<TablePosition>) {
        let TablePosition { stream_id, resets, .. } = self.position;
        let stored = stored.filter(|stored| (stored.stream_id, stored.resets) == (stream_id, resets));
        (self.is_new, self.last_truncation) = (stored.is_none(), None);
        self.position = stored.unwrap_or(TablePosition { stream_id, resets, ..TablePosition::default() });
    }

    /// Lets a table that has got no record start at its newest complete snapshot.
    pub fn skip_superseded(&mut self, log: &dyn LogStore) {
        let TableCommit { ends, superseded, .. } = &self.commit;
        let is_at_start = self.position.offsets.is_empty() && self.is_active();
        if !is_at_start || self.needs_history || superseded.len() != ends.len() {
            return;
        }
        let skipped = ends.iter().zip(superseded).map(|((shard, _), lsn)| (*shard, *lsn));
        // A restored backup can have the entry without the whole snapshot.
        let is_restored = |(shard, lsn): (ShardId, Lsn)| {
            log.first_lsn_since_restore(shard).is_some_and(|first| lsn < first)
        };
        if !skipped.clone().any(is_restored) {
            let skipped = skipped.filter(|(_, lsn)| *lsn >= FIRST_LSN);
            self.position.offsets = skipped.map(|(shard, lsn)| (shard, ShardOffset::after(lsn))).collect();
        }
    }

    /// See [`TableSchema::is_in_place`].
    pub fn is_in_place(&self) -> bool {
        self.link.latest().is_some_and(TableSchema::is_in_place)
    }

    /// Sets the table aside until its next attempt.
    pub fn fail(&mut self, failure: Condition, since: Option<TablePosition>) {
        self.go_to(since);
        self.attempts = self.attempts.saturating_add(1);
        self.retry_at = Some(Instant::now() + RETRY.delay_after(self.attempts));
        self.failure = Some((failure, u64::MAX));
    }

    /// Returns the catalog entry to send, if the destination lacks the version of the commit.
    pub fn declaration(&mut self) -> Option<ConfiguredStream> {
        let schema = self.link.schema(self.commit.schema_version).or(self.link.latest())?;
        // A dropped table must not be created again.
        let is_needed =
            self.has_stream && (!self.commit.is_dropped || (self.is_active() && self.is_behind()));
        if !is_needed || self.is_held || schema.version <= self.declared {
            return None;
        }
        self.awaits_report |= !std::mem::replace(&mut self.is_announced, true);
        (self.declared, self.sent) = (schema.version, None);
        Some(messages::configured(self.name.clone(), schema))
    }

    /// Whether its records are sent now.
    pub fn is_active(&self) -> bool {
        self.has_stream && !self.is_held && self.retry_at.is_none() && !self.position.is_omitted
    }

    /// Returns the LSN of the next record of a shard.
    pub fn next_lsn(&self, shard: ShardId) -> Lsn {
        self.position.offsets.get(&shard).map_or(FIRST_LSN, |offset| offset.next().0)
    }

    pub fn is_behind(&self) -> bool {
        self.ends.iter().any(|(shard, end)| self.next_lsn(*shard) <= *end)
    }

    /// Describes the rows after the records that were sent.
    pub fn condition(&self, is_partial: bool) -> Condition {
        use TableState::{CatchingUp, Copying, Failed, InSync, Stale};
        let TablePosition { is_in_snapshot, is_replaced, had_rows, has_gap, .. } = self.position;
        let is_ahead =
            |(shard, end): &(ShardId, Lsn)| self.next_lsn(*shard) > end.saturating_add(1).max(FIRST_LSN);
        let (state, reason) = match self.commit.state {
            state @ (Failed | Stale) => (state, self.commit.reason.as_str()),
            _ if !self.has_stream => (Failed, "its stream was deleted; reset the table in the source"),
            _ if self.is_held => (CatchingUp, HELD),
            Copying => (Copying, self.commit.reason.as_str()),
            _ if is_in_snapshot => (Copying, "a snapshot is being applied"),
            _ if self.is_behind() => (CatchingUp, "the sink is applying earlier changes"),
            _ if has_gap => (Stale, LOST_CHANGES),
            _ if had_rows && !is_replaced => (
                Stale,
                "it had rows before the sink wrote it, and no snapshot has replaced them; reset the table in the source",
            ),
            CatchingUp => (CatchingUp, self.commit.reason.as_str()),
            InSync if is_partial => (CatchingUp, "a large transaction is being applied in parts"),
            InSync if self.commit.ends.iter().any(is_ahead) => (
                CatchingUp,
                "it has records that no commit of the source covers: from another writer, from release 0.7, or from before a restore",
            ),
            InSync => (InSync, ""),
        };
        Condition { state, reason: reason.to_owned() }
    }

    /// Passes records that cannot be read.
    pub fn skip(&mut self, shard: ShardId, to: Lsn) {
        self.position.offsets.insert(shard, ShardOffset::after(to));
        (self.position.has_gap, self.position.is_in_snapshot) = (true, false);
    }

    /// Appends the messages for a stored record. Returns false if it is not a JSON object.
    pub fn send(
        &mut self,
        record: &[u8],
        (shard, offset, time_ms): (ShardId, ShardOffset, u64),
        buffers: &mut Buffers,
        out: &mut Vec<u8>,
    ) -> bool {
        self.position.offsets.insert(shard, offset);
        let Attributes { operation, position, snapshot, .. } = Attributes::of(record);
        let payload = READING.read(record, &mut buffers.read);
        let Content::Object(mut text) = payload.content else { return false };
        let mut truncates = operation == Some(Operation::Truncate);
        if position.is_none() {
            let Ok(change) = Change::of_json(text, Reader::Sink, Input::Changes) else { return false };
            truncates = change == Change::Truncate;
            if !payload.is_literal {
                buffers.plain.clear();
                labels::write_plain(text, &mut buffers.plain);
                text = &buffers.plain;
            }
        } else if truncates && std::mem::replace(&mut self.last_truncation, position) == position {
            // Each shard has a copy.
            return true;
        }
        let id = (shard, offset.lsn, offset.index);
        if snapshot.is_some_and(SnapshotMark::begins) {
            messages::snapshot(out, &self.name, "begin");
            self.position.is_in_snapshot = true;
        } else if truncates {
            self.lines.record(out, id, time_ms, text);
            self.rows_are_replaced();
        }
        if !truncates && let Some(text) = self.project(position, text, &mut buffers.projected) {
            self.lines.record(out, id, time_ms, text);
        }
        if snapshot.is_some_and(SnapshotMark::ends) {
            messages::snapshot(out, &self.name, "end");
            if self.position.is_in_snapshot {
                self.rows_are_replaced();
            }
        }
        true
    }

    fn rows_are_replaced(&mut self) {
        (self.position.is_replaced, self.position.is_in_snapshot, self.position.has_gap) =
            (true, false, false);
    }

    /// Returns the record with the declared columns, or `None` if it has an earlier key.
    fn project<'a>(
        &mut self,
        position: Option<Position>,
        text: &'a str,
        out: &'a mut String,
    ) -> Option<&'a str> {
        let Some(own) = position.and_then(|position| self.link.schema_at(position)) else {
            return Some(text);
        };
        // The link no longer has the schema of such a record.
        let is_forgotten = own.version > 1 && position <= Some(own.after) && self.is_in_place();
        let versions = [if is_forgotten { 0 } else { own.version }, self.declared];
        let Some(declared) = (versions[0] < self.declared).then(|| self.link.schema(self.declared)).flatten()
        else {
            return Some(text);
        };
        self.projection.take_if(|(known, _)| *known != versions);
        let (_, projection) = self.projection.get_or_insert_with(|| {
            (
                versions,
                if is_forgotten { Projection::by_names(declared) } else { Projection::new(own, declared) },
            )
        });
        if !projection.has_same_key {
            return None;
        }
        Some(if projection.is_identity || projection.apply(text, out).is_err() { text } else { out })
    }
}
