//! Appends each entry of a commit log once its records are durable, and trims the log.

use super::lifecycle::log_name;
use crate::run::{Failure, Run};
use crate::source::append::{Appender, Stored, append};
use hstream_records::commit_log::Commit;
use hstream_store::{Lsn, NewBatch, ProducerStamp, ShardId, background, now_ms};
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The log keeps at least this many bytes of entries, and at most about twice as many.
const KEPT_BYTES: u64 = 32 << 20;
/// Minimum interval between entries. Their times are distinct milliseconds, and must not outrun the clock.
const MIN_INTERVAL: Duration = Duration::from_millis(2);
/// The interval for each byte of an entry, which limits the log to 250 kB per second.
const INTERVAL_PER_BYTE: Duration = Duration::from_micros(4);

/// The next trim of the log. It is stored in the entries, so that short runs also trim.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct NextTrim {
    up_to: Lsn,
    /// The size of the later entries.
    bytes: u64,
}

impl NextTrim {
    /// Counts a durable entry, and returns the LSN up to which the log must be trimmed now.
    fn add(&mut self, lsn: Lsn, bytes: u32) -> Option<Lsn> {
        self.bytes += u64::from(bytes);
        let due =
            (self.bytes >= KEPT_BYTES).then(|| std::mem::replace(self, NextTrim { up_to: lsn, bytes: 0 }));
        due.map(|due| due.up_to).filter(|up_to| *up_to > 0)
    }
}

/// The entries of a run that are not durable yet.
pub(super) struct LogWriter<'r> {
    run: &'r Run,
    pub shard: ShardId,
    pub next_trim: NextTrim,
    /// The entries that wait, each with the number of its last record.
    waiting: VecDeque<(u64, Commit)>,
    /// The durable batches that no entry covers yet.
    uncovered: Vec<Stored>,
    /// The last covered LSN of each shard.
    ends: HashMap<ShardId, Lsn>,
    /// At most one append.
    appending: JoinSet<Result<Lsn, Failure>>,
    /// The numbers of the last entry before this run, and of the last one that was added, sent and acknowledged.
    inherited: u64,
    added: u64,
    sent: u64,
    durable: u64,
    added_at: Instant,
    /// The time and the size of the last entry that was sent.
    time_ms: u64,
    bytes: u32,
}

impl<'r> LogWriter<'r> {
    /// Continues a log after its `last` entry.
    pub fn new(run: &'r Run, shard: ShardId, last: &Commit, next_trim: NextTrim) -> LogWriter<'r> {
        LogWriter {
            run,
            shard,
            next_trim,
            waiting: VecDeque::new(),
            uncovered: Vec::new(),
            ends: HashMap::new(),
            appending: JoinSet::new(),
            inherited: last.number,
            added: last.number,
            sent: last.number,
            durable: last.number,
            added_at: Instant::now(),
            time_ms: last.time_ms,
            bytes: 0,
        }
    }

    /// Makes the next entry cover all that these shards have now.
    pub async fn cover(&mut self, shards: Vec<ShardId>) -> Result<(), Failure> {
        self.run.records.catch_up(&shards).await?;
        for shard in shards {
            self.ends.insert(shard, self.run.records.tail(shard)?);
        }
        Ok(())
    }

    /// Adds an entry that covers all records so far. Its number, time and LSNs are set later.
    pub fn add(&mut self, commit: Commit, appender: &mut Appender<'_>) {
        appender.batcher.seal();
        (self.added, self.added_at) = (self.added + 1, Instant::now());
        self.waiting.push_back((appender.batcher.watermark().read(), commit));
    }

    /// Returns the number of the last entry that was added.
    pub fn added(&self) -> u64 {
        self.added
    }

    /// Returns the number of the last durable entry.
    pub fn durable(&self) -> u64 {
        self.durable
    }

    /// Returns whether no append is in flight.
    pub fn is_idle(&self) -> bool {
        self.appending.is_empty()
    }

    /// Returns the time from which the rate limit allows an entry, or `None` while an earlier one waits.
    pub fn ready_at(&self) -> Option<Instant> {
        self.waiting.is_empty().then(|| self.added_at + MIN_INTERVAL.max(INTERVAL_PER_BYTE * self.bytes))
    }

    /// Starts the append of the next entry, if its records and the previous entry are durable.
    pub fn start(&mut self, appender: &mut Appender<'_>) -> Result<(), Failure> {
        self.uncovered.append(&mut appender.stored);
        let durable_record = appender.batcher.watermark().durable();
        if self.sent > self.durable || self.waiting.front().is_some_and(|(last, _)| *last > durable_record) {
            return Ok(());
        }
        let Some((last_record, mut commit)) = self.waiting.pop_front() else { return Ok(()) };
        let covered = self.uncovered.extract_if(.., |batch| batch.first <= last_record).map(|batch| {
            self.ends.insert(batch.shard, batch.lsn);
            batch.time_ms
        });
        // A join orders a table's changes by this time, and those of a stream by their append times.
        self.time_ms = covered.min().unwrap_or_else(now_ms).max(self.time_ms + 1);
        for (shard, end) in commit.tables.iter_mut().flat_map(|table| &mut table.ends) {
            *end = self.ends.get(shard).copied().unwrap_or_default();
        }
        let run = self.run;
        let shard = self.shard;
        let stamp =
            ProducerStamp { id: run.producer, epoch: run.number, sequence: self.sent - self.inherited };
        self.sent += 1;
        (commit.number, commit.time_ms) = (self.sent, self.time_ms);
        let batch = NewBatch { producer: Some(stamp), ..commit.encode()? };
        self.bytes = u32::try_from(batch.bytes.len()).unwrap_or(u32::MAX);
        let streams = run.streams.clone();
        let claim = run.claim.clone();
        let name = log_name(run.producer);
        self.appending.spawn(async move {
            Ok(append(streams.uncounted_log(), &claim, &name, shard, &batch).await?.lsn)
        });
        Ok(())
    }

    /// Waits until the entry in flight is durable. Cancel safe. Never resolves if there is none.
    pub async fn work(&mut self) -> Result<(), Failure> {
        let Some(ended) = self.appending.join_next().await else { return std::future::pending().await };
        let lsn = ended.map_err(|error| Failure::passing(format!("a commit was not stored: {error}")))??;
        self.durable = self.sent;
        if let Some(up_to) = self.next_trim.add(lsn, self.bytes) {
            let log = self.run.records.clone();
            let shard = self.shard;
            background::spawn(async move {
                if let Err(error) = log.trim(shard, up_to).await {
                    tracing::debug!(shard, %error, "cannot trim a commit log; the next trim removes these entries too");
                }
            });
        }
        Ok(())
    }

    /// Waits until all records and entries are durable.
    pub async fn flush(&mut self, appender: &mut Appender<'_>) -> Result<(), Failure> {
        appender.flush().await?;
        self.start(appender)?;
        while !self.is_idle() {
            self.work().await?;
            self.start(appender)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trim_leaves_the_newest_entries() {
        let (mut next, bytes) = (NextTrim::default(), u32::try_from(KEPT_BYTES / 2).unwrap());
        let trims: Vec<_> = (1..=6).map(|lsn| next.add(lsn, bytes)).collect();
        assert_eq!(trims, [None, None, None, Some(2), None, Some(4)]);
    }
}
