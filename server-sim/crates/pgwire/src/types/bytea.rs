//! The text form of `bytea`.

use super::buffer::put;
use bytes::BytesMut;

pub(super) fn write(bytes: &[u8], out: &mut BytesMut) {
    put(out, "\\x");
    for byte in bytes {
        put(out, [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]));
    }
}
