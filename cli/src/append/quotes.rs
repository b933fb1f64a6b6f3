//! Validates CSV quoting. The CSV parser tolerates an unclosed quote and would merge all later rows into one cell.

use super::record_mapping::MAX_LINE_BYTES;
use hstreamdb_proto::parse::lines::LineEnd;
use std::io::{self, BufRead, Read};

/// The scanner's state within a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ParseState {
    /// At the beginning of a cell.
    Start,
    /// In an unquoted cell, or after a cell's closing quote.
    Plain,
    /// Inside quotes that opened on line `opened`.
    Quoted { opened: u64 },
    /// After a quote, which closes the cell unless another quote follows.
    Closed { opened: u64 },
    /// After a closing quote and a space.
    AfterClosed { opened: u64 },
}

/// A reader that normalises row endings to LF. It fails before a row that has an unclosed quote or is too long.
#[derive(Debug)]
pub(super) struct Rows<R> {
    input: R,
    delimiter: u8,
    /// Whether a space after a delimiter is part of the delimiter.
    is_spaced: bool,
    end: LineEnd,
    state: ParseState,
    /// Line number of the next byte.
    line: u64,
    /// Starting line of the current row.
    row: u64,
    /// Bytes read of the current row.
    length: u64,
    failure: Option<String>,
}

impl<R: Read> Rows<R> {
    /// Creates a reader whose first line has the number `line`.
    pub fn new(input: R, delimiter: u8, end: LineEnd, line: u64) -> Self {
        let state = ParseState::Start;
        Rows { input, delimiter, is_spaced: false, end, state, line, row: line, length: 0, failure: None }
    }

    /// Removes spaces after delimiters if `is_spaced`.
    pub fn spaced(self, is_spaced: bool) -> Self {
        Rows { is_spaced, ..self }
    }

    /// Scans one byte. Returns `Ok(true)` if it ends the row.
    fn follow(&mut self, byte: &mut u8) -> Result<bool, u64> {
        if self.end == LineEnd::Cr && *byte == b'\r' && !matches!(self.state, ParseState::Quoted { .. }) {
            *byte = b'\n';
        }
        let is_line_end = *byte == b'\n';
        self.line += u64::from(is_line_end);
        self.state = match (self.state, *byte) {
            (ParseState::Quoted { opened }, b'"') => ParseState::Closed { opened },
            (ParseState::Closed { opened }, b'"') => ParseState::Quoted { opened },
            (quoted @ ParseState::Quoted { .. }, _) => quoted,
            (_, b'\n') => ParseState::Start,
            (_, byte) if byte == self.delimiter => ParseState::Start,
            (ParseState::Start, b'"') => ParseState::Quoted { opened: self.line },
            (ParseState::Closed { opened } | ParseState::AfterClosed { opened }, b' ' | b'\r') => {
                ParseState::AfterClosed { opened }
            }
            // Text after a multi-line cell means that its closing quote really opened another cell.
            (ParseState::Closed { opened } | ParseState::AfterClosed { opened }, _) if opened < self.line => {
                return Err(opened);
            }
            _ => ParseState::Plain,
        };
        Ok(is_line_end && self.state == ParseState::Start)
    }
}

impl<R: Read> Rows<R> {
    /// Filters the bytes in place. Returns how many remain, and how many of those form complete rows.
    ///
    /// `following` is the next byte of the input. It matters only after a CR.
    fn pass(&mut self, buffer: &mut [u8], read: usize, following: u8) -> (usize, usize) {
        let mut left = 0;
        let mut whole_rows = 0;
        for at in 0..read {
            let Some(mut byte) = buffer.get(at).copied() else { break };
            self.length += 1;
            if self.is_spaced && byte == b' ' && self.state == ParseState::Start && self.length > 1 {
                continue;
            }
            let next = || buffer.get(at + 1).filter(|_| at + 1 < read).map_or(following, |next| *next);
            if byte == b'\r'
                && self.end == LineEnd::Lf
                && !matches!(self.state, ParseState::Quoted { .. })
                && next() == b'\n'
            {
                continue;
            }
            let followed = self.follow(&mut byte);
            if let Some(target) = buffer.get_mut(left) {
                *target = byte;
            }
            left += 1;
            match followed {
                Ok(true) => (whole_rows, self.length, self.row) = (left, 0, self.line),
                Ok(false) if self.length <= MAX_LINE_BYTES => {}
                Ok(false) => {
                    let reason = "a row is longer than 8 MiB; maybe a quote is not closed";
                    self.failure = Some(format!("line {}: {reason}", self.row));
                }
                Err(opened) => self.failure = Some(not_closed(opened)),
            }
            if self.failure.is_some() {
                break;
            }
        }
        (left, whole_rows)
    }
}

impl<R: BufRead> Read for Rows<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(failure) = self.failure.take() {
            return Err(io::Error::other(failure));
        }
        loop {
            let read = self.input.read(buffer)?;
            if read == 0 {
                if let ParseState::Quoted { opened } = self.state {
                    return Err(io::Error::other(not_closed(opened)));
                }
                // Terminate the last row with LF as well.
                return Ok(match buffer.first_mut().filter(|_| self.length > 0) {
                    None => 0,
                    Some(first) => {
                        (*first, self.length) = (b'\n', 0);
                        1
                    }
                });
            }
            let following = match buffer.get(read - 1) {
                Some(b'\r') if self.end == LineEnd::Lf => self.input.fill_buf()?.first().copied(),
                _ => None,
            };
            let (left, whole_rows) = self.pass(buffer, read, following.unwrap_or(b'\n'));
            match self.failure.take() {
                Some(failure) if whole_rows == 0 => return Err(io::Error::other(failure)),
                Some(failure) => {
                    self.failure = Some(failure);
                    return Ok(whole_rows);
                }
                // Returning 0 would signal the end of the input.
                None if left == 0 => {}
                None => return Ok(left),
            }
        }
    }
}

fn not_closed(line: u64) -> String {
    format!("line {line}: a quote is not closed")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the filtered text and the error, if any.
    fn read(text: &str, end: LineEnd, block: usize) -> (String, Option<String>) {
        let mut rows = Rows::new(text.as_bytes(), b',', end, 1);
        let mut all = Vec::new();
        let mut buffer = vec![0; block];
        let failure = loop {
            match rows.read(&mut buffer) {
                Ok(0) => break None,
                Ok(read) => all.extend_from_slice(&buffer[..read]),
                Err(error) => break Some(error.to_string()),
            }
        };
        (String::from_utf8(all).unwrap(), failure)
    }

    #[test]
    fn row_endings_are_normalized_to_lf() {
        for block in [1, 3, 100] {
            for text in [
                "a,b\n",
                "a,\"x\ny\"\n1,\"\"\"\n\"\n",
                "\"a\" ,b\"c\n",
                "\"a\"b,5\"\n\n",
                "\"a\" \",b\n",
                "",
                "a\rb,\"x\r\"\n",
            ] {
                assert_eq!(read(text, LineEnd::Lf, block), (text.to_owned(), None), "{text:?}");
            }
            assert_eq!(read("a,b", LineEnd::Lf, block), ("a,b\n".to_owned(), None));
            let crlf = read("a,b\r\n\"a\r\nb\" \r\n\"x\r\"\r\nc\r", LineEnd::Lf, block);
            assert_eq!(crlf, ("a,b\n\"a\r\nb\" \n\"x\r\"\nc\n".to_owned(), None));
            let cr = read("a,b\r1,\"x\ry\"\r2,c", LineEnd::Cr, block);
            assert_eq!(cr, ("a,b\n1,\"x\ry\"\n2,c\n".to_owned(), None));
        }
    }

    #[test]
    fn spaced_mode_strips_spaces_after_delimiters() {
        for block in [1, 3, 100] {
            let text = " a,  b\n1, \"x, y\"\n2, c d \n3, ";
            let mut rows = Vec::new();
            let mut reader = Rows::new(text.as_bytes(), b',', LineEnd::Lf, 1).spaced(true);
            let mut buffer = vec![0; block];
            while let read @ 1.. = reader.read(&mut buffer).unwrap() {
                rows.extend_from_slice(&buffer[..read]);
            }
            assert_eq!(String::from_utf8(rows).unwrap(), " a,b\n1,\"x, y\"\n2,c d \n3,\n");
        }
    }

    #[test]
    fn unclosed_quote_is_reported_with_its_line() {
        for block in [1, 3, 100] {
            for text in [
                "a,b\n1,\"oops\n2,x\n3,y\n",
                "a,b\n1,\"oops\n2,\"x\"\n3,y\n",
                "a,b\n1,\"oops\n\"2\",x\n",
                "a,b\n1,\"\"\"\n",
            ] {
                let (rows, failure) = read(text, LineEnd::Lf, block);
                assert_eq!(failure.as_deref(), Some("line 2: a quote is not closed"), "{text:?}");
                assert!(rows.starts_with("a,b\n") && !rows.get(4..).unwrap().contains("\"2"), "{rows:?}");
            }
        }
    }
}
