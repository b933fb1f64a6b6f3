//! The response of the unary SQL calls, with its rows already encoded.
//!
//! A decoded `Struct` takes about thirty times the memory of its encoding.

use prost::Message as _;
use prost_types::Struct;
use tonic::{Response, Status};

pub(super) const EXECUTE_QUERY: &str = "/hstream.server.HStreamApi/ExecuteQuery";
pub(super) const EXECUTE_VIEW_QUERY: &str = "/hstream.server.HStreamApi/ExecuteViewQuery";
pub(super) const EXECUTE_IN_NAMESPACE: &str = "/hstream.server.HStreamApi/ExecuteViewQueryWithNamespace";

/// Has the wire format of `CommandQueryResponse` and of `ExecuteViewQueryResponse`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct EncodedRows {
    /// Each is an encoded `Struct`.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub rows: Vec<bytes::Bytes>,
}

impl EncodedRows {
    pub(super) fn of(rows: &[Struct]) -> Self {
        EncodedRows { rows: rows.iter().map(|row| row.encode_to_vec().into()).collect() }
    }
}

/// Converts a response to its generated message, for callers of the service trait.
pub(super) fn decoded<T: prost::Message + Default>(
    response: Response<EncodedRows>,
) -> Result<Response<T>, Status> {
    let (keys, rows, extensions) = response.into_parts();
    let message = T::decode(&*rows.encode_to_vec()).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Response::from_parts(keys, message, extensions))
}
