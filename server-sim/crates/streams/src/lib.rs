//! What a node serves to its clients: streams, subscriptions and readers, within limits and rights.
//!
//! Every record that a client appends or receives passes through this crate. The calls that use it are in `hstream-server`.
#![warn(missing_docs)]

pub mod auth;
pub mod connection;
pub mod error;
pub mod limits;
pub mod reader;
pub mod stats;
pub mod status;
pub mod stream;
pub mod subscription;
pub mod transport;
