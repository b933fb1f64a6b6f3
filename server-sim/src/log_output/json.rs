//! The JSON log format: one object per line.

use chrono::{SecondsFormat, Utc};
use serde::Serialize;
use serde_json::{Map, Value};
use std::fmt;
use tracing::field::{Field, Visit};

/// One event.
#[derive(Debug, Serialize)]
pub(super) struct Entry<'a> {
    time: String,
    level: &'a str,
    pub(super) message: String,
    target: &'a str,
    line: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<u32>,
    /// Nested, so that their names cannot collide with those above.
    #[serde(skip_serializing_if = "Map::is_empty")]
    fields: Map<String, Value>,
}

impl<'a> Entry<'a> {
    /// Creates an entry with the current time and without a message.
    pub(super) fn new(level: &'a str, target: &'a str, line: u32, node: Option<u32>) -> Self {
        let time = Utc::now().to_rfc3339_opts(SecondsFormat::Millis, true);
        Entry { time, level, message: String::new(), target, line, node, fields: Map::new() }
    }

    pub(super) fn to_line(&self) -> String {
        // Serialising strings and numbers cannot fail.
        serde_json::to_string(self).unwrap_or_default() + "\n"
    }
}

/// All values become strings. Ids exceed the precision of many JSON parsers, and log stores need one type per name.
impl Visit for Entry<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.message = value.to_owned(),
            name => drop(self.fields.insert(name.to_owned(), value.into())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
