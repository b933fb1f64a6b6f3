//! Deserialises the application's types from the tokens of a payload.

use super::decoder::Token;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, MapAccess, SeqAccess, Visitor,
    value::{MapAccessDeserializer, StrDeserializer},
};
use std::fmt;

/// Returns `None` if the value does not match `T`, or needs a conversion such as that of integer keys.
pub(super) fn deserialize<T: DeserializeOwned>(tokens: &[Token<'_>]) -> Option<T> {
    let mut values = Values { tokens, has_failed: false };
    T::deserialize(&mut values).ok().filter(|_| !values.has_failed)
}

#[derive(Debug, thiserror::Error)]
#[error("the value does not match the type")]
struct Mismatch;

impl de::Error for Mismatch {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Mismatch
    }
}

struct Values<'a> {
    tokens: &'a [Token<'a>],
    /// A type may ignore an error, after which the position in `tokens` is wrong.
    has_failed: bool,
}

impl<'a> Values<'a> {
    #[inline]
    fn take<T>(
        &mut self,
        visit: impl FnOnce(Token<'a>, &mut Self) -> Result<T, Mismatch>,
    ) -> Result<T, Mismatch> {
        let token = self.tokens.split_off_first().ok_or(Mismatch);
        let result = token.and_then(|token| visit(*token, self));
        self.has_failed |= result.is_err();
        result
    }

    /// Visits the `count` fields or items of a container, all of which must be read.
    #[inline]
    fn within<T>(
        &mut self,
        count: usize,
        visit: impl FnOnce(&mut Children<'_, 'a>) -> Result<T, Mismatch>,
    ) -> Result<T, Mismatch> {
        let mut children = Children { values: self, left: count };
        visit(&mut children).and_then(|value| if children.left == 0 { Ok(value) } else { Err(Mismatch) })
    }
}

impl<'de> de::Deserializer<'de> for &mut Values<'_> {
    type Error = Mismatch;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.take(|token, values| match token {
            Token::Null => visitor.visit_unit(),
            Token::Bool(truth) => visitor.visit_bool(truth),
            Token::Integer(number @ ..0) => visitor.visit_i64(number),
            Token::Integer(number) => visitor.visit_u64(number.unsigned_abs()),
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Float(number) => visitor.visit_f64(number),
            Token::Text(text) => visitor.visit_str(text),
            Token::List(count) => values.within(count, |items| visitor.visit_seq(items)),
            Token::Object(count) => values.within(count, |fields| visitor.visit_map(fields)),
            Token::Name(_) => Err(Mismatch),
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.tokens.first() {
            Some(Token::Null) => self.take(|_, _| visitor.visit_none()),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        self.take(|token, values| match token {
            Token::Text(variant) => visitor.visit_enum(StrDeserializer::new(variant)),
            Token::Object(1) => {
                values.within(1, |field| visitor.visit_enum(MapAccessDeserializer::new(field)))
            }
            _ => Err(Mismatch),
        })
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq
        tuple tuple_struct map struct identifier ignored_any
    }
}

struct Children<'v, 'a> {
    values: &'v mut Values<'a>,
    left: usize,
}

impl Children<'_, '_> {
    #[inline]
    fn next<'de, S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Mismatch> {
        let before = self.values.tokens.len();
        let value = seed.deserialize(&mut *self.values);
        self.values.has_failed |= value.is_err() || self.values.tokens.len() == before;
        self.left = self.left.saturating_sub(1);
        value
    }
}

impl<'de> SeqAccess<'de> for Children<'_, '_> {
    type Error = Mismatch;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Mismatch> {
        (self.left > 0).then(|| self.next(seed)).transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Children<'_, '_> {
    type Error = Mismatch;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Mismatch> {
        if self.left == 0 {
            return Ok(None);
        }
        self.values.take(|token, _| match token {
            Token::Name(name) => seed.deserialize(StrDeserializer::new(name)).map(Some),
            _ => Err(Mismatch),
        })
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Mismatch> {
        self.next(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}
