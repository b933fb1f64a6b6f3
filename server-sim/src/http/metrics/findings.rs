//! Metrics for the list of findings, which a background task refreshes on behalf of the scrapes.

use super::page::Page;
use crate::auth::{Principal, Rights};
use crate::cluster::ownership::Kind;
use crate::node_state::context::NodeContext;
use crate::operations::findings::{self, FindingCode};
use crate::store::background;
use hstreamdb_proto::management::Finding;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// Scrapes within this time share one list. It exceeds the time that a list can take.
const MAX_AGE: Duration = Duration::from_secs(30);
/// Maximum wait for a new list. The scrape then reports the previous one.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// The most recent list, if there is one.
#[derive(Debug, Default)]
pub(super) struct RecentFindings {
    started: Mutex<Option<Instant>>,
    list: watch::Sender<Option<Vec<Finding>>>,
}

impl RecentFindings {
    pub(super) async fn refresh(&self, node: &Arc<NodeContext>) {
        if self.started.lock().is_some_and(|started| started.elapsed() < MAX_AGE) {
            return;
        }
        *self.started.lock() = Some(Instant::now());
        let list = self.list.clone();
        let mut changes = self.list.subscribe();
        let node = node.for_caller(Principal::new("metrics", Rights::ALL));
        background::spawn(async move {
            list.send_replace(node.stop.run_until_cancelled(findings::of_cluster(&node)).await);
        });
        let _ = timeout(MAX_WAIT, changes.changed()).await;
    }
}

pub(super) fn write(node: &NodeContext, recent: &RecentFindings, page: &mut Page<'_>) -> fmt::Result {
    let list = recent.list.borrow();
    let with_code = |code: FindingCode| list.iter().flatten().filter(move |one| one.code == code.name());
    page.gauges(
        "hstream_findings",
        "Conditions that need an operator, by code. Every node reports the whole cluster.",
        FindingCode::ALL.iter().map(|code| {
            let is_missing = list.is_none() && *code == FindingCode::CheckIncomplete;
            let labels = [("code", code.name()), ("severity", code.severity().name())];
            (labels, with_code(*code).count() + usize::from(is_missing))
        }),
    )?;
    let waiting: HashMap<&str, u64> = with_code(FindingCode::DeadLetters)
        .filter_map(|one| Some((one.subject.as_str(), one.records?)))
        .collect();
    let mut subscriptions = node.as_server().subscriptions.with_prefix("");
    subscriptions.retain(|one| {
        list.is_some()
            && one.policy.dead_letter.is_some()
            && node.ownership.is_here(Kind::Subscription, &one.id)
    });
    page.gauges(
        "hstream_subscription_dead_letter_records",
        "Dead letters that a redrive would return. Reported by the node that serves the subscription.",
        subscriptions.iter().map(|one| {
            let labels = [("subscription", one.id.as_str()), ("stream", one.stream_name.as_str())];
            (labels, waiting.get(one.id.as_str()).copied().unwrap_or(0))
        }),
    )
}
