//! Proposes the trims of a stream: one that spares all its readers, and one that spares only its holders.
//!
//! Unless the records are finished jobs or applied changes, both also spare the newer half of the stream.

use super::amounts::{counted, size};
use super::code::FindingCode::{SpaceInStream, SpaceUnread};
use super::finding::{Remedy, Subject};
use super::space::Loss;
use crate::node_state::access::Access;
use crate::operations::storage_usage::MeasuredLog;
use crate::store::{LogStore, ShardId, concurrently};
use crate::stream::Stream;
use crate::stream::holds::{Holder, StreamHolds};
use hstreamdb_proto::management::Finding;
use std::time::Duration;
use tokio::time::timeout;

/// After this time, all records count as unread.
const READERS_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_NAMED_READERS: usize = 5;
/// After this time, the remedy has no command.
const MIDDLE_TIMEOUT: Duration = Duration::from_secs(2);
const HALF_NOTE: &str =
    "the newer half stays, and `hstream stream alter --retention-bytes` sets a lasting limit";

/// Returns the append time before which none of these readers needs a record.
fn oldest_ms(readers: &StreamHolds) -> Option<u64> {
    readers.holders.iter().filter_map(|holder| holder.oldest_ms).min()
}

/// Neither trim needs force.
pub(super) async fn trims(node: &Access, measured: &MeasuredLog) -> Vec<(Loss, Finding)> {
    let MeasuredLog { log, bytes, holds, replicas, are_holds_known: true, .. } = measured else {
        return Vec::new();
    };
    let subject = Subject::new("stream", &log.stream.name);
    let has_dead_letters = node
        .visible_subscriptions("")
        .iter()
        .any(|one| one.policy.dead_letter.as_ref().is_some_and(|chosen| chosen.name == subject.name));
    let keeps_half = has_dead_letters || !matches!(log.owner.kind, "queue" | "table");
    let (unread, middle_ms) = tokio::join!(
        timeout(READERS_TIMEOUT, node.as_server().streams.unread_records(&log.stream)),
        timeout(MIDDLE_TIMEOUT, middle_ms(&*node.as_server().log, &log.stream))
    );
    let middle_ms = middle_ms.ok().flatten();
    let trim = |code, spared: &StreamHolds, spared_bytes: u64, content: &str, effect: &str| {
        let command = |text: String, before_ms: Option<u64>| {
            let before = before_ms.map_or_else(|| "latest".to_owned(), |ms| ms.to_string());
            Remedy::command(text, format!("stream trim {} --before {before}", subject.name))
        };
        let remedy = match middle_ms {
            _ if !keeps_half => command(format!("trim the stream; {effect}"), oldest_ms(spared)),
            Some(middle_ms) => command(
                format!("trim the oldest records; {effect}; {HALF_NOTE}"),
                Some(oldest_ms(spared).map_or(middle_ms, |ms| ms.min(middle_ms))),
            ),
            None => {
                format!("trim the oldest records with `hstream stream trim --before TIME`; {effect}").into()
            }
        };
        let bytes = bytes.saturating_sub(spared_bytes);
        Finding {
            bytes: Some(bytes),
            ..subject.finding(code, format!("{subject} has {} of {content}", size(bytes)), remedy)
        }
    };
    let lossy = |losers: &str| {
        let content = if has_dead_letters { "dead letters" } else { "records that no reader holds" };
        let effect = format!("that deletes unread records of {losers}");
        (Loss::Data, trim(SpaceUnread, holds, holds.held_bytes, content, &effect))
    };
    let Ok(Ok(unread)) = unread else { return vec![lossy("any reader that is behind")] };
    let (loss, content, effect) = match log.owner.kind {
        _ if has_dead_letters => (Loss::Data, "dead letters", "they cannot be redriven afterwards"),
        "queue" => (Loss::Processed, "finished jobs", "the other jobs stay"),
        "table" => (Loss::Processed, "applied changes", "the table keeps its rows"),
        _ => (
            Loss::History,
            "records that no subscription, query or sink waits for",
            "that deletes them, so later readers and rebuilt views lack them",
        ),
    };
    let unread_bytes = unread.held_bytes.saturating_mul((*replicas).into());
    let mut found = vec![(loss, trim(SpaceInStream, &unread, unread_bytes, content, effect))];
    let held_from_ms = oldest_ms(holds).unwrap_or(u64::MAX);
    let losers = Vec::from_iter(unread.holders.iter().filter(|one| {
        one.oldest_ms.is_some_and(|ms| ms < held_from_ms)
            && holds.holders.iter().all(|holder| holder.reader != one.reader)
    }));
    found.extend((!losers.is_empty()).then(|| lossy(&named(node, &losers))));
    found
}

/// Returns the append time at which the newer half of the stream's largest shard begins.
async fn middle_ms(log: &dyn LogStore, stream: &Stream) -> Option<u64> {
    let measure = |shard: ShardId| async move { log.measure(shard, 0).await.map(|whole| (shard, whole)) };
    let shards = Vec::from_iter(stream.shards.iter().map(|shard| shard.id));
    let sizes = concurrently::try_all(shards.into_iter().map(measure)).await.ok()?;
    let (shard, mut kept) = sizes.into_iter().max_by_key(|(_, whole)| whole.bytes)?;
    let half = kept.bytes / 2;
    let mut low = log.trim_point(shard).ok()?;
    let mut high = log.tail(shard).ok()?;
    while low < high && kept.bytes - half > half / 16 {
        let middle = low + (high - low) / 2;
        let newer = log.measure(shard, middle).await.ok()?;
        if newer.bytes < half {
            high = middle;
        } else {
            kept = newer;
            low = middle + 1;
        }
    }
    kept.lag.oldest_ms
}

fn named(node: &Access, readers: &[&Holder]) -> String {
    let names = readers.iter().take(MAX_NAMED_READERS).map(|one| {
        format!("{} (up to {})", Subject::of_reader(node, &one.reader), counted(one.records, "record"))
    });
    let more = readers.len().saturating_sub(MAX_NAMED_READERS);
    Vec::from_iter(names.chain((more > 0).then(|| format!("{more} more")))).join(", ")
}
