//! Reads the rows of a table or view on this node as the records of a pipeline.

use crate::logical::access_path::AccessPath;
use crate::operators::current_rows::{CurrentRows, Cursor, Layout};
use crate::state::packed_row::Field;
use crate::values::struct_codec::write_field;
use crate::values::{Value, record};
use bytes::Bytes;
use hstream_query::engine::SqlError;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Target size of the records of one step.
const STEP_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct SnapshotRecords {
    rows: Arc<CurrentRows>,
    cursor: Cursor,
    columns: Vec<String>,
    layout: Layout,
}

impl SnapshotRecords {
    /// Each record has exactly these columns, as in the result of a view read.
    pub(super) fn new(
        rows: Arc<CurrentRows>,
        path: AccessPath,
        columns: Vec<String>,
    ) -> Result<SnapshotRecords, SqlError> {
        let cursor = Cursor::new(&rows, path)?;
        let layout = Layout::new(&rows, columns.iter().enumerate());
        Ok(SnapshotRecords { rows, cursor, columns, layout })
    }

    /// Returns the next records, and whether they are the last.
    pub(super) fn take(&mut self, max_rows: usize) -> Result<(Vec<Bytes>, bool), SqlError> {
        let SnapshotRecords { rows, cursor, columns, layout } = self;
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        let mut fields = vec![None; columns.len()];
        let flow = cursor.visit(rows, &mut |row| {
            #[cfg(test)]
            crate::execution::view_read::lookup_tests::count_visit();
            layout.fields(row).for_each(|(position, field)| fields[position] = Some(field));
            record::write(&mut bytes, "", |out| {
                columns
                    .iter()
                    .zip(&mut fields)
                    .for_each(|(name, field)| write(out, name, field.take(), rows.has_all));
            });
            ends.push(bytes.len());
            let is_full = ends.len() >= max_rows || bytes.len() >= STEP_BYTES;
            Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        let bytes = Bytes::from(bytes);
        let mut start = 0;
        let records = ends.into_iter().map(|end| bytes.slice(std::mem::replace(&mut start, end)..end));
        Ok((records.collect(), flow.is_continue()))
    }
}

/// `needs_label` is set for fields that `*` has copied from a stream, whose numbers can lack their type labels.
fn write(out: &mut Vec<u8>, name: &str, field: Option<Field<'_>>, needs_label: bool) {
    let start = out.len();
    let value = field.map_or(Some(Value::Null), |field| needs_label.then(|| field.value())?);
    if value.is_none_or(|value| write_field(out, name, &value).is_err()) {
        out.truncate(start);
        field.into_iter().for_each(|field| field.write(out));
    }
}
