//! Finds the connectors that have failed, are unhealthy or fall behind.

use super::amounts::{lag_above, size};
use super::code::FindingCode::*;
use super::finding::{Remedy, Subject};
use crate::error::Result;
use crate::io::{Activity, ConnectorInfo, ConnectorStatus as _, Connectors};
use crate::node_state::access::Access;
use crate::store::{concurrently, now_ms};
use hstream_task::Health;
use hstreamdb_proto::management::Finding;
use std::collections::BTreeMap;
use std::time::Duration;

const MAX_SINK_LAG: Duration = Duration::from_secs(15 * 60);
const MAX_RETAINED_BYTES: u64 = 1 << 30;

pub(super) async fn check(node: &Access) -> Result<Vec<Finding>> {
    let connectors = &node.as_server().connectors;
    let visible = node.visible_connectors().await?;
    let found = concurrently::all(visible.into_iter().map(|shown| of_connector(connectors, shown)));
    Ok(found.await.into_iter().flatten().collect())
}

async fn of_connector(connectors: &Connectors, shown: ConnectorInfo) -> Vec<Finding> {
    let ConnectorInfo { definition, status, .. } = &shown;
    let subject = Subject::new("connector", &definition.name);
    let mut found = Vec::new();
    let mut add = |code, text: String, remedy: &str, verb: &str| {
        let remedy = Remedy::command(remedy, format!("connector {verb} {}", definition.name));
        found.push(subject.finding(code, format!("{subject}: {text}"), remedy));
    };
    let (health, lags, retained) = tokio::join!(
        connectors.health(&shown),
        connectors.lags(definition),
        connectors.retained_bytes(definition)
    );
    if let Some(bytes) = retained.filter(|bytes| *bytes > MAX_RETAINED_BYTES) {
        let text = format!("its database retains {} of log for it", size(bytes));
        add(SourceRetainsLog, text, "resume or repair it, or delete it to free the log", "describe");
    }
    match status.activity {
        // The line has its other problems too.
        Activity::Failed | Activity::Stranded => {
            add(ConnectorFailed, status.line(now_ms()), "correct the cause; its log has the details", "logs");
            return found;
        }
        Activity::InLine => {
            add(
                ConnectorQueued,
                status.line(now_ms()),
                "raise the limit, or pause another connector",
                "describe",
            );
        }
        Activity::Paused => {}
        _ => {
            if let Some(lag) = lags.iter().find_map(|one| lag_above(one.lag, one.is_estimate, MAX_SINK_LAG)) {
                add(SinkLagging, format!("lagging, with {lag}"), "check its destination", "describe");
            }
        }
    }
    for text in problems(health) {
        add(ConnectorUnhealthy, text, "correct the cause; its description has the details", "describe");
    }
    found
}

/// Tables with the same problem share a line.
fn problems(Health { tables, warnings, retry, .. }: Health) -> impl Iterator<Item = String> {
    let mut wrong = BTreeMap::<_, Vec<String>>::new();
    for one in tables.into_iter().filter(|one| one.is_wrong()) {
        wrong.entry((one.state.name(), one.reason)).or_default().push(one.table);
    }
    let tables = wrong.into_iter().map(|((state, reason), names)| {
        let noun = if names.len() == 1 { "table" } else { "tables" };
        format!("{state} {noun} {}: {reason}", names.join(", "))
    });
    tables.chain(warnings.into_values()).chain(retry.map(|retry| format!("retrying: {}", retry.reason)))
}
