//! The RECORD message, which carries one row of a source and is by far the most frequent.

use super::damaged::Damaged;
use super::numbers::milliseconds;
use super::object::{Members, Text};
use super::stream_name::{StreamName, StreamRef};
use bytes::Bytes;
use serde::de::{IgnoredAny, MapAccess};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// One row of a source. It shares the buffer of its line, and so keeps the whole line in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    namespace: Option<Bytes>,
    name: Bytes,
    /// The original JSON text of the row, with digits, escapes, whitespace and duplicate fields
    /// unchanged.
    ///
    /// The protocol requires an object. Any other value, including `null`, is accepted as a row
    /// without fields.
    pub data: Bytes,
    /// The time at which the source read the row, in whole milliseconds since the Unix epoch.
    pub emitted_at: Option<i64>,
    /// The JSON text of `meta`, which lists the changes that the source had to make to the data.
    pub meta: Option<Bytes>,
    /// Whether the record refers to a file that the source has copied into the staging directory.
    pub has_file: bool,
}

impl Record {
    /// The stream of the source.
    pub fn stream(&self) -> StreamRef<'_> {
        StreamRef { namespace: self.namespace.as_deref().map(text), name: text(&self.name) }
    }

    /// [`Record::data`] as text.
    pub fn text(&self) -> &str {
        text(&self.data)
    }
}

/// The bytes were validated as UTF-8 when the line was parsed.
fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}

/// The fields of a record, collected while its line is parsed.
#[derive(Default)]
pub(super) struct Body<'a> {
    namespace: Option<Text<'a>>,
    name: Option<Text<'a>>,
    data: Option<&'a RawValue>,
    emitted_at: Option<&'a RawValue>,
    meta: Option<&'a RawValue>,
    has_file: bool,
}

impl<'de> Members<'de> for Body<'de> {
    fn member<A: MapAccess<'de>>(&mut self, name: &[u8], map: &mut A) -> Result<(), A::Error> {
        match name {
            b"namespace" => self.namespace = map.next_value()?,
            b"stream" => self.name = map.next_value()?,
            // Not parsed as an `Option`, because `null` is valid data.
            b"data" => self.data = Some(map.next_value()?),
            b"emitted_at" => self.emitted_at = map.next_value()?,
            b"meta" => self.meta = map.next_value()?,
            // Sources built with older Airbyte kits call it `file`.
            b"file_reference" | b"file" => {
                self.has_file |= map.next_value::<Option<IgnoredAny>>()?.is_some();
            }
            _ => drop(map.next_value::<IgnoredAny>()?),
        }
        Ok(())
    }
}

impl Body<'_> {
    /// The stream, if it was read.
    pub(super) fn into_stream(self) -> Option<StreamName> {
        let name = self.name?.0.into_owned();
        Some(StreamName { namespace: self.namespace.map(|Text(namespace)| namespace.into_owned()), name })
    }

    /// Builds the record, which shares the buffer of `line`.
    pub(super) fn finish(self, line: &Bytes) -> Result<Record, Damaged> {
        let Some(Text(name)) = self.name else {
            return Err(Damaged::new("RECORD", "it names no stream"));
        };
        let Some(data) = self.data else {
            return Err(Damaged::new("RECORD", format!("a record of stream {name} has no data")));
        };
        Ok(Record {
            namespace: self.namespace.map(|Text(namespace)| part(line, namespace)),
            name: part(line, name),
            data: line.slice_ref(data.get().as_bytes()),
            emitted_at: self.emitted_at.and_then(milliseconds),
            meta: self.meta.map(|meta| line.slice_ref(meta.get().as_bytes())),
            has_file: self.has_file,
        })
    }
}

fn part(line: &Bytes, text: Cow<'_, str>) -> Bytes {
    match text {
        Cow::Borrowed(text) => line.slice_ref(text.as_bytes()),
        Cow::Owned(text) => text.into(),
    }
}
