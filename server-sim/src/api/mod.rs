//! The gRPC API: converts requests and their metadata to operations and statements, and their outcomes to responses.
//!
//! [`hstream_streams::status`] converts domain errors to gRPC statuses.

mod admin;
mod append;
mod append_batches;
mod audit;
mod capabilities;
mod cluster;
mod connector_logs;
mod create_connector;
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
pub(crate) mod sql;
mod stream_metadata;
mod streaming_read;
pub mod subscription;
mod whole_result;

pub(crate) use forwarded::ForwardedCalls;
pub(crate) use raw_service::{RawService, SERVICES, route};
pub(crate) use response_encoder::with_encoded_body;
pub use service::Api;
