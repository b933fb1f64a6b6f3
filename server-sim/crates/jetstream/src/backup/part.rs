//! The streams of a store and their files in a backup.

use crate::connection::Connection;
use crate::log::LogSettings;
use crate::log::api::JetStreamApi;
use crate::log::lane::{Lane, LaneId};
use crate::log::snapshots::Snapshots;
use crate::opening::{OpenStep, retry_open};
use crate::{JetStreamOptions, OpenError, meta};
use hstream_store::{ShardId, StoreError};
use serde_json::{Value, json};
use std::sync::Arc;

/// The role of a stream in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    /// Records.
    Lane(LaneId),
    /// Snapshots of producer stamps.
    Producers,
    /// The metadata bucket.
    Metadata,
}

/// The stream of a part.
#[derive(Debug, Clone)]
pub(super) struct Stream {
    pub name: String,
    /// The prefix of all its subjects.
    pub prefix: String,
    pub config: Value,
}

impl Part {
    /// Returns the name of the part's file in a backup.
    pub fn file(self) -> String {
        match self {
            Part::Lane(LaneId { replicas, number }) => format!("log-r{replicas}-{number}.zst"),
            Part::Producers => "producers.zst".to_owned(),
            Part::Metadata => "metadata.zst".to_owned(),
        }
    }

    /// Parses a file name.
    pub fn of_file(name: &str) -> Option<Part> {
        let part = match name {
            "producers.zst" => Part::Producers,
            "metadata.zst" => Part::Metadata,
            log => {
                let (replicas, number) = log.strip_prefix("log-r")?.strip_suffix(".zst")?.split_once('-')?;
                Part::Lane(LaneId { replicas: replicas.parse().ok()?, number: number.parse().ok()? })
            }
        };
        // Accept only canonical numbers, so that two files cannot map to the same part.
        (part.file() == name).then_some(part)
    }

    /// Returns the part's stream in a store whose metadata has `copies` replicas.
    pub fn stream(self, connection: &Connection, jetstream: &JetStreamApi, copies: u32) -> Stream {
        let mut config = match self {
            Part::Lane(id) => {
                Lane::new(connection.name(), id, jetstream.clone()).config(id.replicas.min(copies))
            }
            Part::Producers => Snapshots::new(connection.name(), copies).config(),
            Part::Metadata => meta::stream_config(connection, copies),
        };
        // NATS 2.12 stores a restored stream's configuration without defaults, and would reject every update as a
        // change of this field.
        if let Some(config) = config.as_object_mut() {
            config.insert("max_consumers".to_owned(), json!(-1));
        }
        let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or_default().to_owned();
        let subjects = text(config.get("subjects").and_then(|subjects| subjects.get(0)));
        let prefix = subjects.trim_end_matches('>').to_owned();
        Stream { name: text(config.get("name")), prefix, config }
    }
}

/// Returns the shard that a lane or producer message belongs to.
pub(super) fn shard_of(subject: &str) -> Option<ShardId> {
    subject.split('.').next()?.parse().ok()
}

/// Connects to the servers of a store, which need not exist.
pub(super) async fn connect(
    options: &JetStreamOptions,
) -> Result<(Arc<Connection>, JetStreamApi), OpenError> {
    let step = OpenStep::new("connecting to the NATS servers");
    let connection = retry_open(options, &step, || crate::opening::connect(options, &step)).await?;
    let settings = LogSettings { timeout: options.timeout, ..LogSettings::new(connection.name()) };
    let jetstream = JetStreamApi::new(connection.log(), &settings);
    Ok((connection, jetstream))
}

/// Whether the store exists.
pub(super) async fn exists(connection: &Connection, jetstream: &JetStreamApi) -> Result<bool, StoreError> {
    let stream = Part::Metadata.stream(connection, jetstream, 1).name;
    match jetstream.api(&format!("STREAM.INFO.{stream}"), &json!({})).await {
        Ok(_) => Ok(true),
        Err(failure) if failure.is_no_stream() => Ok(false),
        Err(failure) => Err(failure.into_error("asking for the metadata")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_file_names_round_trip_and_other_names_are_refused() {
        for part in [Part::Lane(LaneId { replicas: 3, number: 10 }), Part::Producers, Part::Metadata] {
            assert_eq!(Part::of_file(&part.file()), Some(part));
        }
        for name in ["log-r03-1.zst", "log-r3-+1.zst", "../metadata.zst", "metadata", "log-r3.zst", ""] {
            assert_eq!(Part::of_file(name), None, "{name}");
        }
    }
}
