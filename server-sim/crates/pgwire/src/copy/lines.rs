//! Splits the text and CSV formats into rows and fields. Escapes and quotes are removed in place.

use super::options::{Layout, Options};
use super::{CONTROL_LETTERS, END_MARKER, Fields, Step, malformed};
use crate::backend::Column;
use crate::error::Result;

/// The position within the input. It persists between chunks, so a long row is scanned once.
#[derive(Debug)]
pub(super) struct Lines {
    /// The bytes of the current row that are known not to end it.
    scanned: usize,
    is_in_quotes: bool,
    /// The ending of the first line. All others must have it, or a stray carriage return would split a row.
    ending: Option<&'static str>,
    /// The line feeds within fields, since the caller last reset the count.
    pub(super) inner_lines: u64,
    force_null: Vec<bool>,
    force_not_null: Vec<bool>,
}

impl Lines {
    pub(super) fn new(options: &Options, columns: &[Column]) -> Result<Lines> {
        Ok(Lines {
            scanned: 0,
            is_in_quotes: false,
            ending: None,
            inner_lines: 0,
            force_null: options.force_null.selects(columns)?,
            force_not_null: options.force_not_null.selects(columns)?,
        })
    }

    /// Removes a row from the front of the input, if it is complete. Of surplus fields, only the first is returned.
    pub(super) fn next<'a>(
        &mut self,
        options: &Options,
        input: &mut &'a mut [u8],
        is_last: bool,
        fields: &mut Fields<'a>,
    ) -> Result<Step> {
        let (length, ending) = match self.find_ending(options, input, is_last) {
            Some(ending) if *self.ending.get_or_insert(ending) == ending => (self.scanned, ending),
            Some(ending) => {
                let name = if ending == "\n" { "newline" } else { "carriage return" };
                let kind = if options.layout == Layout::Csv { "unquoted" } else { "literal" };
                return Err(malformed(format!("{kind} {name} found in data"))
                    .with_hint("End all lines alike. Within a value, quote a line break in CSV, and write \\n or \\r in text."));
            }
            None if !is_last || input.is_empty() => return Ok(Step::Incomplete),
            None if self.is_in_quotes => return Err(malformed("unterminated CSV quoted field")),
            None => (input.len(), ""),
        };
        let (mut line, rest) = std::mem::take(input).split_at_mut(length);
        (*input, self.scanned) = (&mut rest[ending.len()..], 0);
        if line == END_MARKER {
            return Ok(Step::End);
        }
        while fields.len() <= self.force_null.len() {
            let (read, length) = match options.layout {
                Layout::Csv => self.csv_field(options, line, fields.len()),
                _ => self.text_field(options, line)?,
            };
            let (field, rest) = line.split_at_mut(read);
            let field: &[u8] = field;
            fields.push(length.map(|length| &field[..length]));
            let [_delimiter, rest @ ..] = rest else { break };
            line = rest;
        }
        Ok(Step::Row)
    }

    /// Advances `scanned` to the end of the row, and returns the line ending there.
    fn find_ending(&mut self, options: &Options, input: &[u8], is_last: bool) -> Option<&'static str> {
        let Options { quote, escape, .. } = *options;
        let is_csv = options.layout == Layout::Csv;
        loop {
            let rest = input.get(self.scanned..)?;
            let found = match self.is_in_quotes {
                true => memchr::memchr2(quote, escape, rest),
                false => memchr::memchr3(b'\n', b'\r', if is_csv { quote } else { b'\\' }, rest),
            };
            self.scanned += found.unwrap_or(rest.len());
            self.scanned += match rest[found?..] {
                [b'\n', ..] => return Some("\n"),
                // The meaning of the other bytes depends on the next.
                [_] if !is_last => return None,
                [b'\r', b'\n', ..] => return Some("\r\n"),
                [b'\r', ..] => return Some("\r"),
                _ if !is_csv => 2,
                [first, next, ..]
                    if self.is_in_quotes && first == escape && (next == quote || next == escape) =>
                {
                    2
                }
                ref rest => {
                    self.is_in_quotes ^= rest.first() == Some(&quote);
                    1
                }
            };
        }
    }

    /// Returns the length of the first field before and after unquoting. NULL has no length after it.
    #[inline]
    fn csv_field(&mut self, options: &Options, line: &mut [u8], index: usize) -> (usize, Option<usize>) {
        let Options { delimiter, quote, escape, .. } = *options;
        let plain = line.iter().position(|byte| *byte == delimiter || *byte == quote).unwrap_or(line.len());
        let mut read = plain;
        let mut written = plain;
        let mut is_in_quotes = false;
        while let Some(mut byte) = line.get(read).copied().filter(|byte| is_in_quotes || *byte != delimiter) {
            read += 1;
            match line.get(read) {
                Some(&next) if is_in_quotes && byte == escape && (next == quote || next == escape) => {
                    (byte, read) = (next, read + 1);
                }
                _ if byte == quote => {
                    is_in_quotes = !is_in_quotes;
                    continue;
                }
                _ => self.inner_lines += u64::from(byte == b'\n'),
            }
            line[written] = byte;
            written += 1;
        }
        let is_forced = |columns: &[bool]| columns.get(index) == Some(&true);
        let is_null = line[..written] == options.null
            && if read > plain { is_forced(&self.force_null) } else { !is_forced(&self.force_not_null) };
        (read, (!is_null).then_some(written))
    }

    /// Like [`Lines::csv_field`], for the text format.
    #[inline]
    fn text_field(&mut self, options: &Options, line: &mut [u8]) -> Result<(usize, Option<usize>)> {
        let delimiter = options.delimiter;
        let null = &options.null;
        if line.get(null.len()).is_none_or(|byte| *byte == delimiter) && line.starts_with(null) {
            return Ok((null.len(), None));
        }
        let plain = line.iter().position(|byte| *byte == delimiter || *byte == b'\\').unwrap_or(line.len());
        let mut read = plain;
        let mut written = plain;
        loop {
            let (byte, length) = match line[read..] {
                [b'\\', b'.', ..] => return Err(malformed("end-of-copy marker is not alone on its line")),
                [b'\\', b'0'..=b'7', ..] => numeric_escape(&line[read..], 1, 8),
                [b'\\', b'x', digit, ..] if digit.is_ascii_hexdigit() => numeric_escape(&line[read..], 2, 16),
                [b'\\', letter, ..] => {
                    self.inner_lines += u64::from(letter == b'\n');
                    let control = CONTROL_LETTERS.iter().position(|known| *known == letter);
                    (control.map_or(letter, |index| 8 + index as u8), 2)
                }
                [b'\\'] => return Ok((read + 1, Some(written))),
                [byte, ..] if byte != delimiter => (byte, 1),
                _ => return Ok((read, Some(written))),
            };
            line[written] = byte;
            (read, written) = (read + length, written + 1);
        }
    }
}

/// Returns the byte and the length of an escape such as `\101` or `\x41`.
fn numeric_escape(text: &[u8], prefix: usize, radix: u32) -> (u8, usize) {
    let digits = text.iter().take(4).skip(prefix).map_while(|digit| char::from(*digit).to_digit(radix));
    digits.fold((0, prefix), |(sum, length), digit| ((u32::from(sum) * radix + digit) as u8, length + 1))
}
