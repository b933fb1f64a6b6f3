//! Finds the places in a stream at which a database may commit: outside snapshots, and between the commits of a view.

use super::lines::{Bound, Lines};
use super::stream_context::StreamContext;
use hstreamdb_proto::change::{Attributes, Operation, SnapshotMark};

/// The place of a feed among snapshots and commits.
#[derive(Debug, Default)]
pub(super) struct Bounds {
    /// Whether the last record belongs to an unfinished snapshot that replaces the rows.
    pub is_in_snapshot: bool,
    /// Whether the last record belongs to an unfinished commit of a view.
    pub is_in_commit: bool,
    has_passed_any: bool,
}

impl Bounds {
    /// Whether a state would let readers see a part of a change.
    pub fn is_inside(&self) -> bool {
        self.is_in_snapshot || self.is_in_commit
    }

    /// Handles a truncate record. Returns true if it begins a snapshot, whose message is then appended in its place.
    pub fn defers(
        &mut self,
        context: &StreamContext,
        (index, attributes): (u32, Attributes<'_>),
        lines: &Lines,
        out: &mut Vec<u8>,
    ) -> bool {
        context.begin_renewal();
        self.is_in_snapshot = attributes.snapshot.is_some_and(SnapshotMark::begins);
        match self.is_in_snapshot {
            true => lines.snapshot(Bound::Begin(index), out),
            false => context.end_renewal(),
        }
        self.is_in_snapshot
    }

    /// Follows each record, and appends the end of a snapshot.
    pub fn passed(
        &mut self,
        context: &StreamContext,
        attributes: Attributes<'_>,
        lines: &Lines,
        out: &mut Vec<u8>,
    ) {
        // The first snapshot of a stream removes nothing, so it is committed in parts and can span runs.
        let resumes = !std::mem::replace(&mut self.has_passed_any, true)
            && attributes.operation == Some(Operation::Snapshot)
            && context.generation().is_copying
            && context.generation().defect.is_none();
        if resumes || attributes.snapshot == Some(SnapshotMark::First) {
            context.begin_renewal();
        }
        let ends = attributes.snapshot.is_some_and(SnapshotMark::ends);
        if ends {
            lines.snapshot(Bound::End, out);
            context.end_renewal();
        }
        // The records of other writers must not wait for a snapshot that may never end.
        self.is_in_snapshot &= !ends && attributes.position.is_some();
    }
}
