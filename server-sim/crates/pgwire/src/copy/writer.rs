//! Encodes the rows of `COPY … TO STDOUT`. As in PostgreSQL, each `CopyData` message has one row.

use super::options::{Header, Layout, Options};
use super::{CONTROL_LETTERS, END_MARKER, binary};
use crate::backend::Column;
use crate::error::Result;
use crate::types::buffer::{escape, message, put};
use crate::types::{RowEncoder, Style};
use bytes::BytesMut;

const COPY_DATA: u8 = b'd';

/// The encoder of one statement.
#[derive(Debug)]
pub struct Writer {
    options: Options,
    encoder: RowEncoder,
    force_quote: Vec<bool>,
    /// The message with the line of names, if there is one.
    names: BytesMut,
    /// The binary header, until it is sent. psycopg expects it in the same message as the first row.
    header: &'static [u8],
}

impl Writer {
    pub fn new(options: &Options, columns: &[Column], style: Style) -> Result<Writer> {
        let mut names = BytesMut::new();
        if options.header == Header::Present {
            line(options, &mut names, |out| {
                for column in columns {
                    let start = out.len();
                    put(out, &column.name);
                    end_field(options, out, Some(start), false, columns.len());
                }
                Ok(())
            })?;
        }
        Ok(Writer {
            options: options.clone(),
            encoder: RowEncoder::new(columns, &[options.format()], style),
            force_quote: options.force_quote.selects(columns)?,
            names,
            header: binary::HEADER,
        })
    }

    pub fn begin(&mut self, out: &mut BytesMut) {
        put(out, std::mem::take(&mut self.names));
    }

    /// Writes an encoded `Struct`, or nothing if a value does not fit its column.
    pub fn row(&mut self, row: &[u8], out: &mut BytesMut) -> Result<()> {
        let Writer { options, encoder, force_quote, header, .. } = self;
        if options.layout == Layout::Binary {
            return message(out, COPY_DATA, |out| {
                put(out, std::mem::take(header));
                encoder.tuple(row, out)
            });
        }
        let end = |out: &mut BytesMut, index: usize, start| {
            end_field(options, out, start, force_quote[index], force_quote.len())
        };
        line(options, out, |out| encoder.values(row, out, |out| out.len(), end))
    }

    pub fn end(&mut self, out: &mut BytesMut) {
        if self.options.layout == Layout::Binary {
            let _ = message(out, COPY_DATA, |out| {
                put(out, self.header);
                put(out, binary::TRAILER);
                Ok(())
            });
        }
    }
}

/// Writes the message of a line. Its line feed replaces the delimiter after the last field.
fn line(
    options: &Options,
    out: &mut BytesMut,
    fields: impl FnOnce(&mut BytesMut) -> Result<()>,
) -> Result<()> {
    message(out, COPY_DATA, |out| {
        let start = out.len();
        fields(out)?;
        out.truncate(start.max(out.len() - 1));
        put(out, b"\n");
        options.encoding.as_ref().map_or(Ok(()), |encoding| encoding.encode(out, start))
    })
}

/// Quotes or escapes the field from `start`, or writes NULL for a missing value. Then adds the delimiter.
#[inline]
fn end_field(options: &Options, out: &mut BytesMut, start: Option<usize>, is_forced: bool, columns: usize) {
    let Options { delimiter, quote, .. } = *options;
    match start {
        None => put(out, &options.null),
        Some(start) if options.layout == Layout::Csv => {
            let text = &out[start..];
            let is_special =
                |byte: &u8| *byte == delimiter || *byte == quote || matches!(byte, b'\n' | b'\r');
            if is_forced
                || text.iter().any(is_special)
                || text == options.null
                || (columns == 1 && text == END_MARKER)
            {
                let escaped =
                    |byte| (byte == quote || byte == options.escape).then_some([options.escape, byte]);
                escape(out, start, &[quote], escaped);
            }
        }
        Some(start) => {
            let escaped = |byte| match byte {
                8..=13 => Some([b'\\', CONTROL_LETTERS[usize::from(byte - 8)]]),
                _ => (byte == b'\\' || byte == delimiter).then_some([b'\\', byte]),
            };
            if out[start..].iter().any(|byte| escaped(*byte).is_some()) {
                escape(out, start, &[], escaped);
            }
        }
    }
    put(out, [delimiter]);
}
