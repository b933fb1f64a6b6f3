//! Says how a reader releases the records that it holds.

use super::code::FindingCode::{DeadLettersUnwritable, ScheduleFull};
use super::finding::Remedy;
use super::subscriptions::causes;
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::operations::storage_usage::{LogRole, OwnedLog};
use crate::operations::subscriptions::status;
use crate::routing::call::Call;
use crate::stream::holds::{Holder, ReaderId, ReaderKind};
use crate::task::DesiredState;
use hstreamdb_proto::api::TaskStatusPb;
use hstreamdb_proto::management::GetSubscriptionStatusRequest;
use std::time::Duration;
use tokio::time::timeout;

/// After this time, a subscription gets the general remedy.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const HIDDEN_READER: &str = "a token that may see the reader gets its name and the remedy";

/// Names a log that has holders.
pub(super) fn held_log(log: &OwnedLog) -> String {
    match log.role {
        LogRole::ChangeLog => format!("the change log of table {}", log.owner.name),
        LogRole::DeletedRecords => format!("the deleted stream {}", log.stream.name),
        _ => format!("stream {}", log.stream.name),
    }
}

/// Returns the state of a reader that does not continue by itself, and the remedy.
pub(super) fn stopped(node: &Access, reader: &ReaderId) -> Option<(&'static str, Remedy)> {
    let Resources { subscriptions, queries, connectors, .. } = node.as_server();
    let name = &reader.name;
    let (state, remedy) = match reader.kind {
        ReaderKind::Subscription => {
            subscriptions.get(name).ok().filter(|found| found.max_unacked <= 0)?;
            ("paused", "resume the queue or raise max_unacked_records, and consume the records".into())
        }
        ReaderKind::Connector => {
            connectors.of_reader(reader).filter(|found| found.intent.wanted == DesiredState::Paused)?;
            (
                "paused",
                Remedy::command(
                    "resume it, or delete it if it is unused",
                    format!("connector resume {name}"),
                ),
            )
        }
        ReaderKind::Table | ReaderKind::View | ReaderKind::Query => {
            let query = queries.of_reader(reader)?;
            let resume = |text| Remedy::sql(text, "RESUME QUERY", &query.id);
            match queries.report_of(&query.id).state(query.intent, query.terminated) {
                TaskStatusPb::TaskPaused => ("paused", resume("resume it, or drop it if it is unused")),
                TaskStatusPb::TaskAborted => {
                    ("aborted", resume("correct the cause and resume it, or drop it"))
                }
                TaskStatusPb::TaskTerminated if query.terminated => {
                    ("terminated", resume("resume it, or drop it if it is unused"))
                }
                TaskStatusPb::TaskTerminated => ("complete", Remedy::sql("drop it", "DROP QUERY", &query.id)),
                _ => return None,
            }
        }
    };
    Some(if node.sees_reader(reader) { (state, remedy) } else { ("stopped", HIDDEN_READER.into()) })
}

/// Returns the remedy for any holder.
pub(super) async fn release(node: &Access, Holder { reader, scheduled, .. }: &Holder) -> Remedy {
    if !node.sees_reader(reader) {
        return HIDDEN_READER.into();
    }
    if let Some(hold) = scheduled {
        let record = hold.record_id.unwrap_or_default();
        return Remedy::command(
            "wait until its scheduled job is due; or cancel that job, which then never runs, and append it to a queue for long delays",
            format!("queue cancel {} {record}", reader.name),
        );
    }
    match (stopped(node, reader), reader.kind) {
        (Some((_, remedy)), _) => remedy,
        (None, ReaderKind::Subscription) => of_subscription(node, &reader.name).await.into(),
        (None, ReaderKind::Connector) => {
            "let it catch up: repair its destination, speed it up or give it space; or delete the connector"
                .into()
        }
        (None, _) => "let it catch up, or drop it".into(),
    }
}

async fn of_subscription(node: &Access, id: &str) -> &'static str {
    let request = GetSubscriptionStatusRequest { subscription_id: id.to_owned() };
    let status = timeout(STATUS_TIMEOUT, status(node, &Call::default(), request)).await;
    let status = status.ok().and_then(Result::ok).unwrap_or_default();
    // More consumers do not help with these.
    let cause = causes(&status).find(|(code, _)| matches!(code, DeadLettersUnwritable | ScheduleFull));
    cause.map_or("start or speed up its consumers, or delete it if it is unused", |(_, remedy)| remedy)
}
