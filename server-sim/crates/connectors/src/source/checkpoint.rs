//! The data that a source's task stores between runs, apart from the source's states.

use super::name::Names;
use crate::airbyte::{AirbyteStream, Catalog, States};
use crate::manifest;
use crate::registry::Program;
use crate::run::Failure;
use bytes::Bytes;
use hstream_store::{MetaStore, StoreError};
use hstream_task::CheckpointStore;
use hstream_task::checkpoint::list;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};
use xxhash_rust::xxh3::Xxh3Default;

const RUNS: &str = "runs";
const OFFERED: &str = "offered";
/// Maximum age of the cached catalog, whose schemas may change.
const DISCOVER_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Bookkeeping across runs. Written at the start of each run and at the end of a completed run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Checkpoint {
    /// Whether the last run has completed.
    pub completed: bool,
    /// The number of times that the full-refresh streams were read from the beginning.
    pub generation: u64,
    /// The names of the target streams.
    pub names: Names,
    /// The user's cursor fields, by the source's stream name.
    pub cursors: BTreeMap<String, String>,
}

impl Checkpoint {
    /// Loads the checkpoint, or returns the default before the first run.
    pub async fn load(saved: &CheckpointStore) -> Result<Checkpoint, Failure> {
        let Some(stored) = saved.get(RUNS).await? else { return Ok(Checkpoint::default()) };
        let unreadable =
            |error| Failure::passing(format!("the checkpoint of earlier runs cannot be read: {error}"));
        serde_json::from_slice(&stored).map_err(unreadable)
    }

    /// Encodes the checkpoint as a key and a value.
    pub fn change(&self) -> (String, Bytes) {
        // Serialising maps with string keys cannot fail.
        (RUNS.to_owned(), serde_json::to_vec(self).unwrap_or_default().into())
    }
}

/// The cached result of the last `discover`, with the changes that the source has announced since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DiscoveredStreams {
    /// A fingerprint of the program and its configuration.
    pub asked: String,
    /// Time of the `discover`, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    pub catalog: Catalog,
}

impl DiscoveredStreams {
    /// Returns the cached catalog if it is readable, recent and matches the fingerprint `asked`.
    pub async fn load(saved: &CheckpointStore, asked: &str, now_ms: u64) -> Result<Option<Catalog>, Failure> {
        let stored = saved.get(OFFERED).await?;
        let offered = stored.and_then(|stored| DiscoveredStreams::parse(&stored));
        let holds = |offered: &DiscoveredStreams| {
            let age = Duration::from_millis(now_ms.saturating_sub(offered.at_ms));
            offered.asked == asked && age < DISCOVER_INTERVAL
        };
        Ok(offered.filter(holds).map(|offered| offered.catalog))
    }

    pub async fn save(&self, saved: &CheckpointStore) -> Result<(), Failure> {
        Ok(saved.put(vec![(OFFERED.to_owned(), self.text().into())]).await?)
    }

    /// Replaces or adds the stored entries of these streams, and returns once that is durable.
    pub async fn replace(saved: &CheckpointStore, streams: Vec<AirbyteStream>) -> Result<(), Failure> {
        let offered = saved.get(OFFERED).await?.and_then(|stored| DiscoveredStreams::parse(&stored));
        let mut offered =
            offered.ok_or_else(|| Failure::passing("the stored catalog of the source cannot be read"))?;
        for stream in streams {
            match offered.catalog.streams.iter_mut().find(|known| known.name == stream.name) {
                Some(known) => *known = stream,
                None => offered.catalog.streams.push(stream),
            }
        }
        Ok(saved.put_with_retry(vec![(OFFERED.to_owned(), offered.text().into())]).await?)
    }

    /// Returns the entry that makes the next run call `discover`. The catalog stays, because sinks
    /// take their column types from it.
    pub async fn expire(saved: &CheckpointStore) -> Result<(String, Bytes), Failure> {
        let offered = saved.get(OFFERED).await?.and_then(|stored| DiscoveredStreams::parse(&stored));
        let expired = offered.map(|offered| DiscoveredStreams { at_ms: 0, ..offered }.text());
        Ok((OFFERED.to_owned(), expired.unwrap_or_default().into()))
    }

    /// Encodes the original catalog with the two extra fields.
    fn text(&self) -> String {
        let streams: Vec<&str> = self.catalog.streams.iter().map(|stream| stream.text.as_str()).collect();
        let at_ms = self.at_ms;
        let streams = streams.join(",");
        format!(r#"{{"asked":"{}","at_ms":{at_ms},"streams":[{streams}]}}"#, self.asked)
    }

    fn parse(text: &[u8]) -> Option<DiscoveredStreams> {
        #[derive(Deserialize)]
        struct Head {
            asked: String,
            at_ms: u64,
        }
        let Head { asked, at_ms } = serde_json::from_slice(text).ok()?;
        Some(DiscoveredStreams { asked, at_ms, catalog: Catalog::parse(text).ok()? })
    }
}

/// Returns a fingerprint of the program, its arguments, its manifest and its configuration.
pub(super) fn fingerprint(program: &Program, config: &[u8]) -> String {
    let mut hash = Xxh3Default::new();
    for part in [program.path.as_os_str().as_encoded_bytes(), config] {
        hash.update(part);
        hash.update(&[0]);
    }
    for argument in &program.arguments {
        hash.update(argument.as_bytes());
        hash.update(&[0]);
    }
    if let Some((modified, size)) = manifest::version(program) {
        let modified = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        hash.update(&modified.as_nanos().to_le_bytes());
        hash.update(&size.to_le_bytes());
    }
    format!("{:032x}", hash.digest128())
}

/// Loads the states from which the next run resumes.
pub(super) async fn load_states(saved: &CheckpointStore) -> Result<States, Failure> {
    Ok(States::restore(saved.list(States::PREFIX).await?.into_iter().map(|(_, state)| state)))
}

/// Returns the state file that the next run of the source with the checkpoint prefix `task` gets. Works on any node.
pub(crate) async fn state_file(meta: &dyn MetaStore, task: &str) -> Result<Option<Vec<u8>>, StoreError> {
    Ok(States::restore(list(meta, task, States::PREFIX).await?.into_iter().map(|(_, state)| state)).file())
}

/// Returns the `properties` that the source with the checkpoint prefix `task` declares for a target
/// stream, or `None` if it does not write that stream. Works on any node.
///
/// # Errors
/// The store fails.
pub(crate) async fn declared_properties(
    meta: &dyn MetaStore,
    task: &str,
    target: &str,
) -> Result<Option<Map<String, Value>>, StoreError> {
    Ok(declared_stream(meta, task, target).await?.map(|stream| stream.properties()))
}

/// Like [`declared_properties`], for the paths of the primary key.
///
/// # Errors
/// The store fails.
pub(crate) async fn declared_key(
    meta: &dyn MetaStore,
    task: &str,
    target: &str,
) -> Result<Option<Vec<Vec<String>>>, StoreError> {
    Ok(declared_stream(meta, task, target).await?.map(|stream| stream.primary_key))
}

/// Returns the target streams of the source with the checkpoint prefix `task`.
pub(crate) async fn target_streams(meta: &dyn MetaStore, task: &str) -> Result<Vec<String>, StoreError> {
    Ok(stored_names(meta, task).await?.into_targets().collect())
}

async fn declared_stream(
    meta: &dyn MetaStore,
    task: &str,
    target: &str,
) -> Result<Option<AirbyteStream>, StoreError> {
    let Some(name) = stored_names(meta, task).await?.origin(target) else { return Ok(None) };
    let offered = list(meta, task, OFFERED).await?.pop();
    Ok(offered.and_then(|(_, stored)| {
        DiscoveredStreams::parse(&stored)?.catalog.streams.into_iter().find(|stream| stream.name == name)
    }))
}

async fn stored_names(meta: &dyn MetaStore, task: &str) -> Result<Names, StoreError> {
    let runs = list(meta, task, RUNS).await?.pop();
    let runs = runs.and_then(|(_, stored)| serde_json::from_slice::<Checkpoint>(&stored).ok());
    Ok(runs.map(|runs| runs.names).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discovered_streams_round_trip() {
        let text = br#"{"streams":[{"name":"a","json_schema":{"x":1.0},"supported_sync_modes":["incremental"]},{"name":"b"}]}"#;
        let catalog = Catalog::parse(text).unwrap();
        let offered = DiscoveredStreams { asked: "0f".to_owned(), at_ms: 1_700_000_000_000, catalog };
        assert_eq!(DiscoveredStreams::parse(offered.text().as_bytes()), Some(offered));
        assert_eq!(DiscoveredStreams::parse(b"{}"), None);
    }
}
