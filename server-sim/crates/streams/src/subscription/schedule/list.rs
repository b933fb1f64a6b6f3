//! Stores a schedule as an append-only list of records, in metadata values of bounded size.
//!
//! The shard's snapshot has the [`ListHead`], which says which entries are still valid, so releasing a record rewrites
//! no page of the list. When half of the entries are obsolete, the others move to the list's second copy. Pages are
//! written before the head that needs them, and emptied after it.

use super::{Rank, Schedule, ScheduledRecord};
use crate::error::Result;
use crate::subscription::definition::SCHEDULES;
use crate::subscription::part::Part;
use crate::subscription::snapshot::Snapshot;
use bytes::{Buf as _, BufMut as _, Bytes};
use hstream_store::{MetaStore, ShardId, varint};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// Number of entries of a page. They take about 16 bytes each.
const PAGE_ENTRIES: usize = 2048;
/// This many obsolete entries never cause a new copy.
const SPARE_ENTRIES: usize = 256;

/// Identifies the entries of a list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Content {
    /// 0 or 1.
    copy: u8,
    entries: usize,
    checksum: u64,
}

impl Content {
    fn with(self, added: &[ScheduledRecord]) -> Content {
        let words = added.iter().flat_map(|ScheduledRecord { rank, .. }| {
            [rank.due_ms, rank.record.lsn, rank.record.first.into()]
        });
        let mix = |sum: u64, word: u64| (sum ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        Content { entries: self.entries + added.len(), checksum: words.fold(self.checksum, mix), ..self }
    }

    fn pages(self) -> Range<usize> {
        0..self.entries.div_ceil(PAGE_ENTRIES)
    }

    fn key(self, prefix: &str, page: usize) -> String {
        format!("{prefix}{}/{page}", self.copy)
    }
}

/// The part of a snapshot that describes a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::subscription) struct ListHead {
    content: Content,
    /// The first record that had not been read.
    pub(in crate::subscription) end: Part,
    /// The entries up to this rank are obsolete.
    pub(in crate::subscription) released: Rank,
    /// The first valid entry.
    pub(in crate::subscription) oldest: Rank,
    /// The valid entry that is due last.
    pub(in crate::subscription) latest: Rank,
    /// The number of valid entries, and the earliest of their times.
    pub(super) records: u64,
    pub(super) first_due_ms: u64,
}

/// The durable state of a list.
#[derive(Debug, Clone, Default)]
pub(in crate::subscription) struct StoredList {
    content: Content,
    /// The entries of the last page, unless that is full.
    last_page: Vec<ScheduledRecord>,
    /// The record at which the list continues, or `None` if it needs a new copy.
    end: Option<Part>,
    rewinds: u64,
}

/// The changes that make a list match its schedule.
#[derive(Debug)]
pub(in crate::subscription) struct ListUpdate {
    /// The list afterwards.
    pub(in crate::subscription) list: StoredList,
    /// The entries of the changed pages, which are the last ones.
    entries: Vec<ScheduledRecord>,
    replaced: Content,
}

/// A list that was read from the store.
#[derive(Debug, Clone, Default)]
pub(in crate::subscription) struct RestoredList {
    pub(in crate::subscription) list: StoredList,
    /// The valid entries, in record order.
    pub(in crate::subscription) records: Vec<ScheduledRecord>,
}

fn last_page(entries: &[ScheduledRecord]) -> Vec<ScheduledRecord> {
    entries.as_chunks::<PAGE_ENTRIES>().1.to_vec()
}

impl StoredList {
    /// Prefix of the pages of a shard.
    pub(in crate::subscription) fn prefix(incarnation: u64, shard: ShardId) -> String {
        format!("{SCHEDULES}{incarnation}/{shard}/")
    }

    pub(in crate::subscription) fn is_empty(&self) -> bool {
        self.content.entries == 0
    }

    /// Plans the storing of a schedule whose shard was read up to `end`. An empty schedule has no head.
    pub(in crate::subscription) fn update(
        &self,
        schedule: &Schedule,
        end: Part,
    ) -> (Option<ListHead>, ListUpdate) {
        let is_usable = !schedule.is_empty()
            && self.rewinds == schedule.rewinds
            && self.content.entries <= 2 * schedule.len() + SPARE_ENTRIES;
        let from = self.end.filter(|_| is_usable);
        let (kept, replaced) = match from {
            Some(_) => (self.content, Content::default()),
            None => (Content { copy: self.content.copy ^ 1, ..Content::default() }, self.content),
        };
        let mut entries: Vec<_> = schedule.records_from(from.unwrap_or_default()).collect();
        let content = kept.with(&entries);
        if from.is_some() {
            entries.splice(..0, self.last_page.iter().copied());
        }
        let list =
            StoredList { content, last_page: last_page(&entries), end: Some(end), rewinds: schedule.rewinds };
        if content == kept {
            entries.clear();
        }
        (schedule.head(content, end), ListUpdate { list, entries, replaced })
    }
}

impl Schedule {
    fn head(&self, content: Content, end: Part) -> Option<ListHead> {
        let oldest = self.oldest()?;
        let latest = self.latest()?;
        let first_due_ms = self.ranks.first()?.due_ms;
        Some(ListHead {
            content,
            end,
            released: self.released,
            oldest,
            latest,
            records: self.len() as u64,
            first_due_ms,
        })
    }
}

impl ListUpdate {
    /// Returns the pages to write before the head.
    pub(in crate::subscription) fn new_pages(&self, prefix: String) -> impl Iterator<Item = (String, Bytes)> {
        let content = self.list.content;
        let numbers = (content.entries - self.entries.len()) / PAGE_ENTRIES..;
        numbers
            .zip(self.entries.chunks(PAGE_ENTRIES))
            .map(move |(number, page)| (content.key(&prefix, number), encode(page)))
    }

    /// Returns the empty values to write after the head.
    pub(in crate::subscription) fn emptied_pages(
        &self,
        prefix: String,
    ) -> impl Iterator<Item = (String, Bytes)> {
        self.replaced.pages().map(move |number| (self.replaced.key(&prefix, number), Bytes::new()))
    }
}

impl RestoredList {
    /// Reads the list of a snapshot. Returns `None` if it does not match the head, which makes the snapshot unusable.
    pub(in crate::subscription) async fn read(
        snapshot: &Snapshot,
        prefix: String,
        meta: &dyn MetaStore,
    ) -> Result<Option<Self>> {
        let stored = if snapshot.schedule.is_some() { meta.list(&prefix).await? } else { Vec::new() };
        Ok(Self::decode(
            snapshot,
            &prefix,
            &stored.into_iter().map(|(key, found)| (key, found.value)).collect(),
        ))
    }

    /// Like [`RestoredList::read`], from the stored values.
    pub(in crate::subscription) fn decode(
        snapshot: &Snapshot,
        prefix: &str,
        pages: &BTreeMap<String, Bytes>,
    ) -> Option<Self> {
        let Some(ListHead { content, end, released, oldest, .. }) = snapshot.schedule else {
            return Some(RestoredList::default());
        };
        let mut records = Vec::new();
        for number in content.pages() {
            decode(pages.get(&content.key(prefix, number))?, &mut records)?;
        }
        // The last page is longer if the write of its head was interrupted.
        records.truncate(content.entries);
        if (Content { copy: content.copy, ..Content::default() }).with(&records) != content {
            return None;
        }
        let end = Some(end).filter(|end| *end == snapshot.end);
        let list = StoredList { content, last_page: last_page(&records), end, rewinds: 0 };
        records.retain(|one| one.rank > released && (oldest.record..snapshot.end).contains(&one.rank.record));
        Some(RestoredList { list, records })
    }
}

/// Each entry is the distance from the previous batch, the index, the changed bits of the due time, and the key.
fn encode(entries: &[ScheduledRecord]) -> Bytes {
    let mut page = Vec::new();
    let mut previous = Rank::default();
    for &ScheduledRecord { rank, key } in entries {
        varint::put(&mut page, rank.record.lsn.wrapping_sub(previous.record.lsn));
        varint::put(&mut page, rank.record.first.into());
        varint::put(&mut page, rank.due_ms ^ previous.due_ms);
        page.put_u64_le(key);
        previous = rank;
    }
    // The embedded store keeps the buffer.
    page.into_boxed_slice().into()
}

fn decode(mut page: &[u8], entries: &mut Vec<ScheduledRecord>) -> Option<()> {
    let mut rank = Rank::default();
    while !page.is_empty() {
        rank.record.lsn = rank.record.lsn.wrapping_add(varint::take(&mut page)?);
        rank.record.first = varint::take_u32(&mut page)?;
        rank.due_ms ^= varint::take(&mut page)?;
        entries.push(ScheduledRecord { rank, key: page.try_get_u64_le().ok()? });
    }
    Some(())
}
