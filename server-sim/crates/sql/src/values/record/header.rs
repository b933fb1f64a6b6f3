//! Separates a record's header from its payload, and parses the header.

use crate::values::struct_codec::{self, Field};

/// The key and the fields of a record that a query has written.
pub(crate) fn key_and_fields(record: &[u8]) -> (&str, &[u8]) {
    let (header, fields) = take_apart(record).unwrap_or_default();
    (header_key(header), fields)
}

/// Like [`key_and_fields`], without the key.
pub(crate) fn fields_of(record: &[u8]) -> &[u8] {
    take_apart(record).unwrap_or_default().1
}

pub(super) fn header_key(header: &[u8]) -> &str {
    let any_key = || header_fields(header).filter(|(number, _)| *number == 3).last().map(|(_, key)| key);
    only_key(header).or_else(any_key).and_then(|key| std::str::from_utf8(key).ok()).unwrap_or_default()
}

/// Fast path for a header that has nothing but a short key.
#[inline(always)]
fn only_key(header: &[u8]) -> Option<&[u8]> {
    match header {
        [0x1a, length @ ..=0x7f, key @ ..] if key.len() == usize::from(*length) => Some(key),
        _ => None,
    }
}

/// Header and payload of a record.
#[inline(always)]
pub(super) fn take_apart(record: &[u8]) -> Option<(&[u8], &[u8])> {
    // A record has the same fields as an entry of a map.
    struct_codec::entry(record)
}

#[inline(always)]
pub(super) fn is_json(mut header: &[u8]) -> bool {
    if only_key(header).is_some() {
        return true;
    }
    let mut is_json = true;
    while let Some((number, field)) = struct_codec::field(&mut header) {
        if let (1, Field::Number(flag)) = (number, field) {
            is_json = flag == 0;
        }
    }
    is_json
}

/// Attributes and key of a header.
pub(super) fn header_fields(mut header: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    std::iter::from_fn(move || {
        while let Some((number, field)) = struct_codec::field(&mut header) {
            if let Field::Bytes(bytes) = field {
                return Some((number, bytes));
            }
        }
        None
    })
}

/// The encoded Struct payload of a record with the JSON flag.
#[cfg(test)]
pub(crate) fn payload(record: &bytes::Bytes) -> bytes::Bytes {
    take_apart(record).map(|(_, payload)| record.slice_ref(payload)).unwrap_or_default()
}
