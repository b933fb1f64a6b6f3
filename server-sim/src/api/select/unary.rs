//! Collects a whole result for the unary RPCs of the upstream protocol.

use super::pages::Pages;
use crate::api::encoded_rows::EncodedRows;
use crate::error::{Class, ServerError};
use crate::limits::charge_response;
use crate::node::access::Access;
use bytes::Bytes;
use hstream_streams::status::status;
use hstreamdb_proto::extension::SelectResponse;
use tonic::{Response, Status};

/// Maximum size of the rows: slightly less than the default limit of our clients.
const MAX_RESPONSE_BYTES: usize = 30 << 20;

/// Collects the rows of all pages. `wrap` converts each row.
///
/// # Errors
/// [`Class::ResourceExhausted`] if the result is too large; those of [`Pages::next`].
pub(in crate::api) async fn whole_result(
    node: &Access,
    (mut page, rest): (SelectResponse, Option<Pages>),
    wrap: fn(Bytes) -> Bytes,
) -> Result<Response<EncodedRows>, Status> {
    let Some(mut pages) = rest else {
        return Ok(Response::new(EncodedRows { rows: page.rows.into_iter().map(wrap).collect() }));
    };
    // The rows exist twice while the response is encoded. The charge then shrinks to the size of the response.
    let charge = pages.wait_for(node.responses.reserve(2 * MAX_RESPONSE_BYTES)).await?;
    let (mut rows, mut bytes) = (Vec::new(), 0);
    loop {
        bytes += page.rows.iter().map(Bytes::len).sum::<usize>();
        if bytes > MAX_RESPONSE_BYTES {
            let text = format!(
                "the result exceeds {} MiB, the limit of this call; read it with client.query, `hstream sql` or POST /v1/sql, or select fewer rows with WHERE or LIMIT",
                MAX_RESPONSE_BYTES >> 20
            );
            return Err(status(ServerError::new(Class::ResourceExhausted, text)));
        }
        rows.extend(page.rows.into_iter().map(wrap));
        if page.end {
            let mut response = Response::new(EncodedRows { rows });
            charge_response(&mut response, charge);
            return Ok(response);
        }
        page = pages.next().await?;
    }
}
