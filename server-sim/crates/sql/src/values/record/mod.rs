//! Decodes stored records into rows, and encodes results as records.

mod column;
mod header;
mod reading;
mod writing;

pub(crate) use column::{Column, HIDDEN, WHOLE_ROW, hidden_field};
#[cfg(test)]
pub(crate) use header::payload;
pub(crate) use header::{fields_of, key_and_fields};
pub(crate) use reading::{Columns, NO_ROW, RecordPosition, Records, Refusal, WRONG_TYPE, read_field};
pub(crate) use writing::{key_of, of_fields, of_object, raw, write, write_with_key};
