//! Reads the protobuf wire format of a `Struct` in place: tags, fields and map entries.
//!
//! Internal to this repository's crates: it can change in any release. The readers of the client and of SQL call these
//! functions once per field, so all of them can be inlined without link-time optimisation.

/// The field numbers of `Struct`, `ListValue` and `Value`.
pub mod number {
    /// An entry of a `Struct`, an entry's name, and an item of a `ListValue`.
    pub const FIRST_FIELD: u64 = 1;
    /// An entry's value.
    pub const ENTRY_VALUE: u64 = 2;
    /// `Value.null_value`.
    pub const NULL: u64 = 1;
    /// `Value.number_value`.
    pub const NUMBER: u64 = 2;
    /// `Value.string_value`.
    pub const TEXT: u64 = 3;
    /// `Value.bool_value`.
    pub const BOOL: u64 = 4;
    /// `Value.struct_value`.
    pub const OBJECT: u64 = 5;
    /// `Value.list_value`.
    pub const LIST: u64 = 6;
}

/// The first byte of each field in [`number`], which also has its wire type.
#[allow(missing_docs)]
pub mod tag {
    use super::{DELIMITED, FIXED_64, VARINT, number};

    pub const FIRST_FIELD: u8 = of(number::FIRST_FIELD, DELIMITED);
    pub const ENTRY_VALUE: u8 = of(number::ENTRY_VALUE, DELIMITED);
    pub const NULL: u8 = of(number::NULL, VARINT);
    pub const NUMBER: u8 = of(number::NUMBER, FIXED_64);
    pub const TEXT: u8 = of(number::TEXT, DELIMITED);
    pub const BOOL: u8 = of(number::BOOL, VARINT);
    pub const OBJECT: u8 = of(number::OBJECT, DELIMITED);
    pub const LIST: u8 = of(number::LIST, DELIMITED);

    const fn of(number: u64, wire_type: u64) -> u8 {
        (number << 3 | wire_type) as u8
    }
}

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
/// The length-delimited wire type.
pub const DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

/// The content of one field of a message.
#[derive(Debug)]
#[non_exhaustive]
pub enum Field<'a> {
    /// A string or a message.
    Bytes(&'a [u8]),
    /// A varint.
    Number(u64),
    /// Eight bytes.
    Double(f64),
    /// Four bytes, which no field of a `Struct` has.
    Other,
}

/// Decodes one field and its number from the front of a message. Returns `None` for corrupt data.
// Without inlining, these calls take a quarter of a query's time.
#[inline(always)]
pub fn field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Field<'a>)> {
    let key = varint(rest)?;
    let length = match key & 7 {
        VARINT => return Some((key >> 3, Field::Number(varint(rest)?))),
        FIXED_64 => 8,
        DELIMITED => usize::try_from(varint(rest)?).ok()?,
        FIXED_32 => 4,
        _ => return None,
    };
    let (bytes, after) = rest.split_at_checked(length)?;
    *rest = after;
    let field = match (key & 7, bytes.first_chunk()) {
        (FIXED_64, Some(double)) => Field::Double(f64::from_le_bytes(*double)),
        (DELIMITED, _) => Field::Bytes(bytes),
        _ => Field::Other,
    };
    Some((key >> 3, field))
}

/// Reads a length-delimited field that must have this tag. On failure, `bytes` is unchanged.
///
/// Unlike [`field`], it accepts no length that `prost` refuses, so it can validate a payload.
#[inline]
pub fn tagged<'a>(bytes: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (length, rest) = match *bytes {
        [first, length @ 0..=0x7f, rest @ ..] if *first == tag => (usize::from(*length), rest),
        [first, rest @ ..] if *first == tag => {
            let (digits, rest) = rest.split_at(rest.iter().take(5).position(|byte| *byte < 0x80)? + 1);
            let length = digits.iter().rfold(0, |length, byte| (length << 7) | u64::from(byte & 0x7f));
            (usize::try_from(length).ok()?, rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    *bytes = rest;
    Some(content)
}

/// Decodes a varint from the front of `rest`.
// Not `prost::encoding::decode_varint`: that rejects a tenth byte with excess bits, which this accepts.
#[inline]
pub fn varint(rest: &mut &[u8]) -> Option<u64> {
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

/// Iterates over a `Struct`'s field names and encoded values. Yields `None` for corrupt data, and skips unknown fields.
#[inline]
pub fn entries(fields: &[u8]) -> impl Iterator<Item = Option<(&[u8], &[u8])>> {
    Entries(fields)
}

struct Entries<'a>(&'a [u8]);

impl<'a> Iterator for Entries<'a> {
    type Item = Option<(&'a [u8], &'a [u8])>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        while !self.0.is_empty() {
            if let [tag::FIRST_FIELD, length @ ..=0x7f, rest @ ..] = self.0
                && let Some((found, rest)) = rest.split_at_checked(usize::from(*length))
            {
                self.0 = rest;
                return Some(entry(found));
            }
            match field(&mut self.0) {
                Some((number::FIRST_FIELD, Field::Bytes(found))) => return Some(entry(found)),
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

/// Returns the length-delimited fields 1 and 2 of a message, such as the name and the value of an entry of a map.
#[inline(always)]
pub fn entry(entry: &[u8]) -> Option<(&[u8], &[u8])> {
    // Almost all have a short name and a short value, in this order.
    if let [tag::FIRST_FIELD, length @ ..=0x7f, rest @ ..] = entry
        && let Some((name, [tag::ENTRY_VALUE, length @ ..=0x7f, value @ ..])) =
            rest.split_at_checked(usize::from(*length))
        && value.len() == usize::from(*length)
    {
        return Some((name, value));
    }
    any_entry(entry)
}

#[inline]
fn any_entry(mut entry: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut name = &entry[..0];
    let mut value = &entry[..0];
    while !entry.is_empty() {
        match field(&mut entry)? {
            (number::FIRST_FIELD, Field::Bytes(found)) => name = found,
            (number::ENTRY_VALUE, Field::Bytes(found)) => value = found,
            _ => {}
        }
    }
    Some((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};
    use prost::Message as _;

    #[test]
    fn tags_are_those_of_the_generated_encoder() {
        let json = r#"{"a": null, "b": 1, "c": "", "d": true, "e": {}, "f": []}"#;
        let encoded = crate::sql_value::struct_codec::struct_of(json).unwrap().encode_to_vec();
        let tags: Vec<u8> = entries(&encoded).map(|entry| entry.unwrap().1[0]).collect();
        assert_eq!(tags, [tag::NULL, tag::NUMBER, tag::TEXT, tag::BOOL, tag::OBJECT, tag::LIST]);
    }

    proptest! {
        #[test]
        fn fast_paths_match_the_general_path(name in vec(any::<u8>(), 0..150), value in vec(any::<u8>(), 0..150), damage: Option<(usize, u8)>) {
            let mut found = Vec::new();
            prost::encoding::bytes::encode(1, &name, &mut found);
            prost::encoding::bytes::encode(2, &value, &mut found);
            if let Some((index, byte)) = damage {
                let index = index % found.len();
                found[index] = byte;
            }
            prop_assert_eq!(entry(&found), any_entry(&found));
            let mut rest = &found[..];
            let strict = tagged(&mut rest, tag::FIRST_FIELD).zip(tagged(&mut rest, tag::ENTRY_VALUE));
            prop_assert!(strict.is_some() || damage.is_some());
            if strict.is_some() && rest.is_empty() {
                prop_assert_eq!(strict, any_entry(&found));
            }
        }
    }
}
