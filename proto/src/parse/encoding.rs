//! Converts bytes to text. A byte-order mark selects UTF-8 or UTF-16, and is removed.

use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;
use std::path::Path;

/// Decodes bytes that are in `encoding` unless they have a byte-order mark.
///
/// # Errors
/// A sentence fragment with the line of the first invalid byte or NUL. It never quotes the line, which may contain a
/// secret.
pub fn decode_as<'a>(bytes: &'a [u8], encoding: &'static Encoding) -> Result<Cow<'a, str>, String> {
    let (text, encoding, has_errors) = encoding.decode(bytes);
    let line_of = |at: usize| text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
    if let Some(at) = text.find('\0') {
        return Err(format!("line {} has a NUL byte, as in UTF-16 without a byte-order mark", line_of(at)));
    }
    if has_errors {
        let at = text.find(char::REPLACEMENT_CHARACTER).unwrap_or_default();
        return Err(format!("line {} is not in {}", line_of(at), encoding.name()));
    }
    Ok(text)
}

/// Decodes bytes that are in UTF-8 unless they have a byte-order mark.
///
/// # Errors
/// As for [`decode_as`], with the remedy.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    decode_as(bytes, UTF_8).map_err(|reason| format!("{reason}; save it as UTF-8"))
}

/// Reads a file as text.
///
/// # Errors
/// A sentence fragment that says why the file cannot be read or decoded.
pub fn read(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    decode(&bytes).map(Cow::into_owned)
}

/// Converts a PEM file to UTF-8. Invalid bytes are replaced, because only the ASCII of its blocks matters.
pub fn to_utf8(bytes: Vec<u8>) -> Vec<u8> {
    UTF_8.decode(&bytes).0.into_owned().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::{UTF_16LE, WINDOWS_1252};

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        for text in ["id: 1\r\nname: Zürich 流 \u{fffd}\r\n", "7", ""] {
            assert_eq!(decode(text.as_bytes()).as_deref(), Ok(text));
            let marked = format!("\u{feff}{text}");
            for bytes in [utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes), marked.into()] {
                assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
                assert_eq!(decode_as(&bytes, WINDOWS_1252).as_deref(), Ok(text), "{bytes:?}");
                assert_eq!(to_utf8(bytes), text.as_bytes());
            }
        }
    }

    #[test]
    fn other_encodings_are_refused_unless_they_are_named() {
        let latin = b"a: 1\nb: Z\xfcrich\n";
        assert_eq!(decode(latin).unwrap_err(), "line 2 is not in UTF-8; save it as UTF-8");
        assert_eq!(decode_as(latin, WINDOWS_1252).as_deref(), Ok("a: 1\nb: Zürich\n"));
        let unmarked = utf16("a: 1", u16::to_le_bytes);
        assert!(decode(&unmarked).unwrap_err().starts_with("line 1 has a NUL byte"));
        assert_eq!(decode_as(&unmarked, UTF_16LE).as_deref(), Ok("a: 1"));
        assert!(decode(b"\xff\xfea\0b").unwrap_err().contains("not in UTF-16LE"));
    }
}
