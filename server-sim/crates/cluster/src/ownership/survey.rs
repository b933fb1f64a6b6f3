//! Finds the other running nodes by their leases, before this node has one. Nothing is written.

use super::lease::{LEASE_PREFIX, LeaseRecord};
use crate::NodeId;
use crate::releases::{OlderNode, is_too_old};
use hstream_store::{MetaStore, StoreError};
use std::collections::BTreeMap;
use std::time::Duration;

/// The version of a node whose lease has none.
const UNVERSIONED: &str = "0.7.0 or earlier";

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
pub async fn running_older_node(
    meta: &dyn MetaStore,
    me: NodeId,
    lease: Duration,
) -> Result<Option<OlderNode>, StoreError> {
    let held = held_by_others(meta, me).await?;
    if first_older(&held).is_none() {
        return Ok(None);
    }
    Ok(first_older(&renewed_since(meta, me, lease, &held).await?))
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

fn first_older(held: &HeldLeases) -> Option<OlderNode> {
    held.iter().find_map(|(&id, record)| {
        let version = record.version.as_deref().unwrap_or(UNVERSIONED);
        is_too_old(version).then(|| OlderNode {
            id,
            address: record.address.clone(),
            version: version.to_owned(),
        })
    })
}
