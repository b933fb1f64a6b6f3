//! The Protocol Buffers wire format: fields, varints and map entries.

/// One field of a message.
pub(crate) enum Field<'a> {
    Bytes(&'a [u8]),
    Number(u64),
    Double(f64),
    Other,
}

/// Decodes one field from the front of a message.
// Without inlining, these calls take a quarter of a query's time.
#[inline(always)]
pub(crate) fn field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Field<'a>)> {
    let key = varint(rest)?;
    let length = match key & 7 {
        0 => return Some((key >> 3, Field::Number(varint(rest)?))),
        1 => 8,
        BYTES => usize::try_from(varint(rest)?).ok()?,
        5 => 4,
        _ => return None,
    };
    let (bytes, after) = rest.split_at_checked(length)?;
    *rest = after;
    let field = match (key & 7, bytes.first_chunk()) {
        (1, Some(double)) => Field::Double(f64::from_le_bytes(*double)),
        (BYTES, _) => Field::Bytes(bytes),
        _ => Field::Other,
    };
    Some((key >> 3, field))
}

/// The length-delimited wire type.
const BYTES: u64 = 2;

/// Decodes a varint from the front of `rest`.
// Not `prost::encoding::decode_varint`: that rejects a tenth byte with excess bits, which this accepts.
#[inline]
pub(crate) fn varint(rest: &mut &[u8]) -> Option<u64> {
    // Most take one byte.
    if let Some((byte @ ..=0x7f, after)) = rest.split_first() {
        *rest = after;
        return Some(u64::from(*byte));
    }
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, after) = rest.split_first()?;
        *rest = after;
        value |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some(value);
        }
    }
    None
}

pub(crate) fn write_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Iterates over a Struct's field names and encoded values. Yields `None` for corrupt data.
pub(crate) fn members(fields: &[u8]) -> impl Iterator<Item = Option<(&str, &[u8])>> {
    entries(fields).map(|entry| entry.and_then(with_text))
}

/// Like [`members`], but does not check that names are UTF-8.
#[inline]
pub(crate) fn entries(fields: &[u8]) -> impl Iterator<Item = Option<(&[u8], &[u8])>> {
    Entries(fields)
}

struct Entries<'a>(&'a [u8]);

impl<'a> Iterator for Entries<'a> {
    type Item = Option<(&'a [u8], &'a [u8])>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        while !self.0.is_empty() {
            if let [0x0a, length @ ..=0x7f, rest @ ..] = self.0
                && let Some((found, rest)) = rest.split_at_checked(usize::from(*length))
            {
                self.0 = rest;
                return Some(entry(found));
            }
            match field(&mut self.0) {
                Some((1, Field::Bytes(found))) => return Some(entry(found)),
                Some(_) => {}
                None => {
                    self.0 = &[];
                    return Some(None);
                }
            }
        }
        None
    }
}

/// Name and value of an entry of a map.
pub(crate) fn member(found: &[u8]) -> Option<(&str, &[u8])> {
    entry(found).and_then(with_text)
}

fn with_text<'a>((name, value): (&'a [u8], &'a [u8])) -> Option<(&'a str, &'a [u8])> {
    Some((std::str::from_utf8(name).ok()?, value))
}

/// The length-delimited fields 1 and 2 of a message, such as the name and the value of an entry of a map.
#[inline(always)]
pub(crate) fn entry(entry: &[u8]) -> Option<(&[u8], &[u8])> {
    // Almost all have a short name and a short value, in this order.
    if let [0x0a, length @ ..=0x7f, rest @ ..] = entry
        && let Some((name, [0x12, length @ ..=0x7f, value @ ..])) =
            rest.split_at_checked(usize::from(*length))
        && value.len() == usize::from(*length)
    {
        return Some((name, value));
    }
    any_entry(entry)
}

pub(super) fn any_entry(mut entry: &[u8]) -> Option<(&[u8], &[u8])> {
    let (mut name, mut value) = (&entry[..0], &entry[..0]);
    while !entry.is_empty() {
        match field(&mut entry)? {
            (1, Field::Bytes(found)) => name = found,
            (2, Field::Bytes(found)) => value = found,
            _ => {}
        }
    }
    Some((name, value))
}

/// Writes a length-delimited field. `write` adds its content.
#[inline(always)]
pub(crate) fn nested<R>(out: &mut Vec<u8>, number: u8, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    out.push(number << 3 | BYTES as u8);
    sized(out, write)
}

/// Writes the output of `write` with a length prefix.
#[inline(always)]
pub(crate) fn sized<R>(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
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
    let (mut varint, size) = ([0; 10], out.len() - end);
    varint[..size].copy_from_slice(&out[end..]);
    out.copy_within(at + 1..end, at + size);
    out[at..at + size].copy_from_slice(&varint[..size]);
    out.pop();
}

/// Writes a field of a Struct whose value is encoded already. Its length is known, so long values are not moved.
#[inline]
pub(crate) fn copy_member(out: &mut Vec<u8>, name: impl AsRef<[u8]>, value: &[u8]) {
    begin_member(out, name.as_ref(), value.len());
    out.extend_from_slice(value);
}

/// Writes a field of a Struct up to its value, which must follow with `value_len` bytes.
#[inline(always)]
pub(super) fn begin_member(out: &mut Vec<u8>, name: &[u8], value_len: usize) {
    if let Ok(length @ ..=0x7f) = u8::try_from(4 + name.len() + value_len) {
        out.extend_from_slice(&[0x0a, length, 0x0a, name.len() as u8]);
        out.extend_from_slice(name);
        out.extend_from_slice(&[0x12, value_len as u8]);
    } else {
        out.push(0x0a);
        write_varint(out, (field_len(name.len()) + field_len(value_len)) as u64);
        bytes(out, 1, name);
        out.push(0x12);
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
pub(crate) fn text(out: &mut Vec<u8>, number: u8, text: &str) {
    bytes(out, number, text.as_bytes());
}

#[inline(always)]
pub(super) fn bytes(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    let tag = number << 3 | BYTES as u8;
    match u8::try_from(bytes.len()) {
        Ok(length @ ..=0x7f) => out.extend_from_slice(&[tag, length]),
        _ => {
            out.push(tag);
            write_varint(out, bytes.len() as u64);
        }
    }
    out.extend_from_slice(bytes);
}
