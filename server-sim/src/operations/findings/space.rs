//! Names the largest owners of a store that is short of space, and the steps that free their space.

use super::amounts::size;
use super::code::FindingCode::{self, *};
use super::finding::{Remedy, Subject, incomplete};
use super::holders::{HIDDEN_READER, held_log, release};
use crate::node_state::access::Access;
use crate::operations::storage_usage::{LogRole, MeasuredLog, MeasuredLogs, Owner, by_owner, measure};
use crate::stream::holds::ReaderId;
use crate::stream::{StreamId, is_hidden};
use futures::future::join_all;
use hstreamdb_proto::management::Finding;
use std::cmp::Reverse;

/// The degrees of a shortage, the worst first.
const SHORTAGES: [FindingCode; 3] = [StoreFull, StoreAlmostFull, StoreSpaceLow];
const MAX_NAMED_OWNERS: usize = 3;
const MAX_REMEDIES: usize = 10;
/// A remedy is left out if the best one frees this many times as much.
const MAX_RATIO: u64 = 100;

/// Merges the nodes' reports of a shortage into one, and adds the remedies.
pub(super) async fn explain_shortage(node: &Access, found: &mut Vec<Finding>) {
    let worst = SHORTAGES.iter().find_map(|code| found.iter().find(|one| one.code == code.name()));
    let Some(mut shortage) = worst.cloned() else { return };
    found.retain(|one| SHORTAGES.iter().all(|code| one.code != code.name()));
    let MeasuredLogs { mut logs, is_complete } = measure(node, &|_, _| true).await;
    logs.retain(|log| log.bytes > 0);
    let largest = by_owner(&logs).into_iter().take(MAX_NAMED_OWNERS);
    let largest = Vec::from_iter(
        largest.map(|(owner, bytes, _)| format!("{} {} ({})", owner.kind, owner.name, size(bytes))),
    );
    if !largest.is_empty() {
        shortage.text += &format!("; largest owners: {}", largest.join(", "));
    }
    shortage.remedy = "give the store more space, or follow the remedies for its largest owners".to_owned();
    shortage.command = Some("hstream storage".to_owned());
    found.push(shortage);
    if !is_complete {
        found.push(incomplete(
            &Subject::STORE,
            "the use of the store",
            "the store has failed or is too slow",
        ));
    }
    let remedies = join_all(logs.into_iter().take(MAX_REMEDIES).map(|log| of_log(node, log)));
    let mut remedies = Vec::from_iter(remedies.await.into_iter().flatten());
    remedies.sort_by_key(|one| Reverse(one.bytes));
    let least = remedies.first().and_then(|best| best.bytes).unwrap_or(0) / MAX_RATIO;
    found.extend(remedies.into_iter().take(MAX_REMEDIES).filter(|one| one.bytes > Some(least)));
}

async fn of_log(node: &Access, measured: MeasuredLog) -> Vec<Finding> {
    let MeasuredLog { log, bytes, holds, .. } = &measured;
    let Owner { kind, name } = &log.owner;
    let whole = |code, subject: Subject, content: &str, remedy: Remedy| {
        let text = format!("{kind} {name} has {} {content}", size(*bytes));
        vec![Finding { bytes: Some(*bytes), ..subject.finding(code, text, remedy) }]
    };
    let mut found = match log.role {
        LogRole::DeletedRecords => return of_deleted(node, log.stream.id, &held_log(log), *bytes),
        LogRole::Records | LogRole::DeadLetters | LogRole::Results if !is_hidden(&log.stream.name) => {
            vec![trim(&measured)]
        }
        LogRole::Records | LogRole::DeadLetters | LogRole::Results | LogRole::Journal => {
            let catalog = &node.as_server().queries.context().catalog;
            let query = catalog.read().definitions().find(|query| query.owns(&log.stream.name)).cloned();
            let Some(query) = query else { return Vec::new() };
            if let Some(changes) = query.change_log.as_ref().filter(|_| query.is_remnant()) {
                return of_deleted(node, changes.stream, "a dropped table", *bytes);
            }
            let is_followed = query.change_log.as_ref().is_some_and(|changes| {
                node.as_server().streams.readers().iter().any(|reader| reader.held.contains(&changes.stream))
            });
            let remedy = match *kind {
                _ if query.is_push() => "close the push queries, or let their clients read on".into(),
                "table" if query.own_stream().is_some() && is_followed => {
                    "DELETE the rows that are not needed in parts, or drop the table's readers and TRUNCATE it".into()
                }
                "table" if query.own_stream().is_some() => {
                    Remedy::sql("delete the rows that are not needed; TRUNCATE deletes all rows", "TRUNCATE", name)
                }
                _ => deletion(kind, name),
            };
            whole(SpaceInState, Subject::new(kind, name), "of state", remedy)
        }
        LogRole::Redriven => whole(
            SpaceHeld,
            Subject::new("subscription", name),
            "of redriven dead letters",
            "consume them".into(),
        ),
        LogRole::Keys => {
            let remedy = "shorten the idempotency window of the stream; older duplicates are then accepted";
            whole(SpaceInKeys, Subject::new("stream", name), "of idempotency keys", remedy.into())
        }
        LogRole::CommitLog => {
            whole(SpaceInState, Subject::new(kind, name), "in its commit log", deletion(kind, name))
        }
        // The table trims the part that no follower holds.
        LogRole::ChangeLog => Vec::new(),
    };
    let mut held = Vec::new();
    for holder in holds.holders.iter().take(MAX_REMEDIES) {
        held.push(async move {
            let subject = Subject::of_reader(node, &holder.reader);
            let text = format!("{subject} holds {} of {}", size(holder.bytes), held_log(log));
            let remedy = release(node, holder).await;
            Finding { bytes: Some(holder.bytes), ..subject.finding(SpaceHeld, text, remedy) }
        });
    }
    found.extend(join_all(held).await);
    found
}

/// The trim stops before the oldest held record, so it needs no force.
fn trim(MeasuredLog { log, bytes, holds, .. }: &MeasuredLog) -> Finding {
    let (subject, bytes) = (Subject::new("stream", &log.stream.name), bytes.saturating_sub(holds.held_bytes));
    let oldest_ms = holds.holders.iter().filter_map(|holder| holder.oldest_ms).min();
    let before = oldest_ms.map_or_else(|| "latest".to_owned(), |ms| ms.to_string());
    let (content, effect) = match (log.role, log.owner.kind) {
        (LogRole::DeadLetters, _) => ("dead letters", "they cannot be redriven afterwards"),
        (_, "queue") => ("jobs that no reader holds", "the held jobs stay"),
        (_, "table") => {
            ("applied changes", "the table keeps its rows, and other readers lose the unread changes")
        }
        _ => ("records that no reader holds", "that deletes them, also if they are unread"),
    };
    let remedy = Remedy::command(
        format!("trim the stream or lower its retention; {effect}"),
        format!("stream trim {} --before {before}", subject.name),
    );
    let text = format!("{subject} has {} of {content}", size(bytes));
    Finding { bytes: Some(bytes), ..subject.finding(SpaceInStream, text, remedy) }
}

/// A deleted stream or a dropped table stays until its last reader is deleted.
fn of_deleted(node: &Access, stream: StreamId, what: &str, bytes: u64) -> Vec<Finding> {
    let finding = |reader: &ReaderId| {
        let subject = Subject::of_reader(node, reader);
        let remedy = if subject.name.is_empty() {
            HIDDEN_READER.into()
        } else {
            deletion(subject.kind, &subject.name)
        };
        let text = format!("{subject} keeps {what}, which has {}", size(bytes));
        Finding { bytes: Some(bytes), ..subject.finding(SpaceInDeleted, text, remedy) }
    };
    let readers = node.as_server().streams.readers();
    let keepers = readers.iter().filter(|one| one.streams.contains(&stream) || one.held.contains(&stream));
    keepers.take(MAX_REMEDIES).map(|one| finding(&one.id)).collect()
}

fn deletion(kind: &str, name: &str) -> Remedy {
    match kind {
        "subscription" | "connector" => Remedy::command(
            "delete it if it is not needed; its position is lost",
            format!("{kind} delete {name}"),
        ),
        _ => Remedy::sql(
            "drop it if it is not needed; its state is lost",
            &format!("DROP {}", kind.to_uppercase()),
            name,
        ),
    }
}
