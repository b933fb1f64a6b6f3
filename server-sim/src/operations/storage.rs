//! The size of streams, their holders, and the records that readers have lost.

use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::stream::holds::{Holder, StreamHolds};
use crate::stream::{Stream, StreamStorage, check_name};
use futures::StreamExt as _;
use hstreamdb_proto::management as wire;
use std::collections::HashSet;
use std::sync::Arc;

/// Maximum number of streams whose holds are measured concurrently.
const MAX_CONCURRENT_STREAMS: usize = 32;

pub(crate) async fn of_stream(
    node: &Access,
    request: wire::GetStreamStorageRequest,
) -> Result<wire::StreamStorage> {
    let name = &request.stream_name;
    check_name(Class::InvalidStreamName, name)?;
    let streams = &node.stream(Right::Describe, name)?.streams;
    let StreamStorage { bytes, records, is_estimate, retention_bytes, .. } =
        streams.current_storage(name).await?;
    let stream =
        streams.find(name).await?.ok_or_else(|| ServerError::new(Class::StreamNotFound, name.as_str()))?;
    let holds = streams.holds(&stream).await?;
    Ok(wire::StreamStorage {
        bytes,
        records,
        is_estimate,
        retention_bytes,
        holders: holds.holders.iter().map(|holder| wire_holder(node, holder)).collect(),
        held_bytes: holds.held_bytes,
        held_bytes_above_limit: holds.bytes_above_limit,
        earlier_records_expire_ms: holds.earlier_records_expire_ms.map(signed),
        notice: holds.notice(),
        idempotency_window_secs: Some(streams.idempotency_window_secs(&stream)),
    })
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

pub(super) fn wire_holder(node: &Access, holder: &Holder) -> wire::StreamHolder {
    wire::StreamHolder {
        kind: holder.reader.kind.to_string(),
        name: node.sees_reader(&holder.reader).then(|| holder.reader.name.clone()),
        records: holder.records,
        bytes: holder.bytes,
        oldest_ms: holder.oldest_ms.map(signed),
        scheduled: holder.scheduled.clone(),
    }
}

/// Reports the losses and the holds that the caller may see.
pub(crate) async fn check_retention(node: &Access) -> Result<wire::RetentionReport> {
    let streams = &node.cluster()?.as_server().streams;
    let mut losses = Vec::new();
    let mut held = HashSet::new();
    for reader in streams.readers() {
        held.extend(reader.held);
        let removed = streams.known_removed_unread(&reader.id);
        if removed.records > 0 && node.sees_reader(&reader.id) {
            losses.push(wire::ReaderLoss {
                kind: reader.id.kind.to_string(),
                name: reader.id.name,
                removed_unread_records: removed.records,
                is_lower_bound: removed.is_lower_bound,
            });
        }
    }
    losses.sort_by(|one, other| (&one.kind, &one.name).cmp(&(&other.kind, &other.name)));
    let mut visible = node.visible_streams("");
    visible.retain(|stream| held.contains(&stream.id));
    let notices = futures::stream::iter(visible).map(|stream| hold_notice(node, stream));
    let notices: Vec<_> = notices.buffered(MAX_CONCURRENT_STREAMS).collect().await;
    Ok(wire::RetentionReport { losses, holds: notices.into_iter().flatten().collect() })
}

async fn hold_notice(node: &Access, stream: Arc<Stream>) -> Option<wire::HoldNotice> {
    let (held_bytes_above_limit, text) = match node.as_server().streams.holds(&stream).await {
        Ok(holds) => {
            let sentences: Vec<String> = excess(node, &holds).into_iter().chain(holds.notice()).collect();
            (holds.bytes_above_limit, sentences.join(" "))
        }
        // One unreachable stream must not hide the rest of the report.
        Err(error) => (0, format!("Its holds cannot be measured: {error}")),
    };
    (!text.is_empty()).then(|| wire::HoldNotice {
        stream_name: stream.name.clone(),
        held_bytes_above_limit,
        text,
    })
}

/// Describes the held records above the size limit, and names the largest holder.
pub(super) fn excess(node: &Access, holds: &StreamHolds) -> Option<String> {
    let bytes = Some(holds.bytes_above_limit).filter(|bytes| *bytes > 0)?;
    let Holder { reader, scheduled, .. } = holds.holders.iter().max_by_key(|holder| holder.bytes)?;
    let cause = scheduled.as_ref().map(|hold| format!(" {}", hold.text)).unwrap_or_default();
    let holder = if node.sees_reader(reader) { reader.to_string() } else { format!("a {}", reader.kind) };
    Some(format!("Held records exceed the size limit by {bytes} bytes, and {holder} holds the most.{cause}"))
}
