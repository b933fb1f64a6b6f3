//! Converts encoded `Struct`s to the columns of a result.

use super::buffer::{begin_sized, end_sized, message, put};
use super::{Format, Style, output};
use crate::backend::Column;
use crate::error::{Error, Result, code};
use bytes::BytesMut;
use hstreamdb_proto::sql_value::{Value, struct_codec};
use hstreamdb_proto::structure::wire::number::OBJECT;

/// Writes the rows of one result.
#[derive(Debug)]
pub struct RowEncoder {
    columns: Vec<(Column, Format)>,
    style: Style,
    /// The row as a `google.protobuf.Value`, if a column has all of it.
    whole: Vec<u8>,
}

impl RowEncoder {
    /// `formats` follows [`Format::at`].
    pub fn new(columns: &[Column], formats: &[Format], style: Style) -> RowEncoder {
        let columns = columns.iter().cloned().zip((0..).map(|index| Format::at(formats, index)));
        RowEncoder { columns: columns.collect(), style, whole: Vec::new() }
    }

    /// Writes a `DataRow` message, or nothing if a value does not fit its column.
    pub fn data_row(&mut self, row: &[u8], out: &mut BytesMut) -> Result<()> {
        message(out, b'D', |out| self.tuple(row, out))
    }

    /// Writes the number of columns, and each value with its length.
    pub(crate) fn tuple(&mut self, row: &[u8], out: &mut BytesMut) -> Result<()> {
        put(out, (self.columns.len() as u16).to_be_bytes());
        self.values(row, out, begin_sized, |out, _, start| {
            if let Some(start) = start {
                end_sized(out, start);
            }
        })
    }

    /// Writes each value between calls of `begin` and `end`. The latter gets the column's index, and the result of
    /// `begin` unless the value is NULL.
    #[inline]
    pub(crate) fn values(
        &mut self,
        row: &[u8],
        out: &mut BytesMut,
        begin: impl Fn(&mut BytesMut) -> usize,
        end: impl Fn(&mut BytesMut, usize, Option<usize>),
    ) -> Result<()> {
        let mut fields = struct_codec::entries(row);
        for (index, (column, format)) in self.columns.iter().enumerate() {
            let encoded = match column.field.as_ref().map(String::as_bytes) {
                Some(wanted) => match fields.next() {
                    // The fields are usually in the order of the columns.
                    Some(Some((name, value))) if name == wanted => Some(value),
                    _ => find(row, wanted),
                },
                None => {
                    self.whole.clear();
                    struct_codec::nested(&mut self.whole, OBJECT as u8, |whole| whole.extend_from_slice(row));
                    Some(&self.whole[..])
                }
            };
            let start = begin(out);
            let mut value = Value::Null;
            match encoded.and_then(|encoded| struct_codec::read_into(encoded, &mut value)) {
                Some(()) if value.is_null() => Ok(()),
                Some(()) => output::write(column.pg_type, *format, &value, &self.style, out),
                None => Err(Error::new(code::INTERNAL_ERROR, "the value is damaged or nested too deeply")),
            }
            .map_err(|error| Error {
                message: format!("column {}: {}", column.name, error.message),
                ..error
            })?;
            end(out, index, (!value.is_null()).then_some(start));
        }
        Ok(())
    }
}

/// A missing field is empty, which reads as NULL. Returns `None` if the row is damaged.
fn find<'a>(row: &'a [u8], wanted: &[u8]) -> Option<&'a [u8]> {
    for field in struct_codec::entries(row) {
        let (name, value) = field?;
        if name == wanted {
            return Some(value);
        }
    }
    Some(&[])
}
