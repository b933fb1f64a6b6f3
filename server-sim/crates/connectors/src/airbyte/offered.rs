//! A stream that a source offers.

use super::damaged::Damaged;
use super::stream_name::StreamName;
use serde::Deserialize;
use serde_json::{Map, Value};

/// An entry of a catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AirbyteStream {
    /// The name that identifies the stream in messages.
    pub name: StreamName,
    /// The original catalog entry, including the schema. It is sent back to the source.
    pub text: String,
    /// Whether the source can resume from a cursor.
    pub incremental: bool,
    /// Whether the source can read the stream in full.
    pub full_refresh: bool,
    /// Whether the source chooses the cursor itself.
    pub source_defined_cursor: bool,
    /// Path of the cursor in a record; empty if the source names none.
    pub default_cursor_field: Vec<String>,
    /// Paths of the columns of the primary key; empty if there is none.
    pub primary_key: Vec<Vec<String>>,
}

impl AirbyteStream {
    /// Returns the `properties` of the stream's JSON Schema. Empty if it has none.
    pub(crate) fn properties(&self) -> Map<String, Value> {
        let mut entry: Value = serde_json::from_str(&self.text).unwrap_or_default();
        match entry.pointer_mut("/json_schema/properties").map(Value::take) {
            Some(Value::Object(properties)) => properties,
            _ => Map::new(),
        }
    }

    /// Parses a catalog entry.
    ///
    /// # Errors
    /// The entry has no name, or has a field of the wrong type.
    pub(super) fn parse(text: &str) -> Result<AirbyteStream, Damaged> {
        #[derive(Deserialize)]
        struct Wire {
            name: String,
            namespace: Option<String>,
            supported_sync_modes: Option<Vec<String>>,
            source_defined_cursor: Option<bool>,
            default_cursor_field: Option<Vec<String>>,
            source_defined_primary_key: Option<Vec<Vec<String>>>,
        }
        let wire: Wire = serde_json::from_str(text).map_err(|error| {
            let start: String = text.chars().take(80).collect();
            Damaged::new("CATALOG", format!("{error}, in a stream that begins with {start}"))
        })?;
        let modes = wire.supported_sync_modes.unwrap_or_default();
        let has = |mode: &str| modes.iter().any(|name| name == mode);
        Ok(AirbyteStream {
            name: StreamName { namespace: wire.namespace, name: wire.name },
            text: text.to_owned(),
            incremental: has("incremental"),
            full_refresh: has("full_refresh") || modes.is_empty(),
            source_defined_cursor: wire.source_defined_cursor.unwrap_or_default(),
            default_cursor_field: wire.default_cursor_field.unwrap_or_default(),
            primary_key: wire.source_defined_primary_key.unwrap_or_default(),
        })
    }
}
