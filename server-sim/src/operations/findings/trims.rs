//! Proposes the trims of a stream: one that spares all its readers, and one that spares only its holders.

use super::amounts::{counted, size};
use super::code::FindingCode::{SpaceInStream, SpaceUnread};
use super::finding::{Remedy, Subject};
use super::space::Loss;
use crate::node_state::access::Access;
use crate::operations::storage_usage::MeasuredLog;
use crate::stream::holds::{Holder, StreamHolds};
use hstreamdb_proto::management::Finding;
use std::time::Duration;
use tokio::time::timeout;

/// After this time, all records count as unread.
const READERS_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_NAMED_READERS: usize = 5;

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
    let trim = |code, spared: &StreamHolds, spared_bytes: u64, content: &str, effect: &str| {
        let before = oldest_ms(spared).map_or_else(|| "latest".to_owned(), |ms| ms.to_string());
        let remedy = Remedy::command(
            format!("trim the stream; {effect}"),
            format!("stream trim {} --before {before}", subject.name),
        );
        let bytes = bytes.saturating_sub(spared_bytes);
        Finding {
            bytes: Some(bytes),
            ..subject.finding(code, format!("{subject} has {} of {content}", size(bytes)), remedy)
        }
    };
    let has_dead_letters = node
        .visible_subscriptions("")
        .iter()
        .any(|one| one.policy.dead_letter.as_ref().is_some_and(|chosen| chosen.name == subject.name));
    let lossy = |losers: &str| {
        let content = if has_dead_letters { "dead letters" } else { "records that no reader holds" };
        let effect = format!("that deletes unread records of {losers}");
        (Loss::Data, trim(SpaceUnread, holds, holds.held_bytes, content, &effect))
    };
    let unread = timeout(READERS_TIMEOUT, node.as_server().streams.unread_records(&log.stream)).await;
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

fn named(node: &Access, readers: &[&Holder]) -> String {
    let names = readers.iter().take(MAX_NAMED_READERS).map(|one| {
        format!("{} (up to {})", Subject::of_reader(node, &one.reader), counted(one.records, "record"))
    });
    let more = readers.len().saturating_sub(MAX_NAMED_READERS);
    Vec::from_iter(names.chain((more > 0).then(|| format!("{more} more")))).join(", ")
}
