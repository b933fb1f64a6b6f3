//! Finds the other running nodes by their leases, before this node has one. Nothing is written.

use super::lease::{LEASE_PREFIX, LeaseRecord};
use crate::NodeId;
use crate::releases::{OlderNode, is_too_old};
use hstream_store::{MetaStore, StoreError};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// Key prefix of the capabilities that nodes of 0.6 and 0.7 publish. Their leases have no version.
const CAPABILITIES: &str = "query/node/";

/// The fields of such an entry that tell the two releases apart.
#[derive(Deserialize)]
struct Capabilities {
    session: u64,
    #[serde(default)]
    shared_subscriptions: bool,
}

type HeldLeases = BTreeMap<NodeId, LeaseRecord>;

/// Returns the id and address of a node other than `me` that is renewing its lease.
///
/// The call observes the leases for half a lease duration. It returns immediately if no other node holds a lease.
///
/// # Errors
/// Returns any error from the store.
pub async fn renewed_by_others(
    meta: &dyn MetaStore,
    me: NodeId,
    lease: Duration,
) -> Result<Option<(NodeId, String)>, StoreError> {
    let held = held_by_others(meta, me).await?;
    let renewed = renewed_since(meta, me, lease, &held).await?;
    Ok(renewed.into_iter().next().map(|(node, record)| (node, record.address)))
}

/// Returns a node other than `me` that is too old for this one, and is renewing its lease.
///
/// Waits like [`renewed_by_others`], but only if such a node holds a lease.
///
/// # Errors
/// Returns any error from the store.
#[doc(hidden)]
pub async fn running_older_node(
    meta: &dyn MetaStore,
    me: NodeId,
    lease: Duration,
) -> Result<Option<OlderNode>, StoreError> {
    let held = held_by_others(meta, me).await?;
    if first_older(meta, &held).await?.is_none() {
        return Ok(None);
    }
    first_older(meta, &renewed_since(meta, me, lease, &held).await?).await
}

async fn held_by_others(meta: &dyn MetaStore, me: NodeId) -> Result<HeldLeases, StoreError> {
    let held = meta.list(LEASE_PREFIX).await?.into_iter().filter_map(|(key, found)| {
        let node = key.strip_prefix(LEASE_PREFIX)?.parse().ok().map(NodeId).filter(|node| *node != me)?;
        Some((node, LeaseRecord::decode(&found.value).filter(|record| !record.is_over())?))
    });
    Ok(held.collect())
}

/// Waits until every running holder of `before` has had to renew, and returns the leases that have changed.
async fn renewed_since(
    meta: &dyn MetaStore,
    me: NodeId,
    lease: Duration,
    before: &HeldLeases,
) -> Result<HeldLeases, StoreError> {
    let Some(longest) = before.values().map(LeaseRecord::lease).max() else { return Ok(HeldLeases::new()) };
    // Cap the wait, so that a nonsensical record cannot block start-up.
    tokio::time::sleep(longest.min(lease * 4) / 2).await;
    let mut held = held_by_others(meta, me).await?;
    held.retain(|node, record| before.get(node) != Some(&*record));
    Ok(held)
}

async fn first_older(meta: &dyn MetaStore, held: &HeldLeases) -> Result<Option<OlderNode>, StoreError> {
    for (&id, record) in held {
        let version = version_of(meta, id, record).await?;
        if is_too_old(version) {
            return Ok(Some(OlderNode { id, address: record.address.clone(), version: version.to_owned() }));
        }
    }
    Ok(None)
}

/// Returns the version of a lease's holder.
async fn version_of<'a>(
    meta: &dyn MetaStore,
    node: NodeId,
    record: &'a LeaseRecord,
) -> Result<&'a str, StoreError> {
    if let Some(version) = &record.version {
        return Ok(version);
    }
    // Call keys and capabilities both came with 0.6 Views.
    if record.call_key.is_none() {
        return Ok("0.6.0 or earlier");
    }
    let entry = meta.get(&format!("{CAPABILITIES}{node}")).await?;
    let entry = entry.and_then(|found| serde_json::from_slice::<Capabilities>(&found.value).ok());
    let entry = entry.filter(|entry| entry.session == record.generation);
    Ok(entry.map_or("0.7.0 or earlier", |entry| if entry.shared_subscriptions { "0.7.0" } else { "0.6.0" }))
}
