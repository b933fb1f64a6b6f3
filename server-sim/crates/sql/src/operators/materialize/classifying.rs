//! Classifies the change records of a table without its rows.

use super::table::{change_fields, set_row_id};
use crate::logical::table::TablePlan;
use crate::values::change::{Action, Change, field, fields_of, find, is_truncation};
use crate::values::record::Records;
use bytes::Bytes;
use hstream_query::engine::{ChangeClass, Classifier, ColumnSet, Rows};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

pub(crate) fn classifier(table: TablePlan) -> Classifier {
    Arc::new(move |records, time_ms| classify(&table, records, time_ms))
}

fn classify(table: &TablePlan, stored: &[Bytes], time_ms: u64) -> Vec<ChangeClass> {
    let batches = [Rows { source: 0, shard: 0, lsn: 0, time_ms, first: 0, records: stored }];
    let records = Records::read(&batches, None, |_, _| ());
    let mut classes = vec![ChangeClass::Invalid; stored.len()];
    let mut id = Vec::new();
    for row in 0..records.len() {
        if let Some(class) = class_of(table, &change_fields(table, &records, row), time_ms, &mut id) {
            classes[records.place(row).2 as usize] = class;
        }
    }
    classes
}

fn class_of(table: &TablePlan, fields: &[u8], time_ms: u64, id: &mut Vec<u8>) -> Option<ChangeClass> {
    if is_truncation(table, fields) {
        return Some(ChangeClass::Truncation);
    }
    let change = Change::parse(table, fields).ok()?;
    set_row_id(id, table, &change, time_ms).ok()?;
    let key = BuildHasherDefault::<DefaultHasher>::new().hash_one(id);
    Some(match change.action {
        Action::Upsert { .. } => ChangeClass::Row(key),
        Action::Update { clauses, .. } => ChangeClass::Update(key, named_columns(table, clauses)),
        Action::Delete { clauses: [] } => ChangeClass::Deletion,
        Action::Delete { clauses } => ChangeClass::ConditionalDeletion(key, named_columns(table, clauses)),
    })
}

/// Returns the columns whose names occur in the assignments or the condition, also as part of a word.
fn named_columns(table: &TablePlan, clauses: &[u8]) -> ColumnSet {
    let clauses = fields_of(clauses).unwrap_or_default();
    let encoded = [field::SET, field::WHERE].map(|name| find(&clauses, name).unwrap_or_default()).concat();
    let text = String::from_utf8_lossy(&encoded).to_lowercase();
    // SQL doubles a quote within a name.
    let occurs = |name: &str| name.to_lowercase().split(['"', '`']).all(|part| text.contains(part));
    ColumnSet::of((0..table.columns.len()).filter(|index| occurs(&table.columns[*index].declared.name)))
}
