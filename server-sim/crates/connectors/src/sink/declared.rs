//! The declared columns of a stream, a table or a view, as the properties of a JSON Schema.

use crate::view_feed::Conformer;
use bytes::Bytes;
use hstream_records::{Schema, SchemaColumn};
use serde_json::{Value, json};
use std::fmt;
use std::sync::Arc;

/// The columns whose types a sink does not infer.
#[derive(Clone, Default)]
pub(super) struct Declared {
    /// Each name with its JSON Schema, in the order of the declaration.
    pub properties: Vec<(String, Value)>,
    /// The declaration of a stream, and the conversion of its records. The rows of views have their types already.
    stream: Option<(Arc<Schema>, Arc<Conformer>)>,
}

impl fmt::Debug for Declared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Declared").field("properties", &self.properties).finish_non_exhaustive()
    }
}

impl PartialEq for Declared {
    fn eq(&self, other: &Declared) -> bool {
        self.properties == other.properties && self.of_stream() == other.of_stream()
    }
}

impl Declared {
    /// Takes the columns of a table or a view that have one type.
    pub fn for_view(columns: &[SchemaColumn]) -> Declared {
        let typed = columns.iter().filter(|column| !column.data_type.is_empty());
        Declared {
            properties: typed.map(|one| (one.name.clone(), property(&one.data_type))).collect(),
            stream: None,
        }
    }

    pub fn for_stream(schema: Arc<Schema>, conformer: Conformer) -> Declared {
        let declared = Declared::for_view(&schema.columns);
        Declared { stream: Some((schema, Arc::new(conformer))), ..declared }
    }

    pub fn of_stream(&self) -> Option<&Arc<Schema>> {
        self.stream.as_ref().map(|(schema, _)| schema)
    }

    pub fn has(&self, name: &str) -> bool {
        self.properties.iter().any(|(known, _)| known == name)
    }

    /// Returns the record that the destination gets for a stored one. `converted` is its buffer.
    ///
    /// # Errors
    /// The reason why the record does not fit.
    pub fn conform<'a>(&self, record: &'a Bytes, converted: &'a mut Vec<u8>) -> Result<&'a [u8], String> {
        let Some((_, conformer)) = &self.stream else { return Ok(record) };
        converted.clear();
        conformer(record, converted)?;
        Ok(converted)
    }
}

/// Returns the JSON Schema for the canonical spelling of a SQL type.
pub(super) fn property(sql_type: &str) -> Value {
    if let Some(element) = sql_type.strip_suffix("[]") {
        return json!({"type": ["null", "array"], "items": property(element)});
    }
    let string = json!(["null", "string"]);
    let time = |format: &str, name: &str| json!({"type": string, "format": format, "airbyte_type": name});
    match sql_type {
        "BOOLEAN" => json!({"type": ["null", "boolean"]}),
        "SMALLINT" | "INTEGER" | "BIGINT" => json!({"type": ["null", "integer"]}),
        "REAL" | "DOUBLE PRECISION" => json!({"type": ["null", "number"], "hstream_type": "float"}),
        "DECIMAL" => json!({"type": ["null", "number"]}),
        _ if sql_type.starts_with("DECIMAL(") => {
            json!({"type": ["null", "number"], "hstream_type": sql_type.to_ascii_lowercase()})
        }
        "DATE" => json!({"type": string, "format": "date"}),
        "TIME" => time("time", "time_without_timezone"),
        "TIMESTAMP" | "TIMESTAMPTZ" => time("date-time", "timestamp_with_timezone"),
        "INTERVAL" => json!({"type": string, "hstream_type": "interval"}),
        "BYTEA" => json!({"type": string, "contentEncoding": "base64", "hstream_type": "bytea"}),
        "JSON" => {
            json!({"type": ["null", "object", "array"], "additionalProperties": true, "hstream_type": "json"})
        }
        _ => json!({"type": string}),
    }
}
