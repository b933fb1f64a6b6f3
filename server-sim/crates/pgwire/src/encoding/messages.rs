//! Converts the text within messages and values. As in PostgreSQL, that includes the binary form of strings.

use super::single_byte::Encoding;
use crate::backend::Column;
use crate::error::{Error, Result, code};
use crate::types::buffer::{begin_sized, end_sized, message, put, take};
use crate::types::{Base, Format, PgType};
use bytes::{Bytes, BytesMut};

/// Appends text in the other encoding.
type Convert<'a> = &'a dyn Fn(&[u8], &mut BytesMut) -> Result<()>;

/// Whether the binary form of a type contains text.
pub(crate) fn has_text(pg_type: PgType) -> bool {
    use Base::{BpChar, Json, Jsonb, Name, NodeTree, Text, Unknown, VarChar};
    matches!(pg_type.base, BpChar | Json | Jsonb | Name | NodeTree | Text | Unknown | VarChar)
}

impl Encoding {
    /// Converts a client's message that begins with so many strings.
    pub(crate) fn decode_strings(self, body: &[u8], strings: usize) -> Result<BytesMut> {
        let (text, rest) = body.split_at(memchr::memchr_iter(0, body).take(strings).last().unwrap_or(0));
        let mut out = BytesMut::with_capacity(body.len());
        self.decode_checked(text, &mut out)?;
        put(&mut out, rest);
        Ok(out)
    }

    pub(crate) fn decode_parameter(self, pg_type: PgType, format: Format, bytes: &[u8]) -> Result<Bytes> {
        let mut out = BytesMut::with_capacity(bytes.len());
        value(pg_type, format, bytes, &mut out, &|text, out| self.decode_checked(text, out))?;
        Ok(out.freeze())
    }

    /// Appends a converted DataRow, or nothing if the encoding lacks a character.
    pub(crate) fn encode_row(
        self,
        mut row: &[u8],
        columns: &[Column],
        formats: &[Format],
        out: &mut BytesMut,
    ) -> Result<()> {
        let encode: Convert<'_> = &|text, out| {
            let start = out.len();
            put(out, text);
            self.encode(out, start)
        };
        let [tag, _, _, _, _, count @ ..] = take::<7>(&mut row).ok_or_else(malformed)?;
        message(out, tag, |out| {
            put(out, count);
            columns.iter().enumerate().try_for_each(|(index, column)| {
                sized(&mut row, out, &|bytes, out| {
                    value(column.pg_type, Format::at(formats, index), bytes, out, encode)
                })
            })
        })
    }
}

fn value(
    pg_type: PgType,
    format: Format,
    mut bytes: &[u8],
    out: &mut BytesMut,
    convert: Convert<'_>,
) -> Result<()> {
    match format {
        Format::Binary if !has_text(pg_type) => put(out, bytes),
        Format::Binary if pg_type.levels > 0 => {
            // The number of dimensions, flags, the type, and two words for each dimension.
            let dimensions = usize::from(*bytes.get(3).ok_or_else(malformed)?);
            put(out, bytes.split_off(..12 + 8 * dimensions).ok_or_else(malformed)?);
            while !bytes.is_empty() {
                sized(&mut bytes, out, convert)?;
            }
        }
        _ => convert(bytes, out)?,
    }
    Ok(())
}

/// Converts the next value with its length, or copies NULL.
fn sized(rest: &mut &[u8], out: &mut BytesMut, convert: Convert<'_>) -> Result<()> {
    let length = take(rest).map(i32::from_be_bytes).ok_or_else(malformed)?;
    let start = begin_sized(out);
    if length != -1 {
        convert(rest.split_off(..length as usize).ok_or_else(malformed)?, out)?;
        end_sized(out, start);
    }
    Ok(())
}

fn malformed() -> Error {
    Error::new(code::INVALID_BINARY_REPRESENTATION, "incorrect binary data format")
}
