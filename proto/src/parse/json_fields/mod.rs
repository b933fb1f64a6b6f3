//! Iterates over JSON objects and arrays without converting their values.

mod escapes;
mod nesting;
pub(crate) mod scanner;

pub use escapes::BadEscapes;
pub use nesting::Nesting;

use scanner::Scanner;
use serde::de::{DeserializeOwned, Error as _, IgnoredAny};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Calls `each` with the name and text of every field of an object, in order.
///
/// # Errors
/// The text is not one JSON object. Some calls may precede the error.
pub fn members<'a>(object: &'a str, mut each: impl FnMut(Cow<'a, str>, &'a str)) -> serde_json::Result<()> {
    let mut parts = Parts::new(object, *b"{}");
    while let Some((name, value)) = parts.field() {
        each(name, value);
    }
    parts.finish::<BTreeMap<String, IgnoredAny>>()
}

/// Calls `each` with the text of every element of an array, in order.
///
/// # Errors
/// The text is not one JSON array. Some calls may precede the error.
pub fn elements<'a>(array: &'a str, mut each: impl FnMut(&'a str)) -> serde_json::Result<()> {
    let mut parts = Parts::new(array, *b"[]");
    while let Some(element) = parts.element() {
        each(element);
    }
    parts.finish::<Vec<IgnoredAny>>()
}

/// Iterates over the names and values of an object. It ends where the text is not a valid object.
pub fn fields(json: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    let mut parts = Parts::new(json, *b"{}");
    std::iter::from_fn(move || parts.field())
}

/// Iterates over the elements of an array. It ends where the text is not a valid array.
pub fn items(json: &str) -> impl Iterator<Item = &str> {
    let mut parts = Parts::new(json, *b"[]");
    std::iter::from_fn(move || parts.element())
}

/// Decodes a JSON string.
pub fn unquoted(json: &str) -> Option<Cow<'_, str>> {
    let text = json.strip_prefix('"')?.strip_suffix('"')?;
    if text.contains('\\') { serde_json::from_str(json).ok().map(Cow::Owned) } else { Some(text.into()) }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    BeforePart,
    Closed,
    Failed,
}

/// The unread parts of an object or an array.
struct Parts<'a> {
    json: &'a str,
    scanner: Scanner<'a>,
    close: u8,
    progress: Progress,
}

impl<'a> Parts<'a> {
    #[inline]
    fn new(json: &'a str, [open, close]: [u8; 2]) -> Self {
        let mut scanner = Scanner::new(json.as_bytes());
        let progress = if scanner.expect(open).is_none() {
            Progress::Failed
        } else if scanner.expect(close).is_some() {
            Progress::Closed
        } else {
            Progress::BeforePart
        };
        Parts { json, scanner, close, progress }
    }

    #[inline]
    fn field(&mut self) -> Option<(Cow<'a, str>, &'a str)> {
        self.part(|scanner, json| {
            let name = unquoted(scanner.value_in(json)?)?;
            scanner.expect(b':')?;
            Some((name, scanner.value_in(json)?))
        })
    }

    #[inline]
    fn element(&mut self) -> Option<&'a str> {
        self.part(Scanner::value_in)
    }

    #[inline]
    fn part<T>(&mut self, read: impl FnOnce(&mut Scanner<'a>, &'a str) -> Option<T>) -> Option<T> {
        if self.progress != Progress::BeforePart {
            return None;
        }
        self.progress = Progress::Failed;
        let part = read(&mut self.scanner, self.json)?;
        self.progress = match self.scanner.expect(b',') {
            Some(()) => Progress::BeforePart,
            None => self.scanner.expect(self.close).map(|()| Progress::Closed)?,
        };
        Some(part)
    }

    /// Checks that all of the text was read. Otherwise `serde_json` words the error, by reading it as `T`.
    fn finish<T: DeserializeOwned>(mut self) -> serde_json::Result<()> {
        if self.progress == Progress::Closed && self.scanner.end().is_some() {
            return Ok(());
        }
        serde_json::from_str::<T>(self.json)?;
        Err(serde_json::Error::custom("the text is not valid JSON"))
    }
}
