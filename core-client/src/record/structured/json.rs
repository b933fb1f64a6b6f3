//! Converts between JSON text and a `Struct`.

use super::{MAX_REUSED_BYTES, decoder::Token, with_decoder};
use super::{encoder::StructEncoder, labels::KEEP_OBJECT, refused::Refused, tree};
use crate::error::Result;
use hstreamdb_proto::sql_value::struct_codec::Refused as NotConverted;
use serde::{
    Serialize, Serializer,
    ser::{self, SerializeMap, SerializeSeq},
};
use std::cell::Cell;

thread_local! {
    static UNSORTED: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// One of the conversions in `struct_codec`.
pub(super) type Convert = fn(&mut Vec<u8>, &[u8]) -> Result<(), NotConverted>;

/// Converts the text of a JSON object, and passes the tokens of the result to `take`. Its fields are not sorted.
pub(super) fn convert(
    text: &str,
    convert: Convert,
    take: impl FnOnce(&[Token<'_>]) -> Result<(), Refused>,
) -> Result<(), Refused> {
    let mut unsorted = UNSORTED.try_with(Cell::take).unwrap_or_default();
    unsorted.clear();
    convert(&mut unsorted, text.as_bytes()).map_err(|refused| {
        Refused::new(match refused {
            NotConverted::NotJson(error) => format!("the text is not JSON: {error}"),
            NotConverted::NotObject => "an HRecord must be a JSON object".to_owned(),
            NotConverted::LikeLabel { .. } => format!("{refused}, {KEEP_OBJECT}"),
            NotConverted::Number { .. } => format!("{refused}; write it as a string"),
            NotConverted::TooDeep => refused.to_string(),
        })
    })?;
    let taken = with_decoder(&unsorted, |decoder| decoder.decode_unsorted(&unsorted, take));
    if unsorted.len() <= MAX_REUSED_BYTES {
        // This fails only while the thread ends.
        let _ = UNSORTED.try_with(|slot| slot.set(unsorted));
    }
    taken.map_err(|error| Refused::new(error.message()))?
}

/// Writes the first value of some tokens, and advances past it.
pub(super) fn copy(tokens: &mut &[Token<'_>], encoder: &mut StructEncoder) -> Result<(), Refused> {
    match tokens.split_off_first().copied() {
        Some(Token::Object(_) | Token::List(_)) if !encoder.can_nest() => return Err(Refused::too_deep()),
        Some(Token::Object(count)) => {
            encoder.begin_object();
            (0..2 * count).try_for_each(|_| copy(tokens, encoder))?;
            encoder.end();
        }
        Some(Token::List(count)) => {
            encoder.begin_list();
            (0..count).try_for_each(|_| copy(tokens, encoder))?;
            encoder.end();
        }
        Some(Token::Name(name)) => encoder.name(name),
        Some(Token::Text(text)) => encoder.text(text),
        Some(Token::Bool(truth)) => encoder.bool(truth),
        // The integers were doubles, so these casts are exact.
        Some(Token::Integer(number)) => encoder.number(number as f64),
        Some(Token::Unsigned(number)) => encoder.number(number as f64),
        Some(Token::Float(number)) => encoder.number(number),
        Some(Token::Null) | None => encoder.null(),
    }
    Ok(())
}

/// Formats the tokens of a payload as JSON.
pub(super) fn text(tokens: &[Token<'_>], is_pretty: bool, capacity: usize) -> Result<String> {
    let object = NextValue(Cell::new(tokens));
    let mut text = Vec::with_capacity(capacity);
    let written = match is_pretty {
        true => serde_json::to_writer_pretty(&mut text, &object),
        false => serde_json::to_writer(&mut text, &object),
    };
    written.ok().and_then(|()| String::from_utf8(text).ok()).ok_or_else(tree::unknown_layout)
}

/// Serialises the next value, and advances past it.
struct NextValue<'a>(Cell<&'a [Token<'a>]>);

impl Serialize for NextValue<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let (token, rest) =
            self.0.get().split_first().ok_or_else(|| ser::Error::custom("no value is left"))?;
        self.0.set(rest);
        match *token {
            Token::Null => out.serialize_unit(),
            Token::Bool(truth) => out.serialize_bool(truth),
            Token::Integer(number) => out.serialize_i64(number),
            Token::Unsigned(number) => out.serialize_u64(number),
            Token::Float(number) => out.serialize_f64(number),
            Token::Name(text) | Token::Text(text) => out.serialize_str(text),
            Token::List(count) => {
                let mut list = out.serialize_seq(Some(count))?;
                (0..count).try_for_each(|_| list.serialize_element(self))?;
                list.end()
            }
            Token::Object(count) => {
                let mut object = out.serialize_map(Some(count))?;
                (0..count).try_for_each(|_| object.serialize_entry(self, self))?;
                object.end()
            }
        }
    }
}

/// Appends the tokens of a JSON value.
pub(super) fn push_tokens<'a>(json: &'a serde_json::Value, tokens: &mut Vec<Token<'a>>) {
    use serde_json::Value as Json;
    match json {
        Json::Null => tokens.push(Token::Null),
        Json::Bool(truth) => tokens.push(Token::Bool(*truth)),
        Json::Number(number) => tokens.push(match (number.as_i64(), number.as_u64(), number.as_f64()) {
            (Some(integer), ..) => Token::Integer(integer),
            (_, Some(integer), _) => Token::Unsigned(integer),
            (.., float) => float.map_or(Token::Null, Token::Float),
        }),
        Json::String(text) => tokens.push(Token::Text(text)),
        Json::Array(items) => {
            tokens.push(Token::List(items.len()));
            items.iter().for_each(|item| push_tokens(item, tokens));
        }
        Json::Object(fields) => {
            tokens.push(Token::Object(fields.len()));
            for (name, value) in fields {
                tokens.push(Token::Name(name));
                push_tokens(value, tokens);
            }
        }
    }
}
