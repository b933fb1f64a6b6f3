//! Detects and decodes text encodings: UTF-8 with or without a byte-order mark, and UTF-16 ("Unicode" on Windows).

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use std::borrow::Cow;
use std::path::Path;

/// Number of leading bytes that [`detect`] needs.
pub const DETECTABLE: usize = 4;

/// Detects the encoding from the first bytes, and returns it with the length of the byte-order mark.
///
/// UTF-16 without a mark is detected if its first characters are ASCII. `None` means UTF-8 or an unknown code page.
pub fn detect(start: &[u8]) -> Option<(&'static Encoding, usize)> {
    Encoding::for_bom(start).or(match *start {
        [0, a, 0, b, ..] if a != 0 && b != 0 => Some((UTF_16BE, 0)),
        [a, 0, b, 0, ..] if a != 0 && b != 0 => Some((UTF_16LE, 0)),
        // The whole text is a single character.
        [0, a] if a != 0 => Some((UTF_16BE, 0)),
        [a, 0] if a != 0 => Some((UTF_16LE, 0)),
        _ => None,
    })
}

/// Decodes bytes to text and removes the byte-order mark.
///
/// # Errors
/// A sentence fragment that says why decoding failed, and in which line. It never quotes the line, which may contain
/// a secret.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let (encoding, mark) = detect(bytes).unwrap_or((UTF_8, 0));
    let text = bytes.get(mark..).unwrap_or_default();
    if encoding != UTF_8 {
        return encoding
            .decode_without_bom_handling_and_without_replacement(text)
            .ok_or_else(|| format!("it starts as {} but has invalid bytes", encoding.name()));
    }
    std::str::from_utf8(text).map(Cow::Borrowed).map_err(|error| {
        if text.starts_with(b"\x1f\x8b") {
            return "it is compressed with gzip: unpack it first".to_owned();
        }
        let (before, rest) = text.split_at_checked(error.valid_up_to()).unwrap_or_default();
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        let byte = rest.first().copied().unwrap_or_default();
        format!(
            "line {line} is not in UTF-8 (byte {byte:02X}), but probably in a code page such as Windows-1252: save it as UTF-8"
        )
    })
}

/// Reads a file as text.
///
/// # Errors
/// A sentence fragment that says why the file cannot be read or decoded.
pub fn read(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    decode(&bytes).map(Cow::into_owned)
}

/// Converts bytes to UTF-8 without a byte-order mark. Returns them unchanged if no encoding is detected.
pub fn to_utf8(bytes: Vec<u8>) -> Vec<u8> {
    match detect(&bytes) {
        None => bytes,
        Some((encoding, mark)) => {
            let text = bytes.get(mark..).unwrap_or_default();
            if encoding == UTF_8 {
                return text.to_vec();
            }
            encoding.decode_without_bom_handling(text).0.into_owned().into_bytes()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, mark: bool, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let mark = mark.then_some('\u{feff}').into_iter().collect::<String>();
        (mark + text).encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn utf8_and_utf16_decode_to_the_same_text() {
        for text in ["id: 1\r\nname: Zürich 流\r\n", "{}", "7"] {
            let marked = format!("\u{feff}{text}").into_bytes();
            let mut saved = vec![text.as_bytes().to_vec(), marked];
            for mark in [true, false] {
                saved.push(utf16(text, mark, u16::to_le_bytes));
                saved.push(utf16(text, mark, u16::to_be_bytes));
            }
            for bytes in saved {
                assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
                assert_eq!(to_utf8(bytes), text.as_bytes());
            }
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn unsupported_encodings_are_refused_with_a_reason() {
        let latin = b"a: 1\nb: Z\xfcrich\n";
        let error = decode(latin).unwrap_err();
        assert!(error.contains("line 2 ") && error.contains("byte FC"), "{error}");
        assert_eq!(to_utf8(latin.to_vec()), latin);
        let error = decode(b"\x1f\x8b\x08\0\0").unwrap_err();
        assert!(error.contains("gzip"), "{error}");
        let odd = [&utf16("a: 1", true, u16::to_le_bytes)[..], &[0]].concat();
        let error = decode(&odd).unwrap_err();
        assert!(error.contains("UTF-16LE"), "{error}");
    }
}
