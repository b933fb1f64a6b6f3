//! The parts of a job queue, and their settings.

use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::resources::Resources;
use crate::stream::check_name;
use crate::subscription::{Definition, NewSubscription, PolicyChange, QueueSettings};
use hstreamdb_proto::api::SpecialOffset;
use hstreamdb_proto::management::{CreateLimitedStreamRequest, CreateQueueRequest};
use hstreamdb_proto::parse::name::MAX_CHARS;
use std::sync::Arc;

const DEAD_LETTER_SUFFIX: &str = "-dead-letters";
/// With this back-off, the last attempt follows the first after 68 to 86 minutes.
const MAX_DELIVERIES: u32 = 25;
const BACKOFF_BASE_MS: u32 = 1000;
const BACKOFF_MAX_MS: u32 = 300_000;
/// For consumers that do not extend deadlines, such as those of REST.
const ACK_TIMEOUT_SECS: u32 = 60;
const MAX_UNACKED: i32 = 10_000;
/// A job can be scheduled a month ahead.
const RETENTION_SECS: u32 = 31 * 86_400;

/// The resources that a request asks for.
pub(super) struct Parts {
    pub(super) jobs: CreateLimitedStreamRequest,
    pub(super) dead_letters: CreateLimitedStreamRequest,
    pub(super) subscription: NewSubscription,
    pub(super) settings: QueueSettings,
}

impl Parts {
    /// Fills in the defaults, and checks the name and the settings of the subscription.
    pub(super) fn of(request: &CreateQueueRequest) -> Result<Parts> {
        let name = &request.name;
        let dead_letter_name = dead_letter_name(&request.name)?;
        let stream = |name: &str, backlog_duration_secs, shard_count| CreateLimitedStreamRequest {
            stream_name: name.to_owned(),
            replication_factor: request.replication_factor,
            backlog_duration_secs,
            shard_count,
            ..Default::default()
        };
        let seconds = request.ack_timeout_secs.unwrap_or(ACK_TIMEOUT_SECS);
        let Ok(ack_timeout_secs @ 1..) = i32::try_from(seconds) else {
            return Err(invalid(format!("ack_timeout_secs is {seconds}; it must be from 1 to {}", i32::MAX)));
        };
        let offset = request.offset.unwrap_or(SpecialOffset::Earliest as i32);
        if SpecialOffset::try_from(offset).is_err() {
            return Err(invalid(format!("offset is {offset}; it must be EARLIEST or LATEST")));
        }
        let retention_secs = request.backlog_duration_secs.unwrap_or(RETENTION_SECS);
        Ok(Parts {
            jobs: stream(name, retention_secs, request.shard_count.unwrap_or(1)),
            // Nothing holds dead letters, so they must not expire.
            dead_letters: stream(&dead_letter_name, 0, 1),
            subscription: NewSubscription {
                id: name.clone(),
                stream_name: name.clone(),
                ack_timeout_secs,
                max_unacked: MAX_UNACKED,
                offset,
                policy: PolicyChange {
                    redeliver_on_disconnect: None,
                    max_deliveries: Some(request.max_deliveries.unwrap_or(MAX_DELIVERIES)),
                    dead_letter_stream: Some(dead_letter_name),
                },
            },
            settings: settings(request)?,
        })
    }
}

fn settings(request: &CreateQueueRequest) -> Result<QueueSettings> {
    // The default of one bound yields to a given value of the other.
    let (base_ms, max_ms) = match (request.backoff_base_ms, request.backoff_max_ms.filter(|ms| *ms > 0)) {
        (Some(base), Some(max)) => (base, max),
        (Some(0), None) => (0, 0),
        (Some(base), None) => (base, BACKOFF_MAX_MS.max(base)),
        (None, Some(max)) => (BACKOFF_BASE_MS.min(max), max),
        (None, None) => (BACKOFF_BASE_MS, BACKOFF_MAX_MS),
    };
    let mut settings = QueueSettings::default();
    (settings.backoff_base_ms, settings.backoff_max_ms) = (base_ms.into(), max_ms.into());
    (settings.strict_order, settings.shared, settings.job_queue) = (request.order_by_key(), true, true);
    settings.backoff_on_lost_worker =
        request.backoff_on_lost_worker.unwrap_or(request.default_backoff_on_lost_worker);
    settings.check().map(|()| settings)
}

/// Checks the name of a queue, and returns that of its dead-letter stream.
pub(super) fn dead_letter_name(queue: &str) -> Result<String> {
    check_name(Class::InvalidStreamName, queue)?;
    let max_chars = MAX_CHARS - DEAD_LETTER_SUFFIX.len();
    if queue.chars().count() > max_chars {
        return Err(invalid(format!("the name of a queue can have at most {max_chars} characters")));
    }
    Ok(format!("{queue}{DEAD_LETTER_SUFFIX}"))
}

/// Returns the subscription of a queue. Reflects all earlier writes of any node.
///
/// # Errors
/// FAILED_PRECONDITION if the subscription of this name is not a queue, or any store error.
pub(super) async fn find_subscription(resources: &Resources, name: &str) -> Result<Option<Arc<Definition>>> {
    resources.subscriptions.catch_up().await?;
    let found = resources.subscriptions.get(name);
    resources.streams.catch_up().await?;
    let Ok(definition) = found else { return Ok(None) };
    if !resources.subscriptions.queue_settings(&definition).await?.job_queue {
        let text = format!(
            "subscription {name:?} exists and is not a queue; use another name, or delete the subscription"
        );
        return Err(conflict(text));
    }
    Ok(Some(definition))
}

pub(super) fn conflict(text: String) -> ServerError {
    ServerError::plain(Code::FailedPrecondition, text)
}

fn invalid(text: String) -> ServerError {
    ServerError::new(Class::InvalidRequest, text)
}
