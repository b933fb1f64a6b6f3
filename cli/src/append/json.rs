//! Parses JSON input: one value per line, multi-line values, and arrays of objects.

use super::format::Format;
use super::object;
use super::outbox::Outbox;
use super::record_mapping::{Key, MAX_LINE_BYTES, RecordMapping};
use crate::decoding::checked;
use anyhow::{Result, bail};
use encoding_rs::Encoding;
use hstreamdb::Record;
use hstreamdb_proto::parse::json;
use hstreamdb_proto::parse::json_fields::Nesting;
use hstreamdb_proto::parse::lines::LineEnd;
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::cell::RefCell;
use std::io::{self, BufRead};

/// Creates a record for each value, and for each object in a top-level array.
///
/// An invalid line loses one record. An invalid multi-line value or array ends the input, because its end cannot be
/// found.
///
/// # Errors
/// Reading cannot continue. Values that cannot become records are reported to the outbox instead.
pub(super) fn parse(
    input: impl BufRead,
    end: LineEnd,
    format: Format,
    decoded: Option<&'static Encoding>,
    recipe: &RecordMapping,
    outbox: &RefCell<Outbox>,
) -> Result<()> {
    let making = RecordBuilder { format, decoded, recipe, outbox };
    let mut text = Text { input, again: io::Cursor::default(), end: end.byte(), line: 1 };
    // Whether the input has one value per line. The first value decides.
    let mut by_line = None;
    let mut value = Vec::new();
    loop {
        value.clear();
        let Some(first) = text.skip_blanks(&mut value)? else { return Ok(()) };
        let line = text.line;
        if first == b'[' && text.opens_list(&mut value)? {
            making.list(&mut text, line)?;
            continue;
        }
        if !text.read_line(&mut value)? {
            making.push(line, || Err(too_long()));
            continue;
        }
        let first_line = value.split(|byte| *byte == end.byte()).next().unwrap_or_default();
        let is_opened = matches!(first_line.trim_ascii(), b"{" | b"[");
        if (by_line == Some(true) && !is_opened) || is_complete(&value) {
            by_line.get_or_insert(true);
            making.push_line(line, end.strip(&value));
            continue;
        }
        let begun = value.len();
        let next_line = text.line;
        if text.read_rest(&mut value)? {
            by_line.get_or_insert(false);
            making.push_line(line, value.trim_ascii());
        } else if is_opened || by_line == Some(false) {
            bail!("line {line}: a JSON value begins there that does not end");
        } else {
            // A truncated line, followed by more lines.
            by_line = Some(true);
            text.read_again(value.split_off(begun), next_line);
            making.push_line(line, end.strip(&value));
        }
    }
}

fn too_long() -> String {
    format!("is longer than {} MiB, which exceeds the record size limit", MAX_LINE_BYTES >> 20)
}

/// Whether the text is complete JSON or cannot be the start of JSON, so that no further line can belong to it.
fn is_complete(text: &[u8]) -> bool {
    !serde_json::from_slice::<&RawValue>(text).is_err_and(|error| error.is_eof())
}

/// Converts JSON values to records.
struct RecordBuilder<'a> {
    format: Format,
    decoded: Option<&'static Encoding>,
    recipe: &'a RecordMapping,
    outbox: &'a RefCell<Outbox>,
}

impl RecordBuilder<'_> {
    fn push(&self, line: u64, record: impl FnOnce() -> Result<Record, String>) {
        if self.outbox.borrow().wants(line) {
            let record = record();
            self.outbox.borrow_mut().push(line, record);
        }
    }

    /// Adds the values in a text. There is usually exactly one.
    fn push_line(&self, line: u64, text: &[u8]) {
        if !self.outbox.borrow().wants(line) {
            return;
        }
        let record = self.record(line, text);
        if record.is_err() {
            let values = serde_json::Deserializer::from_slice(text).into_iter::<&RawValue>();
            let values: Vec<_> = values.collect::<Result<_, _>>().unwrap_or_default();
            if values.len() > 1 {
                let mut outbox = self.outbox.borrow_mut();
                values.iter().for_each(|value| outbox.push(line, self.record(line, value.get().as_bytes())));
                return;
            }
        }
        self.outbox.borrow_mut().push(line, record);
    }

    fn record(&self, line: u64, text: &[u8]) -> Result<Record, String> {
        let text = checked(text, self.decoded)?;
        // Lines copied from an array keep their trailing commas.
        let text = text.trim_end().strip_suffix(',').unwrap_or(text);
        let invalid = |error: serde_json::Error| {
            let at = error.line();
            let column = error.column();
            let reason = error.to_string().replace(&format!(" at line {at} column {column}"), "");
            let advice = json::advice(text.as_bytes(), &error);
            match at {
                0 | 1 => format!("is not valid JSON: {reason} at column {column}{advice}"),
                _ => format!(
                    "is not valid JSON: {reason} at line {} column {column}{advice}",
                    line + at as u64 - 1
                ),
            }
        };
        if self.format == Format::Json {
            let _: &RawValue = serde_json::from_str(text).map_err(invalid)?;
            let key = if let Key::Same(key) = &self.recipe.key { key.as_str() } else { "" };
            return Ok(Record::raw(on_one_line(text).into_owned()).with_key(key));
        }
        let value: Value = serde_json::from_str(text).map_err(invalid)?;
        object::record(&value, &on_one_line(text), self.recipe.raw, &self.recipe.key)
    }

    /// Parses the objects of an array whose opening bracket has been read.
    fn list(&self, text: &mut Text<impl BufRead>, opened: u64) -> Result<()> {
        let mut value = Vec::new();
        let mut is_behind_value = false;
        loop {
            value.clear();
            let Some(next) = text.skip_blanks(&mut value)? else {
                bail!("line {opened}: a JSON list begins there that does not end");
            };
            let line = text.line;
            match next {
                b']' => {
                    text.consume(1);
                    return Ok(());
                }
                b',' if is_behind_value => {
                    text.consume(1);
                    is_behind_value = false;
                }
                _ if is_behind_value => bail!("line {line}: a comma or the end of the list is expected"),
                _ => {
                    value.clear();
                    match text.read_value(&mut value)? {
                        true => self.push(line, || self.record(line, &value)),
                        false => self.push(line, || Err(too_long())),
                    }
                    is_behind_value = true;
                }
            }
        }
    }
}

/// Removes line breaks and the surrounding whitespace from JSON.
fn on_one_line(text: &str) -> Cow<'_, str> {
    if !text.contains(['\n', '\r']) {
        return text.into();
    }
    let mut nesting = Nesting::default();
    let mut line = text.as_bytes().to_vec();
    line.retain(|byte| {
        let is_between = !nesting.in_string;
        nesting.read(*byte);
        !(is_between && byte.is_ascii_whitespace())
    });
    // Only ASCII bytes were removed, so the result is still UTF-8.
    String::from_utf8(line).map_or(text.into(), Cow::Owned)
}

/// A reader that counts lines.
struct Text<R> {
    input: R,
    /// Lines that were pushed back to be read again.
    again: io::Cursor<Vec<u8>>,
    end: u8,
    /// Line number of the next byte.
    line: u64,
}

impl<R: BufRead> Text<R> {
    fn next_bytes(&mut self) -> io::Result<&[u8]> {
        match self.again.position() < self.again.get_ref().len() as u64 {
            true => self.again.fill_buf(),
            false => self.input.fill_buf(),
        }
    }

    fn consume(&mut self, bytes: usize) {
        match self.again.position() < self.again.get_ref().len() as u64 {
            true => self.again.consume(bytes),
            false => self.input.consume(bytes),
        }
    }

    fn read_again(&mut self, mut lines: Vec<u8>, line: u64) {
        lines.extend_from_slice(
            self.again.get_ref().get(self.again.position() as usize..).unwrap_or_default(),
        );
        self.again = io::Cursor::new(lines);
        self.line = line;
    }

    /// Skips whitespace and peeks at the next byte. `indent` receives the whitespace before it on its line.
    fn skip_blanks(&mut self, indent: &mut Vec<u8>) -> io::Result<Option<u8>> {
        loop {
            let Some(next) = self.next_bytes()?.first().copied() else { return Ok(None) };
            if !next.is_ascii_whitespace() {
                return Ok(Some(next));
            }
            if next == self.end {
                self.line += 1;
                indent.clear();
            } else if (indent.len() as u64) < MAX_LINE_BYTES {
                indent.push(next);
            }
            self.consume(1);
        }
    }

    /// Reads a bracket and the following whitespace. Returns whether it starts an array of objects or an empty array.
    fn opens_list(&mut self, value: &mut Vec<u8>) -> io::Result<bool> {
        value.push(b'[');
        self.consume(1);
        loop {
            match self.next_bytes()?.first().copied() {
                Some(blank) if blank.is_ascii_whitespace() && (value.len() as u64) < MAX_LINE_BYTES => {
                    self.line += u64::from(blank == self.end);
                    value.push(blank);
                    self.consume(1);
                }
                next => return Ok(matches!(next, Some(b'{' | b']'))),
            }
        }
    }

    /// Appends the rest of the line, including its ending. Skips the line and returns `false` if it is too long.
    fn read_line(&mut self, value: &mut Vec<u8>) -> io::Result<bool> {
        let most = value.len() as u64 + MAX_LINE_BYTES;
        loop {
            let end = self.end;
            let bytes = self.next_bytes()?;
            let (line, is_end) = match memchr::memchr(end, bytes) {
                Some(at) => (bytes.get(..=at).unwrap_or(bytes), true),
                None => (bytes, bytes.is_empty()),
            };
            let read = line.len();
            if value.len() as u64 <= most {
                value.extend_from_slice(line);
            }
            self.consume(read);
            if is_end {
                self.line += u64::from(read > 0);
                return Ok(value.len() as u64 <= most);
            }
        }
    }

    /// Appends lines until the current value ends. Returns `false` if it does not end.
    fn read_rest(&mut self, value: &mut Vec<u8>) -> io::Result<bool> {
        let mut nesting = Nesting::default();
        let mut seen = 0;
        loop {
            for byte in value.get(seen..).unwrap_or_default() {
                nesting.read(*byte);
            }
            // JSON strings cannot contain line breaks.
            if nesting.in_string {
                return Ok(false);
            }
            if nesting.depth == 0 {
                return Ok(is_complete(value));
            }
            seen = value.len();
            if seen as u64 > MAX_LINE_BYTES {
                return Ok(false);
            }
            if !self.read_line(value)? || value.len() == seen {
                return Ok(false);
            }
        }
    }

    /// Reads one array element. Returns `false` if it is too long.
    fn read_value(&mut self, value: &mut Vec<u8>) -> io::Result<bool> {
        let mut nesting = Nesting::default();
        let mut is_kept = true;
        loop {
            let end = self.end;
            let bytes = self.next_bytes()?;
            let mut lines = 0;
            let mut read = 0;
            let mut is_end = bytes.is_empty();
            for byte in bytes {
                // Numbers and literals have no closing character, so they end before the next token.
                let is_behind = nesting.depth == 0 && !nesting.in_string;
                if is_behind && (matches!(byte, b',' | b']' | b'}') || byte.is_ascii_whitespace()) {
                    is_end = true;
                    break;
                }
                read += 1;
                lines += u64::from(*byte == end);
                if nesting.read(*byte) {
                    is_end = true;
                    break;
                }
            }
            is_kept &= (value.len() + read) as u64 <= MAX_LINE_BYTES;
            if is_kept {
                value.extend_from_slice(bytes.get(..read).unwrap_or_default());
            }
            self.line += lines;
            self.consume(read);
            if is_end {
                return Ok(is_kept);
            }
        }
    }
}
