//! A RECORD: one row of a source, by far the most frequent message.

use super::damaged::Damaged;
use super::numbers::milliseconds;
use super::object::{Members, Text};
use super::stream_name::{StreamName, StreamRef};
use bytes::Bytes;
use serde::de::{IgnoredAny, MapAccess};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// One row of a source. It refers to its line and copies nothing of it, so it keeps the whole line in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    namespace: Option<Bytes>,
    name: Bytes,
    /// The text of the row as it came: digits, escapes, spaces and repeated members are untouched. The protocol asks for an
    /// object; any other value, `null` too, is a row like others and has no members.
    pub data: Bytes,
    /// When the source read it, in milliseconds since 1970; a fraction is cut off.
    pub emitted_at: Option<i64>,
    /// The text of `meta`: what the source had to change in the data.
    pub meta: Option<Bytes>,
    /// Whether it stands for a file that the source has copied into the folder for files.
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

/// All of it has been checked when the line was read.
fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}

/// What a line tells about its record while it is read.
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
            // Not as an option: `null` is data, too.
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

    /// The record that `line` holds.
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
