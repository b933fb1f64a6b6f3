//! Writes changes with their attributes, and skips those that are stored already or do not fit.

use super::Capture;
use super::condition::Condition;
use super::sequence::Transaction;
use crate::airbyte::capture::ChangedRow;
use crate::run::Failure;
use crate::settings::OnTableError;
use crate::source::output::{BadRecord, Defect, Output};
use crate::source::target::{EMITTED_AT_ATTRIBUTE, Target};
use crate::source::truncation;
use hstream_records::commit_log::MAX_COMMIT_BYTES;
use hstream_records::encoder::{Batch, Header, NewRecord, added_len};
use hstream_store::{MAX_BATCH_EXCESS, ShardId};
use hstreamdb_proto::change::{Operation, Position, SnapshotMark, attribute, field};

/// An upper bound of a batch's framing and of the attributes whose size does not depend on the source.
const MAX_OVERHEAD_BYTES: usize = 512;

/// A record before it is encoded.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change<'a> {
    pub operation: Operation,
    pub position: Position,
    pub mark: Option<SnapshotMark>,
    pub emitted_at: &'a str,
    pub old: Option<&'a str>,
    /// The partition key.
    pub key: &'a str,
    pub data: &'a str,
}

impl<'a> Change<'a> {
    fn encode(&self, header: &'a mut Header, target: &Target, transaction: &Transaction) -> NewRecord<'a> {
        header.reset_to(&target.header);
        header.add(attribute::POSITION, &self.position.text());
        header.add(attribute::OPERATION, self.operation.name().as_bytes());
        if !self.position.is_snapshot() {
            header.add(attribute::TRANSACTION, transaction.id.as_bytes());
            header.add(attribute::COMMIT_TIME, transaction.time.as_bytes());
        }
        if let Some(mark) = self.mark {
            header.add(attribute::SNAPSHOT, mark.name().as_bytes());
        }
        self.with_header(header)
    }

    fn with_header(&self, header: &'a Header) -> NewRecord<'a> {
        let emitted_at = Some(self.emitted_at).filter(|time| !time.is_empty());
        let attributes = [(EMITTED_AT_ATTRIBUTE, emitted_at), (attribute::OLD_ROW, self.old)];
        NewRecord { header, attributes, key: self.key, payload: self.data.as_bytes() }
    }
}

impl Capture<'_> {
    /// Handles a RECORD message. `key` is a buffer.
    ///
    /// The rare branches are boxed, so that the future of each record stays small.
    pub async fn row(
        &mut self,
        row: &ChangedRow<'_>,
        key: &mut String,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        let is_snapshot = row.operation == Operation::Snapshot;
        // The row of a snapshot gets its position and mark later. These have at least the same size.
        let (position, mark) = match is_snapshot {
            true => (
                Position { ordinal: Position::FIRST_SNAPSHOT_ORDINAL, ..self.committed },
                Some(SnapshotMark::First),
            ),
            false => (self.sequence.change(row.ordinal)?, None),
        };
        let Some(target) = output.targets.exact(row.stream()) else { return Ok(()) };
        target.tally.record();
        if !is_snapshot && position <= self.committed {
            return Ok(());
        }
        target.read_key(row.data, key);
        let ChangedRow { operation, emitted_at, old, data, .. } = *row;
        let index = target.position;
        let change = Change { operation, position, mark, emitted_at, old, key, data };
        if let Some(defect) =
            row.rejected.as_deref().map(Defect::Rejected).or_else(|| self.oversize(&change, target))
        {
            let record = BadRecord { stream: row.stream(), key, data, defect };
            return Box::pin(self.skip(index, record, (!is_snapshot).then_some(position), output)).await;
        }
        if is_snapshot {
            return self.snapshot_row(index, &change, output).await;
        }
        let shard = target.shard(key)?;
        if self.tables[index].is_redeclared && !self.is_stored(index, shard, position) {
            Box::pin(self.store_schema(index, output)).await?;
        }
        self.include(position);
        self.write(index, shard, &change, output)?;
        if let Some(repaired) = self.tables[index].condition.repaired_by(data) {
            self.update(index, |condition| condition.repair(repaired));
        }
        Ok(())
    }

    /// Handles a record of which only the start was read.
    pub async fn truncated_row(
        &mut self,
        record: BadRecord<'_>,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        let position = self.sequence.is_in_transaction().then(|| self.sequence.change(None)).transpose()?;
        match output.targets.exact(record.stream).map(|target| target.position) {
            Some(index) if position.is_none_or(|position| position > self.committed) => {
                self.skip(index, record, position, output).await
            }
            _ => Ok(()),
        }
    }

    /// Handles the truncation of a table in the database.
    pub(super) async fn truncate(
        &mut self,
        index: usize,
        position: Position,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        if position > self.committed {
            self.include(position);
            self.write_truncation(index, position, None, output).await?;
            self.update(index, Condition::truncate);
        }
        Ok(())
    }

    /// Adds the truncate record to each shard of a table, after all earlier records and before all later ones.
    pub(super) async fn write_truncation(
        &mut self,
        index: usize,
        position: Position,
        mark: Option<SnapshotMark>,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        let operation = Operation::Truncate;
        let data = field::TRUNCATE_RECORD;
        let change = Change { operation, position, mark, emitted_at: "", old: None, key: "", data };
        let stream = self.tables[index].stream.clone();
        if mark.is_some() {
            output.appender.flush().await?;
            let tails = stream.shards.iter().map(|shard| self.run.records.tail(shard.id).unwrap_or(0));
            self.tables[index].before_snapshot = tails.collect();
        }
        output.appender.barrier(&stream).await?;
        stream.shards.iter().try_for_each(|shard| self.write(index, shard.id, &change, output))?;
        output.appender.barrier(&stream).await
    }

    /// Adds a record to the batch of a shard, unless the shard has it already.
    pub(super) fn write(
        &mut self,
        index: usize,
        shard: ShardId,
        change: &Change<'_>,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        if self.is_stored(index, shard, change.position) {
            return Ok(());
        }
        let target = &mut output.targets[index];
        let batcher = &mut output.appender.batcher;
        let queue = target.queue(batcher, shard);
        let before = batcher.pending_bytes();
        let record = change.encode(&mut self.header, target, &self.sequence.transaction);
        // The size of a row was checked before.
        batcher.push_with_excess(queue, &record, MAX_BATCH_EXCESS).map_err(|_| truncation::too_large())?;
        let table = &mut self.tables[index];
        table.written.insert(shard, change.position);
        if change.mark.is_some_and(SnapshotMark::ends) && !table.before_snapshot.is_empty() {
            table.superseded = std::mem::take(&mut table.before_snapshot);
        }
        self.part_bytes += batcher.pending_bytes() - before;
        // Every record up to the position of an entry must be in its stream.
        let is_complete = match change.operation {
            Operation::Truncate => false,
            Operation::Snapshot => self.sequence.is_whole(),
            _ => change.position == self.sequence.newest,
        };
        if self.part_bytes > MAX_COMMIT_BYTES && is_complete {
            self.add_entry(output);
        }
        Ok(())
    }

    fn is_stored(&self, index: usize, shard: ShardId, position: Position) -> bool {
        self.tables[index].written.get(&shard).is_some_and(|last| position <= *last)
    }

    fn include(&mut self, position: Position) {
        self.sequence.include(position);
        self.is_due = true;
    }

    /// The attributes that [`Change::encode`] adds do not count, up to [`MAX_BATCH_EXCESS`].
    fn oversize(&mut self, change: &Change<'_>, target: &Target) -> Option<Defect<'static>> {
        let transaction = &self.sequence.transaction;
        let table = &self.tables[target.position].name;
        let texts = [
            change.data,
            change.key,
            change.old.unwrap_or_default(),
            change.emitted_at,
            &transaction.id,
            table,
        ];
        if texts.iter().map(|text| text.len()).sum::<usize>() + MAX_OVERHEAD_BYTES <= self.run.max_record_size
        {
            return None;
        }
        let stored = Batch::len_alone(added_len(&change.encode(&mut self.header, target, transaction)));
        let bytes = Batch::len_alone(added_len(&change.with_header(&target.header)))
            .max(stored.saturating_sub(MAX_BATCH_EXCESS));
        (bytes > self.run.max_record_size).then_some(Defect::TooLarge(bytes))
    }

    /// Skips a record and makes its table stale, or fails the run. The row of a snapshot has no position.
    async fn skip(
        &mut self,
        index: usize,
        record: BadRecord<'_>,
        position: Option<Position>,
        output: &Output<'_>,
    ) -> Result<(), Failure> {
        output.skip(record, Some(self.policy.on_table_error == OnTableError::Continue)).await?;
        if let Some(position) = position {
            self.include(position);
        }
        let log = &self.run.log;
        self.update(index, |condition| condition.skip_row(record.data, record.defect, |text| log.mask(text)));
        Ok(())
    }
}
