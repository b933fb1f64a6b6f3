//! Partitions the results of a query by the primary key of the table that they change.

use super::table::{change_fields, set_row_id};
use crate::logical::table::{TablePlan, partition_key};
use crate::values::change::{Change, is_truncation};
use crate::values::record::{Records, write_with_key};
use bytes::Bytes;
use hstream_query::engine::{Output, Rows};
use hstream_query::internal::Partitioner;
use std::sync::Arc;

/// A record that the table will drop keeps its key.
pub(crate) fn partitioner(table: TablePlan) -> Partitioner {
    Arc::new(move |outputs| partition(&table, outputs))
}

fn partition(table: &TablePlan, outputs: &mut [Output]) -> Vec<usize> {
    let stored: Vec<Bytes> = outputs.iter().map(|output| output.record.clone()).collect();
    let batches = [Rows { source: 0, shard: 0, lsn: 0, time_ms: 0, first: 0, records: &stored }];
    let records = Records::read(&batches, None, |_, _| ());
    let (mut truncations, mut id, mut buffer, mut rewritten) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for row in 0..records.len() {
        let (index, fields) = (records.place(row).2 as usize, change_fields(table, &records, row));
        if is_truncation(table, &fields) {
            truncations.push(index);
        } else if Change::parse(table, &fields)
            .and_then(|change| set_row_id(&mut id, table, &change, 0))
            .is_ok()
        {
            let (key, start) = (partition_key(&id), buffer.len());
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
