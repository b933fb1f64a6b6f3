//! Presents [`CurrentRows`] to the runtime.

use crate::operators::current_rows::CurrentRows;
use crate::operators::materialize::write_former_fields;
use crate::state::key_range::KeyRange;
use bytes::Bytes;
use hstream_query::engine::{Context, KeyedRow, Query, RowSet, RowSnapshot, SqlError, Warning};
use std::collections::BTreeMap;

impl RowSnapshot for CurrentRows {
    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
    }

    fn pinned_bytes(&self) -> usize {
        self.rows.pinned_bytes()
    }

    fn warnings(&self) -> Vec<Warning> {
        self.notes.as_ref().map(|notes| notes.warnings.clone()).unwrap_or_default()
    }

    fn repaired_rows(&self) -> BTreeMap<String, u64> {
        self.notes.as_ref().map(|notes| notes.repaired_rows.clone()).unwrap_or_default()
    }

    fn page(&self, after: &[u8], max_bytes: usize) -> Vec<KeyedRow> {
        let mut page = Vec::new();
        let mut lengths = Vec::new();
        for row in self.rows.range(&KeyRange::after(after)) {
            page.extend_from_slice(row.key);
            let start = page.len();
            row.write_fields(&mut page);
            if let Some(notes) = self.notes.as_ref().filter(|notes| !notes.lineage.former_names.is_empty()) {
                write_former_fields(&mut page, &notes.lineage, &row.fields());
            }
            lengths.push((row.key.len(), page.len() - start));
            if page.len() >= max_bytes {
                break;
            }
        }
        let mut page = Bytes::from(page);
        let row = |(key, fields)| KeyedRow { key: page.split_to(key), fields: page.split_to(fields) };
        lengths.into_iter().map(row).collect()
    }

    fn select(
        &self,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn RowSet>, SqlError> {
        super::read(select, context, self, max_bytes)
    }
}
