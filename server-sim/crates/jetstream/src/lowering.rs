//! Removes the added replicas of a store without a node. No node starts while the account is over its limit.

use crate::connection::Connection;
use crate::inventory::{Inventory, lane_numbers};
use crate::log::LogSettings;
use crate::log::api::JetStreamApi;
use crate::log::directory::forget_raised_replicas;
use crate::log::lane::{Lane, LaneId};
use crate::log::replica_change::{Direction, summarize};
use crate::meta::JetStreamMeta;
use crate::opening::{OpenStep, connect, retry_open};
use crate::space::REQUEST_TIMEOUT;
use crate::{JetStreamOptions, OpenError};
use hstream_store::StoreError;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Gives all records the replica count that their streams were created with. Nodes may be running.
///
/// Returns the NATS streams that lost replicas.
///
/// # Errors
/// [`OpenError`], which names the NATS streams that were changed.
pub async fn lower_replicas(options: &JetStreamOptions) -> Result<BTreeSet<String>, OpenError> {
    let step = OpenStep::new("connecting to the NATS servers");
    let connection = retry_open(options, &step, || connect(options, &step)).await?;
    let lowered = lower(options, &connection, &step).await;
    connection.close().await;
    lowered.map_err(|source| OpenError::Store { url: options.url.to_string(), source })
}

async fn lower(
    options: &JetStreamOptions,
    connection: &Arc<Connection>,
    step: &OpenStep,
) -> Result<BTreeSet<String>, StoreError> {
    let name = connection.name();
    let found = Inventory::read(connection).await;
    let found =
        found.map_err(|failure| StoreError::Unreachable(format!("listing the streams: {failure}")))?;
    if found.metadata.is_none() {
        return Err(StoreError::Io(
            "it holds no HStreamDB cluster; check the name at the end of --store".to_owned(),
        ));
    }
    let settings = LogSettings { timeout: REQUEST_TIMEOUT, ..LogSettings::new(name) };
    let jetstream = JetStreamApi::new(connection.log(), &settings);
    let ids = found.lanes.iter().filter_map(|stream| lane_numbers(name, stream));
    let lanes: Vec<_> = ids
        .map(|(replicas, number)| Lane::new(name, LaneId { replicas, number }, jetstream.clone()))
        .collect();
    let mut lowered = BTreeSet::new();
    // The metadata is unusable until this has freed space.
    scale_down(&lanes, &mut lowered).await?;
    let completed = async {
        step.send_replace("reading the metadata");
        // Any existing bucket has at least one replica, so this adds none.
        let meta = retry_open(options, step, || JetStreamMeta::open(connection.clone(), Some(1))).await;
        let meta = meta.map_err(|error| StoreError::Io(error.to_string()))?;
        let forgotten = forget_raised_replicas(&*meta).await;
        meta.close();
        forgotten?;
        // Running nodes add the replicas again while the higher count is recorded.
        scale_down(&lanes, &mut lowered).await
    };
    match completed.await {
        Ok(()) => Ok(lowered),
        Err(cause) if lowered.is_empty() => Err(cause),
        Err(cause) => Err(StoreError::Io(format!(
            "replicas were removed from {}, but nodes may add them again, because the next step failed: {cause}",
            Vec::from_iter(lowered).join(", ")
        ))),
    }
}

/// Adds the streams that lost replicas to `lowered`.
async fn scale_down(lanes: &[Arc<Lane>], lowered: &mut BTreeSet<String>) -> Result<(), StoreError> {
    let scaled = lanes.iter().map(|lane| lane.scale(Direction::Down, lane.id.replicas));
    let mut outcomes = Vec::new();
    for (lane, outcome) in lanes.iter().zip(futures::future::join_all(scaled).await) {
        match outcome {
            Ok(false) => continue,
            Ok(true) => lowered.extend([lane.stream.clone()]),
            Err(_) => {}
        }
        outcomes.push((lane.stream.as_str(), outcome.map(|_| ())));
    }
    summarize(Direction::Down, outcomes)
}
