//! Restores the written order of the tables in the rows of reordered joins, because `*` names and lists fields in that
//! order.

use crate::operators::flow::{Input, Origin};
use crate::operators::node::{Node, Outcome};
use crate::values::{record, struct_codec};
use hstream_query::engine::SqlError;

/// A stateless operator. Its input is the flow of a join.
#[derive(Debug)]
pub(crate) struct Arrange {
    /// The prefix of the fields of each table. Other fields come last.
    pub(crate) prefixes: Vec<String>,
}

impl Node for Arrange {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = &inputs[0];
        let mut entries = Vec::new();
        input.deleted.iter().for_each(|id| outcome.rows.delete(id));
        input.settled.iter().for_each(|id| outcome.rows.settle(id));
        // A flow has one batch for each row.
        for (row, batch) in input.batches.iter().enumerate() {
            let (key, fields) = record::key_and_fields(&batch.records[0]);
            let table = |name: &[u8]| {
                self.prefixes
                    .iter()
                    .position(|prefix| name.starts_with(prefix.as_bytes()))
                    .unwrap_or(usize::MAX)
            };
            entries.clear();
            entries.extend(
                struct_codec::entries(fields).flatten().map(|(name, value)| (table(name), name, value)),
            );
            entries.sort_by_key(|(table, ..)| *table);
            let origin = Origin { position: (batch.shard, batch.lsn, batch.first), time_ms: batch.time_ms };
            outcome.rows.push(input.ids.get(row).map(|id| &id[..]), origin, key, |out| {
                entries.iter().for_each(|(_, name, value)| struct_codec::copy_member(out, *name, value));
            });
        }
        Ok(input.watermark)
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    fn describe(&self) -> Vec<String> {
        vec!["Puts the fields into the written order of their tables.".to_owned()]
    }
}
