//! The configured catalog, which tells a program the streams of a run.

use super::offered::AirbyteStream;
use super::stream_name::StreamName;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// The streams of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredCatalog {
    /// The streams, without duplicates.
    pub streams: Vec<ConfiguredStream>,
}

/// One stream of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredStream {
    /// The stream as the source offers it, or as built for a destination.
    pub stream: AirbyteStream,
    /// How the source reads it.
    pub sync_mode: SyncMode,
    /// How the destination writes it.
    pub destination_sync_mode: DestinationSyncMode,
    /// At least 1. A destination may drop data of lower generations.
    pub generation_id: u64,
    /// Increases with every run.
    pub sync_id: u64,
}

/// The mode in which a source reads a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncMode {
    /// Reads the whole stream in every run.
    FullRefresh,
    /// Resumes where the last run ended.
    Incremental,
}

/// The mode in which a destination writes a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DestinationSyncMode {
    /// Every record becomes a row.
    Append,
    /// A record replaces the row that has its primary key.
    AppendDedup,
}

impl ConfiguredStream {
    /// Configures a source's stream: incremental if it has a cursor, otherwise full refresh.
    pub(crate) fn discovered(stream: AirbyteStream, sync_id: u64) -> ConfiguredStream {
        let has_cursor = stream.source_defined_cursor || !stream.default_cursor_field.is_empty();
        let incremental = stream.incremental && (has_cursor || !stream.full_refresh);
        ConfiguredStream {
            stream,
            sync_mode: if incremental { SyncMode::Incremental } else { SyncMode::FullRefresh },
            destination_sync_mode: DestinationSyncMode::Append,
            generation_id: 1,
            sync_id,
        }
    }

    /// Configures a stream for a destination.
    ///
    /// Most destinations drop fields that `schema` does not declare. Of the records with the same
    /// `primary_key`, the one with the greatest `cursor_field` stays. Without a key, every record
    /// becomes a row.
    pub fn for_destination(
        name: StreamName,
        schema: &RawValue,
        primary_key: Vec<Vec<String>>,
        cursor_field: Vec<String>,
        sync_id: u64,
    ) -> ConfiguredStream {
        let rest = json!({
            "supported_sync_modes": ["full_refresh", "incremental"],
            "source_defined_cursor": true,
            "default_cursor_field": cursor_field,
            "source_defined_primary_key": primary_key,
        });
        let rest = [members(&json!(name)), members(&rest)].join(",");
        let append = primary_key.is_empty();
        ConfiguredStream {
            stream: AirbyteStream {
                name,
                text: format!(r#"{{{rest},"json_schema":{schema}}}"#),
                incremental: true,
                full_refresh: true,
                source_defined_cursor: true,
                default_cursor_field: cursor_field,
                primary_key,
            },
            sync_mode: SyncMode::Incremental,
            destination_sync_mode: if append {
                DestinationSyncMode::Append
            } else {
                DestinationSyncMode::AppendDedup
            },
            generation_id: 1,
            sync_id,
        }
    }

    fn text(&self, minimum_generation_id: u64) -> String {
        let ConfiguredStream { stream, sync_mode, destination_sync_mode, generation_id, sync_id } = self;
        let rest = json!({
            "sync_mode": sync_mode,
            "destination_sync_mode": destination_sync_mode,
            "cursor_field": stream.default_cursor_field,
            "primary_key": stream.primary_key,
            // Destinations fail without these three fields. With the minimum 0, all earlier data stays.
            "generation_id": generation_id,
            "minimum_generation_id": minimum_generation_id,
            "sync_id": sync_id,
            "include_files": false,
        });
        format!(r#"{{"stream":{},{}}}"#, stream.text, members(&rest))
    }
}

impl ConfiguredCatalog {
    /// Returns the contents of the `--catalog` file.
    pub fn file(&self) -> String {
        self.text(|_| 0)
    }

    /// Like [`ConfiguredCatalog::file`], for a destination that must remove the data of earlier generations.
    pub(crate) fn replacing_file(&self) -> String {
        self.text(|stream| stream.generation_id)
    }

    fn text(&self, minimum: fn(&ConfiguredStream) -> u64) -> String {
        let streams: Vec<String> = self.streams.iter().map(|stream| stream.text(minimum(stream))).collect();
        format!(r#"{{"streams":[{}]}}"#, streams.join(",\n"))
    }
}

/// Serialises an object without its braces.
fn members(object: &Value) -> String {
    let text = object.to_string();
    text.get(1..text.len() - 1).unwrap_or_default().to_owned()
}
