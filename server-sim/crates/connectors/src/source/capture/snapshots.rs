//! Marks the records at which a snapshot begins and ends.
//!
//! Only the next message tells whether a record is the last one, so each record is held until then.

use super::Capture;
use super::changes::Change;
use super::condition::Condition;
use super::sequence::violation;
use crate::run::Failure;
use crate::source::output::Output;
use crate::source::truncation::{EarlierRows, earlier_rows};
use hstreamdb_proto::change::{Operation, SnapshotMark};

/// A snapshot in progress.
#[derive(Debug)]
pub(super) struct Snapshot {
    earlier: EarlierRows,
    /// Whether the truncate record is written.
    is_begun: bool,
    /// The number of rows so far. The other fields have the last one.
    rows: u64,
    emitted_at: String,
    key: String,
    data: String,
}

impl Snapshot {
    /// Returns the mark of the held record.
    fn mark(&self, is_last: bool) -> Option<SnapshotMark> {
        match (self.earlier, self.rows, is_last) {
            (EarlierRows::Shared, ..) | (EarlierRows::None, 0, _) => None,
            (EarlierRows::Own, 0, true) | (EarlierRows::None, 1, true) => Some(SnapshotMark::Only),
            (EarlierRows::Own, 0, false) if !self.is_begun => Some(SnapshotMark::Begin),
            (EarlierRows::None, 1, false) => Some(SnapshotMark::First),
            _ => is_last.then_some(SnapshotMark::Last),
        }
    }
}

impl Capture<'_> {
    pub(super) async fn begin_snapshot(
        &mut self,
        index: usize,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        self.sequence.check_between("the start of a snapshot")?;
        let earlier = earlier_rows(self.run, self.context, &output.targets[index]).await?;
        self.update(index, Condition::begin_snapshot);
        self.store_schema(index, output).await?;
        let (emitted_at, key, data) = Default::default();
        self.tables[index].snapshot =
            Some(Snapshot { earlier, is_begun: false, rows: 0, emitted_at, key, data });
        self.has_new_snapshot = true;
        self.add_due_entry(output).await
    }

    /// Writes the held truncate records before a transaction, which may change their tables.
    pub(super) async fn write_snapshot_starts(&mut self, output: &mut Output<'_>) -> Result<(), Failure> {
        for index in 0..self.tables.len() {
            let is_held = |snapshot: &mut Snapshot| snapshot.mark(false) == Some(SnapshotMark::Begin);
            if let Some(snapshot) = self.tables[index].snapshot.take_if(is_held) {
                self.write_bound(index, &snapshot, SnapshotMark::Begin, output).await?;
                self.tables[index].snapshot = Some(Snapshot { is_begun: true, ..snapshot });
            }
        }
        Ok(())
    }

    pub(super) async fn snapshot_row(
        &mut self,
        index: usize,
        row: &Change<'_>,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        let mut snapshot = self.take_snapshot(index)?;
        match snapshot.mark(false) {
            Some(mark) => Box::pin(self.write_bound(index, &snapshot, mark, output)).await?,
            None => self.write_held_row(index, &snapshot, None, output)?,
        }
        if self.tables[index].is_redeclared {
            Box::pin(self.store_schema(index, output)).await?;
        }
        snapshot.rows += 1;
        row.emitted_at.clone_into(&mut snapshot.emitted_at);
        row.key.clone_into(&mut snapshot.key);
        row.data.clone_into(&mut snapshot.data);
        self.tables[index].snapshot = Some(snapshot);
        Ok(())
    }

    pub(super) async fn end_snapshot(
        &mut self,
        index: usize,
        position: u64,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        let snapshot = self.take_snapshot(index)?;
        match snapshot.mark(true) {
            Some(mark) => self.write_bound(index, &snapshot, mark, output).await?,
            None => self.write_held_row(index, &snapshot, None, output)?,
        }
        let consistent_at = (!self.sequence.has_reached(position)).then_some(position);
        self.update(index, |condition| condition.end_snapshot(consistent_at));
        self.review(output).await
    }

    fn take_snapshot(&mut self, index: usize) -> Result<Snapshot, Failure> {
        self.sequence.check_between("a part of a snapshot")?;
        self.tables[index].snapshot.take().ok_or_else(|| violation("a part of a snapshot without its start"))
    }

    /// Writes the held record with a mark, after all earlier records of the table and before all later ones.
    async fn write_bound(
        &mut self,
        index: usize,
        snapshot: &Snapshot,
        mark: SnapshotMark,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        if snapshot.rows == 0 {
            let position = self.sequence.snapshot_record();
            return self.write_truncation(index, position, Some(mark), output).await;
        }
        output.appender.barrier(&self.tables[index].stream).await?;
        self.write_held_row(index, snapshot, Some(mark), output)?;
        output.appender.barrier(&self.tables[index].stream).await
    }

    fn write_held_row(
        &mut self,
        index: usize,
        snapshot: &Snapshot,
        mark: Option<SnapshotMark>,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        let Snapshot { rows: 1.., emitted_at, key, data, .. } = snapshot else { return Ok(()) };
        let (operation, position) = (Operation::Snapshot, self.sequence.snapshot_record());
        let shard = output.targets[index].shard(key)?;
        self.write(
            index,
            shard,
            &Change { operation, position, mark, emitted_at, old: None, key, data },
            output,
        )
    }
}
