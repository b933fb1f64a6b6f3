//! Collects a whole result for the unary RPCs of the upstream protocol.

use crate::error::{Class, Code, Result, ServerError};
use crate::limits::charge_response;
use crate::node_state::access::Access;
use crate::query::ResultPage;
use crate::query::warnings::BACKLOG;
use crate::routing::remote_result::EncodedRows;
use crate::statement::Opened;
use bytes::Bytes;
use tokio::time::Instant;
use tonic::Response;

/// Maximum size of the rows: slightly less than the default limit of our clients.
const MAX_RESPONSE_BYTES: usize = 30 << 20;
const ADVICE: &str =
    "read it with client.select, `hstream sql` or POST /v1/sql, or select fewer rows with WHERE or LIMIT";

/// Collects the rows of all pages. `wrap` converts each row.
///
/// # Errors
/// [`Class::ResourceExhausted`] if the result is too large or a scan takes too long; `FAILED_PRECONDITION` if changes
/// wait for a full table; those of [`Pages::next`](crate::statement::Pages::next).
pub(super) async fn whole_result(
    node: &Access,
    deadline: Option<Instant>,
    (mut page, rest): Opened,
    wrap: fn(Bytes) -> Bytes,
) -> Result<Response<EncodedRows>> {
    check_no_backlog(&page)?;
    let Some(mut pages) = rest else {
        return Ok(Response::new(EncodedRows { rows: page.rows.into_iter().map(wrap).collect() }));
    };
    // The rows exist twice while the response is encoded. The charge then shrinks to the size of the response. A scan
    // can run for minutes, so it keeps its rows in its own budget, and does not take the memory of readers until it
    // ends.
    let mut charge = None;
    if pages.scan().is_none() {
        charge = Some(pages.wait_for(node.responses.reserve(2 * MAX_RESPONSE_BYTES)).await?);
    }
    let mut rows = Vec::new();
    let mut bytes = 0;
    let mut held = 0;
    loop {
        let first_new = rows.len();
        bytes += page.rows.iter().map(Bytes::len).sum::<usize>();
        rows.extend(page.rows.into_iter().map(wrap));
        held += rows.iter().skip(first_new).map(|row: &Bytes| row.len() + size_of::<Bytes>()).sum::<usize>();
        if bytes > MAX_RESPONSE_BYTES {
            let text = format!(
                "the result exceeds {} MiB, the limit of this call; {ADVICE}",
                MAX_RESPONSE_BYTES >> 20
            );
            return Err(ServerError::new(Class::ResourceExhausted, text));
        }
        if let Some(scan) = pages.scan() {
            scan.kept.resize(held).await?;
            if !page.end && deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                let text = format!("the SELECT did not end within the timeout of this call; {ADVICE}");
                // Clients would retry DEADLINE_EXCEEDED, and so repeat the scan.
                return Err(ServerError::new(Class::ResourceExhausted, text));
            }
        }
        if page.end {
            let charge = match charge {
                Some(charge) => charge,
                None => pages.wait_for(node.responses.reserve(2 * held.min(MAX_RESPONSE_BYTES))).await?,
            };
            let mut response = Response::new(EncodedRows { rows });
            charge_response(&mut response, charge);
            return Ok(response);
        }
        page = pages.next().await?;
        check_no_backlog(&page)?;
    }
}

/// Refuses the rows of a full table that lack acknowledged changes, because the response has no place for the warning.
fn check_no_backlog(page: &ResultPage) -> Result<()> {
    let Some(backlog) = page.warnings.iter().find(|warning| warning.reason == BACKLOG) else { return Ok(()) };
    let text = format!(
        "{}; to read its rows without those changes, use client.select, `hstream sql` or POST /v1/sql",
        backlog.message
    );
    Err(ServerError::plain(Code::FailedPrecondition, text))
}
