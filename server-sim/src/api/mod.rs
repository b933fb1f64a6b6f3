//! The gRPC API: converts between protocol messages and the domain, with one file per group of RPCs.
//!
//! [`hstream_streams::status`] converts domain errors to gRPC statuses.

mod admin;
mod append;
mod append_batches;
mod audit;
mod capabilities;
mod cluster;
mod encoded_rows;
mod extensions;
mod fetch;
mod forwarded;
mod lookup;
mod open_producer;
mod push_query;
mod raw_service;
pub(crate) mod response;
mod response_encoder;
mod response_stream;
mod select;
mod service;
mod shard_reader;
mod stats;
mod streaming_read;
pub mod subscription;
mod whole_result;

pub(crate) use forwarded::ForwardedCalls;
pub(crate) use raw_service::{RawService, SERVICES, route};
pub(crate) use response_encoder::with_encoded_body;
pub(crate) use select::{Pages, ReadOrigin, Selection, Streams};
pub use service::Api;
pub(crate) use statement::{run as run_statement, runs_with_parameters};
pub(crate) use stats::{QUERY_COUNTERS, VIEW_READS};
pub(crate) use view_feeds::ClusterFeeds;
