//! Turns failed rows into records for the dead-letter stream.
//!
//! A query that follows a table writes the same records as one that reads the table's input: the change log has those
//! that the table has dropped, and the ids of the others.

use crate::change_log::{InputRecord, Place, RowChange};
use crate::compute::{ErrorPolicy, run_blocking};
use crate::counters::add_dropped;
use crate::engine::{Operator, Output, RowError};
use crate::failure::Failure;
use crate::input::{Content, Slice};
use crate::memory::step_limit;
use crate::status::Status;
use bytes::Bytes;
use hstream_records::dead_letter::mark;
use hstream_records::decoder::Unpacked;
use hstream_store::{LogStore, Lsn, ReadLimits, ShardId, StoreError};
use hstreamdb_proto::api::h_stream_record_header::Flag;
use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader, RecordId};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};

/// Attribute with the name of the query.
const QUERY: &str = "dead-letter-query";
/// Attribute with the error message.
const REASON: &str = "dead-letter-reason";
/// Maximum size of the input records that one step reads back. They can be much larger than their changes.
const MAX_READ_BYTES: usize = 256 << 20;
const ONE_BATCH: ReadLimits = ReadLimits { max_batches: 1, max_bytes: 1 << 20 };

/// A record for the dead-letter stream.
pub(crate) struct DeadLetter {
    place: Place,
    output: Output,
    /// The reason, if `output` has a row of a table that the record at `place` should replace.
    unread: Option<String>,
    /// The [description](RowError::describe) of the error, if a followed table has dropped the record.
    table_error: Option<String>,
}

/// Builds one dead letter for each failed record of this step, in the order of their ids.
///
/// An error in a record of an earlier step gives none. A join can fail for a stored record any number of times, and the
/// record must not be written twice.
pub(crate) fn dead_letters(
    operator: &dyn Operator,
    policy: &ErrorPolicy,
    dropped: &[RowError],
    slices: &[Slice],
) -> Vec<DeadLetter> {
    let Some(query) = policy.dead_letter_query.as_deref() else { return Vec::new() };
    let errors: HashMap<Place, &RowError> =
        dropped.iter().rev().filter_map(|error| Some((error.place?, error))).collect();
    let mut letters = BTreeMap::new();
    for Slice { fetched, records, .. } in slices {
        let is_change = match fetched.content {
            Content::Records if !errors.is_empty() => false,
            Content::Changes { .. } => true,
            _ => continue,
        };
        for index in records.clone() {
            let Some(bytes) = fetched.records().ok().and_then(|all| all.get(index as usize)) else { break };
            let place = (fetched.shard, fetched.batch.lsn, index);
            let reason = errors.get(&place).map(|error| error.describe());
            let letter = match is_change {
                true if policy.is_reported(place) => None,
                true => of_change(operator, query, bytes, place, reason),
                false => reason.map(|reason| of_record(query, bytes.clone(), place, reason)),
            };
            if let Some(letter) = letter {
                letters.entry(letter.place).or_insert(letter);
            }
        }
    }
    letters.into_values().collect()
}

fn of_record(query: &str, bytes: Bytes, place: Place, reason: String) -> DeadLetter {
    let record =
        HStreamRecord::decode(bytes.clone()).unwrap_or_else(|_| new_record(Flag::Raw, String::new(), bytes));
    DeadLetter { place, output: marked(query, record, place, reason), unread: None, table_error: None }
}

/// `reason` is set if the change has failed in the query.
fn of_change(
    operator: &dyn Operator,
    query: &str,
    change: &Bytes,
    in_log: Place,
    reason: Option<String>,
) -> Option<DeadLetter> {
    let input = InputRecord::of(change);
    if let Some(InputRecord { place, dropped: Some((reason, record)) }) = input {
        let reason = String::from_utf8_lossy(reason).into_owned();
        let table_error = Some(reason.clone());
        return Some(DeadLetter { table_error, ..of_record(query, change.slice_ref(record), place, reason) });
    }
    let reason = reason?;
    let place = input.map_or(in_log, |input| input.place);
    let RowChange { key, new, .. } = RowChange::parse(change)?;
    let row = new_record(Flag::Json, operator.partition_key(key).unwrap_or_default(), change.slice_ref(new?));
    Some(DeadLetter {
        table_error: None,
        place,
        unread: input.map(|_| reason.clone()),
        output: marked(query, row, place, reason),
    })
}

/// Counts the letters for records that a followed table has dropped. Returns the changed entries of the state table.
pub(crate) fn count_table_drops(status: &mut Status, letters: &[DeadLetter]) -> Vec<(Bytes, Bytes)> {
    let errors = letters.iter().filter_map(|letter| {
        let (reason, why) = letter.table_error.as_ref()?.split_once(": ")?;
        Some((reason, Some(letter.place), why.to_owned()))
    });
    add_dropped(status, errors)
}

/// Replaces the rows of tables with their input records. A row stays if its record is gone, or exceeds the limit of the
/// step.
///
/// # Errors
/// The store failed.
pub(crate) async fn with_input_records(
    log: &dyn LogStore,
    query: &str,
    letters: Vec<DeadLetter>,
) -> Result<Vec<Output>, Failure> {
    let mut outputs = Vec::with_capacity(letters.len());
    let mut batch = ((0, 0), None);
    let mut bytes = 0;
    for DeadLetter { place: place @ (shard, lsn, index), mut output, unread, .. } in letters {
        if let Some(reason) = unread.filter(|_| bytes < step_limit(MAX_READ_BYTES)) {
            if batch.0 != (shard, lsn) {
                batch = ((shard, lsn), read_batch(log, shard, lsn).await?);
            }
            if let Some(record) = batch.1.as_ref().and_then(|batch| batch.records().get(index as usize)) {
                bytes += record.len();
                output = of_record(query, record.clone(), place, reason).output;
            }
            tokio::task::consume_budget().await;
        }
        outputs.push(output);
    }
    Ok(outputs)
}

/// Returns `None` if the batch is gone.
async fn read_batch(log: &dyn LogStore, shard: ShardId, lsn: Lsn) -> Result<Option<Unpacked>, Failure> {
    let read = async {
        // The table may run on a node that has seen more of the shard.
        if log.tail(shard)? < lsn {
            log.catch_up(&[shard]).await?;
        }
        log.read(shard, lsn, ONE_BATCH).await
    };
    let batch = match read.await {
        Err(StoreError::ShardNotFound(_)) => None,
        chunk => chunk?.batches.into_iter().find(|batch| batch.lsn == lsn),
    };
    run_blocking(move || Ok(batch.and_then(|batch| Unpacked::open(&batch).ok()))).await
}

fn marked(
    query: &str,
    mut record: HStreamRecord,
    (shard_id, batch_id, batch_index): Place,
    reason: String,
) -> Output {
    mark(
        &mut record,
        &RecordId { shard_id, batch_id, batch_index },
        [(QUERY, query.to_owned()), (REASON, reason)],
    );
    let key = record.header.as_ref().map_or_else(String::new, |header| header.key.clone());
    Output { key, record: record.encode_to_vec().into() }
}

fn new_record(flag: Flag, key: String, payload: Bytes) -> HStreamRecord {
    let header = HStreamRecordHeader { flag: flag as i32, key, ..HStreamRecordHeader::default() };
    HStreamRecord { header: Some(header), payload }
}
