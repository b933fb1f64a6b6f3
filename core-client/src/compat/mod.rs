//! The API of the upstream crate `hstreamdb` 0.2, implemented on this client.
//!
//! To migrate a program, replace `hstreamdb::` with `hstreamdb::compat::`. Modules, names, argument order and types
//! are the same, but the behaviour differs:
//!
//! - The batches of a shard keep their order.
//! - Calls have deadlines and are retried where that is safe.
//! - Producers and consumers survive lost connections.
//! - Every result is reported exactly once.
//!
//! `docs/compatibility/upstream/rust-client.md` lists all differences. New programs should use
//! [`Client`](crate::Client) directly, and [`compat::Client::inner`](Client::inner) allows a gradual migration.

pub mod appender;
pub mod client;
pub mod consumer;
pub mod producer;
pub mod reader;
mod settings;
mod structure;
pub mod tls;
mod values;

/// The types that all modules share.
pub mod common {
    pub use super::structure::{ListValue, Struct, Value, value};
    pub use super::values::{
        CompressionType, Consumer, PartitionKey, Payload, Record, ShardId, SpecialOffset, Stream,
        StreamShardOffset, Subscription, SubscriptionId, Timestamp,
    };
    pub use crate::{error::Error, record::RecordId};

    /// The result type of this module.
    pub type Result<T> = crate::error::Result<T>;
}

/// Record id formatting and TLS configuration from files.
pub mod utils {
    use super::tls::{Certificate, ClientTlsConfig, Identity};
    use crate::{
        error::{Error, ErrorKind, Result},
        record::RecordId,
    };
    use std::{fs, path::Path};

    /// Formats an id as `<shard>-<batch>-<index>`, like `to_string`.
    pub fn record_id_to_string(record_id: &RecordId) -> String {
        record_id.to_string()
    }

    /// Reads a TLS configuration from PEM files: the CA certificate, the client certificate and its key.
    ///
    /// # Errors
    /// `InvalidArgument` when a file cannot be read.
    pub fn try_new_client_tls_config_from_paths(
        ca_certificate: impl AsRef<Path>,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<ClientTlsConfig> {
        let identity = Identity::from_pem(read(certificate.as_ref())?, read(key.as_ref())?);
        let ca_certificate = Certificate::from_pem(read(ca_certificate.as_ref())?);
        Ok(ClientTlsConfig::new().ca_certificate(ca_certificate).identity(identity))
    }

    fn read(path: &Path) -> Result<Vec<u8>> {
        fs::read(path).map_err(|error| {
            Error::new(ErrorKind::InvalidArgument, "read certificate")
                .with_resource(path.display().to_string())
                .with_message(error.to_string())
                .with_source(error)
        })
    }
}

pub use appender::Appender;
pub use client::Client;
pub use common::{
    CompressionType, Consumer, Error, ListValue, Payload, Record, RecordId, Result, ShardId, SpecialOffset,
    Stream, StreamShardOffset, Struct, Subscription, SubscriptionId, Timestamp,
};
pub use consumer::{ConsumerStream, Responder};
pub use producer::{FlushCallback, FlushSettings, Producer};
pub use reader::ShardReader;
pub use settings::{ChannelProviderSettings, ChannelProviderSettingsBuilder};
