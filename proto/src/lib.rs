//! The HStreamDB wire protocol, shared by the client and the server.
//!
//! The crate contains:
//!
//! - the generated message and service types
//! - the encodings that both sides must agree on: record ids as text, error bodies, key hashing, batch compression,
//!   JSON objects as protobuf `Struct`s, and the metadata keys of our extensions
//! - the conversion of SQL type labels to plain JSON and to typed values
//! - parsers for user input: times, numbers, sizes, names and text
//!
//! The `.proto` files are in `hstream/`. `cargo test` regenerates `src/generated` from them.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

#[doc(hidden)]
pub mod annotations;
pub mod batch;
#[doc(hidden)]
pub mod change;
pub mod compression;
pub mod directives;
#[doc(hidden)]
pub mod edition;
pub mod error_body;
pub mod id_runs;
pub mod label;
pub mod leases;
#[doc(hidden)]
pub mod management;
pub mod merged;
pub mod metadata;
pub mod parse;
pub mod partition;
mod record_id;
#[doc(hidden)]
pub mod sessions;
#[doc(hidden)]
pub mod sql_error;
#[doc(hidden)]
pub mod sql_value;
pub mod structure;
mod unary;
#[doc(hidden)]
pub mod workload;

pub use record_id::ParseRecordIdError;

/// Generated messages, the client stub and the server trait of `hstream.server.HStreamApi`.
#[allow(missing_docs, missing_debug_implementations, clippy::all, rust_2018_idioms)]
pub mod api {
    include!("generated/hstream.server.rs");
}

/// Messages of the service `hstream.extension.Extensions`. `docs/protocol/README.md` describes its calls.
///
/// Our clients and nodes call these paths, although `Extensions` has the same calls.
#[allow(missing_docs, missing_debug_implementations, clippy::all, rust_2018_idioms)]
pub mod extension {
    include!("generated/hstream.extension.rs");

    /// Path of the call that appends batches to several shards.
    pub const APPEND_BATCHES: &str = "/hstream.server.HStreamApi/AppendBatches";
    /// Maximum number of batches in one `AppendBatches` call.
    pub const MAX_BATCHES: usize = 1024;

    /// Path of the call that starts an instance of a named producer.
    pub const OPEN_PRODUCER: &str = "/hstream.server.HStreamApi/OpenProducer";

    /// Path of the call that reads several shards.
    pub const READ_SHARDS: &str = "/hstream.server.HStreamApi/ReadShards";
    /// Maximum number of shards in one `ReadShards` call.
    pub const MAX_READS: usize = 128;

    /// Path of the call that starts, reads, resumes and closes a push query.
    pub const PUSH_QUERY: &str = "/hstream.server.HStreamApi/PushQuery";

    /// Path of the call that reads the finite result of a `SELECT`.
    pub const SELECT: &str = "/hstream.server.HStreamApi/Select";

    /// Path of the call that runs an `INSERT` with parameters.
    pub const EXECUTE_WITH_PARAMETERS: &str = "/hstream.extension.Extensions/ExecuteWithParameters";
    /// Path of the call that runs a statement with default options.
    #[doc(hidden)]
    pub const EXECUTE: &str = "/hstream.extension.Extensions/Execute";

    /// Path of the call that checks a connector's configuration.
    pub const TEST_CONNECTOR: &str = "/hstream.server.HStreamApi/TestConnector";
    /// Path of the call that lists the streams of a source.
    pub const LIST_SOURCE_STREAMS: &str = "/hstream.server.HStreamApi/ListSourceStreams";
    /// Path of the call that discards a source's position in one stream.
    pub const RESET_CONNECTOR_STREAM: &str = "/hstream.server.HStreamApi/ResetConnectorStream";
    /// Path of the call that starts a connector's next run now.
    pub const RUN_CONNECTOR: &str = "/hstream.server.HStreamApi/RunConnector";
    /// The serialised `FileDescriptorSet` of the messages of these four calls.
    pub const CONNECTOR_DESCRIPTORS: &[u8] = include_bytes!("generated/connector_descriptors.bin");
}

/// Internal: the services that nodes call on each other, and helpers for the client and the server.
#[doc(hidden)]
#[allow(missing_docs, missing_debug_implementations, clippy::all, rust_2018_idioms)]
pub mod internal {
    include!("generated/hstream.internal.rs");

    pub use crate::unary::{Transport, call_unary};

    /// The serialised `FileDescriptorSet` of the services that clients call, with comments.
    pub const PUBLIC_DESCRIPTORS: &[u8] = include_bytes!("generated/public_descriptors.bin");
}

/// The serialised `FileDescriptorSet` of the upstream protocol.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

/// The port that clients connect to if a URL has none.
pub const DEFAULT_PORT: u16 = 6570;
