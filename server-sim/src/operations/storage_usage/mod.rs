//! Lists the use of the store by owner.

mod files;
mod owners;

pub(crate) use files::{Files, measure_files};
pub(crate) use owners::{LogRole, OwnedLog, Owner};

use super::storage::wire_holder;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::stream::holds::{Holder, ReaderId, StreamHolds};
use crate::stream::{StreamId, Streams, is_hidden};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use hstreamdb_proto::management as wire;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Time for finding the queues and connectors.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for measuring all logs. It exceeds the time after which a store answers with an estimate.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(2);
/// A log whose holders take longer is listed without them.
const HOLDS_TIMEOUT: Duration = Duration::from_millis(1800);
/// Maximum number of logs measured concurrently.
const MAX_CONCURRENT_LOGS: usize = 256;
/// Maximum number of owners in a response, and of holders for each log.
const MAX_OWNERS: usize = 1000;
const MAX_HOLDERS: usize = 10;

/// A log with its size and its holders, the largest first. All sizes include the replicas.
#[derive(Debug)]
pub(crate) struct MeasuredLog {
    pub log: OwnedLog,
    pub bytes: u64,
    pub holds: StreamHolds,
    pub are_holds_known: bool,
    pub replicas: u32,
    is_estimate: bool,
}

/// The logs that could be measured in time, the largest first.
#[derive(Debug)]
pub(crate) struct MeasuredLogs {
    pub logs: Vec<MeasuredLog>,
    pub is_complete: bool,
}

/// Measures the visible logs that `is_wanted` accepts. Its second argument says whether a log has holders.
pub(crate) async fn measure(
    node: &Access,
    is_wanted: &(dyn Fn(&OwnedLog, bool) -> bool + Sync),
) -> MeasuredLogs {
    let Resources { streams, subscriptions, .. } = node.as_server();
    let (queues, connectors) = tokio::join!(
        timeout(CATALOG_TIMEOUT, subscriptions.all_queue_settings()),
        timeout(CATALOG_TIMEOUT, node.visible_connectors())
    );
    let queues = queues.ok().and_then(Result::ok);
    let connectors = connectors.ok().and_then(Result::ok);
    let mut holds = streams.holds_by_stream();
    let mut wanted = owners::visible_logs(node, queues.as_ref(), connectors.as_deref().unwrap_or_default());
    wanted.retain(|log| is_wanted(log, holds.contains_key(&log.stream.id)));
    let ids = Vec::from_iter(wanted.iter().map(|log| log.stream.id));
    let measured = wanted.into_iter().map(|log| {
        let holds =
            holds.remove(&log.stream.id).unwrap_or_else(|| Box::pin(async { Ok(StreamHolds::default()) }));
        measure_log(streams, log, holds)
    });
    let measured = futures::stream::iter(Vec::from_iter(measured))
        .buffer_unordered(MAX_CONCURRENT_LOGS)
        .take_until(sleep(MEASURE_TIMEOUT));
    let mut logs = Vec::from_iter(measured.collect::<Vec<_>>().await.into_iter().flatten());
    logs.sort_by_key(|one| (Reverse(one.bytes), one.log.stream.id));
    let remaining = ids.into_iter().filter(|id| streams.by_id(*id).is_some()).count();
    let known = logs.iter().filter(|one| one.are_holds_known).count();
    MeasuredLogs { is_complete: known >= remaining && queues.is_some() && connectors.is_some(), logs }
}

async fn measure_log(
    streams: &Streams,
    log: OwnedLog,
    holds: BoxFuture<'_, Result<StreamHolds>>,
) -> Result<MeasuredLog> {
    let (storage, holds) = tokio::join!(streams.storage(&log.stream), timeout(HOLDS_TIMEOUT, holds));
    let storage = storage?;
    let holds = holds.ok().and_then(Result::ok);
    let are_holds_known = holds.is_some();
    let mut holds = holds.unwrap_or_default();
    let replicas = streams.replicas(&log.stream).unwrap_or(1);
    let mut bytes = storage.bytes;
    let sizes = holds.holders.iter_mut().map(|holder| &mut holder.bytes);
    for size in sizes.chain([&mut bytes, &mut holds.held_bytes]) {
        *size = size.saturating_mul(replicas.into());
    }
    holds.holders.sort_by_key(|holder| Reverse(holder.bytes));
    Ok(MeasuredLog { log, bytes, holds, are_holds_known, replicas, is_estimate: storage.is_estimate })
}

/// Groups logs by owner. Returns each with its size, the largest first.
pub(crate) fn by_owner(logs: &[MeasuredLog]) -> Vec<(&Owner, u64, Vec<&MeasuredLog>)> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for one in logs {
        groups.entry(&one.log.owner).or_default().push(one);
    }
    let sized = groups.into_iter().map(|(owner, logs)| (owner, logs.iter().map(|one| one.bytes).sum(), logs));
    let mut owners: Vec<(_, u64, _)> = sized.collect();
    owners.sort_by_key(|(_, bytes, _)| Reverse(*bytes));
    owners
}

/// Lists some of the readers that keep a deleted stream.
pub(crate) fn keepers(node: &Access, stream: StreamId) -> Vec<ReaderId> {
    let readers = node.as_server().streams.readers().into_iter();
    let keepers = readers.filter(|one| one.streams.contains(&stream) || one.held.contains(&stream));
    keepers.take(MAX_HOLDERS).map(|one| one.id).collect()
}

/// Each reader of a deleted stream keeps all of it, also without a hold.
fn add_keepers(node: &Access, MeasuredLog { log, bytes, holds, .. }: &mut MeasuredLog) {
    for reader in keepers(node, log.stream.id) {
        if holds.holders.iter().all(|holder| holder.reader != reader) {
            holds.holders.push(Holder { reader, records: 0, bytes: 0, oldest_ms: None, scheduled: None });
        }
    }
    for holder in &mut holds.holders {
        (holder.bytes, holds.held_bytes) = (*bytes, *bytes);
    }
}

fn wire_files(Files { owner, bytes, are_exports }: Files) -> wire::StorageOwner {
    let role = if are_exports { "exports" } else { "files" }.to_owned();
    let parts = vec![wire::StoragePart { role, bytes, replicas: 1, ..wire::StoragePart::default() }];
    wire::StorageOwner { kind: owner.kind.to_owned(), name: owner.name, bytes, parts }
}

/// Lists the owners that the caller may see.
pub(crate) async fn list(node: &Access, request: wire::GetStorageUsageRequest) -> Result<wire::StorageUsage> {
    let store = &node.cluster()?.as_server().log;
    let is_named = |owner: &Owner| request.name.as_ref().is_none_or(|name| *name == owner.name);
    let is_wanted = |log: &OwnedLog, _: bool| is_named(&log.owner);
    let (MeasuredLogs { mut logs, is_complete }, files) =
        tokio::join!(measure(node, &is_wanted), measure_files(node));
    logs.iter_mut()
        .filter(|one| one.log.role == LogRole::DeletedRecords)
        .for_each(|one| add_keepers(node, one));
    let part = |MeasuredLog { log, bytes, holds, replicas, .. }: &MeasuredLog| wire::StoragePart {
        role: log.role.name().to_owned(),
        stream_name: (!is_hidden(&log.stream.name)).then(|| log.stream.name.clone()),
        bytes: *bytes,
        replicas: *replicas,
        held_bytes: holds.held_bytes,
        holders: holds.holders.iter().take(MAX_HOLDERS).map(|holder| wire_holder(node, holder)).collect(),
    };
    let owners =
        by_owner(&logs).into_iter().take(MAX_OWNERS).map(|(owner, bytes, logs)| wire::StorageOwner {
            kind: owner.kind.to_owned(),
            name: owner.name.clone(),
            bytes,
            parts: logs.into_iter().map(part).collect(),
        });
    let mut owners = Vec::from_iter(owners);
    let figures = store.figures();
    let used = figures.bytes + files.iter().map(|one| one.bytes).sum::<u64>();
    owners.extend(files.into_iter().filter(|one| is_named(&one.owner)).map(wire_files));
    owners.sort_by_key(|owner| Reverse(owner.bytes));
    let listed: u64 = owners.iter().map(|owner| owner.bytes).sum();
    Ok(wire::StorageUsage {
        // NATS reports its usage with a delay.
        used_bytes: used.max(listed),
        free_bytes: figures.free_bytes,
        owners,
        other_bytes: used.saturating_sub(listed),
        is_estimate: !is_complete || logs.iter().any(|one| one.is_estimate),
    })
}
