//! Repairs the escapes of JSON strings that are not text.

use std::borrow::Cow;

/// The escape of U+FFFD.
const REPLACEMENT: &str = r"\ufffd";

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
