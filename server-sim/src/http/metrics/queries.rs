//! Metrics for queries.

use super::page::Page;
use super::snapshot::Snapshot;
use crate::query::QueryDetails;
use hstreamdb_proto::api::TaskStatusPb;
use std::fmt;

const STATES: [(TaskStatusPb, &str); 5] = [
    (TaskStatusPb::TaskRunning, "running"),
    (TaskStatusPb::TaskResuming, "resuming"),
    (TaskStatusPb::TaskPaused, "paused"),
    (TaskStatusPb::TaskTerminated, "terminated"),
    (TaskStatusPb::TaskAborted, "aborted"),
];

/// Returns the queries that this node serves or that have no owner.
pub(super) fn local_queries(snapshot: &Snapshot) -> impl Iterator<Item = &QueryDetails> {
    let me = snapshot.node.me();
    snapshot.queries.iter().filter(move |one| one.node.is_none_or(|owner| owner == me))
}

/// Returns the local queries whose counters are loaded. A starting run must first restore them, and a counter
/// must not decrease.
pub(super) fn counted(snapshot: &Snapshot) -> impl Iterator<Item = &QueryDetails> {
    local_queries(snapshot).filter(|one| !one.report.positions.is_empty())
}

fn name(query: &QueryDetails) -> [(&str, &str); 1] {
    [("query", &query.definition.id)]
}

fn table_name(table: &QueryDetails) -> [(&str, &str); 1] {
    [("table", &table.definition.result.name)]
}

/// The report of a stopped query keeps the last size of its state, which is no longer in memory.
fn held_bytes(query: &QueryDetails) -> u64 {
    match query.report.state(query.definition.intent, query.definition.terminated) {
        TaskStatusPb::TaskRunning | TaskStatusPb::TaskResuming => query.report.held_bytes,
        _ => 0,
    }
}

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    page.gauge(
        "hstream_queries",
        "Queries in the cluster; every node reports the total.",
        snapshot.queries.len(),
    )?;
    page.gauge(
        "hstream_push_queries",
        "Push queries in the cluster; every node reports the total. They have no other metrics.",
        snapshot.node.as_server().queries.push_count(),
    )?;
    page.gauges(
        "hstream_query_state",
        "1 for the current state of a query. Reported by the node that runs it.",
        local_queries(snapshot).flat_map(|one| {
            let now = one.report.state(one.definition.intent, one.definition.terminated);
            let labels = |word| [("query", one.definition.id.as_str()), ("state", word)];
            STATES.map(|(state, word)| (labels(word), i64::from(state == now)))
        }),
    )?;
    page.gauges(
        "hstream_query_lag_records",
        "Records that a query has not read.",
        local_queries(snapshot).map(|one| (name(one), one.behind.records)),
    )?;
    page.gauges(
        "hstream_query_lag_seconds",
        "Age of the oldest record that a query has not read; 0 if there is none.",
        local_queries(snapshot).map(|one| (name(one), one.behind.age(snapshot.now_ms).as_secs_f64())),
    )?;
    page.gauges(
        "hstream_query_lag_is_estimate",
        "1 while the lag of a query in records and in seconds is an estimate.",
        local_queries(snapshot).map(|one| (name(one), i64::from(one.is_estimate))),
    )?;
    page.gauges(
        "hstream_query_held_bytes",
        "Memory used by the state of a query.",
        local_queries(snapshot).map(|one| (name(one), held_bytes(one))),
    )?;
    page.gauges(
        "hstream_query_needed_memory_bytes",
        "Free memory with which a query that has stopped for lack of it resumes; 0 for any other query.",
        local_queries(snapshot).map(|one| {
            let shortage = one.report.current_shortage(one.definition.intent);
            (name(one), shortage.map_or(0, |shortage| shortage.needed_bytes))
        }),
    )?;
    page.gauges(
        "hstream_query_journal_bytes",
        "Size of a query's journal in the store, in one replica.",
        local_queries(snapshot).map(|one| (name(one), one.journal_bytes)),
    )?;
    let tables = || local_queries(snapshot).filter(|one| one.definition.is_table());
    page.gauges(
        "hstream_table_change_log_bytes",
        "Size of a table's change log in the store, in one replica.",
        tables().map(|one| (table_name(one), one.change_log_bytes)),
    )?;
    page.gauges(
        "hstream_table_full",
        "1 while a table has no memory to grow, and accepts only deletions.",
        tables().map(|one| (table_name(one), i64::from(one.report.full.is_some()))),
    )?;
    page.counters(
        "hstream_query_read_records_total",
        "Records that a query has read since it was created.",
        counted(snapshot).map(|one| (name(one), one.report.read)),
    )?;
    page.counters(
        "hstream_query_written_records_total",
        "Results that a query has written since it was created.",
        counted(snapshot).map(|one| (name(one), one.report.written)),
    )?;
    page.counters(
        "hstream_query_dropped_records_total",
        "Records that a query dropped, or for which it wrote NULL in place of a failed expression, by reason.",
        counted(snapshot).flat_map(|one| {
            let labels = |reason| [("query", one.definition.id.as_str()), ("reason", reason)];
            one.report.dropped.iter().map(move |(reason, dropped)| (labels(reason.as_str()), dropped.rows))
        }),
    )
}
