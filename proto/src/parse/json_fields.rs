//! Iterates over JSON objects and arrays without converting their values, and repairs escapes that are not text.

use serde::Deserialize;
use serde::de::{Deserializer as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// The escape of U+FFFD.
const REPLACEMENT: &str = r"\ufffd";

/// Calls `each` with the name and text of every field of an object, in order.
///
/// # Errors
/// The text is not one JSON object. Some calls may precede the error.
pub fn members<'a>(object: &'a str, each: impl FnMut(Cow<'a, str>, &'a str)) -> serde_json::Result<()> {
    let mut text = serde_json::Deserializer::from_str(object);
    text.deserialize_map(Members(each)).and_then(|()| text.end())
}

/// Calls `each` with the text of every element of an array, in order.
///
/// # Errors
/// The text is not one JSON array. Some calls may precede the error.
pub fn elements<'a>(array: &'a str, each: impl FnMut(&'a str)) -> serde_json::Result<()> {
    let mut text = serde_json::Deserializer::from_str(array);
    text.deserialize_seq(Elements(each)).and_then(|()| text.end())
}

/// The escapes that a receiver of JSON cannot take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BadEscapes {
    UnpairedSurrogates,
    UnpairedSurrogatesAndNul,
}

impl BadEscapes {
    /// Returns the position of the first one.
    #[inline]
    pub fn find(self, json: &str) -> Option<usize> {
        let unit = |at: usize| u16::from_str_radix(json.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
        let mut at = 0;
        loop {
            at += memchr::memchr(b'\\', json.as_bytes().get(at..)?)?;
            at += match unit(at) {
                Some(0xD800..=0xDBFF) if matches!(unit(at + 6), Some(0xDC00..=0xDFFF)) => 12,
                Some(0xD800..=0xDFFF) => return Some(at),
                Some(0) if self == BadEscapes::UnpairedSurrogatesAndNul => return Some(at),
                // The second character of any other escape may be a backslash.
                _ => 2,
            };
        }
    }

    /// Replaces each with U+FFFD, and adds their number to `replaced`.
    pub fn replace<'a>(self, json: &'a str, replaced: &mut u64) -> Cow<'a, str> {
        let mut repaired = String::new();
        let mut rest = json;
        while let Some(at) = self.find(rest) {
            repaired.extend([rest.get(..at).unwrap_or_default(), REPLACEMENT]);
            rest = rest.get(at + REPLACEMENT.len()..).unwrap_or_default();
            *replaced += 1;
        }
        if repaired.is_empty() { Cow::Borrowed(json) } else { Cow::Owned(repaired + rest) }
    }
}

/// A name, copied only if it is written with escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

struct Members<F>(F);

impl<'de, F: FnMut(Cow<'de, str>, &'de str)> Visitor<'de> for Members<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<(), A::Error> {
        while let Some(Name(name)) = members.next_key::<Name<'de>>()? {
            let value: &'de RawValue = members.next_value()?;
            (self.0)(name, value.get());
        }
        Ok(())
    }
}

struct Elements<F>(F);

impl<'de, F: FnMut(&'de str)> Visitor<'de> for Elements<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(value) = elements.next_element::<&'de RawValue>()? {
            (self.0)(value.get());
        }
        Ok(())
    }
}
