//! What the task of a source keeps between runs, beside the states of the source.

use super::name::Names;
use crate::airbyte::Catalog;
use crate::run::Failure;
use bytes::Bytes;
use hstream_task::CheckpointStore;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

const RUNS: &str = "runs";
const OFFERED: &str = "offered";
/// After this time the source is asked for its streams again. Their schemas may have changed.
const DISCOVER_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// What earlier runs have left for this one. Written at the start of each run, and at the end of one that has completed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Checkpoint {
    /// Whether the last run has completed.
    pub completed: bool,
    /// Counts how often the streams without a cursor were read from their beginning.
    pub generation: u64,
    /// Names of our streams.
    pub names: Names,
    /// The cursors that the user has named, by the source's name of the stream.
    pub cursors: BTreeMap<String, String>,
}

impl Checkpoint {
    /// What was saved last.
    pub async fn load(saved: &CheckpointStore) -> Result<Checkpoint, Failure> {
        let Some(stored) = saved.get(RUNS).await? else { return Ok(Checkpoint::default()) };
        let unreadable =
            |error| Failure::passing(format!("what earlier runs have kept cannot be read: {error}"));
        serde_json::from_slice(&stored).map_err(unreadable)
    }

    /// As it is saved.
    pub fn change(&self) -> (String, Bytes) {
        // It has text keys only, so it always has a JSON text.
        (RUNS.to_owned(), serde_json::to_vec(self).unwrap_or_default().into())
    }
}

/// The streams that the source has offered when it was asked last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DiscoveredStreams {
    /// Stands for the program and the configuration that were asked.
    pub asked: String,
    /// In milliseconds since 1970.
    pub at_ms: u64,
    pub catalog: Catalog,
}

impl DiscoveredStreams {
    /// The last answer, if it still holds for this program and configuration. One that cannot be read is as good as none.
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

    /// The change after which the next run asks the source again.
    pub fn forget() -> (String, Bytes) {
        (OFFERED.to_owned(), Bytes::new())
    }

    /// The catalog as the source wrote it, with two members more.
    fn text(&self) -> String {
        let streams: Vec<&str> = self.catalog.streams.iter().map(|stream| stream.text.as_str()).collect();
        let (at_ms, streams) = (self.at_ms, streams.join(","));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_source_has_offered_is_kept_as_it_came() {
        let text = br#"{"streams":[{"name":"a","json_schema":{"x":1.0},"supported_sync_modes":["incremental"]},{"name":"b"}]}"#;
        let catalog = Catalog::parse(text).unwrap();
        let offered = DiscoveredStreams { asked: "0f".to_owned(), at_ms: 1_700_000_000_000, catalog };
        assert_eq!(DiscoveredStreams::parse(offered.text().as_bytes()), Some(offered));
        assert_eq!(DiscoveredStreams::parse(b"{}"), None);
    }
}
