//! Describes tables to the runtime, and reads which of them it has selected.

use hstream_airbyte::failure::{Failure, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt;

/// The name of a stream in the protocol.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StreamName {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    pub name: String,
}

impl fmt::Display for StreamName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(formatter, "{namespace}.{}", self.name),
            None => formatter.write_str(&self.name),
        }
    }
}

/// Returns the JSON Schema of a column that holds any JSON value.
pub fn json_column() -> Value {
    json!({"hstream_type": "json"})
}

/// Returns the JSON Schema of numbers with `precision` digits, of which `scale` follow the point.
pub fn decimal_column(precision: u16, scale: u16) -> Value {
    json!({"type": ["null", "number"], "hstream_type": format!("decimal({precision},{scale})")})
}

/// Returns the CATALOG message with these entries.
pub fn message(streams: &[Value]) -> Value {
    json!({"type": "CATALOG", "catalog": {"streams": streams}})
}

/// Returns the streams of a configured catalog.
pub fn selected(text: &str) -> Result<Vec<StreamName>> {
    #[derive(Deserialize)]
    struct Catalog {
        streams: Vec<Configured>,
    }
    #[derive(Deserialize)]
    struct Configured {
        stream: StreamName,
    }
    let catalog: Catalog = serde_json::from_str(text)
        .map_err(|error| Failure::system(format!("the catalog is not a configured catalog: {error}")))?;
    Ok(catalog.streams.into_iter().map(|configured| configured.stream).collect())
}
