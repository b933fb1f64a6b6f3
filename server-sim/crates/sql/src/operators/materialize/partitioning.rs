//! Partitions the results of a query by the primary key of the table that they change.

use super::table::{change_fields, set_row_id};
use crate::binding::table::deletion_record;
use crate::logical::table::{TablePlan, partition_key};
use crate::values::change::{Action, Change, is_truncation};
use crate::values::record::{Records, write_with_key};
use bytes::Bytes;
use hstream_query::engine::{Output, Partitioner, Rows};
use std::sync::Arc;

/// A record that the table will drop keeps its key. `change_column` is that of the query, if the table does not know
/// it.
pub(crate) fn partitioner(mut table: TablePlan, change_column: Option<String>) -> Partitioner {
    let writes_deletions = change_column.is_some();
    table.change_column = change_column.or(table.change_column);
    Arc::new(move |outputs| partition(&table, writes_deletions, outputs))
}

fn partition(table: &TablePlan, writes_deletions: bool, outputs: &mut [Output]) -> Vec<usize> {
    let stored: Vec<Bytes> = outputs.iter().map(|output| output.record.clone()).collect();
    let batches = [Rows { source: 0, shard: 0, lsn: 0, time_ms: 0, first: 0, records: &stored }];
    let records = Records::read(&batches, None, |_, _| ());
    let mut truncations = Vec::new();
    let mut id = Vec::new();
    let mut buffer = Vec::new();
    let mut rewritten = Vec::new();
    for row in 0..records.len() {
        let index = records.place(row).2 as usize;
        let fields = change_fields(table, &records, row);
        if is_truncation(table, &fields) {
            truncations.push(index);
            continue;
        }
        let Ok(change) = Change::parse(table, &fields) else { continue };
        if writes_deletions
            && matches!(change.action, Action::Delete { clauses: [] })
            && let Ok(deletion) = deletion_record(table, &change.fields)
        {
            outputs[index] = deletion;
        } else if set_row_id(&mut id, table, &change, 0).is_ok() {
            let key = partition_key(&id);
            let start = buffer.len();
            if key != records.key(row) {
                write_with_key(&mut buffer, &stored[index], &key);
                rewritten.push((index, start..buffer.len()));
            }
            outputs[index].key = key;
        }
    }
    let buffer = Bytes::from(buffer);
    rewritten.into_iter().for_each(|(index, range)| outputs[index].record = buffer.slice(range));
    truncations
}
