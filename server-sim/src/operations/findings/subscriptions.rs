//! Checks the subscriptions that this node owns.

use super::amounts::{counted, lag_above};
use super::code::FindingCode::{self, *};
use super::finding::{Remedy, Subject, incomplete};
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::subscription::{Definition, MeasuredLag, StatusRequest, SubscriptionLag};
use futures::StreamExt as _;
use hstreamdb_proto::management::{BlockingRecord, Finding, SubscriptionStatus};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Time for all subscriptions. It ends before a node that has asked gives up.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A status can read a MiB at a time.
const MAX_CONCURRENT_STATUSES: usize = 16;
const MAX_LAG_WITHOUT_CONSUMERS: Duration = Duration::from_secs(60);
const MAX_STALL: Duration = Duration::from_secs(5 * 60);
const MAX_LAG: Duration = Duration::from_secs(10 * 60);

/// The reasons of a status that are findings, with their remedies.
const REASONS: [(&str, FindingCode, &str); 6] = [
    (
        "dead_letters_unwritable",
        DeadLettersUnwritable,
        "free space if the store is full, or else repair or replace the dead-letter stream; the failed records wait until then",
    ),
    (
        "schedule_full",
        ScheduleFull,
        "raise the memory limit or cancel scheduled jobs, and give jobs with long delays a queue of their own",
    ),
    (
        "memory_full",
        SubscriptionMemoryFull,
        "finish its open records, raise the memory limit, or shrink the node's tables and views",
    ),
    ("workers_lost", WorkersLost, "correct the handler, or cancel the job once it is the only suspect"),
    (
        "consumers_without_shard",
        ConsumersWithoutShard,
        "stop the consumers, and run `hstream subscription alter` with --shared --order key",
    ),
    ("expires_before_due", ExpiresBeforeDue, "raise the retention of its stream, or set hold_records"),
];

/// Returns the codes and remedies for the reasons of a status, the most urgent first.
pub(super) fn causes(status: &SubscriptionStatus) -> impl Iterator<Item = (FindingCode, &'static str)> {
    let has = |reason: &str| status.reasons.iter().any(|one| one == reason);
    let found = REASONS.into_iter().filter(move |(reason, code, _)| {
        has(reason) && !(*code == SubscriptionMemoryFull && has("schedule_full"))
    });
    found.map(|(_, code, remedy)| (code, remedy))
}

pub(super) async fn check(node: &Access) -> Vec<Finding> {
    let deadline = Instant::now() + TIMEOUT;
    let mut owned = node.visible_subscriptions("");
    owned.retain(|one| node.ownership.is_here(Kind::Subscription, &one.id));
    let lags = timeout_at(deadline, node.as_server().subscriptions.measured_lags()).await.unwrap_or_default();
    let mut lags: HashMap<_, _> = lags.into_iter().map(|lag| (lag.value.id.clone(), lag)).collect();
    let mut unchecked = owned.len() as u64;
    let mut found = Vec::new();
    let checks = futures::stream::iter(owned).map(|one| {
        let lag = lags.remove(&one.id);
        of_subscription(node, one, lag)
    });
    let checks = checks.buffer_unordered(MAX_CONCURRENT_STATUSES).take_until(sleep_until(deadline));
    for outcome in checks.collect::<Vec<_>>().await {
        match outcome {
            Ok(more) => found.extend(more),
            Err(error) if error.class() == Some(Class::SubscriptionNotFound) => {}
            Err(_) => continue,
        }
        unchecked -= 1;
    }
    if unchecked > 0 {
        let topic = format!("{} of node {}", counted(unchecked, "subscription"), node.me());
        found.push(incomplete(
            &Subject::new("node", node.me()),
            &topic,
            "the store has failed or is too slow",
        ));
    }
    found
}

async fn of_subscription(
    node: &Access,
    definition: Arc<Definition>,
    lag: Option<MeasuredLag<SubscriptionLag>>,
) -> Result<Vec<Finding>> {
    let id = &definition.id;
    let subject = Subject::new("subscription", &definition.id);
    let mut found = Vec::from_iter(lag.as_ref().and_then(|lag| of_lag(&subject, lag)));
    if !needs_status(node, &definition, lag.as_ref()).await? {
        return Ok(found);
    }
    let request = StatusRequest { may_read: node.fetching_from(id).is_ok(), is_owner_missing: false };
    let status = node.as_server().subscriptions.status(id, request).await?;
    // No consumer would get a record.
    if status.dead_letter_problem.is_some()
        && status.waiting_records + status.delayed_records + status.in_flight_records == 0
    {
        found.clear();
    }
    for (code, remedy) in causes(&status) {
        found.push(subject.finding(code, format!("{subject}: {}", status.summary), remedy));
    }
    found.extend(status.blocking_record.as_ref().and_then(|record| of_stalled_key(&subject, id, record)));
    if status.failing_records > 0 {
        let verb = if status.failing_records == 1 { "keeps" } else { "keep" };
        let text = format!("{subject} has {} that {verb} failing", counted(status.failing_records, "record"));
        let command = format!("queue jobs {id} --state scheduled --stage delayed");
        let remedy = Remedy::command("correct the cause, which their last errors name", command);
        found.push(Finding {
            records: Some(status.failing_records),
            ..subject.finding(RecordsFailing, text, remedy)
        });
    }
    if status.dead_letters > 0 {
        let about = if status.is_estimate { "about " } else { "" };
        let text = format!("{subject} has {about}{}", counted(status.dead_letters, "dead letter"));
        let remedy = "correct the cause and redrive them; a trim of the dead-letter stream discards them";
        let remedy = Remedy::command(remedy, format!("subscription redrive {id}"));
        found.push(Finding {
            records: Some(status.dead_letters),
            ..subject.finding(DeadLetters, text, remedy)
        });
    }
    Ok(found)
}

fn of_stalled_key(subject: &Subject, subscription: &str, record: &BlockingRecord) -> Option<Finding> {
    let stalled = record.stalled_ms.map(Duration::from_millis).filter(|time| *time >= MAX_STALL)?;
    let id = record.record_id?;
    // The debug format escapes control characters.
    let key = record.key.as_ref().map_or("its key".to_owned(), |key| format!("key {key:?}"));
    let error = record.last_error.as_ref().map(|error| format!("; its last error is {error:?}"));
    let text = format!(
        "{subject}: record {id} has held back {} of {key} for {}, with {}{}",
        counted(record.held_back_records, "record"),
        counted(stalled.as_secs() / 60, "minute"),
        counted(record.attempts.into(), "attempt"),
        error.unwrap_or_default()
    );
    let remedy = Remedy::command(
        "correct the cause; or, if this record is the cause, skip it",
        format!("queue cancel {subscription} {id}"),
    );
    Some(Finding { records: Some(record.held_back_records), ..subject.finding(KeyStalled, text, remedy) })
}

/// A status takes several requests to the store, which most idle subscriptions do not need.
async fn needs_status(
    node: &Access,
    definition: &Definition,
    lag: Option<&MeasuredLag<SubscriptionLag>>,
) -> Result<bool> {
    let Resources { streams, subscriptions, .. } = node.as_server();
    let dead_letters = definition.policy.dead_letter.as_ref();
    let is_busy =
        lag.map_or(definition.max_unacked > 0, |MeasuredLag { value, scheduled_records, .. }| {
            *scheduled_records > 0
                || (value.lag.records > 0
                    && (value.consumers > 0
                        || dead_letters.is_some()
                        || subscriptions.has_stalled_key(&definition.id)))
        });
    match dead_letters.map(|chosen| streams.by_name(&chosen.name)) {
        None => Ok(is_busy),
        Some(None) => Ok(true),
        Some(Some(stream)) => Ok(is_busy
            || streams.storage(&stream).await?.records > 0
            || subscriptions.dead_letter_problem(definition).await?.is_some()),
    }
}

fn of_lag(subject: &Subject, measured: &MeasuredLag<SubscriptionLag>) -> Option<Finding> {
    let SubscriptionLag { id, lag, consumers } = &measured.value;
    let (code, limit, state, remedy) = match consumers {
        0 => (
            NoConsumers,
            MAX_LAG_WITHOUT_CONSUMERS,
            "has no consumer",
            "start one, or delete the subscription".into(),
        ),
        _ => {
            let remedy = Remedy::command("its status has the reason", format!("subscription status {id}"));
            (SubscriptionLagging, MAX_LAG, "is lagging", remedy)
        }
    };
    let text = format!("{subject} {state}, with {}", lag_above(*lag, measured.is_estimate, limit)?);
    Some(Finding { records: Some(lag.records), ..subject.finding(code, text, remedy) })
}
