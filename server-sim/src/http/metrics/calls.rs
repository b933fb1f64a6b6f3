//! Metrics for the gRPC calls, HTTP requests and PostgreSQL sessions of clients.

use super::page::Page;
use super::snapshot::Snapshot;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let calls = snapshot.calls.grpc_calls();
    page.counters(
        "hstream_calls_total",
        "gRPC calls of clients that have ended, by method and status.",
        calls
            .iter()
            .map(|(method, status, count)| ([("method", method.as_str()), ("status", *status)], *count)),
    )?;
    let requests = snapshot.calls.http_requests();
    page.counters(
        "hstream_http_requests_total",
        "HTTP requests that were answered, by method, route and status.",
        requests.iter().map(|((method, route, status), count)| {
            ([("method", *method), ("route", route.as_str()), ("status", status.as_str())], *count)
        }),
    )?;
    let postgres = &snapshot.node.postgres;
    page.gauge(
        "hstream_postgres_sessions",
        "Open sessions on the PostgreSQL port.",
        postgres.open.load(Relaxed),
    )?;
    page.counters(
        "hstream_postgres_statements_total",
        "Statements that PostgreSQL clients have run, by kind: read or write.",
        [("read", &postgres.reads), ("write", &postgres.writes)]
            .map(|(kind, count)| ([("kind", kind)], count.load(Relaxed))),
    )?;
    let errors = postgres.errors.lock().clone();
    page.counters(
        "hstream_postgres_errors_total",
        "Errors that were sent to PostgreSQL sessions, by SQLSTATE.",
        errors.iter().map(|(code, count)| ([("sqlstate", *code)], *count)),
    )
}
