//! Merges the changes of tables with each other, and with the records of streams, by time.
//!
//! A change reaches a log later than its time says. The merge therefore works in rounds. A round takes the batches that
//! are stored, and then notes the tails of each table's input. A batch waits until every other table has either
//! published a later change, or applied its input up to those tails. Within one millisecond, changes precede records.
//! Among themselves, the tables of one capture source follow the rules of [`alignment`] instead.

use super::alignment::{self, Alignment};
use super::log_reader::LogReader;
use crate::failure::Failure;
use crate::hold::InputHold;
use crate::input::{Content, Fetched};
use futures::future::select_all;
use hstream_records::commit_log::batch_position;
use hstream_store::{LogStore, Retry, ShardId, StoreError};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The longest time for which the changes of one table wait for another table. The records of streams wait without a
/// limit.
const MAX_TABLE_WAIT: Duration = Duration::from_secs(1);

/// The inputs of a follower that wait for their turn.
#[derive(Debug)]
pub(crate) struct Merge {
    log: Arc<dyn LogStore>,
    pub(super) tables: Vec<LogReader>,
    /// The shards of the streams.
    streams: Vec<ShardId>,
    /// The batches of the streams in this round.
    pub records: VecDeque<Arc<Fetched>>,
    /// The time of the last change that belongs to this round.
    round_ms: Option<u64>,
    /// When the tables that have not caught up count as late.
    deadline: Option<Instant>,
    pub hold: InputHold,
    alignment: Alignment,
}

impl Merge {
    pub(super) fn new(
        log: Arc<dyn LogStore>,
        tables: Vec<LogReader>,
        streams: Vec<ShardId>,
        alignment: Alignment,
    ) -> Merge {
        let (records, hold) = Default::default();
        Merge { log, tables, streams, records, round_ms: None, deadline: None, hold, alignment }
    }

    pub fn has_captured_table(&self) -> bool {
        self.tables.iter().any(|table| table.source != 0)
    }

    /// Whether there is one table, or all tables have one source.
    fn has_one_origin(&self) -> bool {
        self.tables
            .split_first()
            .is_some_and(|(first, rest)| rest.iter().all(|table| table.is_sibling_of(first)))
    }

    /// Whether the round needs the tails of a table's input.
    fn lacks_tails(&self) -> bool {
        (!self.has_one_origin() || !self.records.is_empty()) && self.tables.iter().any(LogReader::lacks_tails)
    }

    pub fn has_streams(&self) -> bool {
        !self.streams.is_empty()
    }

    /// Whether a log had more than one read could take, and can be read now.
    pub fn has_backlog(&mut self) -> bool {
        self.tables.iter_mut().any(|table| table.was_full && table.can_read())
    }

    pub fn buffered_bytes(&self) -> usize {
        let records = self.records.iter().map(|fetched| fetched.batch.bytes.len());
        self.tables.iter().map(|table| table.bytes).chain(records).sum()
    }

    /// Returns the time and the table of the earliest change that a hold allows.
    fn first_change(&self) -> Option<(u64, usize)> {
        let first = |(index, table): (usize, &LogReader)| {
            let batch =
                table.offered().filter(|batch| batch.lsn <= self.hold.allowance(table.shard).last())?;
            Some((batch.time_ms, index))
        };
        self.tables.iter().enumerate().filter_map(first).min()
    }

    pub fn is_in_round(&self) -> bool {
        !self.records.is_empty()
            || self.first_change().is_some_and(|(time_ms, _)| Some(time_ms) <= self.round_ms)
    }

    /// Whether a fetch would make progress without new records of the streams.
    pub fn has_work(&mut self) -> bool {
        if self.deadline.take_if(|deadline| *deadline <= Instant::now()).is_some() {
            for table in &mut self.tables {
                table.is_late = table.offered().is_none() && table.next_ms().is_some();
            }
        }
        // A view cannot answer within a commit.
        let has_passed_hold = |table: &LogReader| table.has_begun && table.is_at_limit(&self.hold);
        if self.tables.iter().any(has_passed_hold) {
            self.hold.end();
        }
        let can_read = self.tables.iter_mut().any(LogReader::can_read);
        self.alignment.has_work(&mut self.tables, &self.hold)
            || can_read
            || (self.is_in_round() && self.lacks_tails())
            || self.next_input().is_some()
            || (!self.is_in_round() && self.first_change().is_some())
    }

    /// Waits until that may be so. Cancel-safe.
    pub async fn work(&mut self) -> Result<(), Failure> {
        let mut limits = self.hold.changes();
        if !self.has_work() {
            let due = self.deadline.into_iter().chain(self.alignment.next_poll(&self.tables)).min();
            let logs = select_all(self.tables.iter_mut().map(|table| Box::pin(table.readable())));
            tokio::select! {
                (readable, ..) = logs => readable?,
                _ = limits.changed() => {}
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }
        Ok(())
    }

    async fn fill(&mut self) -> Result<(), Failure> {
        for table in &mut self.tables {
            table.fill(&*self.log).await?;
        }
        Ok(())
    }

    /// Reads the logs for a new round, and returns the time of their last change. The streams then have all earlier
    /// records.
    pub async fn read_changes(&mut self) -> Result<Option<u64>, Failure> {
        self.fill().await?;
        let newest = |table: &LogReader| table.newest_ms(self.hold.allowance(table.shard).last());
        let newest_ms = self.tables.iter().filter_map(newest).max();
        if newest_ms.is_some() {
            catch_up(&*self.log, &self.streams).await?;
        }
        Ok(newest_ms)
    }

    /// Begins a round with batches of the streams, which have no other records before `drained_ms`.
    pub fn begin_round(&mut self, records: VecDeque<Arc<Fetched>>, drained_ms: Option<u64>) {
        self.round_ms = records.iter().map(|fetched| fetched.batch.time_ms).chain(drained_ms).max();
        (self.records, self.deadline) = (records, None);
        self.tables.iter_mut().for_each(LogReader::forget_tails);
    }

    /// Returns the batches whose turn has come, in order.
    pub async fn release(&mut self) -> Result<VecDeque<Arc<Fetched>>, Failure> {
        self.alignment.find_start(&*self.log, &mut self.tables).await?;
        self.fill().await?;
        self.note_tails().await?;
        let mut released = VecDeque::from_iter(self.take_boundary(0));
        while let Some(input) = self.next_input() {
            let Some(table) = self.tables.get_mut(input) else {
                released.extend(self.records.pop_front());
                continue;
            };
            let Some((batch, ends_commit)) = table.pop() else { break };
            let time_ms = batch.time_ms;
            let is_whole = !self.alignment.note_release(table) && ends_commit;
            released.push_back(Arc::new(Fetched::new(table.shard, batch, Content::Changes { is_whole })));
            released.extend(self.take_boundary(time_ms));
        }
        self.mark_cuts(&mut released);
        if self.is_in_round() {
            self.deadline.get_or_insert(Instant::now() + MAX_TABLE_WAIT);
        } else {
            // A later batch of the same millisecond needs new tails.
            (self.round_ms, self.deadline) = (None, None);
        }
        Ok(released)
    }

    /// Fetches the tails that the round and the probes need, and reads the logs up to theirs.
    async fn note_tails(&mut self) -> Result<(), Failure> {
        let for_round = self.lacks_tails();
        let probes = Vec::from_iter(alignment::due_probes(&self.tables));
        if !for_round && probes.is_empty() {
            return Ok(());
        }
        catch_up(&*self.log, &Vec::from_iter(self.tables.iter().flat_map(LogReader::shards))).await?;
        if for_round {
            self.tables.iter_mut().try_for_each(|table| table.await_tails(&*self.log))?;
        }
        for (index, entry_ms) in probes {
            self.tables.get_mut(index).map_or(Ok(()), |table| table.probe(&*self.log, entry_ms))?;
        }
        self.fill().await
    }

    fn take_boundary(&mut self, time_ms: u64) -> Option<Arc<Fetched>> {
        Some(Fetched::marker(
            time_ms,
            Content::Boundary(self.alignment.take_boundary(&self.tables, &self.hold)?),
        ))
    }

    /// Another input can stop a commit between two milliseconds. The table has had that state, and no statement spans
    /// it.
    fn mark_cuts(&self, released: &mut VecDeque<Arc<Fetched>>) {
        for table in self.tables.iter().filter(|table| table.source == 0) {
            let last =
                released.iter_mut().rfind(|fetched| fetched.shard == table.shard).and_then(Arc::get_mut);
            if let Some(last) = last
                && table.first().is_some_and(|next| next.time_ms > last.batch.time_ms)
            {
                last.content = Content::Changes { is_whole: true };
            }
        }
    }

    /// Returns the index of the table whose turn it is. The streams have the index after the last table.
    fn next_input(&self) -> Option<usize> {
        let record_ms = self.records.front().map(|fetched| fetched.batch.time_ms);
        let is_alone = self.has_one_origin() && self.streams.is_empty();
        if let Some((time_ms, index)) = self.first_change()
            && (is_alone || Some(time_ms) <= record_ms.or(self.round_ms))
        {
            let changed = self.tables.get(index)?;
            let has_passed = |table: &LogReader| match table.is_sibling_of(changed) {
                true => alignment::has_reached(table, time_ms, &self.hold),
                false => table.is_late || self.next_ms(table).is_none_or(|next| next >= time_ms),
            };
            return self.tables.iter().all(has_passed).then_some(index);
        }
        let record_ms = record_ms?;
        // A captured record must see the rows of earlier transactions, even if their entry is late.
        let is_captured =
            || self.records.front().is_some_and(|record| batch_position(&record.batch).is_some());
        let has_passed = |table: &LogReader| {
            let next_ms = self.next_ms(table).or_else(|| table.uncommitted_ms().filter(|_| is_captured()));
            next_ms.is_none_or(|next| next > record_ms)
        };
        self.tables.iter().all(has_passed).then_some(self.tables.len())
    }

    /// Like [`LogReader::next_ms`]. The limit of a hold includes all changes that the held records must see.
    fn next_ms(&self, table: &LogReader) -> Option<u64> {
        table.next_ms().filter(|_| !table.is_at_limit(&self.hold))
    }
}

async fn catch_up(log: &dyn LogStore, shards: &[ShardId]) -> Result<(), StoreError> {
    let mut tries = Retry::default();
    while !shards.is_empty() {
        match log.catch_up(shards).await {
            Err(StoreError::Unreachable(_)) if tries.again().await => {}
            caught_up => return caught_up,
        }
    }
    Ok(())
}
