//! Plans the streams of a NATS store for a backup of an embedded store.

use super::files::{Batches, RECORD_FILES, file_of};
use super::lane_messages::{LaneMessages, PlacedShard};
use super::verified::VerifiedExport;
use crate::backup::archive::{Stored, now_ns};
use crate::backup::error::BackupError;
use crate::backup::part::Part;
use crate::backup::target::Target;
use crate::backup::transfer::{Extent, Transfer, end_lsn};
use crate::log::imported::{self, ImportedRange};
use crate::log::lane::LaneId;
use crate::log::snapshots::Snapshots;
use crate::log::{directory, lsn};
use crate::meta;
use crate::options::FRAME_OVERHEAD;
use bytes::Bytes;
use hstream_store::id_jumps::IdJumps;
use hstream_store::{Lsn, ShardId, ShardSpec, Versioned, now_ms};

/// Upper bound of the subject and the headers of an imported frame.
const MAX_FRAME_HEADER_BYTES: u64 = 240;
/// Maximum number of shards per metadata entry.
const MAX_ENTRY_SHARDS: usize = 256;

/// Adapts a metadata value of an embedded store to a NATS store, or returns `None` to omit it. The arguments are the
/// key, the value and the number of replicas that all shards get.
pub type AdaptValue = fn(&str, Bytes, u32) -> Option<Bytes>;

/// Returns the streams of a store in which everything has `replicas` replicas.
pub(in crate::backup) fn transfers<'a>(
    export: &'a VerifiedExport,
    target: &Target,
    replicas: u32,
    adapt: AdaptValue,
) -> Result<Vec<Transfer<'a>>, BackupError> {
    check_limits(export, target)?;
    let stream = |part: Part| part.stream(&target.connection, &target.jetstream, replicas);
    let mut transfers = Vec::new();
    let mut all = Vec::new();
    let mut ends = Vec::new();
    for (number, file) in (0..).zip(&export.records) {
        let shards = place(export, number);
        if shards.is_empty() {
            continue;
        }
        all.extend_from_slice(&shards);
        let part = Part::Lane(LaneId { replicas, number });
        let extent = lane_extent(&shards);
        ends.extend(shards.iter().map(|placed| (placed.range.shard, end_lsn(extent.last))));
        transfers.push(Transfer::new(part, stream(part), extent, move || {
            Ok(LaneMessages::new(Batches::open(file)?, shards.clone()))
        }));
    }
    all.retain(|placed| placed.range.tail > lsn::EMPTY_TAIL);
    let producers = stream(Part::Producers);
    let snapshots =
        producer_snapshots(&all, &Snapshots::new(target.connection.name(), replicas), &producers.prefix);
    transfers.push(Transfer::of_messages(Part::Producers, producers, snapshots));
    let ranges: Vec<ImportedRange> = all.iter().map(|placed| placed.range).collect();
    let values = metadata(export, &ranges, &ends, replicas, adapt)?;
    transfers.push(Transfer::of_messages(Part::Metadata, stream(Part::Metadata), values));
    Ok(transfers)
}

/// Refuses data that the nodes could not read or write.
fn check_limits(export: &VerifiedExport, target: &Target) -> Result<(), BackupError> {
    let unusable = |reason: String| Err(BackupError::Unusable { folder: export.folder.clone(), reason });
    let values = &export.state.values;
    if let Some((key, _)) = values.iter().find(|(key, found)| meta::as_stored(key, &found.value).0.is_empty())
    {
        return unusable(format!(
            "the metadata key {key:?} is too long for NATS; delete that resource, and back up again"
        ));
    }
    let largest = values
        .iter()
        .map(|(key, found)| key.len() + found.value.len())
        .fold(export.largest_batch, usize::max);
    let needed = largest + FRAME_OVERHEAD;
    let max = target.connection.max_payload();
    if needed > max {
        return unusable(format!(
            "it needs messages of {needed} bytes, and max_payload of the NATS servers is {max}; raise it"
        ));
    }
    Ok(())
}

/// Assigns consecutive ranges of sequences to the shards of a lane.
fn place(export: &VerifiedExport, lane: u32) -> Vec<PlacedShard<'_>> {
    let mut seq = 1;
    let shards = export.state.shards.iter().filter(|shard| file_of(shard.spec.shard) == lane);
    let placed = shards.map(|shard| {
        let range = ImportedRange { shard: shard.spec.shard, trimmed: shard.trimmed, tail: shard.tail, seq };
        seq = range.mark_seq().saturating_add(1);
        PlacedShard { shard, range, size: export.size_of(range.shard) }
    });
    placed.collect()
}

fn lane_extent(shards: &[PlacedShard<'_>]) -> Extent {
    // Each shard can also have a trim record, and a mark or the placeholder of a lost batch.
    let messages: u64 = shards.iter().map(|placed| placed.size.batches + 2).sum();
    let bytes =
        shards.iter().map(|placed| placed.size.bytes).sum::<u64>() + messages * MAX_FRAME_HEADER_BYTES;
    let last = shards.iter().map(|placed| lsn::seq(placed.range.end())).max().unwrap_or_default();
    Extent { last, messages, bytes }
}

fn producer_snapshots(shards: &[PlacedShard<'_>], snapshots: &Snapshots, prefix: &str) -> Vec<Stored> {
    let parts = shards.iter().filter(|placed| !placed.shard.producers.is_empty()).flat_map(|placed| {
        let range = placed.range;
        snapshots.messages(range.shard, range.stored(range.tail), &placed.shard.producers)
    });
    let time_ns = now_ns();
    let stored = (1..).zip(parts).map(|(seq, (subject, payload))| {
        let subject = subject.strip_prefix(prefix).unwrap_or(&subject).to_owned();
        Stored { seq, time_ns, subject, headers: Bytes::new(), payload }
    });
    stored.collect()
}

/// Returns the values with their versions as sequences, followed by the entries of the log.
fn metadata(
    export: &VerifiedExport,
    ranges: &[ImportedRange],
    ends: &[(ShardId, Lsn)],
    replicas: u32,
    adapt: AdaptValue,
) -> Result<Vec<Stored>, BackupError> {
    let state = &export.state;
    let specs: Vec<ShardSpec> =
        state.shards.iter().map(|shard| ShardSpec { replicas, ..shard.spec.clone() }).collect();
    let jumps = IdJumps::parse(state.values.iter().map(|(key, found)| (key.as_str(), &found.value[..])))?;
    let mut added = jumps.next_entries(ends, now_ms());
    added.push(directory::restored_lanes_entry(RECORD_FILES));
    for specs in specs.chunks(MAX_ENTRY_SHARDS) {
        added.push(directory::entry(specs)?);
    }
    for ranges in ranges.chunks(MAX_ENTRY_SHARDS) {
        added.push(imported::entry(ranges)?);
    }
    let kept = state.values.iter().filter_map(|(key, Versioned { value, version })| {
        Some((*version, (key.clone(), adapt(key, value.clone(), replicas)?)))
    });
    let time_ns = now_ns();
    let stored = |(seq, (subject, payload))| Stored { seq, time_ns, subject, headers: Bytes::new(), payload };
    let mut values: Vec<Stored> = kept.chain((state.last_version + 1..).zip(added)).map(stored).collect();
    values.sort_unstable_by_key(|value| value.seq);
    Ok(values)
}
