//! Decodes a structured record, or a raw record with a JSON object, into one list of tokens.

use super::mismatch::Mismatch;
use hstreamdb::bindings::label;
use hstreamdb::{
    PayloadKind,
    bindings::{StructDecoder, Token},
};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// Maximum nesting of JSON text. It bounds the recursion.
const MAX_JSON_DEPTH: usize = 32;

/// A decoder that keeps its buffers between records.
#[derive(Debug, Default)]
pub struct RecordDecoder {
    structured: StructDecoder,
    /// Always empty. Only its capacity is kept.
    spare: Vec<Token<'static>>,
}

impl RecordDecoder {
    /// Passes the tokens of a payload to `take`. The first token is an object.
    pub fn decode(
        &mut self,
        kind: PayloadKind,
        payload: &[u8],
        take: impl FnOnce(&[Token<'_>]) -> Result<(), Mismatch>,
    ) -> Result<(), Mismatch> {
        if kind == PayloadKind::HRecord {
            let decoded = self.structured.decode_unsorted(payload, take);
            return decoded.map_err(|error| Mismatch::new(error.message()))?;
        }
        let mut json = JsonTokens { tokens: std::mem::take(&mut self.spare), ..JsonTokens::default() };
        // The parser's message can quote the payload.
        if std::str::from_utf8(payload).ok().and_then(|text| json.object(text).ok()).is_none() {
            return Err(Mismatch::new(
                json.limit.unwrap_or("the record is neither structured nor a JSON object"),
            ));
        }
        let JsonTokens { mut tokens, unescaped, .. } = json;
        for (position, text) in &unescaped {
            let token = &mut tokens[*position];
            *token = if matches!(token, Token::Name(_)) { Token::Name(text) } else { Token::Text(text) };
        }
        let taken = take(&tokens);
        // Collecting in place keeps the allocation and ends the borrow of the payload.
        tokens.clear();
        self.spare = tokens.into_iter().map(|_| Token::Null).collect();
        taken
    }
}

/// The tokens of a JSON text. A number that is not an `i64` becomes a type label, which keeps all of its digits.
#[derive(Default)]
struct JsonTokens<'a> {
    tokens: Vec<Token<'a>>,
    /// The strings that had escapes, by the position of their token.
    unescaped: Vec<(usize, String)>,
    depth: usize,
    /// The reason why valid JSON was refused.
    limit: Option<&'static str>,
}

impl<'a> JsonTokens<'a> {
    fn object(&mut self, text: &'a str) -> serde_json::Result<()> {
        let mut parser = serde_json::Deserializer::from_str(text);
        parser.deserialize_map(Container(self))?;
        parser.end()
    }

    /// Adds a value whose syntax the parser has checked.
    fn value(&mut self, raw: &'a RawValue) -> serde_json::Result<()> {
        let text = raw.get();
        let token = match text.as_bytes().first() {
            Some(b'{' | b'[') if self.depth == MAX_JSON_DEPTH => {
                return Err(self.refuse("the JSON text is nested too deeply"));
            }
            Some(b'{' | b'[') => {
                self.depth += 1;
                raw.deserialize_any(Container(self))?;
                self.depth -= 1;
                return Ok(());
            }
            Some(b'"') if text.contains('\\') => {
                self.unescaped.push((self.tokens.len(), serde_json::from_str(text)?));
                Token::Text("")
            }
            Some(b'"') => Token::Text(text.get(1..text.len() - 1).unwrap_or_default()),
            Some(b't') => Token::Bool(true),
            Some(b'f') => Token::Bool(false),
            Some(b'n') => Token::Null,
            _ => return self.number(text),
        };
        self.tokens.push(token);
        Ok(())
    }

    fn number(&mut self, text: &'a str) -> serde_json::Result<()> {
        if let Ok(integer) = text.parse() {
            self.tokens.push(Token::Integer(integer));
            return Ok(());
        }
        let has_exponent = text.bytes().any(|byte| matches!(byte, b'e' | b'E'));
        let is_float = has_exponent || text.contains('.');
        let may_overflow = has_exponent || (is_float && text.len() > f64::MAX_10_EXP.unsigned_abs() as usize);
        if may_overflow && !text.parse().is_ok_and(f64::is_finite) {
            return Err(self.refuse("the JSON text has a number beyond the range of a float"));
        }
        let label = if is_float { label::name::FLOAT } else { label::name::DECIMAL };
        self.tokens.extend([Token::Object(1), Token::Name(label), Token::Text(text)]);
        Ok(())
    }

    fn refuse(&mut self, limit: &'static str) -> serde_json::Error {
        self.limit = Some(limit);
        de::Error::custom(limit)
    }
}

struct Container<'t, 'a>(&'t mut JsonTokens<'a>);

impl<'a> Visitor<'a> for Container<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut items: A) -> Result<(), A::Error> {
        let start = self.0.tokens.len();
        let mut count = 0;
        self.0.tokens.push(Token::Null);
        while let Some(item) = items.next_element()? {
            self.0.value(item).map_err(de::Error::custom)?;
            count += 1;
        }
        self.0.tokens[start] = Token::List(count);
        Ok(())
    }

    fn visit_map<A: MapAccess<'a>>(self, mut fields: A) -> Result<(), A::Error> {
        let start = self.0.tokens.len();
        let mut count = 0;
        self.0.tokens.push(Token::Null);
        while fields.next_key_seed(Name(self.0))?.is_some() {
            self.0.value(fields.next_value()?).map_err(de::Error::custom)?;
            count += 1;
        }
        self.0.tokens[start] = Token::Object(count);
        Ok(())
    }
}

struct Name<'t, 'a>(&'t mut JsonTokens<'a>);

impl<'a> DeserializeSeed<'a> for Name<'_, 'a> {
    type Value = ();

    fn deserialize<D: Deserializer<'a>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_str(self)
    }
}

impl<'a> Visitor<'a> for Name<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_borrowed_str<E>(self, name: &'a str) -> Result<(), E> {
        self.0.tokens.push(Token::Name(name));
        Ok(())
    }

    fn visit_str<E>(self, name: &str) -> Result<(), E> {
        self.0.unescaped.push((self.0.tokens.len(), name.to_owned()));
        self.0.tokens.push(Token::Name(""));
        Ok(())
    }
}
