//! Reads from messages, and edits the end of an output buffer in place.

use crate::error::Result;
use bytes::BytesMut;
use std::ops::Range;

/// The length that stands for NULL.
pub(crate) const NULL: [u8; 4] = (-1_i32).to_be_bytes();

/// Removes `N` bytes from the front.
#[inline]
pub(crate) fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*taken)
}

#[inline(always)]
pub(crate) fn put(out: &mut BytesMut, bytes: impl AsRef<[u8]>) {
    out.extend_from_slice(bytes.as_ref());
}

pub(crate) fn put_digits(out: &mut BytesMut, number: i64) {
    put(out, itoa::Buffer::new().format(number));
}

/// Writes a placeholder for a length, and returns the offset after it.
#[inline]
pub(crate) fn begin_sized(out: &mut BytesMut) -> usize {
    put(out, NULL);
    out.len()
}

#[inline]
pub(crate) fn end_sized(out: &mut BytesMut, start: usize) {
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
}

/// Writes a whole message, or nothing if `write` fails.
#[inline]
pub(crate) fn message(
    out: &mut BytesMut,
    tag: u8,
    write: impl FnOnce(&mut BytesMut) -> Result<()>,
) -> Result<()> {
    let start = out.len();
    put(out, [tag, 0, 0, 0, 0]);
    write(out).inspect_err(|_| out.truncate(start))?;
    let length = (out.len() - start - 1) as u32;
    out[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

pub(crate) fn remove(out: &mut BytesMut, range: Range<usize>) {
    out.copy_within(range.end.., range.start);
    out.truncate(out.len() - range.len());
}

/// Rewrites the bytes from `start` between two `quote`s, replacing those for which `escaped` has a sequence.
pub(crate) fn escape(
    out: &mut BytesMut,
    start: usize,
    quote: &[u8],
    escaped: impl Fn(u8) -> Option<[u8; 2]>,
) {
    let plain = start..out.len();
    put(out, quote);
    for offset in plain.clone() {
        let byte = out[offset];
        match escaped(byte) {
            Some(sequence) => put(out, sequence),
            None => put(out, [byte]),
        }
    }
    put(out, quote);
    remove(out, plain);
}
