//! One page of a finite result.

use bytes::Bytes;
use hstream_query::engine::Warning;
use hstreamdb_proto::extension::ScanProgress;

/// A `SelectResponse` whose warnings have their effects. The generated message is released, and cannot gain fields.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ResultPage {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub rows: Vec<Bytes>,
    #[prost(string, repeated, tag = "2")]
    pub columns: Vec<String>,
    #[prost(message, repeated, tag = "3")]
    pub warnings: Vec<Warning>,
    #[prost(bool, tag = "4")]
    pub end: bool,
    #[prost(bool, tag = "5")]
    pub is_push_query: bool,
    #[prost(message, optional, tag = "6")]
    pub progress: Option<ScanProgress>,
}
