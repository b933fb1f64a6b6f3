//! Sends the records of all tables up to a commit, in the order of their positions.

use super::exchange::Halt;
use super::lanes::Loaded;
use super::state::Mirror;
use super::table::Buffers;
use crate::airbyte::Rejected;
use crate::run::Failure;
use crate::sink::pending_states::{Amount, ShardOffset, ShardProgress, add};
use crate::sink::stream_context::unreadable;
use crate::task_log::Level;
use hstream_records::commit_log::MAX_COMMIT_BYTES;
use hstream_store::memory::scaled;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::change::{Attributes, Position, attribute};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use tokio::time::Instant;

/// The input is written when it has this size.
const WRITE_BYTES: usize = 256 << 10;

/// The records of one shard up to the commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Range {
    table: usize,
    shard: ShardId,
    end: Lsn,
}

/// Records without a position come first, in the order of their append times.
type SortKey = (Option<Position>, u64);

impl Mirror<'_> {
    /// Sends all records up to the ends of the tables. Returns false if the run stops before that.
    ///
    /// If `is_backlog` is set, they may be more than one commit covers, so states are sent between their transactions.
    pub async fn merge(&mut self, is_backlog: bool) -> Result<bool, Halt> {
        let mut ranges = Vec::new();
        for (index, table) in self.tables.iter().enumerate().filter(|(_, table)| table.is_behind()) {
            ranges.extend(table.ends.iter().map(|&(shard, end)| Range { table: index, shard, end }));
        }
        let mut heads = BinaryHeap::new();
        for range in ranges {
            heads.extend(self.head(range).await?.map(|key| Reverse((key, range))));
        }
        let mut buffers = Buffers::default();
        let mut last = None;
        let write_bytes = scaled(WRITE_BYTES);
        while let Some(Reverse((_, range))) = heads.pop() {
            while let Some(key) = self.head(range).await? {
                if heads.peek().is_some_and(|Reverse((other, _))| *other < key) {
                    heads.push(Reverse((key, range)));
                    break;
                }
                if is_backlog
                    && self.may_commit(std::mem::replace(&mut last, key.0), key.0)
                    && self.is_state_due()
                {
                    self.state();
                }
                if let Some(rejected) = self.send(range, &mut buffers) {
                    self.reject(rejected).await?;
                }
                if self.buffer.len() >= write_bytes {
                    self.flush().await?;
                    if self.run.stop.is_cancelled() {
                        return Ok(false);
                    }
                }
            }
        }
        Ok(true)
    }

    fn may_commit(&self, last: Option<Position>, next: Option<Position>) -> bool {
        // Messages are larger than records, and the open transaction may begin with earlier ones of the source.
        let is_too_large = self.open.amount.bytes > 4 * MAX_COMMIT_BYTES as u64;
        is_too_large
            || last.zip(next).is_none_or(|(last, next)| next.is_snapshot() || !last.is_same_transaction(next))
    }

    /// Loads the next record of a range, and returns its key. Returns `None` at the end, and if the table has failed.
    async fn head(&mut self, Range { table, shard, end }: Range) -> Result<Option<SortKey>, Failure> {
        let Some(table) = self.tables.get_mut(table).filter(|table| table.is_active()) else {
            return Ok(None);
        };
        let mut has_caught_up = false;
        while table.next_lsn(shard) <= end {
            if let Some(lane) = self.lanes.get(shard)
                && let Some(record) = lane.peek()
            {
                if lane.lsn <= end {
                    let position = Attributes::find(record, attribute::POSITION).and_then(Position::parse);
                    return Ok(Some((position, lane.time_ms)));
                }
                // A restore leaves LSNs unused.
                table.position.offsets.insert(shard, ShardOffset::after(end));
                break;
            }
            let loaded = self.lanes.load(shard, table.position.offsets.get(&shard).copied()).await;
            match loaded.map_err(|error| unreadable(&table.commit.stream, error))? {
                Loaded::Batch => {}
                Loaded::Gap(to) => {
                    let text = format!(
                        "stream {:?} has lost unread records up to batch {shard}-{to}",
                        table.commit.stream
                    );
                    self.run.log.line(Level::WARN, &text);
                    table.skip(shard, to);
                    self.open.began.get_or_insert_with(Instant::now);
                }
                Loaded::Nothing if !has_caught_up => {
                    self.run.records.catch_up(&[shard]).await?;
                    has_caught_up = true;
                }
                Loaded::Nothing if self.run.records.tail(shard)? >= end => {
                    table.position.offsets.insert(shard, ShardOffset::after(end));
                }
                Loaded::Nothing => {
                    let stream = &table.commit.stream;
                    return Err(Failure::passing(format!(
                        "stream {stream:?} lacks records that its source has committed"
                    )));
                }
            }
        }
        Ok(None)
    }

    /// Appends the record that [`Mirror::head`] has loaded, or returns it as rejected.
    fn send(&mut self, Range { table, shard, .. }: Range, buffers: &mut Buffers) -> Option<Rejected> {
        let table = self.tables.get_mut(table)?;
        let lane = self.lanes.get(shard)?;
        let (record, to) = lane.pop()?;
        let start = self.buffer.len();
        let is_object = table.send(&record, (shard, to, lane.time_ms), buffers, &mut self.buffer);
        let amount = Amount { records: 1, bytes: (self.buffer.len() - start) as u64 };
        self.open.began.get_or_insert_with(Instant::now);
        self.open.amount.add(amount);
        add(&mut self.open.moved, shard, ShardProgress { to, amount });
        (!is_object)
            .then(|| Rejected { record: to.record(shard), reason: "it is not a JSON object".to_owned() })
    }
}
