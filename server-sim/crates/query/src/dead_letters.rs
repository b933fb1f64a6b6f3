//! Turns failed rows into records for the dead-letter stream.

use crate::engine::{Output, RowError, Rows};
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

/// Builds one dead-letter record for each failed row of this step.
///
/// An error in a record of an earlier step gives none. A join can fail for a stored record any number of times, and the record
/// must not be written twice.
pub(crate) fn dead_letter(query: &str, dropped: &[RowError], rows: &[Rows<'_>]) -> Vec<Output> {
    if dropped.is_empty() {
        return Vec::new();
    }
    let batches: HashMap<(ShardId, Lsn), &Rows<'_>> =
        rows.iter().map(|rows| ((rows.shard, rows.lsn), rows)).collect();
    let mut left_out = BTreeMap::new();
    for RowError { reason, place, why } in dropped {
        left_out.entry(*place).or_insert((reason, why));
    }
    let aside = left_out.into_iter().filter_map(|(place, (reason, why))| {
        let (shard_id, batch_id, batch_index) = place?;
        let rows = batches.get(&(shard_id, batch_id))?;
        let bytes = rows.records.get(batch_index.checked_sub(rows.first)? as usize)?;
        let mut record = HStreamRecord::decode(bytes.clone()).unwrap_or_else(|_| {
            let header = HStreamRecordHeader { flag: Flag::Raw as i32, ..HStreamRecordHeader::default() };
            HStreamRecord { header: Some(header), payload: bytes.clone() }
        });
        let id = RecordId { shard_id, batch_id, batch_index };
        mark(&mut record, &id, [(QUERY, query.to_owned()), (REASON, format!("{reason}: {why}"))]);
        let key = record.header.as_ref().map_or_else(String::new, |header| header.key.clone());
        Some(Output { key, record: record.encode_to_vec().into() })
    });
    aside.collect()
}
