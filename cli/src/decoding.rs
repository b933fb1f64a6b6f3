//! Converts files and stdin to text. A byte-order mark takes precedence over `--encoding`.

use clap::Args;
use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;
use std::io::{self, BufRead, BufReader, Read as _};

/// Size of the buffers for reading and decoding.
pub(crate) const READ_BYTES: usize = 64 << 10;

/// The remedy for invalid text.
pub(crate) const ADVICE: &str = "--encoding names another encoding, such as windows-1252 or utf-16le";

/// The reason to refuse an input with NUL bytes, which are valid UTF-8. It follows a subject such as "line 1".
pub(crate) const HAS_NUL: &str = "has NUL bytes; add --encoding utf-16le or utf-16be if it is UTF-16 without a \
                                  byte-order mark, or --encoding utf-8 to keep them";

/// A line feed of UTF-16 that is read in the other byte order. Unicode has no such character.
const SWAPPED_LINE_FEED: char = '\u{a00}';

const OTHER_ORDER: &str = "has the other byte order; exchange utf-16le and utf-16be in --encoding";

#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct InputEncoding {
    /// Encoding of an input without a byte-order mark, such as windows-1252 or utf-16le [default: UTF-8]
    #[arg(long = "encoding", id = "encoding", value_name = "NAME", value_parser = by_name)]
    pub named: Option<&'static Encoding>,
}

fn by_name(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label(name.as_bytes())
        .ok_or("unknown encoding; examples are utf-16le, windows-1252 and shift_jis")
}

/// Returns an input as UTF-8 without a byte-order mark, and the encoding that it is converted from. The input is
/// `start`, which includes any mark, followed by `rest`.
///
/// UTF-8 passes unchecked, because a raw line may contain any bytes. Use [`checked`] where text is required.
///
/// # Errors
/// The decoder cannot be created.
pub(crate) fn to_utf8<'a>(
    mut start: Vec<u8>,
    rest: impl BufRead + 'a,
    named: Option<&'static Encoding>,
) -> io::Result<(Box<dyn BufRead + 'a>, Option<&'static Encoding>)> {
    // The decoder's own search for a mark waits for three bytes, which would hold back a short first line of a pipe.
    let (encoding, mark) = Encoding::for_bom(&start).unwrap_or((named.unwrap_or(UTF_8), 0));
    start.drain(..mark);
    let bytes = io::Cursor::new(start).chain(rest);
    if encoding == UTF_8 {
        return Ok((Box::new(bytes), None));
    }
    let decoder = DecodeReaderBytesBuilder::new()
        .encoding(Some(encoding))
        .build_with_buffer(bytes, vec![0; READ_BYTES])?;
    Ok((Box::new(BufReader::with_capacity(READ_BYTES, decoder)), Some(encoding)))
}

/// Returns a part of the output of [`to_utf8`] as text.
///
/// # Errors
/// The input had invalid bytes there. The message follows a subject such as "line 1".
pub(crate) fn checked<'a>(bytes: &'a [u8], decoded: Option<&'static Encoding>) -> Result<&'a str, String> {
    match std::str::from_utf8(bytes) {
        Ok(text) if decoded.is_some() && text.contains(SWAPPED_LINE_FEED) => Err(OTHER_ORDER.to_owned()),
        Ok(text) if decoded.is_none() || !text.contains(char::REPLACEMENT_CHARACTER) => Ok(text),
        _ => Err(format!("is not {} text; {ADVICE}", decoded.unwrap_or(UTF_8).name())),
    }
}
