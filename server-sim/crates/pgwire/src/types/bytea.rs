//! The text forms of `bytea`.

use super::buffer::put;
use bytes::BytesMut;

pub(super) fn write(bytes: &[u8], out: &mut BytesMut) {
    put(out, "\\x");
    for byte in bytes {
        put(out, [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]));
    }
}

pub(super) fn write_escaped(bytes: &[u8], out: &mut BytesMut) {
    for &byte in bytes {
        match byte {
            b'\\' => put(out, [byte; 2]),
            b' '..=b'~' => put(out, [byte]),
            _ => put(out, [b'\\', b'0' + (byte >> 6), b'0' + ((byte >> 3) & 7), b'0' + (byte & 7)]),
        }
    }
}
