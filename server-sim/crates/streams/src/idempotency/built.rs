//! Appends a batch that the server has built, and removes its duplicates as a producer would.

use super::append::AnnotatedAppend;
use crate::error::{Class, Result, ServerError};
use crate::stream::Streams;
use hstream_records::decoder::Unpacked;
use hstream_store::{LogStore, NewBatch, ShardId, StoredBatch};
use hstreamdb_proto::annotations::{BatchAnnotations, DuplicateRecord, MAX_KEYED_RECORDS};
use hstreamdb_proto::api::RecordId;
use prost::Message as _;
use std::collections::BTreeMap;

/// The outcome for one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placed {
    /// The id of the record, or that of its original.
    pub id: RecordId,
    /// Whether the record was not stored, because its idempotency key was.
    pub is_duplicate: bool,
}

impl Streams {
    /// Appends the records of an unstamped batch, except for duplicates. Returns the outcome of each.
    ///
    /// # Errors
    /// Those of [`Streams::append_annotated`]. Of more than [`MAX_KEYED_RECORDS`] records, the first may be stored.
    pub async fn append_built(
        &self,
        log: &dyn LogStore,
        shard: ShardId,
        batch: NewBatch,
        annotations: BatchAnnotations,
    ) -> Result<Vec<Placed>> {
        let place = |batch_id, batch_index, is_duplicate| Placed {
            id: RecordId { shard_id: shard, batch_id, batch_index },
            is_duplicate,
        };
        let mut placed = BTreeMap::new();
        let mut repeated = BTreeMap::new();
        // Each round settles at least one record.
        loop {
            let open = (0..batch.records).filter(|at| !placed.contains_key(at) && !repeated.contains_key(at));
            let open: Vec<u32> = open.take(MAX_KEYED_RECORDS).collect();
            if open.is_empty() {
                break;
            }
            let part = part_of(&batch, &annotations, &open)
                .map_err(|reason| ServerError::new(Class::UnexpectedError, reason))?;
            match self.append_annotated(log, shard, part, 0).await? {
                AnnotatedAppend::Stored(appended) => {
                    placed.extend(
                        open.iter().zip(0..).map(|(at, index)| (*at, place(appended.lsn, index, false))),
                    );
                }
                AnnotatedAppend::Duplicates(duplicates) => {
                    let position = |index: u32| open.get(index as usize).copied();
                    for DuplicateRecord { index, batch_id, batch_index } in duplicates {
                        match batch_id {
                            0 => repeated.extend(position(index).zip(position(batch_index))),
                            _ => placed
                                .extend(position(index).map(|at| (at, place(batch_id, batch_index, true)))),
                        }
                    }
                }
                AnnotatedAppend::Refused(error, _) => return Err(error),
            }
        }
        for (at, first) in repeated {
            let original = placed.get(&first).copied();
            placed.extend(original.map(|original| (at, Placed { is_duplicate: true, ..original })));
        }
        Ok(placed.into_values().collect())
    }
}

/// Builds an annotated batch from the records at these positions.
fn part_of(batch: &NewBatch, annotations: &BatchAnnotations, positions: &[u32]) -> Result<NewBatch, String> {
    let records = positions.len() as u32;
    let digests = positions.iter().filter_map(|at| annotations.digests().get(*at as usize));
    let due_ms = positions.iter().filter_map(|at| annotations.due_ms.get(*at as usize)).copied().collect();
    let mut bytes =
        BatchAnnotations { key_digests: digests.flatten().copied().collect(), due_ms }.encode_to_vec();
    if records == batch.records {
        bytes.extend_from_slice(&batch.bytes);
    } else {
        let whole = StoredBatch { lsn: 0, time_ms: 0, records: batch.records, bytes: batch.bytes.clone() };
        let mut part =
            Unpacked::open(&whole)?.pick(&Vec::from_iter(positions.iter().map(|at| *at..at + 1)))?;
        part.publish_time = None;
        part.encode_raw(&mut bytes);
    }
    Ok(NewBatch { bytes: bytes.into(), records, producer: None })
}
