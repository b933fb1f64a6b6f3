//! Turns failed rows into records for the dead-letter stream.

use crate::change_log::RowChange;
use crate::engine::{Output, RowError};
use crate::input::{Content, Slice};
use bytes::Bytes;
use hstream_records::dead_letter::mark;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::h_stream_record_header::Flag;
use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader, RecordId};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};

/// Attribute with the name of the query.
const QUERY: &str = "dead-letter-query";
/// Attribute with the error message.
const REASON: &str = "dead-letter-reason";

/// Builds one dead-letter record for each failed row of this step. For a change of a table, it has the new row.
///
/// An error in a record of an earlier step gives none. A join can fail for a stored record any number of times, and the record
/// must not be written twice.
pub(crate) fn dead_letter(query: &str, dropped: &[RowError], slices: &[Slice]) -> Vec<Output> {
    if dropped.is_empty() {
        return Vec::new();
    }
    let batches: HashMap<(ShardId, Lsn), &Slice> =
        slices.iter().map(|slice| ((slice.fetched.shard, slice.fetched.batch.lsn), slice)).collect();
    let mut left_out = BTreeMap::new();
    for RowError { reason, place, why } in dropped {
        left_out.entry(*place).or_insert((reason, why));
    }
    let aside = left_out.into_iter().filter_map(|(place, (reason, why))| {
        let (shard_id, batch_id, batch_index) = place?;
        let slice =
            batches.get(&(shard_id, batch_id)).filter(|slice| slice.records.contains(&batch_index))?;
        let bytes = slice.fetched.records().ok()?.get(batch_index as usize)?;
        let mut record = match slice.fetched.content {
            Content::Records | Content::Mark(_) | Content::Boundary(_) => {
                HStreamRecord::decode(bytes.clone()).unwrap_or_else(|_| new_record(Flag::Raw, bytes.clone()))
            }
            Content::Changes { .. } | Content::Initial(_) => {
                new_record(Flag::Json, bytes.slice_ref(RowChange::parse(bytes)?.new?))
            }
        };
        let id = RecordId { shard_id, batch_id, batch_index };
        mark(&mut record, &id, [(QUERY, query.to_owned()), (REASON, format!("{reason}: {why}"))]);
        let key = record.header.as_ref().map_or_else(String::new, |header| header.key.clone());
        Some(Output { key, record: record.encode_to_vec().into() })
    });
    aside.collect()
}

fn new_record(flag: Flag, payload: Bytes) -> HStreamRecord {
    let header = HStreamRecordHeader { flag: flag as i32, ..HStreamRecordHeader::default() };
    HStreamRecord { header: Some(header), payload }
}
