//! Creates a job queue unless it exists.

use super::parts::{Parts, conflict, find_subscription};
use crate::auth::Right;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::operations::detached::run_detached;
use crate::operations::stream;
use crate::operations::subscriptions;
use crate::stream::Stream;
use crate::subscription::Definition;
use hstreamdb_proto::management::{
    ChosenStreamSettings, ChosenSubscriptionSettings, Comparison, CreateQueueRequest, CreateQueueResponse,
    GetSubscriptionPolicyRequest,
};
use std::sync::Arc;

/// Returns the current settings of the queue. If it exists, the right to see it is enough.
pub(crate) async fn create(node: &Access, request: &CreateQueueRequest) -> Result<CreateQueueResponse> {
    let name = &request.name;
    let parts = Parts::of(request)?;
    let resources = node.stream(Right::Describe, name)?;
    let definition = match find_subscription(resources, name).await? {
        Some(existing) => existing,
        None => match create_parts(node, request, &parts).await {
            Ok(created) => created,
            // Another caller may have won, and may already have appended jobs.
            Err(error) => find_subscription(resources, name).await?.ok_or(error)?,
        },
    };
    let Some(jobs) = resources.streams.by_id(definition.stream).filter(|jobs| !jobs.archived) else {
        return Err(conflict(format!(
            "the stream of queue {name:?} was deleted; let its workers finish the remaining jobs, or delete the queue"
        )));
    };
    let mut queue = compare(node, request, &definition, &jobs).await?;
    let dead_letters = &parts.dead_letters.stream_name;
    if queue.dead_letter_stream.as_ref() == Some(dead_letters)
        && node.stream(Right::Manage, dead_letters).is_ok()
    {
        create_dead_letter_stream(node, &parts).await?;
    }
    let risks = risks(node, &definition).await?;
    queue.warnings.extend(risks.iter().map(|risk| format!("queue {name:?} {risk}")));
    Ok(queue)
}

/// Creates the missing parts. A refused request creates none.
async fn create_parts(node: &Access, request: &CreateQueueRequest, parts: &Parts) -> Result<Arc<Definition>> {
    let name = &request.name;
    let new_stream = stream::checked(node, &parts.jobs)?;
    node.stream(Right::Write, &parts.dead_letters.stream_name)?;
    let Resources { streams, subscriptions, .. } = node.consuming(name)?;
    node.check_no_older_node()?;
    let window_secs = request.idempotency_window_secs;
    streams.check_window(window_secs, parts.jobs.backlog_duration_secs)?;
    if let Some(existing) = streams.by_name(name) {
        compare_stream(node, request, &existing)?;
        // They may be finished jobs that must not run again, or waiting ones that must not be lost.
        if request.offset.is_none() && streams.current_storage(name).await?.records > 0 {
            return Err(conflict(format!(
                "stream {name:?} already has records; set offset to earliest to run them as jobs, or to latest to skip them"
            )));
        }
    }
    create_dead_letter_stream(node, parts).await?;
    let create_jobs = move |node: Access| async move {
        node.as_server().streams.create_held(new_stream, window_secs, None).await
    };
    accept_existing(run_detached(node, create_jobs).await)?;
    subscriptions.create_holding(node.caller(), parts.subscription.clone(), parts.settings, true).await
}

async fn create_dead_letter_stream(node: &Access, parts: &Parts) -> Result<()> {
    if node.as_server().streams.by_name(&parts.dead_letters.stream_name).is_some() {
        return Ok(());
    }
    accept_existing(stream::create_limited(node, parts.dead_letters.clone()).await)
}

fn accept_existing<T>(created: Result<T>) -> Result<()> {
    match created {
        Err(error) if error.class() != Some(Class::StreamExists) => Err(error),
        _ => Ok(()),
    }
}

/// Returns the settings of a queue, with warnings about those that differ from the request.
async fn compare(
    node: &Access,
    request: &CreateQueueRequest,
    definition: &Definition,
    jobs: &Stream,
) -> Result<CreateQueueResponse> {
    let name = &request.name;
    let policy =
        subscriptions::policy(node, GetSubscriptionPolicyRequest { subscription_id: name.clone() }).await?;
    let settings = policy.queue.unwrap_or_default();
    if request.order_by_key == Some(!settings.strict_order) {
        return Err(conflict(format!(
            "queue {name:?} exists {} order by key, which cannot be changed; use another name, or delete the queue",
            if settings.strict_order { "with" } else { "without" }
        )));
    }
    let chosen = ChosenSubscriptionSettings {
        ack_timeout_secs: request.ack_timeout_secs.map(u32::cast_signed),
        max_deliveries: request.max_deliveries,
        backoff_base_ms: request.backoff_base_ms,
        backoff_max_ms: request.backoff_max_ms.filter(|ms| *ms > 0),
        ..Default::default()
    };
    let warnings = [
        compare_stream(node, request, jobs)?,
        warning(chosen.compare(name, &definition.to_wire(name), &policy))?,
request.backoff_on_lost_worker.filter(|given| *given != settings.backoff_on_lost_worker()).map(|given| {
format!("queue {name:?} exists with backoff_on_lost_worker {}, and keeps it; alter its subscription", !given) }),
    ];
    let asks_for_backoff = request.backoff_on_lost_worker() || request.default_backoff_on_lost_worker;
    let narrowed = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
    Ok(CreateQueueResponse {
        order_by_key: settings.strict_order,
        backoff_on_lost_worker: settings.backoff_on_lost_worker.or(asks_for_backoff.then_some(false)),
        max_deliveries: definition.policy.delivery_limit(),
        backoff_base_ms: narrowed(settings.backoff_base_ms),
        backoff_max_ms: narrowed(settings.backoff_max_ms),
        ack_timeout_secs: definition.ack_timeout_secs.unsigned_abs(),
        backlog_duration_secs: jobs.backlog_secs,
        shard_count: narrowed(jobs.shards.len() as u64),
        idempotency_window_secs: node.as_server().streams.idempotency_window_secs(jobs),
        dead_letter_stream: policy.redelivery.and_then(|redelivery| redelivery.dead_letter_stream),
        warnings: warnings.into_iter().flatten().collect(),
    })
}

fn compare_stream(node: &Access, request: &CreateQueueRequest, jobs: &Stream) -> Result<Option<String>> {
    let &CreateQueueRequest {
        replication_factor,
        backlog_duration_secs,
        shard_count,
        idempotency_window_secs,
        ..
    } = request;
    let chosen = ChosenStreamSettings {
        replication_factor,
        backlog_duration_secs,
        shard_count,
        idempotency_window_secs,
        retention_bytes: None,
    };
    let window_secs = node.as_server().streams.idempotency_window_secs(jobs);
    warning(chosen.compare(&stream::describe(jobs), 0, Some(window_secs)))
}

fn warning(comparison: Comparison) -> Result<Option<String>> {
    match comparison {
        Comparison::Same => Ok(None),
        Comparison::Differs(text) => Ok(Some(text)),
        Comparison::Conflicts(text) => Err(conflict(text)),
    }
}

/// Lists the ways in which a queue can lose or strand jobs, because its parts were changed or existed before it.
async fn risks(node: &Access, definition: &Definition) -> Result<Vec<String>> {
    let Resources { streams, subscriptions, .. } = node.as_server();
    let mut risks = Vec::new();
    if !subscriptions.holds_records(definition) {
        risks.push(
            "does not hold its records, so unfinished jobs can expire; set hold_records on its subscription"
                .to_owned(),
        );
    } else if let Some(jobs) = streams.by_id(definition.stream) {
        risks.extend(
            streams.held_totals(&jobs).await?.notice().map(|notice| format!("can lose jobs: {notice}")),
        );
    }
    let problem = subscriptions.dead_letter_problem(definition).await?;
    risks.extend(problem.map(|problem| format!("cannot store dead letters: {problem}")));
    let is_limited = |stream: Arc<Stream>| stream.backlog_secs > 0 || streams.retention_bytes(&stream) > 0;
    match definition.policy.dead_letter.as_ref().map(|stream| &stream.name) {
        None => risks
            .push("retries failed jobs indefinitely; set dead_letter_stream on its subscription".to_owned()),
        Some(name) if node.can_see(name) && streams.by_name(name).is_some_and(is_limited) => {
            risks.push(format!("keeps dead letters only within the retention of stream {name:?}"));
        }
        Some(_) => {}
    }
    Ok(risks)
}
