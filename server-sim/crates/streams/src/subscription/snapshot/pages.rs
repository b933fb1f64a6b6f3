//! Divides a snapshot into metadata values of bounded size.
//!
//! The first page is JSON, and is by itself a snapshot that 0.6 Joins reads. The others are compact. Pages must be
//! written in order: after a crash, earlier records then have the newer state, so a record is never redelivered
//! without the later ones of its key. Each page has the head of the schedule, and the oldest one applies.

use super::{OpenRecords, Snapshot};
use crate::subscription::ack_window::Joined;
use crate::subscription::definition::Definition;
use crate::subscription::part::Part;
use crate::subscription::schedule::ListHead;
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use prost::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum [`weight`] of the first page, whose entries take up to 130 bytes.
const FIRST_PAGE_WEIGHT: usize = 2000;
/// Maximum weight of a further page, whose entries take up to 35 bytes.
const PAGE_WEIGHT: usize = 16_000;

#[derive(Serialize, Deserialize)]
struct FirstPage {
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<(Lsn, u32)>,
    /// The end and the schedule. Without `end`, earlier releases reject the page, or they would lose the scheduled
    /// records.
    #[serde(skip_serializing_if = "Option::is_none")]
    scheduled: Option<(Part, ListHead)>,
    open: Vec<OpenRecords>,
    #[serde(default, skip_serializing_if = "super::is_zero")]
    continues: bool,
}

#[derive(Message)]
struct FurtherPage {
    /// The batch and index of its start, and those of its end.
    #[prost(uint64, repeated, tag = "1")]
    bounds: Vec<u64>,
    /// For each entry: the distance from the previous batch, the first index, the records, the attempts and the due
    /// time.
    #[prost(uint64, repeated, tag = "2")]
    entries: Vec<u64>,
    /// The reasons of rejected entries, by the entry's number.
    #[prost(btree_map = "uint64, string", tag = "3")]
    rejected: BTreeMap<u64, String>,
    #[prost(bool, tag = "4")]
    continues: bool,
    /// For each entry that was scheduled: its number, its due time, the batch and index that it precedes, and its key.
    #[prost(uint64, repeated, tag = "5")]
    joined: Vec<u64>,
    /// The head of the schedule as JSON.
    #[prost(bytes = "vec", optional, tag = "6")]
    schedule: Option<Vec<u8>>,
}

/// The end and the checksum of each stored page of a shard, so that unchanged pages are not written again.
#[derive(Debug, Clone, Default)]
pub(in crate::subscription) struct StoredPages {
    ends: Vec<Part>,
    checksums: Vec<u64>,
}

impl StoredPages {
    /// Forgets the content, after a write whose outcome is unknown.
    pub(in crate::subscription) fn invalidate(&mut self) {
        self.checksums.fill(0);
    }

    /// Returns the pages to write for `snapshot` in order, and regards them as stored. Surplus pages become empty.
    pub(in crate::subscription) fn update(
        &mut self,
        snapshot: &Snapshot,
        definition: &Definition,
        shard: ShardId,
    ) -> Vec<(String, Bytes)> {
        let mut values = self.divide(snapshot);
        let used = values.len();
        values.resize(used.max(self.checksums.len()), Vec::new());
        self.checksums.resize(values.len(), 0);
        let first_key = format!("{}{shard}", Snapshot::prefix(definition));
        let pages = values.into_iter().zip(&mut self.checksums).enumerate();
        let changed = pages.filter_map(|(number, (value, checksum))| {
            let key = || if number == 0 { first_key.clone() } else { format!("{first_key}/{number}") };
            let before = std::mem::replace(checksum, xxh3_64(&value));
            (before != *checksum).then(|| (key(), value.into()))
        });
        changed.collect()
    }

    /// Encodes the pages. They keep their ends if possible, so that a change of one record changes one page.
    fn divide(&mut self, snapshot: &Snapshot) -> Vec<Vec<u8>> {
        let total: usize = snapshot.open.iter().map(weight).sum();
        let mut kept = std::mem::take(&mut self.ends);
        kept.pop();
        if total <= FIRST_PAGE_WEIGHT / 2 || kept.len() > 2 + 4 * total / PAGE_WEIGHT {
            kept.clear();
        }
        let mut pages = Vec::new();
        let mut rest = &snapshot.open[..];
        let mut start = Part::default();
        loop {
            let kept_end = kept.get(pages.len()).filter(|end| **end >= start);
            let max = if pages.is_empty() { FIRST_PAGE_WEIGHT } else { PAGE_WEIGHT };
            // A new page is filled to half, because its entries can split.
            let mut room = if kept_end.is_some() { max } else { max / 2 };
            let fits = |open: &&OpenRecords| {
                let has_room = room > 0;
                room = room.saturating_sub(weight(open));
                has_room && kept_end.is_none_or(|end| open.start() < *end)
            };
            let (page, later) = rest.split_at(rest.iter().take_while(fits).count());
            let after_page =
                page.last().map_or(start, |open| Part { lsn: open.lsn, first: open.indexes.end });
            let end = match later.first().map(OpenRecords::start) {
                None => snapshot.end,
                Some(next) => kept_end.map_or(next, |end| next.min(after_page.max(*end))),
            };
            let continues = !later.is_empty();
            pages.push(match pages.is_empty() {
                true => encode_first(page, end, continues, snapshot.schedule),
                false => encode_further(page, start, end, continues, snapshot.schedule),
            });
            self.ends.push(end);
            if !continues {
                return pages;
            }
            (rest, start) = (later, end);
        }
    }
}

/// Returns the share of a page that an entry uses. JSON can take six bytes for one of the reason.
fn weight(open: &OpenRecords) -> usize {
    1 + usize::from(open.joined.is_some()) + open.rejected.as_ref().map_or(0, |reason| reason.len() / 16)
}

fn encode_first(open: &[OpenRecords], end: Part, continues: bool, schedule: Option<ListHead>) -> Vec<u8> {
    let (end, scheduled) =
        (schedule.is_none().then_some((end.lsn, end.first)), schedule.map(|head| (end, head)));
    json(&FirstPage { end, scheduled, open: open.to_vec(), continues })
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("numbers and strings are valid JSON")
}

fn encode_further(
    open: &[OpenRecords],
    start: Part,
    end: Part,
    continues: bool,
    schedule: Option<ListHead>,
) -> Vec<u8> {
    let schedule = schedule.as_ref().map(json);
    let bounds = vec![start.lsn, start.first.into(), end.lsn, end.first.into()];
    let mut page = FurtherPage { bounds, continues, schedule, ..FurtherPage::default() };
    let mut previous = start.lsn;
    for (number, OpenRecords { lsn, indexes, attempts, due_ms, rejected, joined }) in open.iter().enumerate()
    {
        let distance = lsn - std::mem::replace(&mut previous, *lsn);
        page.entries.extend([
            distance,
            indexes.start.into(),
            indexes.len() as u64,
            (*attempts).into(),
            *due_ms,
        ]);
        page.rejected.extend(rejected.clone().map(|reason| (number as u64, reason)));
        if let Some(Joined { due_ms, before, key }) = *joined {
            page.joined.extend([number as u64, due_ms, before.lsn, before.first.into(), key]);
        }
    }
    page.encode_to_vec()
}

/// Returns the start of a page, its content, and whether another page follows.
fn decode_page(number: usize, value: &[u8]) -> Option<(Part, Snapshot, bool)> {
    if number == 0 {
        let FirstPage { end, scheduled, open, continues } = serde_json::from_slice(value).ok()?;
        let (scheduled_end, schedule) = scheduled.unzip();
        let end = end.map(|(lsn, first)| Part { lsn, first }).or(scheduled_end)?;
        return Some((Part::default(), Snapshot { end, open, schedule }, continues));
    }
    let mut page = FurtherPage::decode(value).ok()?;
    let &[mut lsn, first, end_lsn, end_first] = &page.bounds[..] else { return None };
    let start = Part { lsn, first: first.try_into().ok()? };
    let schedule = page.schedule.as_deref().map(serde_json::from_slice).transpose().ok()?;
    let mut content = Snapshot {
        end: Part { lsn: end_lsn, first: end_first.try_into().ok()? },
        open: Vec::new(),
        schedule,
    };
    for (number, &[distance, first, records, attempts, due_ms]) in
        page.entries.as_chunks().0.iter().enumerate()
    {
        lsn = lsn.checked_add(distance)?;
        let indexes = first.try_into().ok()?..first.checked_add(records)?.try_into().ok()?;
        let attempts = attempts.try_into().ok()?;
        let rejected = page.rejected.remove(&(number as u64));
        content.open.push(OpenRecords { lsn, indexes, attempts, due_ms, rejected, joined: None });
    }
    for &[number, due_ms, lsn, first, key] in page.joined.as_chunks().0 {
        let before = Part { lsn, first: first.try_into().ok()? };
        content.open.get_mut(usize::try_from(number).ok()?)?.joined = Some(Joined { due_ms, before, key });
    }
    Some((start, content, page.continues))
}

/// Joins the pages of one shard, up to the first gap. Where pages overlap, the earlier one is the newer.
pub(super) fn decode(pages: &BTreeMap<usize, &[u8]>) -> (Snapshot, StoredPages) {
    let mut snapshot = Snapshot::default();
    let mut stored = StoredPages::default();
    for number in 0..pages.len() {
        stored.checksums.push(pages.get(&number).map_or(0, |value| xxh3_64(value)));
    }
    for number in 0.. {
        let page = pages.get(&number).and_then(|value| decode_page(number, value));
        let covered = snapshot.end;
        let Some((_, content, continues)) = page.filter(|(start, ..)| *start <= covered) else { break };
        for mut open in content.open {
            if open.lsn == covered.lsn {
                open.indexes.start = open.indexes.start.max(covered.first);
            }
            if open.lsn >= covered.lsn && !open.indexes.is_empty() {
                snapshot.open.push(open);
            }
        }
        snapshot.end = covered.max(content.end);
        snapshot.schedule = content.schedule.or(snapshot.schedule);
        stored.ends.push(snapshot.end);
        if !continues {
            break;
        }
    }
    // An older head lacks the records that were scheduled since.
    if let Some(ListHead { end, .. }) = snapshot.schedule.filter(|head| head.end < snapshot.end) {
        snapshot.end = end;
        snapshot.open.retain(|open| open.start() < end);
        for open in snapshot.open.iter_mut().filter(|open| open.lsn == end.lsn) {
            open.indexes.end = open.indexes.end.min(end.first);
        }
    }
    (snapshot, stored)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every second record of 100 per batch is open, except in the batches that `is_settled` selects.
    fn snapshot(batches: Lsn, is_settled: impl Fn(Lsn) -> bool) -> Snapshot {
        let records = (1..=batches).filter(|lsn| !is_settled(*lsn));
        let records = records.flat_map(|lsn| (0..50).map(move |index| (lsn, 2 * index)));
        let open = |(lsn, first): (Lsn, u32)| OpenRecords {
            lsn,
            indexes: first..first + 1,
            attempts: first % 3,
            due_ms: 1_800_000_000_000 + lsn,
            rejected: (first == 4).then(|| "invalid".to_owned()),
            joined: (first == 6).then_some(Joined { due_ms: 5, before: Part::start_of(lsn + 9), key: !lsn }),
        };
        Snapshot { end: Part::start_of(batches + 1), open: records.map(open).collect(), schedule: None }
    }

    fn joined(values: &[Vec<u8>]) -> Snapshot {
        decode(&values.iter().map(Vec::as_slice).enumerate().collect()).0
    }

    #[test]
    fn a_change_of_one_batch_changes_one_page() {
        let (mut stored, whole, changed) =
            (StoredPages::default(), snapshot(600, |_| false), snapshot(600, |lsn| lsn == 90));
        let (before, after) = (stored.divide(&whole), stored.divide(&changed));
        assert_eq!((joined(&before), joined(&after)), (whole, changed));
        assert_eq!(
            (before.len(), before.iter().zip(&after).filter(|(one, other)| one != other).count()),
            (5, 1)
        );
        assert!(before.iter().all(|value| value.len() < 200_000));
    }

    #[test]
    fn an_interrupted_write_loses_no_open_record() {
        let (older, newer) = (snapshot(600, |_| false), snapshot(700, |lsn| lsn % 3 > 0));
        let (before, after) = (StoredPages::default().divide(&older), StoredPages::default().divide(&newer));
        for written in 0..=after.len() {
            let mixed = joined(&[&after[..written], &before[written..]].concat());
            assert!(mixed.open.is_sorted_by(|one, next| one.start() < next.start()));
            for open in newer.open.iter().filter(|open| open.start() < mixed.end) {
                assert!(
                    mixed.open.binary_search_by_key(&open.start(), OpenRecords::start).is_ok(),
                    "{open:?}"
                );
            }
        }
    }

    #[test]
    fn the_snapshot_of_release_0_6_is_a_first_page() {
        let text =
            r#"{"end":[9,2],"open":[{"lsn":5,"indexes":{"start":1,"end":3},"attempts":2,"due_ms":77}]}"#;
        let open =
            vec![OpenRecords { lsn: 5, indexes: 1..3, attempts: 2, due_ms: 77, ..OpenRecords::default() }];
        let expected = Snapshot { end: Part { lsn: 9, first: 2 }, open, schedule: None };
        assert_eq!(joined(&[text.into()]), expected);
        assert_eq!(StoredPages::default().divide(&expected), [text.as_bytes()]);
    }
}
