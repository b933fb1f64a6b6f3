//! Lists the NATS streams that belong to a store.

use crate::connection::Connection;
use crate::failure::ApiFailure;
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;

/// The streams of a store at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Inventory {
    /// The metadata bucket.
    pub metadata: Option<String>,
    /// Streams with records.
    pub lanes: Vec<String>,
    /// The stream with the stamps of producers.
    pub producers: Option<String>,
    /// The stream with which a space check measures the peers.
    pub probe: Option<String>,
    /// The stream that exists from the start of a restore until its metadata are stored.
    pub marker: Option<String>,
}

#[derive(Deserialize)]
struct Page {
    total: usize,
    streams: Option<Vec<String>>,
}

pub(crate) fn metadata_stream(store: &str) -> String {
    format!("KV_{store}_meta")
}

pub(crate) fn producers_stream(store: &str) -> String {
    format!("{store}_producers")
}

pub(crate) fn marker_stream(store: &str) -> String {
    format!("{store}_restore")
}

pub(crate) fn probe_stream(store: &str) -> String {
    format!("{store}_restore_probe")
}

/// Returns the initial replica count and the number of a lane, or `None` if the stream is not a lane of this store.
pub(crate) fn lane_numbers(store: &str, stream: &str) -> Option<(u32, u32)> {
    let (replicas, number) = stream.strip_prefix(store)?.strip_prefix("_log_r")?.split_once('_')?;
    Some((replicas.parse().ok()?, number.parse().ok()?))
}

impl Inventory {
    /// Asks the leader of the NATS cluster, which also knows the streams of offline peers.
    pub async fn read(connection: &Connection) -> Result<Inventory, ApiFailure> {
        let mut names = Vec::new();
        loop {
            let request = json!({ "offset": names.len() });
            let deadline = Instant::now() + connection.timeout();
            let Page { total, streams } = connection.api("STREAM.NAMES", &request, deadline).await?;
            let streams = streams.unwrap_or_default();
            let is_last = streams.is_empty() || names.len() + streams.len() >= total;
            names.extend(streams);
            if is_last {
                return Ok(Inventory::among(connection.name(), names));
            }
        }
    }

    /// Picks the streams of `store` from those of its account.
    pub fn among(store: &str, names: Vec<String>) -> Inventory {
        let find = |name: String| names.contains(&name).then_some(name);
        let is_lane = |name: &&String| lane_numbers(store, name).is_some();
        Inventory {
            metadata: find(metadata_stream(store)),
            lanes: names.iter().filter(is_lane).cloned().collect(),
            producers: find(producers_stream(store)),
            probe: find(probe_stream(store)),
            marker: find(marker_stream(store)),
        }
    }

    /// Returns all names in deletion order: the metadata first, so that no node starts, and the marker last.
    pub fn names(&self) -> Vec<String> {
        let data = self.metadata.iter().chain(&self.lanes).chain(&self.producers);
        data.chain(&self.probe).chain(&self.marker).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_of_stores_with_similar_names_are_left_out() {
        let ours = ["KV_a_meta", "a_log_r1_0", "a_log_r3_12", "a_producers", "a_restore_probe", "a_restore"];
        let others =
            ["KV_ab_meta", "a_log_r1_0_log_r1_0", "a_log_r1_0_producers", "a_restore_producers", "b"];
        let names = others.iter().chain(&ours).map(ToString::to_string).collect();
        assert_eq!(Inventory::among("a", names).names(), ours);
    }
}
