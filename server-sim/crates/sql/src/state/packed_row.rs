//! Shortens the fields of a row for memory, where their names and type labels would take most of the space.
//!
//! A field has the number of its name, the length of its value together with the number of its label, and the value
//! without the label. Unpacking gives the same bytes again, and neither direction parses a value. The format is not
//! stored.
//!
//! A row of a table omits its last fields if their columns were appended in memory, and they have their defaults.

use super::state_codec::{sized, write_sized};
use crate::values::Value;
use crate::values::struct_codec::{self, copy_member, varint, write_varint};
use hashbrown::HashMap;
use hstreamdb_proto::label::name::{DATE, DECIMAL, FLOAT, INTEGER, INTERVAL, TIME, TIMESTAMP};
use std::sync::Arc;

const LABELS: [&str; 7] = [INTEGER, TIMESTAMP, DECIMAL, FLOAT, DATE, TIME, INTERVAL];
const LABEL_BITS: u32 = 3;
/// Beyond these limits, each row has the name itself. The fields of a stream can have any number of names.
const MAX_NAMES: usize = 1024;
const MAX_NAME_BYTES: usize = 128;
/// Up to this size, every length in a labelled value takes one byte.
const MAX_LABELLED_BYTES: usize = 128;

/// The names that the rows of one store have had.
#[derive(Debug, Clone, Default)]
pub(crate) struct Names {
    list: Vec<Box<[u8]>>,
    numbers: HashMap<Box<[u8]>, usize>,
    /// The packed default of each appended column, and the position of the first.
    defaults: Vec<Box<[u8]>>,
    first_default: usize,
}

impl Names {
    /// The number that the fields with this name have, if they have one.
    pub(crate) fn number(&self, name: &[u8]) -> Option<usize> {
        self.numbers.get(name).copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    /// The packed field that a row has at a position beyond its end.
    #[inline]
    pub(super) fn default_at(&self, position: usize) -> Option<&[u8]> {
        self.defaults.get(position.checked_sub(self.first_default)?).map(|field| &**field)
    }
}

/// Gives all rows a further field, which is a Struct with one member. They have `position` fields so far.
pub(super) fn append_default(names: &mut Arc<Names>, position: usize, field: &[u8]) {
    let mut packed = Vec::new();
    pack(&mut packed, names, field);
    let names = Arc::make_mut(names);
    if names.defaults.is_empty() {
        names.first_default = position;
    }
    names.defaults.push(packed.into());
}

fn add_name(names: &mut Arc<Names>, name: &[u8]) -> Option<usize> {
    (names.len() < MAX_NAMES && name.len() <= MAX_NAME_BYTES).then(|| {
        let Names { list, numbers, .. } = Arc::make_mut(names);
        numbers.insert(name.into(), list.len());
        list.push(name.into());
        list.len() - 1
    })
}

/// Appends the packed form of the fields of a Struct.
pub(super) fn pack(out: &mut Vec<u8>, names: &mut Arc<Names>, fields: &[u8]) {
    let mut next = 0;
    let mut end = out.len();
    for (position, (name, value)) in struct_codec::entries(fields).map_while(|entry| entry).enumerate() {
        let start = out.len();
        // Most rows have their fields in the same order.
        let expected = names.list.get(next).is_some_and(|known| **known == *name).then_some(next);
        let number = expected.or_else(|| names.number(name)).or_else(|| add_name(names, name));
        next = number.map_or(0, |number| number + 1);
        write_varint(out, next as u64);
        if number.is_none() {
            write_sized(out, name);
        }
        let (label, bytes) = split_label(value).unwrap_or((LABELS.len(), value));
        write_varint(out, (bytes.len() << LABEL_BITS | label) as u64);
        out.extend_from_slice(bytes);
        if names.default_at(position) != Some(&out[start..]) {
            end = out.len();
        }
    }
    // Equal rows must have equal bytes, whether they were written before a column was appended or after it.
    out.truncate(end);
}

/// The bytes before the label and before the text in the encoding of `{"label": "text"}`.
#[inline]
fn framing(label: &[u8], text: &[u8]) -> ([u8; 6], [u8; 4]) {
    let label = label.len() as u8;
    let text = text.len() as u8;
    ([0x2a, label + text + 8, 0x0a, label + text + 6, 0x0a, label], [0x12, text + 2, 0x1a, text])
}

/// The number of the label, and the text.
#[inline]
fn split_label(value: &[u8]) -> Option<(usize, &[u8])> {
    let (front, rest) = value.split_first_chunk::<6>().filter(|_| value.len() <= MAX_LABELLED_BYTES)?;
    let (label, rest) = rest.split_at_checked(front[5].into())?;
    let (middle, text) = rest.split_first_chunk()?;
    let number = LABELS.iter().position(|known| known.as_bytes() == label)?;
    ((*front, *middle) == framing(label, text)).then_some((number, text))
}

/// One field of a packed row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Field<'a> {
    pub(crate) name: &'a [u8],
    /// See [`Names::number`].
    pub(crate) number: Option<usize>,
    label: Option<&'static str>,
    bytes: &'a [u8],
}

impl<'a> Field<'a> {
    /// Decodes a field from the front of `rest`.
    #[inline]
    pub(super) fn take(names: &'a Names, rest: &mut &'a [u8]) -> Option<Field<'a>> {
        let number = (varint(rest)? as usize).checked_sub(1);
        let name = match number {
            Some(number) => names.list.get(number)?,
            None => sized(rest)?,
        };
        let header = varint(rest)? as usize;
        let label = LABELS.get(header % (1 << LABEL_BITS)).copied();
        Some(Field { name, number, label, bytes: rest.split_off(..header >> LABEL_BITS)? })
    }

    /// Returns `None` if the value is damaged.
    #[inline]
    pub(crate) fn value(&self) -> Option<Value<'a>> {
        let Some(label) = self.label else { return struct_codec::read(self.bytes) };
        let value = std::str::from_utf8(self.bytes).ok().and_then(|text| Value::of_label(label, text));
        value.or_else(|| self.with_encoded(|value| struct_codec::read(value).map(Value::into_owned)))
    }

    /// Appends the field to a Struct.
    #[inline]
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        self.with_encoded(|value| copy_member(out, self.name, value));
    }

    #[inline]
    fn with_encoded<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        let Some(label) = self.label.map(str::as_bytes) else { return read(self.bytes) };
        let (front, middle) = framing(label, self.bytes);
        let mut value = [0; MAX_LABELLED_BYTES];
        let mut end = 0;
        for part in [&front[..], label, &middle, self.bytes] {
            value[end..end + part.len()].copy_from_slice(part);
            end += part.len();
        }
        read(&value[..end])
    }
}
