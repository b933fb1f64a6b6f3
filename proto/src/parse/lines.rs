//! Splits text into lines that end with LF, CR LF, or a lone CR (classic Mac OS and some spreadsheets).

use memchr::memchr;

/// The line ending of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LineEnd {
    /// LF or CR LF. Any other CR is part of the line.
    #[default]
    Lf,
    /// A lone CR.
    Cr,
}

impl LineEnd {
    /// Detects the line ending from the first block of a text. It is CR if the block has a CR and no LF.
    pub fn detect(start: &[u8]) -> LineEnd {
        // A CR at the end of the block may be the first half of CR LF.
        let inside = start.split_last().map_or(start, |(_, inside)| inside);
        match memchr(b'\n', start).is_none() && memchr(b'\r', inside).is_some() {
            true => LineEnd::Cr,
            false => LineEnd::Lf,
        }
    }

    /// Returns the byte that ends a line.
    pub fn byte(self) -> u8 {
        match self {
            LineEnd::Lf => b'\n',
            LineEnd::Cr => b'\r',
        }
    }

    /// Removes the line ending, if there is one.
    pub fn strip(self, line: &[u8]) -> &[u8] {
        let line = line.strip_suffix(&[self.byte()]).unwrap_or(line);
        match self {
            LineEnd::Lf => line.strip_suffix(b"\r").unwrap_or(line),
            LineEnd::Cr => line,
        }
    }
}

/// Splits a text into lines without their endings. A final line ending does not start an empty line.
pub fn split(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let end = LineEnd::detect(text);
    text.split_inclusive(move |byte| *byte == end.byte()).map(move |line| end.strip(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The accepted spellings of two lines, `a` and `b`.
    const ACCEPTED: [&str; 6] = ["a\nb", "a\nb\n", "a\r\nb\r\n", "a\r\nb", "a\rb\r", "a\rb"];

    #[test]
    fn a_text_has_the_same_lines_on_every_system() {
        for text in ACCEPTED {
            let lines: Vec<&[u8]> = split(text.as_bytes()).collect();
            assert_eq!(lines, [b"a", b"b"], "{text:?}");
        }
        assert_eq!(split(b"").count(), 0);
        assert_eq!(split(b"\n\n").collect::<Vec<_>>(), [b"", b""]);
    }

    #[test]
    fn lone_cr_does_not_split_a_line_in_lf_text() {
        let lines: Vec<&[u8]> = split(b"10%\r100%\ndone\n").collect();
        assert_eq!(lines, [&b"10%\r100%"[..], b"done"]);
        // A block may end between CR and LF.
        assert_eq!(LineEnd::detect(b"abc\r"), LineEnd::Lf);
    }
}
