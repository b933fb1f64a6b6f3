//! The text forms of `bytea`.

use super::buffer::put;
use bytes::BytesMut;
use hstreamdb_proto::sql_value::conversion::from_hex;

pub(super) fn write(bytes: &[u8], out: &mut BytesMut) {
    put(out, "\\x");
    for byte in bytes {
        put(out, [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]));
    }
}

/// Reads the hex format or the escape format.
pub(super) fn parse(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    if let Some(digits) = text.strip_prefix("\\x") {
        for group in digits.split_ascii_whitespace() {
            bytes.extend(from_hex(group)?);
        }
        return Some(bytes);
    }
    loop {
        let (byte, after) = match rest {
            [] => return Some(bytes),
            [b'\\', b'\\', after @ ..] => (b'\\', after),
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', after @ ..] => {
                ((high & 7) << 6 | (middle & 7) << 3 | low & 7, after)
            }
            [b'\\', ..] => return None,
            [byte, after @ ..] => (*byte, after),
        };
        bytes.push(byte);
        rest = after;
    }
}
