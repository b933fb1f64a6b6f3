//! Decodes the rows of `COPY … FROM STDIN` from chunks that may end anywhere.

use super::lines::Lines;
use super::options::{Header, Layout, Options};
use super::{Fields, Step, binary, malformed};
use crate::backend::Column;
use crate::error::{Error, Result, code};
use crate::types::{Decoder, Style, excerpt, utf8};
use hstreamdb_proto::sql_value::Value;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Receives each row, with one value for each column.
pub type Sink<'a> = dyn FnMut(&[Value<'_>]) -> Result<()> + 'a;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Before the binary header or a byte order mark.
    Start,
    /// Before the line of names.
    Header,
    Rows,
    /// After the end marker.
    Ended,
}

/// The decoder of one statement. It must not be fed after an error.
#[derive(Debug)]
pub struct Reader {
    options: Options,
    relation: String,
    columns: Vec<Column>,
    decoder: Decoder,
    max_row_bytes: usize,
    /// The input from the start of the incomplete row.
    pending: Vec<u8>,
    stage: Stage,
    lines: Lines,
    /// The line on which the current row begins.
    line: u64,
    rows: u64,
}

impl Reader {
    /// `max_row_bytes` bounds the input that is kept between chunks.
    pub fn new(
        options: &Options,
        relation: &str,
        columns: &[Column],
        max_row_bytes: usize,
        style: Style,
    ) -> Result<Reader> {
        Ok(Reader {
            options: options.clone(),
            relation: relation.to_owned(),
            columns: columns.to_vec(),
            decoder: Decoder::new(style),
            max_row_bytes,
            pending: Vec::new(),
            stage: Stage::Start,
            lines: Lines::new(options, columns)?,
            line: 1,
            rows: 0,
        })
    }

    /// Passes on the rows that this chunk completes. The context of an error names the line.
    pub fn feed(&mut self, data: &[u8], sink: &mut Sink<'_>) -> Result<()> {
        match &self.options.encoding {
            Some(encoding) => encoding.decode(data, &mut self.pending),
            None => self.pending.extend_from_slice(data),
        }
        self.advance(false, sink)
    }

    /// Ends the input. The last line needs no line ending.
    pub fn finish(&mut self, sink: &mut Sink<'_>) -> Result<()> {
        self.advance(true, sink)
    }

    /// The number of rows that the sink has accepted.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    fn advance(&mut self, is_last: bool, sink: &mut Sink<'_>) -> Result<()> {
        let mut pending = std::mem::take(&mut self.pending);
        let unread = match self.options.layout {
            Layout::Binary => self.read_binary(&pending, sink),
            _ => self.read_lines(&mut pending, is_last, sink),
        };
        let checked = unread.and_then(|unread| {
            pending.drain(..pending.len() - unread);
            self.pending = pending;
            self.check_pending(is_last)
        });
        checked
            .map_err(|error| if error.context.is_some() { error } else { error.with_context(self.place()) })
    }

    fn check_pending(&self, is_last: bool) -> Result<()> {
        Err(if self.stage == Stage::Ended && !self.pending.is_empty() {
            malformed("received copy data after EOF marker")
        } else if is_last
            && (self.stage != Stage::Rows && self.stage != Stage::Ended || !self.pending.is_empty())
        {
            malformed("unexpected EOF in COPY data")
        } else if self.pending.len() > self.max_row_bytes {
            Error::new(
                code::PROGRAM_LIMIT_EXCEEDED,
                format!("a row of COPY has more than {} bytes", self.max_row_bytes),
            )
            .with_hint("Check the format, and that each quote is closed.")
        } else {
            return Ok(());
        })
    }

    /// Returns the number of unread bytes.
    fn read_binary(&mut self, mut input: &[u8], sink: &mut Sink<'_>) -> Result<usize> {
        if self.stage == Stage::Start
            && let Some(length) = binary::header_length(input)?
        {
            (input, self.stage) = (&input[length..], Stage::Rows);
        }
        let (mut fields, mut values) = self.row_buffers();
        while self.stage == Stage::Rows {
            match binary::next(&mut input, self.columns.len(), &mut fields)? {
                Step::Row => self.row(&mut fields, &mut values, sink)?,
                Step::End => self.stage = Stage::Ended,
                Step::Incomplete => break,
            }
        }
        Ok(input.len())
    }

    /// Returns the number of unread bytes.
    fn read_lines(&mut self, mut input: &mut [u8], is_last: bool, sink: &mut Sink<'_>) -> Result<usize> {
        if self.stage == Stage::Start && (is_last || !BYTE_ORDER_MARK.starts_with(input)) {
            if input.starts_with(BYTE_ORDER_MARK) {
                input = &mut input[BYTE_ORDER_MARK.len()..];
            }
            self.stage = match self.options.header {
                Header::Absent => Stage::Rows,
                Header::Present if input.is_empty() => Stage::Rows,
                _ => Stage::Header,
            };
        }
        let (mut fields, mut values) = self.row_buffers();
        while matches!(self.stage, Stage::Header | Stage::Rows) {
            match self.lines.next(&self.options, &mut input, is_last, &mut fields)? {
                Step::Row => self.row(&mut fields, &mut values, sink)?,
                Step::End => self.stage = Stage::Ended,
                Step::Incomplete => break,
            }
        }
        Ok(if self.stage == Stage::Ended { input.trim_ascii_start().len() } else { input.len() })
    }

    fn row_buffers<'a>(&self) -> (Fields<'a>, Vec<Value<'a>>) {
        (Vec::with_capacity(self.columns.len()), Vec::with_capacity(self.columns.len()))
    }

    /// Handles a row or the line of names, and empties both buffers.
    fn row<'a>(
        &mut self,
        fields: &mut Fields<'a>,
        values: &mut Vec<Value<'a>>,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        if self.stage == Stage::Header {
            self.check_header(fields)?;
            self.stage = Stage::Rows;
        } else {
            self.decode(fields, values)?;
            sink(values)?;
            self.rows += 1;
        }
        self.line += 1 + std::mem::take(&mut self.lines.inner_lines);
        fields.clear();
        values.clear();
        Ok(())
    }

    fn decode<'a>(&mut self, fields: &Fields<'a>, values: &mut Vec<Value<'a>>) -> Result<()> {
        if fields.len() > self.columns.len() {
            return Err(malformed("extra data after last expected column"));
        }
        let format = self.options.format();
        for (column, field) in self.columns.iter().zip(fields) {
            values.push(match *field {
                None => Value::Null,
                Some(bytes) => self
                    .decoder
                    .column(column.pg_type, format, bytes)
                    .map_err(|error| self.explained(self.in_column(error, column, bytes), fields))?,
            });
        }
        match self.columns.get(fields.len()) {
            Some(Column { name, .. }) => {
                Err(self.explained(malformed(format!("missing data for column \"{name}\"")), fields))
            }
            None => Ok(()),
        }
    }

    fn check_header(&self, fields: &Fields<'_>) -> Result<()> {
        fields
            .iter()
            .flatten()
            .try_for_each(|name| utf8(name).map(drop))
            .map_err(|error| self.explained(error, fields))?;
        if self.options.header != Header::Match {
            return Ok(());
        }
        if fields.len() != self.columns.len() {
            let message = format!("wrong number of fields in header line: expected {}", self.columns.len());
            return Err(self.explained(malformed(message), fields));
        }
        for ((Column { name, .. }, field), number) in self.columns.iter().zip(fields).zip(1..) {
            if *field != Some(name.as_bytes()) {
                let found = excerpt(field.unwrap_or(&self.options.null));
                return Err(malformed(format!(
                    "column name mismatch in header line field {number}: got {found}, expected \"{name}\""
                )));
            }
        }
        Ok(())
    }

    fn place(&self) -> String {
        format!("COPY {}, line {}", self.relation, self.line)
    }

    #[cold]
    fn in_column(&self, error: Error, column: &Column, bytes: &[u8]) -> Error {
        let place = format!("{}, column {}", self.place(), column.name);
        error.with_context(if self.options.layout == Layout::Binary {
            place
        } else {
            format!("{place}: {}", excerpt(bytes))
        })
    }

    /// Adds a hint if an option is the likely cause of an error.
    #[cold]
    fn explained(&self, error: Error, fields: &Fields<'_>) -> Error {
        let is_name = |(column, field): (&Column, &Option<&[u8]>)| {
            field.is_some_and(|field| field.eq_ignore_ascii_case(column.name.as_bytes()))
        };
        match fields[..] {
            _ if self.options.layout == Layout::Binary => error,
            _ if error.code == code::CHARACTER_NOT_IN_REPERTOIRE => {
                error.with_hint("Convert the data to UTF-8, or name its encoding, as in ENCODING 'WIN1252'.")
            }
            [None | Some([])] => error.with_hint("Remove empty lines."),
            [_] if self.columns.len() > 1 => {
                let delimiter = char::from(self.options.delimiter);
                error.with_hint(format!(
                    "The line has no delimiter {delimiter:?}. Check the options FORMAT and DELIMITER."
                ))
            }
            _ if self.line == 1
                && self.stage == Stage::Rows
                && self.columns.iter().zip(fields).any(is_name) =>
            {
                error.with_hint("The option HEADER skips a line of column names.")
            }
            _ => error,
        }
    }
}
