//! Predicts the field names of a record from those of an earlier record.

use super::field_index::{FieldIndex, Name};
use hstreamdb_proto::structure::wire::tag::{ENTRY_VALUE, FIRST_FIELD};

/// The bytes of an entry that precede its name: two tags and two lengths.
const NAME_OFFSET: usize = 4;
const WORD_BYTES: usize = size_of::<u64>();

/// The leading fields of a sample record. The records of a stream usually have the same names in the same order.
#[derive(Debug, Default)]
pub(crate) struct FieldOrder<'a>(Vec<ExpectedField<'a>>);

/// An entry of at most 127 bytes with a known name.
#[derive(Debug)]
struct ExpectedField<'a> {
    name: &'a str,
    /// The number that the [`FieldIndex`] has for the name.
    number: Option<usize>,
    /// The position of the value's length, which follows the name and a tag.
    length_offset: usize,
    /// The first and the last word before that position, and the bytes between them.
    head: Word,
    tail: Word,
    middle: &'a [u8],
}

/// The expected bits of eight bytes of an entry.
#[derive(Debug, Clone, Copy)]
struct Word {
    offset: usize,
    mask: u64,
    bits: u64,
}

impl Word {
    /// Takes the bytes from `offset` on that precede `end`. The length of the entry may vary.
    fn of(entry: &[u8], offset: usize, end: usize) -> Option<Word> {
        let mask = u64::from_le_bytes(std::array::from_fn(|index| match offset + index {
            1 => 0x80,
            position if position < end => 0xff,
            _ => 0,
        }));
        Some(Word { offset, mask, bits: word_at(entry, offset)? & mask })
    }

    #[inline(always)]
    fn matches(self, entry: &[u8]) -> bool {
        word_at(entry, self.offset).is_some_and(|word| word & self.mask == self.bits)
    }
}

#[inline(always)]
fn word_at(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes.get(offset..)?.first_chunk().map(|word| u64::from_le_bytes(*word))
}

impl<'a> ExpectedField<'a> {
    fn of(fields: &'a [u8], index: &FieldIndex) -> Option<ExpectedField<'a>> {
        let [FIRST_FIELD, ..=0x7f, FIRST_FIELD, length @ ..=0x7f, rest @ ..] = fields else { return None };
        let (name, [ENTRY_VALUE, ..]) = rest.split_at_checked(usize::from(*length))? else { return None };
        let length_offset = NAME_OFFSET + name.len() + 1;
        let tail_offset = length_offset.saturating_sub(WORD_BYTES);
        Some(ExpectedField {
            name: std::str::from_utf8(name).ok()?,
            number: index.find(Name::new(name)),
            length_offset,
            head: Word::of(fields, 0, length_offset)?,
            tail: Word::of(fields, tail_offset, length_offset)?,
            middle: fields.get(WORD_BYTES..tail_offset).unwrap_or_default(),
        })
    }

    /// If `fields` begins with this field, returns its value and the later fields.
    #[inline(always)]
    fn split<'f>(&self, fields: &'f [u8]) -> Option<(&'f [u8], &'f [u8])> {
        let is_match = self.head.matches(fields)
            && self.tail.matches(fields)
            && (self.middle.is_empty() || fields.get(WORD_BYTES..self.tail.offset) == Some(self.middle));
        let (entry, rest) = fields.split_at_checked(2 + usize::from(*fields.get(1)?))?;
        let (length, value) = entry.get(self.length_offset..)?.split_first()?;
        (is_match && value.len() == usize::from(*length)).then_some((value, rest))
    }
}

impl<'a> FieldOrder<'a> {
    /// Learns the fields of a Struct, up to the first one that is long or has an unusual encoding.
    pub(crate) fn of(mut fields: &'a [u8], index: &FieldIndex) -> FieldOrder<'a> {
        let mut expected = Vec::new();
        while let Some(field) = ExpectedField::of(fields, index)
            && let Some((_, rest)) = field.split(fields)
        {
            expected.push(field);
            fields = rest;
        }
        FieldOrder(expected)
    }

    /// Reads the fields of a Struct for as long as they are the expected ones, and returns the rest of the Struct.
    ///
    /// It calls `read` with the number and the value of each field that the index has.
    ///
    /// # Errors
    /// The name of the field for which `read` returned `None`.
    #[inline(always)]
    pub(crate) fn read<'f>(
        &self,
        mut fields: &'f [u8],
        mut read: impl FnMut(usize, &'f [u8]) -> Option<()>,
    ) -> Result<&'f [u8], &'a str> {
        for expected in &self.0 {
            let Some((value, rest)) = expected.split(fields) else { break };
            if let Some(number) = expected.number {
                read(number, value).ok_or(expected.name)?;
            }
            fields = rest;
        }
        Ok(fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::struct_codec::{copy_member, entries};

    /// Lists the indexed fields. `None` stands for a damaged entry.
    fn found<'f>(
        order: &FieldOrder<'_>,
        index: &FieldIndex,
        fields: &'f [u8],
    ) -> Vec<Option<(usize, &'f [u8])>> {
        let mut found = Vec::new();
        let rest = order.read(fields, |number, value| {
            found.push(Some((number, value)));
            Some(())
        });
        for entry in entries(rest.unwrap()) {
            match entry.map(|(name, value)| (Name::new(name), value)).filter(|(name, _)| name.is_text()) {
                Some((name, value)) => found.extend(index.find(name).map(|number| Some((number, value)))),
                None => found.push(None),
            }
        }
        found
    }

    #[test]
    fn a_prediction_never_changes_the_fields_of_a_record() {
        for length in 0..30 {
            let names = ["n".repeat(length), "other".to_owned(), "id".to_owned()];
            let index = FieldIndex::new([(names[0].clone(), 0), (names[2].clone(), 1)]);
            let record = |bytes: usize| {
                let mut fields = Vec::new();
                names.iter().for_each(|name| copy_member(&mut fields, name, &vec![0x12; bytes]));
                fields
            };
            let sample = record(9);
            let order = FieldOrder::of(&sample, &index);
            assert_eq!(order.read(&record(2), |_, _| Some(())), Ok(&[][..]));
            let mut others: Vec<_> = (0..140).map(record).collect();
            for position in 0..sample.len() {
                others.push(sample[..position].to_vec());
                others.extend((0..8).map(|bit| {
                    let mut changed = sample.clone();
                    changed[position] ^= 1 << bit;
                    changed
                }));
            }
            for fields in &others {
                assert_eq!(found(&order, &index, fields), found(&FieldOrder::default(), &index, fields));
            }
        }
    }
}
