//! Checks a change record before it is stored.

use super::table::{change_fields, column_value};
use crate::logical::table::TablePlan;
use crate::values::change::{Action, Change, is_truncation};
use crate::values::record::Records;
use bytes::Bytes;
use hstream_query::engine::{Conformer, Rows};
use hstreamdb_proto::sql_error::Fault;

pub(crate) fn change_checker(table: TablePlan) -> Conformer {
    Box::new(move |stored, _| check(&table, stored).map_err(String::from))
}

fn check(table: &TablePlan, stored: &Bytes) -> Result<(), Fault> {
    let batch =
        [Rows { source: 0, shard: 0, lsn: 0, time_ms: 0, first: 0, records: std::slice::from_ref(stored) }];
    let mut readable = Ok(());
    let records = Records::read(&batch, None, |_, why| readable = Err(why));
    readable?;
    let record = change_fields(table, &records, 0);
    if is_truncation(table, &record) {
        return Ok(());
    }
    let Change { fields, action } = Change::parse(table, &record)?;
    for (index, column) in table.columns.iter().enumerate() {
        let is_in_row = match &action {
            Action::Upsert { unchanged } => {
                !unchanged.iter().any(|name| column.declared.accepts_name(name.as_bytes()))
            }
            Action::Update { inserts, .. } => *inserts,
            Action::Delete { .. } => false,
        };
        if is_in_row || table.key.contains(&index) {
            column_value(table, index, &fields, 0, &action)?;
        }
    }
    Ok(())
}
