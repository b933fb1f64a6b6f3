//! Writes the Protocol Buffers wire format, and reads the entries of a Struct with their names as text.

use crate::structure::wire::{DELIMITED, entries, entry, tag};

#[inline]
pub fn write_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Iterates over a Struct's field names and encoded values. Yields `None` for corrupt data.
pub fn members(fields: &[u8]) -> impl Iterator<Item = Option<(&str, &[u8])>> {
    entries(fields).map(|entry| entry.and_then(with_text))
}

/// Name and value of an entry of a map.
#[inline]
pub fn member(found: &[u8]) -> Option<(&str, &[u8])> {
    entry(found).and_then(with_text)
}

#[inline]
fn with_text<'a>((name, value): (&'a [u8], &'a [u8])) -> Option<(&'a str, &'a [u8])> {
    Some((std::str::from_utf8(name).ok()?, value))
}

/// Writes a length-delimited field. `write` adds its content.
#[inline(always)]
pub fn nested<R>(out: &mut Vec<u8>, number: u8, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    out.push(number << 3 | DELIMITED as u8);
    sized(out, write)
}

/// Writes the output of `write` with a length prefix.
#[inline(always)]
pub fn sized<R>(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    let start = out.len();
    out.push(0);
    let result = write(out);
    let length = out.len() - start - 1;
    match u8::try_from(length) {
        Ok(length @ ..=127) => out[start] = length,
        _ => put_long_length(out, start, length),
    }
    result
}

#[inline(never)]
fn put_long_length(out: &mut Vec<u8>, at: usize, length: usize) {
    // The varint is appended for now, which makes room to move the content.
    let end = out.len();
    write_varint(out, length as u64);
    let mut varint = [0; 10];
    let size = out.len() - end;
    varint[..size].copy_from_slice(&out[end..]);
    out.copy_within(at + 1..end, at + size);
    out[at..at + size].copy_from_slice(&varint[..size]);
    out.pop();
}

/// Writes a field of a Struct whose value is encoded already. Its length is known, so long values are not moved.
#[inline]
pub fn copy_member(out: &mut Vec<u8>, name: impl AsRef<[u8]>, value: &[u8]) {
    begin_member(out, name.as_ref(), value.len());
    out.extend_from_slice(value);
}

/// Writes a field of a Struct up to its value, which must follow with `value_len` bytes.
#[inline(always)]
pub(super) fn begin_member(out: &mut Vec<u8>, name: &[u8], value_len: usize) {
    if let Ok(length @ ..=0x7f) = u8::try_from(4 + name.len() + value_len) {
        out.extend_from_slice(&[tag::FIRST_FIELD, length, tag::FIRST_FIELD, name.len() as u8]);
        out.extend_from_slice(name);
        out.extend_from_slice(&[tag::ENTRY_VALUE, value_len as u8]);
    } else {
        out.push(tag::FIRST_FIELD);
        write_varint(out, (field_len(name.len()) + field_len(value_len)) as u64);
        bytes(out, 1, name);
        out.push(tag::ENTRY_VALUE);
        write_varint(out, value_len as u64);
    }
}

/// The size of a length-delimited field with this many bytes of content.
#[inline(always)]
pub(super) fn field_len(content: usize) -> usize {
    2 + (content | 1).ilog2() as usize / 7 + content
}

/// Writes a string field.
#[inline(always)]
pub fn text(out: &mut Vec<u8>, number: u8, text: &str) {
    bytes(out, number, text.as_bytes());
}

#[inline(always)]
pub(super) fn bytes(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    let tag = number << 3 | DELIMITED as u8;
    match u8::try_from(bytes.len()) {
        Ok(length @ ..=0x7f) => out.extend_from_slice(&[tag, length]),
        _ => {
            out.push(tag);
            write_varint(out, bytes.len() as u64);
        }
    }
    out.extend_from_slice(bytes);
}
