//! Counts the rows that a query reads, writes and drops, and converts the counters to and from table entries.

use crate::change_log::Place;
use crate::engine::RowError;
use crate::state_table::{KeyKind, StateTable};
use crate::status::{DroppedRows, Status};
use bytes::Bytes;
use prost::Message as _;
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, prost::Message)]
struct Totals {
    #[prost(uint64, tag = "1")]
    read: u64,
    #[prost(uint64, tag = "2")]
    written: u64,
}

/// Stored form of [`DroppedRows`]. Shard 0 means that the last error did not belong to a single record.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredDroppedRows {
    #[prost(uint64, tag = "1")]
    rows: u64,
    #[prost(uint64, tag = "2")]
    shard: u64,
    #[prost(uint64, tag = "3")]
    batch: u64,
    #[prost(uint32, tag = "4")]
    index: u32,
    #[prost(string, tag = "5")]
    why: String,
}

/// Adds the outcome of a step to the counters. Returns the table entries that have changed.
pub(crate) fn add(
    status: &mut Status,
    read: u64,
    written: u64,
    errors: Vec<RowError>,
) -> Vec<(Bytes, Bytes)> {
    status.read += read;
    status.written += written;
    let totals = Totals { read: status.read, written: status.written };
    let mut changed = vec![(KeyKind::Totals.key(&[]), totals.encode_to_vec().into())];
    changed
        .extend(add_dropped(status, errors.into_iter().map(|error| (error.reason, error.place, error.why))));
    changed
}

/// Like [`add`], for the reason, the record and the message of each dropped row.
pub(crate) fn add_dropped<'a>(
    status: &mut Status,
    errors: impl Iterator<Item = (&'a str, Option<Place>, String)>,
) -> Vec<(Bytes, Bytes)> {
    let mut changed = Vec::new();
    let mut by_reason: BTreeMap<&str, DroppedRows> = BTreeMap::new();
    for (reason, place, why) in errors {
        let dropped = by_reason.entry(reason).or_default();
        *dropped = DroppedRows { rows: dropped.rows + 1, last: place, why };
    }
    for (reason, mut dropped) in by_reason {
        let known = status.dropped.entry(reason.to_owned()).or_default();
        dropped.rows += known.rows;
        let (shard, batch, index) = dropped.last.unwrap_or_default();
        let stored = StoredDroppedRows { rows: dropped.rows, shard, batch, index, why: dropped.why.clone() };
        changed.push((KeyKind::Dropped.key(reason.as_bytes()), stored.encode_to_vec().into()));
        *known = dropped;
    }
    changed
}

/// Sets the counters to those that the table holds.
pub(crate) fn restore(status: &mut Status, table: &StateTable) {
    let totals = table.get(&KeyKind::Totals.key(&[])).and_then(|totals| Totals::decode(totals.clone()).ok());
    let Totals { read, written } = totals.unwrap_or_default();
    (status.read, status.written) = (read, written);
    let dropped = table.about(KeyKind::Dropped).filter_map(|(key, value)| {
        let reason = String::from_utf8_lossy(KeyKind::Dropped.of(key)?).into_owned();
        let StoredDroppedRows { rows, shard, batch, index, why } =
            StoredDroppedRows::decode(value.clone()).ok()?;
        let last = (shard > 0).then_some((shard, batch, index));
        Some((reason, DroppedRows { rows, last, why }))
    });
    status.dropped = dropped.collect();
}
