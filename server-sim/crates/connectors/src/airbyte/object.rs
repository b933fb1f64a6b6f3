//! Reads the fields of a JSON object in one pass, without building a value.

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, Visitor};
use std::borrow::Cow;
use std::fmt;

/// Receives the fields of an object in text order, including duplicates.
pub(super) trait Members<'de> {
    /// Consumes the value of the field `name` from `map`. To skip it, read a
    /// [`serde::de::IgnoredAny`]. An error stops the parser.
    fn member<A: MapAccess<'de>>(&mut self, name: &[u8], map: &mut A) -> Result<(), A::Error>;
}

/// Deserialises an object into `M`, which keeps the fields received before an error.
///
/// `null` counts as an empty object, because programs write unused fields as `null`.
pub(super) struct Object<'m, M>(pub &'m mut M);

/// Reads the object in `text` into `members`. Fails if `text` is not an object.
pub(super) fn read<'de>(text: &'de [u8], members: &mut impl Members<'de>) -> Result<(), serde_json::Error> {
    let mut input = serde_json::Deserializer::from_slice(text);
    Object(members).deserialize(&mut input)?;
    input.end()
}

impl<'de, M: Members<'de>> DeserializeSeed<'de> for Object<'_, M> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de, M: Members<'de>> Visitor<'de> for Object<'_, M> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_none<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(name) = map.next_key_seed(Name)? {
            self.0.member(&name, &mut map)?;
        }
        Ok(())
    }
}

/// A field name as bytes. JSON allows an unpaired surrogate, and `str` does not.
struct Name;

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Cow<'de, [u8]>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_bytes(self)
    }
}

impl<'de> Visitor<'de> for Name {
    type Value = Cow<'de, [u8]>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_borrowed_bytes<E: Error>(self, name: &'de [u8]) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(name))
    }

    fn visit_bytes<E: Error>(self, name: &[u8]) -> Result<Self::Value, E> {
        Ok(Cow::Owned(name.to_vec()))
    }
}

/// A string borrowed from a line. It is copied only if it contains escapes.
#[derive(Deserialize)]
#[serde(transparent)]
pub(super) struct Text<'a>(#[serde(borrow)] pub Cow<'a, str>);
