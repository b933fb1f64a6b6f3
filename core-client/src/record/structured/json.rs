//! Converts between JSON text and a `Struct`.

use super::{decoder::Token, encoder::StructEncoder, tree};
use crate::error::Result;
use serde::{
    Serialize, Serializer,
    de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor},
    ser::{self, SerializeMap, SerializeSeq},
};
use std::{cell::Cell, fmt};

/// Every integer up to this magnitude is a double.
const MAX_EXACT: f64 = 9_007_199_254_740_991.0;

/// Encodes the text of a JSON object. Returns `None` if it is invalid, or has a number that may have been rounded.
pub(super) fn transcode(text: &str, encoder: &mut StructEncoder) -> Option<()> {
    let mut parser = serde_json::Deserializer::from_str(text);
    de::Deserializer::deserialize_map(&mut parser, Value(encoder)).ok()?;
    parser.end().ok()
}

fn unusual<E: de::Error>() -> E {
    E::custom("the value needs the general conversion")
}

struct Value<'e>(&'e mut StructEncoder);

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.0.null();
        Ok(())
    }

    fn visit_bool<E>(self, truth: bool) -> Result<(), E> {
        self.0.bool(truth);
        Ok(())
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<(), E> {
        self.visit_f64(number as f64)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<(), E> {
        self.visit_f64(number as f64)
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<(), E> {
        (number.abs() <= MAX_EXACT).then(|| self.0.number(number)).ok_or_else(unusual)
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.0.text(text);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        self.0.can_nest().then(|| self.0.begin_list()).ok_or_else(unusual)?;
        while items.next_element_seed(Value(self.0))?.is_some() {}
        self.0.end();
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        self.0.can_nest().then(|| self.0.begin_object()).ok_or_else(unusual)?;
        while fields.next_key_seed(Name(self.0))?.is_some() {
            fields.next_value_seed(Value(self.0))?;
        }
        self.0.end();
        Ok(())
    }
}

struct Name<'e>(&'e mut StructEncoder);

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_str(self)
    }
}

impl Visitor<'_> for Name<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<(), E> {
        (!name.starts_with(tree::SERDE_JSON_PREFIX)).then(|| self.0.name(name)).ok_or_else(unusual)
    }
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
