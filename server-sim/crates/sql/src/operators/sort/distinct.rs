//! Recognises duplicate rows for `DISTINCT`.

use crate::state::key_set::KeySet;
use crate::state::state_codec;
use crate::values::record::{HIDDEN, read_field};
use crate::values::struct_codec::{members, write_varint};
use hstreamdb_proto::sql_error::Fault;

/// The distinct rows so far. The order of fields does not matter, and a missing field equals NULL.
#[derive(Debug, Default)]
pub(super) struct Distinct {
    names: KeySet,
    /// Each row as pairs of a name's number and a value.
    rows: KeySet,
    /// A buffer for encoding a row.
    row: Vec<u8>,
}

impl Distinct {
    /// Adds a Struct, and returns whether it is new.
    ///
    /// # Errors
    /// The row is corrupt.
    pub(super) fn insert(&mut self, fields: &[u8]) -> Result<bool, Fault> {
        let visible = members(fields).flatten().filter(|(name, _)| !name.starts_with(HIDDEN));
        let mut numbered: smallvec::SmallVec<[_; 16]> =
            visible.map(|(name, value)| (self.names.insert(name.as_bytes()).0, name, value)).collect();
        numbered.sort_by_key(|(number, ..)| *number);
        self.row.clear();
        // If a name occurs twice, the last value wins.
        for (number, name, value) in numbered.chunk_by(|one, other| one.0 == other.0).filter_map(<[_]>::last)
        {
            let value = read_field(name, value)?;
            if !value.is_null() {
                write_varint(&mut self.row, *number as u64);
                state_codec::write(&mut self.row, &state_codec::equal_form(value));
            }
        }
        Ok(self.rows.insert(&self.row).1)
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.names.held_bytes() + self.rows.held_bytes()
    }
}
