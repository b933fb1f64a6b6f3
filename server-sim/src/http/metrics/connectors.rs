//! Metrics for the state, the health and the lag of connectors.

use super::page::Page;
use super::snapshot::{Snapshot, is_reported};
use crate::io::ConnectorInfo;
use crate::node_state::context::NodeContext;
use hstream_task::{Activity, Health, TableState};
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

const ACTIVITIES: [(Activity, &str); 8] = [
    (Activity::New, "new"),
    (Activity::InLine, "waiting"),
    (Activity::Running, "running"),
    (Activity::Resting, "resting"),
    (Activity::Paused, "paused"),
    (Activity::Failed, "failed"),
    (Activity::Completed, "completed"),
    (Activity::Stranded, "stranded"),
];

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    states(&snapshot.node, &snapshot.connectors, page)?;
    health(snapshot, page)?;
    page.gauges(
        "hstream_connector_retained_bytes",
        "Bytes of its log that a database retains for a source. Reported by the node that runs it.",
        snapshot.retained.iter().map(|(name, bytes)| ([("connector", name.as_str())], *bytes)),
    )?;
    sink_lags(snapshot, page)
}

fn states(node: &NodeContext, connectors: &[ConnectorInfo], page: &mut Page<'_>) -> fmt::Result {
    let mine = || connectors.iter().filter(|one| is_reported(node, one));
    page.gauge(
        "hstream_connectors",
        "Connectors in the cluster; every node reports the total.",
        connectors.len(),
    )?;
    page.gauges(
        "hstream_connector_state",
        "1 for the current state of a connector. Reported by the node that runs it.",
        mine().flat_map(|one| {
            let name = one.definition.name.as_str();
            let now = one.status.activity;
            ACTIVITIES.map(|(state, word)| ([("connector", name), ("state", word)], i64::from(state == now)))
        }),
    )?;
    page.gauges(
        "hstream_connector_failures",
        "Consecutive runs of a connector that failed without progress.",
        mine().map(|one| ([("connector", one.definition.name.as_str())], one.status.failures)),
    )
}

fn health(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let all = || snapshot.health.iter().map(|(name, health)| (name.as_str(), health));
    page.gauges(
        "hstream_connector_table_state",
        "1 for the state of each table of a connector that is not in sync. Reported by the node that runs it.",
        all().flat_map(|(name, health)| {
            let tables = health.tables.iter().filter(|one| one.state != TableState::InSync);
            // A sink can read tables with the same name from several sources.
            let states = BTreeSet::from_iter(tables.map(|one| (one.table.as_str(), one.state.name())));
            states.into_iter().map(move |(table, state)| ([("connector", name), ("table", table), ("state", state)], 1_u32))
        }),
    )?;
    page.gauges(
        "hstream_connector_warnings",
        "Current warnings of a connector, other than those about the state of a table.",
        all().map(|(name, health)| ([("connector", name)], health.warnings.len())),
    )?;
    let retry_time = |health: &Health| {
        let since_ms = health.retry.as_ref().map_or(snapshot.now_ms, |retry| retry.since_ms);
        Duration::from_millis(snapshot.now_ms.saturating_sub(since_ms))
    };
    page.gauges(
        "hstream_connector_retry_seconds",
        "Time for which the program of a connector has been repeating a failed request; 0 if it is not.",
        all().map(|(name, health)| ([("connector", name)], retry_time(health).as_secs_f64())),
    )
}

fn sink_lags(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let sinks = || {
        let sinks = snapshot.sink_lags.iter();
        sinks.map(|one| ([("connector", one.connector.as_str()), ("stream", one.stream.as_str())], one))
    };
    page.gauges(
        "hstream_sink_lag_records",
        "Records that the destination of a sink has not confirmed. Reported by the node that runs it.",
        sinks().map(|(labels, one)| (labels, one.lag.records)),
    )?;
    page.gauges(
        "hstream_sink_lag_seconds",
        "Age of the oldest record that the destination of a sink has not confirmed; 0 if there is none.",
        sinks().map(|(labels, one)| (labels, one.lag.age(snapshot.now_ms).as_secs_f64())),
    )?;
    page.gauges(
        "hstream_sink_lag_is_estimate",
        "1 while the lag of a sink in records and in seconds is an estimate.",
        sinks().map(|(labels, one)| (labels, i64::from(one.is_estimate))),
    )
}
