//! Deserialises the application's types from the tokens of a payload.

use super::decoder::{Token, after_value};
use super::findings::Findings;
use super::labels::split_label;
use super::lenient::{date_of, duration_of, exceeds_decimal};
use super::refused::Refused;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use chrono::NaiveDate;
use hstreamdb_proto::label::{Label, name};
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, MapAccess, SeqAccess, Visitor,
    value::{SeqDeserializer, StrDeserializer},
};
use std::{any::type_name, time::Duration};

type Read<T> = Result<T, Refused>;

/// Returns `None` if the value does not match `T`, or needs a conversion such as that of integer keys.
pub(super) fn deserialize<T: DeserializeOwned>(tokens: &[Token<'_>]) -> Option<T> {
    let mut values = Values::<false>::new(tokens, false);
    T::deserialize(&mut values).ok().filter(|_| !values.has_failed)
}

/// Deserialises a typed record, in which a type label stands for its value.
pub(super) fn deserialize_labelled<T: DeserializeOwned>(
    tokens: &[Token<'_>],
    examines_types: bool,
) -> Read<(T, Findings)> {
    let mut values = Values::<true>::new(tokens, examines_types);
    values.note_next::<T>();
    let value = T::deserialize(&mut values)?;
    Ok((value, values.findings))
}

struct Values<'a, const LABELS: bool> {
    tokens: &'a [Token<'a>],
    /// A type may ignore an error, after which the position in `tokens` is wrong.
    has_failed: bool,
    findings: Findings,
}

impl<'a, const LABELS: bool> Values<'a, LABELS> {
    #[inline]
    fn new(tokens: &'a [Token<'a>], examines_types: bool) -> Self {
        Values { tokens, has_failed: false, findings: Findings::new(examines_types) }
    }

    #[inline]
    fn take<T>(&mut self, visit: impl FnOnce(Token<'a>, &mut Self) -> Read<T>) -> Read<T> {
        let token = self.tokens.split_off_first().ok_or_else(|| Refused::new("a value is missing"));
        let result = token.and_then(|token| visit(*token, self));
        self.has_failed |= result.is_err();
        result
    }

    /// Visits the `count` fields or items of a container, all of which must be read.
    #[inline]
    fn within<T>(
        &mut self,
        count: usize,
        visit: impl FnOnce(&mut Children<'_, 'a, LABELS>) -> Read<T>,
    ) -> Read<T> {
        let mut children = Children { values: self, count, left: count, name: "" };
        let value = visit(&mut children)?;
        if children.left == 0 { Ok(value) } else { Err(de::Error::invalid_length(count, &"fewer items")) }
    }

    /// Visits the next value. A label is an object like any other here.
    #[inline]
    fn plain<'de, V: Visitor<'de>>(&mut self, visitor: V) -> Read<V::Value> {
        self.take(|token, values| match token {
            Token::Null => visitor.visit_unit(),
            Token::Bool(truth) => visitor.visit_bool(truth),
            Token::Integer(number) => visit_signed(number, visitor),
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Float(number) => visitor.visit_f64(number),
            Token::Text(text) => visitor.visit_str(text),
            Token::List(count) => values.within(count, |items| visitor.visit_seq(items)),
            Token::Object(count) => values.within(count, |fields| visitor.visit_map(fields)),
            Token::Name(_) => Err(Refused::new("a value is missing")),
        })
    }

    /// Visits the next value, and converts it to the form that the type has asked for. A plain record has labels only
    /// for integers.
    #[inline]
    fn value<'de, V: Visitor<'de>>(&mut self, wanted: Wanted, visitor: V) -> Read<V::Value> {
        self.note::<V>();
        match self.tokens {
            [Token::Object(1), field @ ..] if LABELS || matches!(wanted, Wanted::Integer) => {
                let Some((label, rest)) = split_wanted_label(field, wanted) else {
                    return self.plain(visitor);
                };
                self.tokens = rest;
                match label {
                    Label::Timestamp(text) => return self.text(text, wanted, visitor),
                    Label::Decimal(text) | Label::Float(_, text) => {
                        self.check_decimal::<V::Value>(text, wanted)?
                    }
                    _ => {}
                }
                visit_label(label, wanted, visitor)
            }
            [Token::Text(text), rest @ ..] if LABELS => {
                self.tokens = rest;
                self.text(text, wanted, visitor)
            }
            // A larger double has at most 28 digits after the point.
            [Token::Float(number), ..] if LABELS && matches!(wanted, Wanted::Any) && number.abs() < 1e-11 => {
                self.check_decimal::<V::Value>(&number.to_string(), wanted)?;
                self.plain(visitor)
            }
            _ => self.plain(visitor),
        }
    }

    /// Visits a string, which another writer may have stored for an integer, a decimal or a date.
    #[inline]
    fn text<'de, V: Visitor<'de>>(&mut self, text: &str, wanted: Wanted, visitor: V) -> Read<V::Value> {
        if matches!(wanted, Wanted::Integer) {
            return visit_digits(text, visitor);
        }
        if type_name::<V::Value>() == type_name::<NaiveDate>()
            && let Some(date) = date_of(text)
        {
            return visitor.visit_str(&date.to_string());
        }
        self.check_decimal::<V::Value>(text, wanted)?;
        visitor.visit_str(text)
    }

    /// Fails if `T` is a decimal that would round this number.
    #[inline]
    fn check_decimal<T>(&mut self, text: &str, wanted: Wanted) -> Read<()> {
        if type_name::<T>().starts_with("rust_decimal::") && exceeds_decimal(text) {
            return Err(Refused::rounded_decimal());
        }
        self.findings.has_long_decimal |= matches!(wanted, Wanted::Any) && exceeds_decimal(text);
        Ok(())
    }

    /// Takes the next value if it is an interval, with or without its label, and returns its seconds and nanoseconds.
    fn take_duration(&mut self) -> Option<SeqDeserializer<std::array::IntoIter<i64, 2>, Refused>> {
        let ([Token::Object(1), Token::Name(name::INTERVAL), Token::Text(text), rest @ ..]
        | [Token::Text(text), rest @ ..]) = self.tokens
        else {
            return None;
        };
        let parts = duration_of(text)?;
        self.tokens = rest;
        Some(SeqDeserializer::new(parts.into_iter()))
    }

    #[inline]
    fn note_next<T>(&mut self) {
        if LABELS {
            self.findings.expect(type_name::<T>());
        }
    }

    #[inline]
    fn note_fields<T>(&mut self, fields: &'static [&'static str]) {
        if LABELS {
            self.findings.note_fields(type_name::<T>(), fields);
        }
    }

    #[inline]
    fn note<'de, V: Visitor<'de>>(&mut self) {
        if LABELS {
            self.findings.note_visitor(type_name::<V>(), type_name::<V::Value>());
        }
    }
}

/// The form in which a type asks for a value.
#[derive(Clone, Copy)]
enum Wanted {
    Any,
    Integer,
    Float,
    Text,
    Bytes,
}

/// Like [`split_label`], but also accepts a decimal that is not plain digits, such as MongoDB's `1.5E+3`. Text that is
/// not a number stays an object, unless the type asks for a scalar.
#[inline]
fn split_wanted_label<'a>(field: &'a [Token<'a>], wanted: Wanted) -> Option<(Label<'a>, &'a [Token<'a>])> {
    let [Token::Name(name::DECIMAL), Token::Text(text), rest @ ..] = field else { return split_label(field) };
    let is_number =
        || Label::of_text(name::DECIMAL, text).is_some() || text.parse().is_ok_and(f64::is_finite);
    (!matches!(wanted, Wanted::Any) || is_number()).then_some((Label::Decimal(text), rest))
}

fn visit_label<'de, V: Visitor<'de>>(label: Label<'_>, wanted: Wanted, visitor: V) -> Read<V::Value> {
    match (label, wanted) {
        (Label::Integer(number), _) => visit_signed(number, visitor),
        (Label::Float(number, _), Wanted::Integer) if number.fract() == 0.0 => {
            visit_digits(&number.to_string(), visitor)
        }
        (Label::Float(number, _), _) => visitor.visit_f64(number),
        (Label::Decimal(text), Wanted::Integer) => visit_digits(text, visitor),
        (Label::Decimal(text), Wanted::Float) => visitor.visit_f64(text.parse().map_err(Refused::new)?),
        // Flattened structs and tagged enums do not say what they expect. Large `u64`s have this label.
        (Label::Decimal(text), Wanted::Any) if text.parse::<u64>().is_ok_and(|number| number >= 1 << 63) => {
            visit_digits(text, visitor)
        }
        (Label::Binary(text), Wanted::Text) => visitor.visit_str(text),
        (Label::Binary(text), _) => match (BASE64_STANDARD.decode(text), wanted) {
            (Ok(bytes), Wanted::Bytes) => visitor.visit_byte_buf(bytes),
            (Ok(bytes), _) => {
                de::Deserializer::deserialize_any(SeqDeserializer::new(bytes.into_iter()), visitor)
            }
            (Err(error), _) => Err(Refused::new(error)),
        },
        (other, _) => visitor.visit_str(other.text().unwrap_or_default()),
    }
}

#[inline]
fn visit_signed<'de, V: Visitor<'de>>(number: i64, visitor: V) -> Read<V::Value> {
    if number < 0 { visitor.visit_i64(number) } else { visitor.visit_u64(number.unsigned_abs()) }
}

/// Visits a whole number as the narrowest integer type. Any other text is visited as a string.
fn visit_digits<'de, V: Visitor<'de>>(text: &str, visitor: V) -> Read<V::Value> {
    let whole = text.split_once('.').filter(|(_, fraction)| fraction.bytes().all(|digit| digit == b'0'));
    let digits = whole.map_or(text, |(digits, _)| digits);
    if let Ok(number) = digits.parse() {
        visitor.visit_u64(number)
    } else if let Ok(number) = digits.parse() {
        visitor.visit_i64(number)
    } else if let Ok(number) = digits.parse() {
        visitor.visit_u128(number)
    } else if let Ok(number) = digits.parse() {
        visitor.visit_i128(number)
    } else {
        visitor.visit_str(text)
    }
}

macro_rules! wanted {
    ($($wanted:ident: $($method:ident)*;)*) => {$($(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
            self.value(Wanted::$wanted, visitor)
        }
    )*)*};
}

impl<'de, const LABELS: bool> de::Deserializer<'de> for &mut Values<'_, LABELS> {
    type Error = Refused;

    wanted! {
        Integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128;
        Integer: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128;
        Float: deserialize_f32 deserialize_f64;
        Text: deserialize_str deserialize_string;
        Bytes: deserialize_bytes deserialize_byte_buf;
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        self.value(Wanted::Any, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        self.note::<V>();
        self.plain(visitor)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Read<V::Value> {
        self.note::<V>();
        self.note_fields::<V::Value>(fields);
        if LABELS
            && type_name::<V::Value>() == type_name::<Duration>()
            && let Some(parts) = self.take_duration()
        {
            return visitor.visit_seq(parts);
        }
        self.plain(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Read<V::Value> {
        // chrono's `TimeDelta` reads this pair.
        if LABELS
            && type_name::<V::Value>() == type_name::<(i64, i32)>()
            && let Some(parts) = self.take_duration()
        {
            return visitor.visit_seq(parts);
        }
        self.value(Wanted::Any, visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        // The type reads a default instead of this field, which only some values equal.
        self.findings.is_rigid = false;
        self.plain(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        match self.tokens.first() {
            Some(Token::Null) => self.take(|_, _| visitor.visit_none()),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Read<V::Value> {
        self.note::<V>();
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Read<V::Value> {
        self.note::<V>();
        self.take(|token, values| match token {
            Token::Text(variant) => visitor.visit_enum(StrDeserializer::new(variant)),
            Token::Object(1) => values.within(1, |field| visitor.visit_enum(field)),
            _ => Err(Refused::new("expected the name of a variant, or an object with one field")),
        })
    }

    serde::forward_to_deserialize_any! { bool char unit unit_struct seq tuple_struct identifier }
}

/// The name of a field, as the key of a map. Keys may be numbers or booleans, which were formatted as JSON.
struct Key<'a>(&'a str);

macro_rules! parsed_keys {
    ($($method:ident => $visit:ident),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
            match self.0.parse() {
                Ok(key) => visitor.$visit(key),
                Err(_) => visitor.visit_str(self.0),
            }
        }
    )*};
}

impl<'de> de::Deserializer<'de> for Key<'_> {
    type Error = Refused;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        visitor.visit_str(self.0)
    }

    parsed_keys! {
        deserialize_i8 => visit_i8, deserialize_i16 => visit_i16, deserialize_i32 => visit_i32,
        deserialize_i64 => visit_i64, deserialize_i128 => visit_i128, deserialize_u8 => visit_u8,
        deserialize_u16 => visit_u16, deserialize_u32 => visit_u32, deserialize_u64 => visit_u64,
        deserialize_u128 => visit_u128, deserialize_f32 => visit_f32, deserialize_f64 => visit_f64,
        deserialize_bool => visit_bool
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, key: V) -> Read<V::Value> {
        key.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], key: V) -> Read<V::Value> {
        key.visit_enum(StrDeserializer::new(self.0))
    }

    serde::forward_to_deserialize_any! {
        char str string bytes byte_buf option unit unit_struct seq tuple tuple_struct map struct identifier
        ignored_any
    }
}

struct Children<'v, 'a, const LABELS: bool> {
    values: &'v mut Values<'a, LABELS>,
    count: usize,
    left: usize,
    /// The name of the current field.
    name: &'a str,
}

impl<const LABELS: bool> Children<'_, '_, LABELS> {
    #[inline]
    fn next<'de, S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<S::Value> {
        let before = self.values.tokens;
        self.values.note_next::<S::Value>();
        let value = seed.deserialize(&mut *self.values);
        self.values.has_failed |= value.is_err() || self.values.tokens.len() == before.len();
        if LABELS && self.values.has_failed {
            (self.values.tokens, self.values.has_failed) = (after_value(before), false);
        }
        self.left = self.left.saturating_sub(1);
        value
    }
}

impl<'de, const LABELS: bool> SeqAccess<'de> for Children<'_, '_, LABELS> {
    type Error = Refused;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<Option<S::Value>> {
        let index = self.count - self.left;
        (self.left > 0).then(|| self.next(seed).map_err(|error| error.in_item(index))).transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de, const LABELS: bool> MapAccess<'de> for Children<'_, '_, LABELS> {
    type Error = Refused;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        if LABELS {
            self.values.findings.note_key(type_name::<S::Value>());
        }
        self.values.take(|token, _| {
            let Token::Name(name) = token else { return Err(Refused::new("a field name is missing")) };
            self.name = name;
            let key = if LABELS {
                seed.deserialize(Key(name))
            } else {
                seed.deserialize(StrDeserializer::new(name))
            };
            key.map(Some)
        })
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<S::Value> {
        self.next(seed).map_err(|error| error.in_field(self.name))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// Reads an object with one field as a variant. Serde's own adapter hides the fields of a struct variant.
impl<'de, const LABELS: bool> de::EnumAccess<'de> for &mut Children<'_, '_, LABELS> {
    type Error = Refused;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Read<(S::Value, Self)> {
        let variant = self.next_key_seed(seed)?.ok_or_else(|| Refused::new("a variant is missing"))?;
        Ok((variant, self))
    }
}

impl<'de, const LABELS: bool> de::VariantAccess<'de> for &mut Children<'_, '_, LABELS> {
    type Error = Refused;

    fn unit_variant(self) -> Read<()> {
        self.next_value()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Read<S::Value> {
        self.next_value_seed(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Read<V::Value> {
        self.next_value_seed(VariantContent::Tuple(length, visitor))
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Read<V::Value> {
        self.values.note_fields::<V::Value>(fields);
        self.next_value_seed(VariantContent::Struct(visitor))
    }
}

enum VariantContent<V> {
    Tuple(usize, V),
    Struct(V),
}

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for VariantContent<V> {
    type Value = V::Value;

    fn deserialize<D: de::Deserializer<'de>>(self, content: D) -> Result<V::Value, D::Error> {
        match self {
            VariantContent::Tuple(length, visitor) => content.deserialize_tuple(length, visitor),
            VariantContent::Struct(visitor) => content.deserialize_map(visitor),
        }
    }
}
