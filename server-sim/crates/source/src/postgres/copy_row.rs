//! Parses the text format of `COPY`.

use super::layout::Cell;
use std::ops::Range;

/// A line of `COPY`'s text format. Its buffers are reused for all rows.
#[derive(Debug, Default)]
pub struct CopyRow {
    unescaped: Vec<u8>,
    cells: Vec<Option<Range<usize>>>,
}

impl CopyRow {
    /// Returns a function from an index to its cell, if the line has `width` cells.
    pub fn parse<'a>(&'a mut self, line: &'a [u8], width: usize) -> Option<impl Fn(usize) -> Cell<'a>> {
        let text = if self.split(line.strip_suffix(b"\n")?) {
            line
        } else {
            self.unescape(line)?;
            &self.unescaped
        };
        let cells = &self.cells;
        let cell =
            move |index: usize| cells[index].clone().map_or(Cell::Null, |range| Cell::Text(&text[range]));
        (cells.len() == width).then_some(cell)
    }

    /// Finds the cells without copying them. Returns false at an escape other than NULL.
    fn split(&mut self, line: &[u8]) -> bool {
        self.cells.clear();
        let mut start = 0;
        let mut is_null = false;
        for place in memchr::memchr2_iter(b'\t', b'\\', line) {
            match line[place..] {
                [b'\t', ..] => {
                    self.cells.push((!is_null).then_some(start..place));
                    (start, is_null) = (place + 1, false);
                }
                [_, b'N', ..] => is_null = true,
                _ => return false,
            }
        }
        self.cells.push((!is_null).then_some(start..line.len()));
        true
    }

    fn unescape(&mut self, mut line: &[u8]) -> Option<()> {
        self.unescaped.clear();
        self.cells.clear();
        let mut start = 0;
        let mut is_null = false;
        while !line.is_empty() {
            let (plain, rest) = line.split_at(memchr::memchr3(b'\t', b'\n', b'\\', line)?);
            self.unescaped.extend_from_slice(plain);
            line = match rest {
                [b'\\', escape, rest @ ..] => {
                    is_null = *escape == b'N';
                    self.unescaped.push(match escape {
                        b'b' => 8,
                        b'f' => 12,
                        b'n' => b'\n',
                        b'r' => b'\r',
                        b't' => b'\t',
                        b'v' => 11,
                        other => *other,
                    });
                    rest
                }
                [b'\t' | b'\n', rest @ ..] => {
                    self.cells.push((!is_null).then_some(start..self.unescaped.len()));
                    (start, is_null) = (self.unescaped.len(), false);
                    rest
                }
                _ => return None,
            };
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_lines_distinguish_null_from_its_spelling() {
        let mut row = CopyRow::default();
        for (line, expected) in [
            (
                &b"\\N\t\\\\N\t\ta\\tb\\n\\v\n"[..],
                [Cell::Null, Cell::Text(b"\\N"), Cell::Text(b""), Cell::Text(b"a\tb\n\x0b")],
            ),
            (b"N\t\\N\t\t\\N\n", [Cell::Text(b"N"), Cell::Null, Cell::Text(b""), Cell::Null]),
        ] {
            assert_eq!([0, 1, 2, 3].map(row.parse(line, 4).unwrap()), expected);
        }
        for line in [&b"a\t\\"[..], b"a\tb", b"a\n"] {
            assert!(row.parse(line, 2).is_none());
        }
    }
}
