//! Streams, subscriptions and readers, with the limits and access control that apply to them.
//!
//! Every record that a client appends or receives passes through this crate. The RPC handlers that use it are
//! in `hstream-server`.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod auth;
pub mod connection;
mod diagnosis;
pub mod error;
mod heartbeat;
pub mod idempotency;
pub mod limits;
pub mod named_producer;
mod preface;
pub mod reader;
pub mod stats;
pub mod status;
pub mod stream;
pub mod subscription;
pub mod transport;
