//! Reads a `Struct` as a flat sequence of tokens.
//!
//! It reads the output of the encoder directly. Any other payload, such as one with unsorted or repeated fields, is
//! first validated and rewritten.

use super::tree;
use crate::{error::Result, record::id::RecordId};
use hstreamdb_proto::structure::wire::tag::{
    BOOL, ENTRY_VALUE, FIRST_FIELD, LIST, NULL, NUMBER, OBJECT, TEXT,
};
use hstreamdb_proto::structure::wire::tagged;

/// `prost` decides whether a payload with deeper nesting is valid.
const MAX_DIRECT_DEPTH: usize = 30;
const TWO_TO_THE_63: f64 = 9_223_372_036_854_775_808.0;

/// One step through a record. An object is followed by a name and a value for each field, and a list by its items.
#[derive(Debug, Clone, Copy)]
pub enum Token<'a> {
    /// An object with this many fields.
    Object(usize),
    /// The name of a field.
    Name(&'a str),
    /// A list with this many items.
    List(usize),
    /// Null.
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Integer(i64),
    /// A whole number above `i64::MAX`.
    Unsigned(u64),
    /// Any other number. It is finite.
    Float(f64),
    /// A string.
    Text(&'a str),
}

/// A reusable decoder for the payload of an HRecord.
#[derive(Debug, Default)]
pub struct StructDecoder {
    /// Always empty. Only its capacity is kept.
    spare: Vec<Token<'static>>,
}

impl StructDecoder {
    pub(super) const fn new() -> Self {
        StructDecoder { spare: Vec::new() }
    }

    /// Passes the tokens of a record's payload to `take`, with the fields in alphabetical order.
    ///
    /// # Errors
    /// `Codec` if the payload is not a protobuf `Struct`, or contains NaN or an infinity.
    pub fn decode<R>(
        &mut self,
        id: RecordId,
        payload: &[u8],
        take: impl FnOnce(&[Token<'_>]) -> R,
    ) -> Result<R> {
        self.read(payload, take).map_err(|error| error.with_resource(format!("record {id}")))
    }

    /// Like [`decode`](Self::decode), but the fields can have any order, and a name can repeat. This is faster for the
    /// rows of a query, whose fields are in column order.
    ///
    /// # Errors
    /// As for [`decode`](Self::decode).
    pub fn decode_unsorted<R>(&mut self, payload: &[u8], take: impl FnOnce(&[Token<'_>]) -> R) -> Result<R> {
        self.read_tokens::<false, R>(payload, take)
    }

    pub(super) fn read<R>(&mut self, payload: &[u8], take: impl FnOnce(&[Token<'_>]) -> R) -> Result<R> {
        self.read_tokens::<true, R>(payload, take)
    }

    fn read_tokens<const SORTED: bool, R>(
        &mut self,
        payload: &[u8],
        take: impl FnOnce(&[Token<'_>]) -> R,
    ) -> Result<R> {
        let rewritten;
        let mut tokens: Vec<Token<'_>> = std::mem::take(&mut self.spare);
        if read_object::<SORTED>(payload, MAX_DIRECT_DEPTH, &mut tokens).is_none() {
            rewritten = tree::canonical(payload)?;
            tokens.clear();
            read_object::<SORTED>(&rewritten, usize::MAX, &mut tokens).ok_or_else(tree::unknown_layout)?;
        }
        let taken = take(&tokens);
        self.recycle(tokens);
        Ok(taken)
    }

    /// Returns whether a payload is valid and has sorted, unique fields.
    pub(super) fn is_canonical(&mut self, payload: &[u8]) -> bool {
        let mut tokens: Vec<Token<'_>> = std::mem::take(&mut self.spare);
        let is_canonical = read_object::<true>(payload, MAX_DIRECT_DEPTH, &mut tokens).is_some();
        self.recycle(tokens);
        is_canonical
    }

    fn recycle(&mut self, mut tokens: Vec<Token<'_>>) {
        // Collecting in place keeps the allocation and ends the borrow of the payload.
        tokens.clear();
        self.spare = tokens.into_iter().map(|_| Token::Null).collect();
    }
}

fn read_object<'a, const SORTED: bool>(
    mut bytes: &'a [u8],
    levels: usize,
    tokens: &mut Vec<Token<'a>>,
) -> Option<()> {
    let levels = levels.checked_sub(1)?;
    let start = tokens.len();
    let mut count = 0;
    let mut previous = "";
    tokens.push(Token::Object(0));
    while !bytes.is_empty() {
        let mut entry = tagged(&mut bytes, FIRST_FIELD)?;
        let name = text_of(tagged(&mut entry, FIRST_FIELD).unwrap_or_default())?;
        let value = tagged(&mut entry, ENTRY_VALUE).unwrap_or_default();
        if !entry.is_empty() || (SORTED && count > 0 && name.bytes().le(previous.bytes())) {
            return None;
        }
        tokens.push(Token::Name(name));
        read_value::<SORTED>(value, levels, tokens)?;
        (previous, count) = (name, count + 1);
    }
    tokens[start] = Token::Object(count);
    Some(())
}

fn read_list<'a, const SORTED: bool>(
    mut bytes: &'a [u8],
    levels: usize,
    tokens: &mut Vec<Token<'a>>,
) -> Option<()> {
    let levels = levels.checked_sub(1)?;
    let start = tokens.len();
    let mut count = 0;
    tokens.push(Token::List(0));
    while !bytes.is_empty() {
        read_value::<SORTED>(tagged(&mut bytes, FIRST_FIELD)?, levels, tokens)?;
        count += 1;
    }
    tokens[start] = Token::List(count);
    Some(())
}

#[inline]
fn read_value<'a, const SORTED: bool>(
    bytes: &'a [u8],
    levels: usize,
    tokens: &mut Vec<Token<'a>>,
) -> Option<()> {
    let content = |tag| {
        let mut rest = bytes;
        tagged(&mut rest, tag).filter(|_| rest.is_empty())
    };
    let token = match bytes {
        [NUMBER, number @ ..] => number_token(f64::from_le_bytes(number.try_into().ok()?))?,
        [TEXT, ..] => Token::Text(text_of(content(TEXT)?)?),
        [BOOL, truth @ (0 | 1)] => Token::Bool(*truth == 1),
        [] | [NULL, 0] => Token::Null,
        // `prost` keeps any number in a null value. Only rewritten payloads are read without a depth limit.
        [NULL, ..] if levels > MAX_DIRECT_DEPTH => Token::Null,
        [OBJECT, ..] => return read_object::<SORTED>(content(OBJECT)?, levels, tokens),
        [LIST, ..] => return read_list::<SORTED>(content(LIST)?, levels, tokens),
        _ => return None,
    };
    tokens.push(token);
    Some(())
}

/// A whole number of 64 bits is an integer, except for negative zero.
#[inline]
fn number_token(number: f64) -> Option<Token<'static>> {
    if (TWO_TO_THE_63..2.0 * TWO_TO_THE_63).contains(&number) {
        Some(Token::Unsigned(number as u64))
    } else if (number as i64 as f64).to_bits() == number.to_bits() {
        Some(Token::Integer(number as i64))
    } else {
        number.is_finite().then_some(Token::Float(number))
    }
}

#[inline]
fn text_of(bytes: &[u8]) -> Option<&str> {
    if bytes.is_ascii() {
        // SAFETY: ASCII is UTF-8. The general check is slower for short texts.
        return Some(unsafe { std::str::from_utf8_unchecked(bytes) });
    }
    std::str::from_utf8(bytes).ok()
}

/// Returns the tokens that follow the first value.
pub(super) fn after_value<'a>(mut tokens: &'a [Token<'a>]) -> &'a [Token<'a>] {
    let mut left = 1;
    while left > 0
        && let Some(token) = tokens.split_off_first()
    {
        left += match token {
            Token::Object(fields) => 2 * fields,
            Token::List(items) => *items,
            _ => 0,
        };
        left -= 1;
    }
    tokens
}
