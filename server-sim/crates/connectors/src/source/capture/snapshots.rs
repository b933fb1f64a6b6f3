//! Marks the records at which a snapshot begins and ends.
//!
//! Only the next message tells whether a record is the last one, so each record is held until then. A snapshot in parts
//! can span runs (decision 0100).

use super::Capture;
use super::changes::Change;
use super::condition::Condition;
use super::sequence::violation;
use crate::run::Failure;
use crate::source::output::Output;
use crate::source::truncation::{EarlierRows, earlier_rows};
use hstreamdb_proto::change::{Operation, SnapshotMark};

/// A shorter snapshot gets no warning that other tables wait.
const NOTICEABLE_ROWS: u64 = 1000;

/// A snapshot in progress.
#[derive(Debug)]
pub(super) struct Snapshot {
    earlier: EarlierRows,
    /// Whether an earlier run has begun it.
    is_continued: bool,
    /// Whether the held record is written. If it turns out to be the last one, it is written again with that mark.
    is_written: bool,
    /// The number of rows in this run. The other fields have the last one.
    rows: u64,
    emitted_at: String,
    key: String,
    data: String,
}

impl Snapshot {
    fn new(earlier: EarlierRows, is_continued: bool) -> Snapshot {
        let (emitted_at, key, data) = Default::default();
        Snapshot { earlier, is_continued, is_written: is_continued, rows: 0, emitted_at, key, data }
    }

    /// Returns the mark of the held record.
    fn mark(&self, is_last: bool) -> Option<SnapshotMark> {
        match (self.earlier, self.rows, is_last) {
            (EarlierRows::Shared, ..) | (EarlierRows::None, 0, _) => None,
            _ if self.is_written && !is_last => None,
            (_, 1.., true) if self.is_written => Some(SnapshotMark::Last),
            (EarlierRows::Own, 0, true) | (EarlierRows::None, 1, true) => Some(SnapshotMark::Only),
            (EarlierRows::Own, 0, false) => Some(SnapshotMark::Begin),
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
        let table = &self.tables[index];
        let earlier = match earlier_rows(self.run, self.context, &output.targets[index]).await? {
            EarlierRows::None if table.is_reset => EarlierRows::Own,
            earlier => earlier,
        };
        // A source may announce a snapshot early, and again before its rows.
        let is_announced = table.snapshot.as_ref().is_some_and(|open| open.rows == 0 && !open.is_continued);
        if table.condition.is_in_snapshot && !is_announced {
            self.warn_of_restart(index);
        }
        self.update(index, Condition::begin_snapshot);
        self.store_schema(index, output).await?;
        self.tables[index].snapshot = Some(Snapshot::new(earlier, false));
        self.has_new_snapshot = true;
        self.add_due_entry(output).await
    }

    /// Writes the held record, so that the next state covers it, or continues the snapshot of an earlier run.
    pub(super) async fn begin_part(
        &mut self,
        index: usize,
        id: u64,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        if self.tables[index].snapshot.is_none() && self.tables[index].condition.open_snapshot == Some(id) {
            let earlier = earlier_rows(self.run, self.context, &output.targets[index]).await?;
            self.tables[index].snapshot = Some(Snapshot::new(earlier, true));
        }
        let snapshot = self.take_snapshot(index)?;
        self.write_held(index, &snapshot, false, output).await?;
        self.tables[index].snapshot = Some(Snapshot { is_written: true, ..snapshot });
        self.update(index, |condition| condition.open_snapshot = Some(id));
        Ok(())
    }

    /// Forgets the held row of a snapshot that has given way, as the end of a run does. Changes of that row can follow.
    ///
    /// Only the included sources report `copying` between rows for that reason.
    pub(super) fn interrupt_snapshot(&mut self, index: usize) {
        let is_included = self.run.program.is_included();
        if self.tables[index].snapshot.take_if(|open| is_included && open.rows > 0).is_some() {
            self.end_snapshot_warnings();
        }
    }

    /// Writes the held truncate records before a transaction, which may change their tables.
    pub(super) async fn write_snapshot_starts(&mut self, output: &mut Output<'_>) -> Result<(), Failure> {
        for index in 0..self.tables.len() {
            let is_held = |snapshot: &mut Snapshot| snapshot.mark(false) == Some(SnapshotMark::Begin);
            if let Some(snapshot) = self.tables[index].snapshot.take_if(is_held) {
                self.write_bound(index, &snapshot, SnapshotMark::Begin, output).await?;
                self.tables[index].snapshot = Some(Snapshot { is_written: true, ..snapshot });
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
        self.write_held(index, &snapshot, false, output).await?;
        if self.tables[index].is_redeclared {
            Box::pin(self.store_schema(index, output)).await?;
        }
        (snapshot.rows, snapshot.is_written) = (snapshot.rows + 1, false);
        if snapshot.rows == NOTICEABLE_ROWS {
            self.warn_of_waiting_tables(index);
        }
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
        self.end_snapshot_warnings();
        if snapshot.is_continued && snapshot.rows == 0 {
            // No record can carry the mark.
            self.update(index, |condition| condition.open_snapshot = None);
            return Err(Failure::passing(format!(
                "the rest of the snapshot of {} has no row that can be stored; the next run reads the whole table",
                self.tables[index].name
            )));
        }
        self.write_held(index, &snapshot, true, output).await?;
        let consistent_at = (!self.sequence.has_reached(position)).then_some(position);
        self.update(index, |condition| condition.end_snapshot(consistent_at));
        self.review(output).await
    }

    fn take_snapshot(&mut self, index: usize) -> Result<Snapshot, Failure> {
        self.sequence.check_between("a part of a snapshot")?;
        self.tables[index].snapshot.take().ok_or_else(|| violation("a part of a snapshot without its start"))
    }

    async fn write_held(
        &mut self,
        index: usize,
        snapshot: &Snapshot,
        is_last: bool,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        match snapshot.mark(is_last) {
            Some(mark) => Box::pin(self.write_bound(index, snapshot, mark, output)).await,
            None if snapshot.is_written => Ok(()),
            None => self.write_held_row(index, snapshot, None, output),
        }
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
        let operation = Operation::Snapshot;
        let position = self.sequence.snapshot_record();
        let shard = output.targets[index].shard(key)?;
        self.write(
            index,
            shard,
            &Change { operation, position, mark, emitted_at, old: None, key, data },
            output,
        )
    }
}
