//! Names the largest owners of a store that is short of space, and the steps that free their space.

use super::amounts::size;
use super::code::FindingCode::{self, *};
use super::finding::{Remedy, Subject, incomplete};
use super::holders::{HIDDEN_READER, held_log, release};
use super::trims::trims;
use crate::node_state::access::Access;
use crate::operations::storage_usage::{
    Files, LogRole, MeasuredLog, MeasuredLogs, Owner, by_owner, keepers, measure, measure_files,
};
use crate::store::condition::Priority;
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

/// What a remedy destroys, the least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    Nothing,
    /// Finished jobs, and changes that a table has applied.
    Processed,
    /// Records that only a future reader would get.
    History,
    Data,
}

/// Merges the nodes' reports of a shortage into one. Returns the remedies, the least harmful first.
pub(super) async fn explain_shortage(node: &Access, found: &mut Vec<Finding>) -> Vec<Finding> {
    let worst = SHORTAGES.iter().find_map(|code| found.iter().find(|one| one.code == code.name()));
    let Some(mut shortage) = worst.cloned() else { return Vec::new() };
    found.retain(|one| SHORTAGES.iter().all(|code| one.code != code.name()));
    let (MeasuredLogs { mut logs, is_complete }, files) =
        tokio::join!(measure(node, &|_, _| true), measure_files(node));
    logs.retain(|log| log.bytes > 0);
    let mut largest = Vec::from_iter(by_owner(&logs).into_iter().map(|(owner, bytes, _)| (owner, bytes)));
    largest.extend(files.iter().map(|one| (&one.owner, one.bytes)));
    largest.sort_by_key(|(_, bytes)| Reverse(*bytes));
    largest.truncate(MAX_NAMED_OWNERS);
    let largest = Vec::from_iter(
        largest.into_iter().map(|(owner, bytes)| format!("{} {} ({})", owner.kind, owner.name, size(bytes))),
    );
    let account_room =
        node.config.store.as_ref().and_then(|_| node.as_server().log.room(0, Priority::Freeing));
    if account_room == Some(0) {
        shortage.text += "; the NATS account is near or above its storage limit, at which nodes lose their leases and trims fail";
    }
    if !largest.is_empty() {
        shortage.text += &format!("; largest owners: {}", largest.join(", "));
    }
    let enlarge = if account_room.is_some() {
        "raise max_file of the NATS account"
    } else {
        "give the store more space"
    };
    shortage.remedy = format!("{enlarge}, or follow the remedies for its largest owners");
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
    remedies.sort_by_key(|(_, one)| Reverse(one.bytes));
    let least = remedies.first().and_then(|(_, best)| best.bytes).unwrap_or(0) / MAX_RATIO;
    remedies.extend(files.iter().map(of_files));
    remedies.retain(|(_, one)| one.bytes > Some(least));
    remedies.sort_by_key(|(_, one)| Reverse(one.bytes));
    remedies.truncate(MAX_REMEDIES);
    remedies
        .sort_by_key(|(loss, one)| (*loss, FindingCode::ALL.iter().position(|code| code.name() == one.code)));
    remedies.into_iter().map(|(_, one)| one).collect()
}

fn of_files(Files { owner, bytes, are_exports }: &Files) -> (Loss, Finding) {
    let subject = Subject::new(owner.kind, &owner.name);
    let amount = size(*bytes);
    let (text, remedy) = match are_exports {
        true => (
            format!("{subject} has {amount} of exports on the store's volume"),
            "move the finished files elsewhere, and set --io-export-path to another volume; file sinks wait while this one is full",
        ),
        false => (
            format!("the store's volume has {amount} of files besides the log and the exports"),
            "move the files of other programs elsewhere, and leave those of the server",
        ),
    };
    (Loss::Nothing, Finding { bytes: Some(*bytes), ..subject.finding(SpaceInFiles, text, remedy) })
}

async fn of_log(node: &Access, measured: MeasuredLog) -> Vec<(Loss, Finding)> {
    let MeasuredLog { log, bytes, holds, .. } = &measured;
    let Owner { kind, name } = &log.owner;
    let whole = |code: FindingCode, subject: Subject, content: &str, remedy: Remedy| {
        let text = format!("{kind} {name} has {} {content}", size(*bytes));
        let loss = if code == SpaceHeld { Loss::Nothing } else { Loss::Data };
        vec![(loss, Finding { bytes: Some(*bytes), ..subject.finding(code, text, remedy) })]
    };
    let mut found = match log.role {
        LogRole::DeletedRecords => return of_deleted(node, log.stream.id, &held_log(log), *bytes),
        LogRole::Records | LogRole::DeadLetters | LogRole::Results if !is_hidden(&log.stream.name) => {
            trims(node, &measured).await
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
            let loss = if holder.scheduled.is_some() { Loss::Data } else { Loss::Nothing };
            (loss, Finding { bytes: Some(holder.bytes), ..subject.finding(SpaceHeld, text, remedy) })
        });
    }
    found.extend(join_all(held).await);
    found
}

/// A deleted stream or a dropped table stays until its last reader is deleted.
fn of_deleted(node: &Access, stream: StreamId, what: &str, bytes: u64) -> Vec<(Loss, Finding)> {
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
    keepers(node, stream).iter().map(|reader| (Loss::Data, finding(reader))).collect()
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
