//! Console endpoints for job queues. The page reads the jobs themselves from the REST API.

use super::error::{problem, with_store_timeout};
use super::listing::{Listing, Page};
use super::subscription_status::{SubscriptionStatus, status_of};
use super::view::{View, Viewer};
use crate::auth::Right;
use crate::http::problem::Problem;
use crate::http::rest::calls::Calls;
use crate::subscription::Definition;
use axum::Json;
use axum::extract::{Path, Query};
use futures::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

/// Maximum statuses that a list requests concurrently, and its time for all of them.
const MAX_CONCURRENT_STATUSES: usize = 8;
const STATUSES_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum number of reasons shown.
const MAX_REASONS: usize = 10;

#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Sort {
    #[default]
    Name,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Queue"))]
pub(super) struct Row {
    name: String,
    is_paused: bool,

    /// Finished jobs per second.
    acks: f64,
    status: Option<SubscriptionStatus>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "QueueList"))]
pub(super) struct List {
    #[serde(flatten)]
    page: Page<Row>,
    can_create: bool,
}

pub(super) async fn list(
    View { node, seen, .. }: View,
    calls: Calls,
    Query(listing): Query<Listing<Sort>>,
) -> Result<Json<List>, Problem> {
    let mut queues = node.visible_subscriptions("");
    let matches = listing.matcher();
    let settings = with_store_timeout(node.as_server().subscriptions.all_queue_settings()).await?;
    queues.retain(|queue| settings.of(queue).job_queue && matches(&queue.id));
    let row = |queue: Arc<Definition>| {
        let statistics = seen.subscriptions.get(&queue.id).map(|(_, statistics)| statistics);
        Row {
            name: queue.id.clone(),
            is_paused: queue.max_unacked <= 0,
            acks: statistics.map_or(0.0, |statistics| statistics.acks),
            status: None,
        }
    };
    let mut page = listing.cut(queues, |queues| queues.sort_by(|one, other| one.id.cmp(&other.id))).map(row);
    let statuses: Vec<_> = page.rows.iter_mut().map(|row| add_status(&calls, row)).collect();
    let statuses = stream::iter(statuses).buffer_unordered(MAX_CONCURRENT_STATUSES).collect::<()>();
    let _ = tokio::time::timeout(STATUSES_TIMEOUT, statuses).await;
    page.is_restricted = !node.sees_all_streams();
    Ok(Json(List { page, can_create: node.somewhere(Right::Manage).is_ok() }))
}

async fn add_status(calls: &Calls, row: &mut Row) {
    row.status = status_of(calls, &row.name).await;
}

/// The dead letters with one reason.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct DeadLetterGroup {
    /// Empty for those without one.
    reason: String,
    jobs: u64,
}

/// Returns the most frequent reasons among the oldest dead letters.
pub(super) async fn reasons(
    viewer: Viewer,
    Path(name): Path<String>,
) -> Result<Json<Vec<DeadLetterGroup>>, Problem> {
    let queue = viewer.subscription(Right::Describe, &name)?;
    let Some(dead_letters) = &queue.policy.dead_letter else { return Ok(Json(Vec::new())) };
    let resources = viewer.node.stream(Right::Read, &dead_letters.name).map_err(|error| problem(&error))?;
    let _guard = viewer.console.reads.acquire().await.ok();
    let counted = with_store_timeout(resources.subscriptions.dead_letter_reasons(&queue)).await?;
    let mut groups: Vec<_> =
        counted.into_iter().map(|(reason, jobs)| DeadLetterGroup { reason, jobs }).collect();
    groups.sort_by_key(|group| Reverse(group.jobs));
    groups.truncate(MAX_REASONS);
    Ok(Json(groups))
}
