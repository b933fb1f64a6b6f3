//! Compares a complete read with the records before it, and appends the deletions.
//!
//! Keys are held as 64-bit hashes. A collision can only keep a row. If the hashes exceed their limit, the comparison
//! takes several passes, each for one range of hashes.

use super::Caveat;
use super::marks::{Tails, tails};
use crate::airbyte::{PrimaryKey, StreamName};
use crate::run::{Failure, Run};
use crate::source::append::Appender;
use crate::source::target::{NAMESPACE_ATTRIBUTE, Row, STREAM_ATTRIBUTE, Target};
use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use hstream_records::content::Content;
use hstream_records::cursor::{Cursor, Step};
use hstream_records::decoder::Unpacked;
use hstream_store::{FIRST_LSN, ReadLimits, StoredBatch, now_ms};
use hstreamdb_proto::change::Attributes;
use hstreamdb_proto::change::field::DELETED_AT;
use hstreamdb_proto::change::payload::{Change, Input, Reader};
use serde_json::Value;
use std::collections::BTreeSet;

const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 1024, max_bytes: 1 << 20 };
/// The comparison waits for its deletions once this many bytes are not durable.
const MAX_PENDING_BYTES: usize = 1 << 20;

/// The result of a comparison.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub deleted: u64,
    pub caveat: Option<Caveat>,
}

/// The comparison of one stream.
pub(super) struct Comparison<'a, 'r> {
    pub run: &'r Run,
    pub target: &'a mut Target,
    pub appender: &'a mut Appender<'r>,
    /// The earlier records follow these positions.
    pub compared: &'a Tails,
    /// The records of the complete read follow these positions.
    pub start: &'a Tails,
    /// Maximum number of hashes in memory. At least 1.
    pub max_keys: usize,
    /// Whether the complete read has a record without a key. Such records then say nothing about a new key.
    pub has_keyless_rows: bool,
}

impl Comparison<'_, '_> {
    /// Deletes the keys that the read lacks, and returns once the deletions are durable.
    pub async fn run(mut self) -> Result<Outcome, Failure> {
        let mut outcome = Outcome::default();
        let mut first = Some(0);
        while let Some(from) = first {
            let mut keys =
                KeyRange { first: from, last: u64::MAX, known: BTreeSet::new(), max_keys: self.max_keys };
            if let Some(caveat) = self.collect(&mut keys).await? {
                outcome.caveat = Some(caveat);
                break;
            }
            self.delete_others(&mut keys, &mut outcome).await?;
            first = keys.last.checked_add(1);
        }
        Ok(outcome)
    }

    /// Collects the keys of the read, including those that it has already deleted. Returns a reason to distrust it.
    async fn collect(&mut self, keys: &mut KeyRange) -> Result<Option<Caveat>, Failure> {
        let end = tails(self.run, &self.target.stream).await?;
        let mut scan = Scan::open(self.run, self.start, &end)?;
        let mut has_rows = false;
        let mut scratch = Vec::new();
        while let Some(records) = scan.next(&self.target.name).await? {
            for record in &records {
                let Content::Object(data) = Content::read(record, &mut scratch) else { continue };
                let Some(hash) = self.target.key().hash(data) else {
                    self.has_keyless_rows = true;
                    continue;
                };
                has_rows = has_rows || !is_deletion(data);
                keys.insert(hash);
            }
        }
        if scan.has_gap {
            return Ok(Some(Caveat::ReadRemoved));
        }
        Ok(if has_rows { None } else { Some(Caveat::Empty) })
    }

    /// Deletes the keys of the earlier records that are in the range and not known.
    async fn delete_others(&mut self, keys: &mut KeyRange, outcome: &mut Outcome) -> Result<(), Failure> {
        let time = i64::try_from(now_ms()).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
        let time = time.to_rfc3339_opts(SecondsFormat::Millis, true);
        let mut scan = Scan::open(self.run, self.compared, self.start)?;
        let mut scratch = Vec::new();
        let mut partition_key = String::new();
        while let Some(records) = scan.next(&self.target.name).await? {
            for record in &records {
                let Content::Object(data) = Content::read(record, &mut scratch) else { continue };
                let Some(hash) = self.target.key().hash(data) else {
                    if !self.has_keyless_rows && self.target.key().is_absent(data) {
                        outcome.caveat = Some(Caveat::KeyChanged);
                    }
                    continue;
                };
                if !keys.lacks(hash) || is_deletion(data) {
                    continue;
                }
                keys.insert(hash);
                let deletion = deletion(self.target.key(), data, &time);
                let row = Row { data: &deletion, emitted_at: "", meta: None };
                let pushed = self.target.push(&mut self.appender.batcher, row, &mut partition_key)?;
                pushed.map_err(|_| {
                    Failure::lasting("max-record-size is too small for the deletion of a row")
                })?;
                outcome.deleted += 1;
            }
            if self.appender.batcher.pending_bytes() >= MAX_PENDING_BYTES {
                self.flush().await?;
            }
        }
        if scan.has_gap {
            outcome.caveat = Some(Caveat::EarlierRemoved);
        }
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), Failure> {
        self.appender.flush().await?;
        self.appender.stored.clear();
        Ok(())
    }
}

fn is_deletion(data: &str) -> bool {
    matches!(Change::of_json(data, Reader::Sink, Input::Auto), Ok(Change::Marked(_)))
}

/// Builds the record that deletes the row `data`.
fn deletion(key: &PrimaryKey, data: &str, time: &str) -> String {
    let fields = key.fields(data).into_iter().map(|(name, value)| format!("{}:{value},", Value::from(name)));
    format!(r#"{{{}"{DELETED_AT}":"{time}"}}"#, fields.collect::<String>())
}

/// The known hashes from `first` to `last`. The range shrinks so that they stay within their limit.
struct KeyRange {
    first: u64,
    last: u64,
    known: BTreeSet<u64>,
    max_keys: usize,
}

impl KeyRange {
    /// Returns whether a hash is in the range and not known.
    fn lacks(&self, hash: u64) -> bool {
        (self.first..=self.last).contains(&hash) && !self.known.contains(&hash)
    }

    fn insert(&mut self, hash: u64) {
        if (self.first..=self.last).contains(&hash) {
            self.known.insert(hash);
        }
        if self.known.len() > self.max_keys
            && let Some(greatest) = self.known.pop_last()
        {
            self.last = greatest.saturating_sub(1);
        }
    }
}

/// Reads a stream between two sets of tails, one batch at a time.
struct Scan<'r> {
    run: &'r Run,
    cursors: Vec<Cursor>,
    batches: std::vec::IntoIter<StoredBatch>,
    /// Whether records in the range were trimmed or lost.
    has_gap: bool,
}

impl<'r> Scan<'r> {
    fn open(run: &'r Run, after: &Tails, until: &Tails) -> Result<Scan<'r>, Failure> {
        let mut cursors = Vec::new();
        for (shard, end) in until {
            let first = after.get(shard).map_or(FIRST_LSN, |tail| tail.saturating_add(1));
            cursors.push(Cursor::open(&*run.records, *shard, first, Some(*end))?);
        }
        Ok(Scan { run, cursors, batches: Vec::new().into_iter(), has_gap: false })
    }

    /// Returns the records of the next batch that came from the source's stream `name`.
    async fn next(&mut self, name: &StreamName) -> Result<Option<Vec<Bytes>>, Failure> {
        loop {
            if let Some(batch) = self.batches.next() {
                // Reads from the store's cache never wait.
                tokio::task::yield_now().await;
                // Appends are not validated, so a malformed batch is that of another writer.
                let Ok(batch) = Unpacked::open_aside(batch).await else { continue };
                return Ok(Some(
                    batch.records().iter().filter(|record| is_from(name, record)).cloned().collect(),
                ));
            }
            let Some(cursor) = self.cursors.last_mut() else { return Ok(None) };
            match cursor.step(&*self.run.records, READ_LIMITS).await? {
                Step::Batches(batches) => {
                    self.has_gap |= cursor.gap().is_some_and(|gap| gap.from <= gap.to);
                    self.batches = batches.into_iter();
                }
                Step::Done => drop(self.cursors.pop()),
                // The store has fewer records than it had at the mark.
                Step::AtTail => {
                    self.has_gap = true;
                    self.cursors.pop();
                }
            }
        }
    }
}

fn is_from(name: &StreamName, record: &[u8]) -> bool {
    Attributes::find(record, STREAM_ATTRIBUTE) == Some(name.name.as_bytes())
        && Attributes::find(record, NAMESPACE_ATTRIBUTE) == name.namespace.as_deref().map(str::as_bytes)
}
