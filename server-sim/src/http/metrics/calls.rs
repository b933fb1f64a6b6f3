//! Metrics for the gRPC calls and HTTP requests of clients.

use super::page::Page;
use super::snapshot::Snapshot;
use std::fmt;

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
    )
}
