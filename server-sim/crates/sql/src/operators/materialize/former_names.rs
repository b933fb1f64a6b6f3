//! Keeps the former names of renamed columns valid: in earlier records, and for the queries that follow the table.

use crate::values::change::{Action, Change, find};
use crate::values::struct_codec;
use hstream_query::engine::Lineage;
use hstream_query::{ChangeBuffer, RowChange};

/// Gives the fields of a change their current names.
pub(super) fn rename_fields<'r>(lineage: &'r Lineage, change: &mut Change<'r>) {
    for (former, current) in &lineage.former_names {
        if find(&change.fields, current).is_some() {
            continue;
        }
        let fields = change.fields.iter_mut().filter(|(name, _)| *name == former.as_bytes());
        fields.for_each(|(name, _)| *name = current.as_bytes());
        if let Action::Upsert { unchanged } = &mut change.action {
            unchanged.iter_mut().filter(|name| *name == former).for_each(|name| name.clone_from(current));
        }
    }
}

/// Appends the fields of a row under their former names.
pub(crate) fn write_former_fields(out: &mut Vec<u8>, lineage: &Lineage, row: &[u8]) {
    for (former, current) in &lineage.former_names {
        let mut fields = struct_codec::entries(row).map_while(|entry| entry);
        if let Some((_, value)) = fields.find(|(name, _)| *name == current.as_bytes()) {
            struct_codec::copy_member(out, former, value);
        }
    }
}

/// Applies [`write_former_fields`] to all old and new rows.
pub(super) fn with_former_fields(lineage: &Lineage, changes: ChangeBuffer) -> ChangeBuffer {
    if lineage.former_names.is_empty() {
        return changes;
    }
    let mut extended = ChangeBuffer::default();
    let mut old = Vec::new();
    let mut new = Vec::new();
    for ((time_ms, record), change) in changes.records().zip(changes.iter()) {
        let [old, new] = [(change.old, &mut old), (change.new, &mut new)].map(|(row, out)| {
            row?.clone_into(out);
            write_former_fields(out, lineage, row?);
            Some(&out[..])
        });
        extended.push_like(time_ms, RowChange { key: change.key, old, new }, record);
    }
    extended
}
