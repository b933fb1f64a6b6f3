//! Shortens rows by numbering the bytes that precede each value: the name of the field, its type label and the lengths.
//!
//! A packed field is the number of its head, from 1, and the rest of its bytes. Any other field is 0 and its
//! length-prefixed bytes. The journal has this encoding, so it must never change.

use crate::state::state_codec::{sized, write_sized};
use crate::values::struct_codec::{self, varint, write_varint};
use hashbrown::HashMap;

/// Rows with `*` can have any number of names.
const MAX_HEADS: usize = 4096;
/// The memory of a head besides its two copies.
const HEAD_BYTES: usize = 80;

#[derive(Debug, Default)]
pub(super) struct FieldHeads {
    heads: Vec<Box<[u8]>>,
    numbers: HashMap<Box<[u8]>, u64>,
    bytes: usize,
}

/// The size of the field that begins with these bytes, if its length has one byte.
fn short_field_len(head: &[u8]) -> Option<usize> {
    match head {
        [0x0a, length @ ..=0x7f, ..] => Some(2 + usize::from(*length)),
        _ => None,
    }
}

/// Splits a short field into its head and the rest. Any split restores the same bytes.
fn split(field: &[u8]) -> Option<(&[u8], &[u8])> {
    short_field_len(field).filter(|length| *length == field.len())?;
    let value = 6 + usize::from(*field.get(3)?);
    let within_value = match field.get(value..)? {
        // An object with a type label, whose value is a string.
        [0x2a, _, _, _, _, label, b'$', ..] => 10 + usize::from(*label),
        // A number without a label.
        [0x11, ..] => 1,
        _ => 2,
    };
    field.split_at_checked(value + within_value)
}

impl FieldHeads {
    pub(super) fn all(&self) -> &[Box<[u8]>] {
        &self.heads
    }

    /// Gives a head the next number. Returns `None` if it is malformed, or if there are too many.
    pub(super) fn add(&mut self, head: &[u8]) -> Option<u64> {
        short_field_len(head).filter(|length| *length >= head.len() && self.heads.len() < MAX_HEADS)?;
        self.heads.push(head.into());
        self.bytes += HEAD_BYTES + 2 * head.len();
        let number = self.heads.len() as u64;
        self.numbers.insert(head.into(), number);
        Some(number)
    }

    pub(super) fn pack(&mut self, out: &mut Vec<u8>, mut fields: &[u8]) {
        while !fields.is_empty() {
            let mut rest = fields;
            if struct_codec::field(&mut rest).is_none() {
                rest = &[];
            }
            let field = &fields[..fields.len() - rest.len()];
            let packed = split(field).and_then(|(head, tail)| {
                Some((self.numbers.get(head).copied().or_else(|| self.add(head))?, tail))
            });
            write_varint(out, packed.map_or(0, |(number, _)| number));
            match packed {
                Some((_, tail)) => out.extend_from_slice(tail),
                None => write_sized(out, field),
            }
            fields = rest;
        }
    }

    /// Passes the bytes of the fields to `write`. Returns `None` if they are malformed.
    #[inline]
    pub(super) fn unpack(&self, mut packed: &[u8], mut write: impl FnMut(&[u8])) -> Option<()> {
        while !packed.is_empty() {
            match varint(&mut packed)?.checked_sub(1) {
                None => write(sized(&mut packed)?),
                Some(index) => {
                    let head = self.heads.get(index as usize)?;
                    write(head);
                    write(packed.split_off(..short_field_len(head)? - head.len())?);
                }
            }
        }
        Some(())
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.bytes
    }
}
