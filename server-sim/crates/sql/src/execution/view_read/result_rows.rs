//! The rows of a finite result that the caller has yet to take.

use crate::expressions::aggregates::exact_codec;
use crate::operators::failures::Failures;
use crate::operators::results::NO_VALUE;
use crate::state::state_codec::{sized, write_sized};
use crate::values::Value;
use crate::values::struct_codec::write_field;
use bytes::Bytes;
use std::collections::VecDeque;

/// A block ends once it has this many bytes. It is freed after its last row is taken.
const MAX_BLOCK_BYTES: usize = 64 << 10;

/// Writes a field of a Struct. A value that is nested too deep counts as a failure.
#[inline]
pub(super) fn write_or_null(out: &mut Vec<u8>, name: &str, value: &Value<'_>, failures: &mut Failures) {
    let start = out.len();
    if let Err(error) = write_field(out, name, value) {
        failures.add(NO_VALUE, format!("{name}: {error}").into());
        out.truncate(start);
        let _ = write_field(out, name, &Value::Null);
    }
}

#[derive(Debug, Default)]
pub(super) struct ResultRows {
    /// Whether the rows are Structs already. Otherwise they are in `exact_codec`, which takes less memory.
    pub(super) has_structs: bool,
    /// Length-prefixed rows.
    blocks: VecDeque<Vec<u8>>,
    /// The bytes of the first block that are already taken.
    taken: usize,
    row_bytes: usize,
}

impl ResultRows {
    pub(super) fn push(&mut self, row: &[u8]) {
        if self.blocks.back().is_none_or(|block| block.len() >= MAX_BLOCK_BYTES) {
            self.blocks.push_back(Vec::new());
        }
        let Some(block) = self.blocks.back_mut() else { return };
        self.row_bytes -= block.len();
        write_sized(block, row);
        self.row_bytes += block.len();
        if block.len() >= MAX_BLOCK_BYTES {
            block.shrink_to_fit();
        }
    }

    pub(super) fn row_bytes(&self) -> usize {
        self.row_bytes
    }

    /// Encodes the next row as a Struct. Returns `None` at the end.
    fn write_next(&mut self, columns: &[String], out: &mut Vec<u8>, failures: &mut Failures) -> Option<()> {
        let block = self.blocks.front()?;
        let mut rest = block.get(self.taken..)?;
        let mut row = sized(&mut rest)?;
        if self.has_structs {
            out.extend_from_slice(row);
        } else {
            failures.next_row();
            for name in columns {
                write_or_null(out, name, &exact_codec::read(&mut row)?, failures);
            }
        }
        self.taken = block.len() - rest.len();
        if rest.is_empty() {
            self.row_bytes -= std::mem::take(&mut self.taken);
            self.blocks.pop_front();
        }
        Some(())
    }

    /// Takes rows up to about `max_bytes`, and at least one.
    pub(super) fn take(
        &mut self,
        columns: &[String],
        max_bytes: usize,
        failures: &mut Failures,
    ) -> Vec<Bytes> {
        let mut page = Vec::with_capacity(self.row_bytes.min(max_bytes.saturating_add(MAX_BLOCK_BYTES)));
        let mut ends = Vec::new();
        while (ends.is_empty() || page.len() < max_bytes)
            && self.write_next(columns, &mut page, failures).is_some()
        {
            ends.push(page.len());
        }
        let page = Bytes::from(page);
        let mut start = 0;
        ends.into_iter().map(|end| page.slice(std::mem::replace(&mut start, end)..end)).collect()
    }
}
