//! Turns the snapshot of a table into the rows that the table had at an earlier position of its log.

use super::log_reader::LogCursor;
use super::tables::FollowedTable;
use crate::change_log::RowChange;
use crate::engine::row_snapshot::KeyedRow;
use crate::failure::{Failure, engine_failure};
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_store::memory::scaled;
use hstream_store::{LogStore, Lsn};
use std::collections::{BTreeMap, VecDeque};

/// Memory for old rows. If the log has more, it is read again for each range of keys.
const MAX_OLD_BYTES: usize = if cfg!(test) { 256 } else { 32 << 20 };
/// Memory of an entry besides its key and its row.
const ENTRY_BYTES: usize = 96;

/// For a range of keys, the old rows of those that have changed between the start of a use and a snapshot.
#[derive(Debug, Default)]
pub(super) struct Rewind {
    /// `None` is a row that did not exist.
    old: BTreeMap<Bytes, Option<Bytes>>,
    /// The last key of the range, unless the range has no end.
    pub last: Option<Bytes>,
    bytes: usize,
}

impl Rewind {
    /// Reads the log up to the position `end`, for a range that begins after a key. It skips `offset` changes.
    pub async fn load(
        log: &dyn LogStore,
        (table, offset): (&FollowedTable, u32),
        end: Lsn,
        after: &[u8],
    ) -> Result<Rewind, Failure> {
        log.catch_up(&[table.shard]).await?;
        let mut rewind = Rewind::default();
        let mut cursor = LogCursor::open(log, table, table.start)?;
        while cursor.next() < end {
            cursor.readable().await?;
            for (header, batch) in cursor.read(log).await? {
                if batch.lsn >= end || header.is_empty {
                    continue;
                }
                let skipped = if batch.lsn == table.start { offset as usize } else { 0 };
                for record in Unpacked::open(&batch).map_err(engine_failure)?.records().iter().skip(skipped) {
                    let change = RowChange::parse(record).ok_or_else(|| cursor.lost())?;
                    if change.key > after {
                        rewind.add(change);
                    }
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(rewind)
    }

    fn covers(&self, key: &[u8]) -> bool {
        self.last.as_deref().is_none_or(|last| key <= last)
    }

    fn add(&mut self, RowChange { key, old, .. }: RowChange<'_>) {
        if !self.covers(key) || self.old.contains_key(key) {
            return;
        }
        let size = |key: &[u8], old: Option<&[u8]>| ENTRY_BYTES + key.len() + old.map_or(0, <[u8]>::len);
        self.bytes += size(key, old);
        self.old.insert(Bytes::copy_from_slice(key), old.map(Bytes::copy_from_slice));
        while self.bytes > scaled(MAX_OLD_BYTES)
            && self.old.len() > 1
            && let Some((key, old)) = self.old.pop_last()
        {
            self.bytes -= size(&key, old.as_deref());
            self.last = self.old.keys().next_back().cloned();
        }
    }

    /// Whether all keys of the range are taken, and a further range follows.
    pub fn is_used_up(&self) -> bool {
        self.last.is_some() && self.old.is_empty()
    }

    /// Takes the next key, with the row that it had. `rows` are the next rows of the snapshot, and are empty only at
    /// its end.
    pub fn take(&mut self, rows: &mut VecDeque<KeyedRow>) -> Option<(Bytes, Option<Bytes>)> {
        let changed =
            self.old.first_entry().filter(|first| rows.front().is_none_or(|row| *first.key() <= row.key));
        let Some((key, old)) = changed.map(|first| first.remove_entry()) else {
            return rows.pop_front().map(|row| (row.key, Some(row.fields)));
        };
        if rows.front().is_some_and(|row| row.key == key) {
            rows.pop_front();
        }
        Some((key, old))
    }
}
