//! Console endpoint for the store: its size, its free space and its NATS peers.

use super::error::{problem, with_store_timeout};
use super::state::Console;
use super::view::Viewer;
use crate::http::problem::Problem;
use crate::node_state::access::Access;
use crate::store::StorePeer;
use axum::Json;
use serde::Serialize;
use std::time::Duration;
use tokio::time::Instant;

/// Requests within this time share one list of peers, which takes a request to NATS for each lane.
const PEERS_TTL: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Store {
    /// Whether the store is on NATS, where `bytes` covers the whole account with all replicas.
    is_nats: bool,
    bytes: u64,
    /// `None` without a limit.
    free_bytes: Option<u64>,
    peers: Vec<Peer>,
    /// The reason why the peers are unknown.
    missing: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Peer {
    name: String,
    is_online: bool,
    replicas: u32,
    leads: u32,
    lagging: u32,
    bytes: u64,
}

pub(super) async fn show(Viewer { node, console, .. }: Viewer) -> Result<Json<Store>, Problem> {
    let log = node.cluster().map_err(|error| problem(&error))?.as_server().log.figures();
    let (peers, missing) = match peers(&node, &console).await {
        Ok(peers) => (peers, None),
        Err(why) => (Vec::new(), Some(why)),
    };
    let is_nats = !peers.is_empty() || missing.is_some();
    let peers =
        peers.into_iter().map(|StorePeer { name, is_online, replicas, leads, lagging, bytes, .. }| Peer {
            name,
            is_online,
            replicas,
            leads,
            lagging,
            bytes,
        });
    Ok(Json(Store { is_nats, bytes: log.bytes, free_bytes: log.free_bytes, peers: peers.collect(), missing }))
}

async fn peers(node: &Access, console: &Console) -> Result<Vec<StorePeer>, String> {
    let mut last = console.peers.lock().await;
    if let Some((when, peers)) = &*last
        && when.elapsed() < PEERS_TTL
    {
        return peers.clone();
    }
    let asked = with_store_timeout(async { Ok(node.as_server().log.peers().await?) });
    let peers = asked.await.map_err(|problem| problem.message);
    *last = Some((Instant::now(), peers.clone()));
    peers
}
