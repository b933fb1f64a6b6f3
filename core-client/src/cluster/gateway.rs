//! Recognises the responses of a gateway, before their body is parsed as gRPC.

use crate::error::HttpResponse;
use http::{Response, StatusCode, header::CONTENT_TYPE};
use tonic::Status;

/// Returns a gRPC response unchanged.
///
/// # Errors
/// The status that stands for any other response.
pub(super) fn only_grpc<B>(response: Response<B>) -> Result<Response<B>, Status> {
    let headers = response.headers();
    let has_grpc_body = response.status() == StatusCode::OK
        && headers.get(CONTENT_TYPE).is_none_or(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    if has_grpc_body || headers.contains_key("grpc-status") {
        return Ok(response);
    }
    Err(HttpResponse(response.status()).into_status())
}
