//! Options of the JetStream store.

use super::StoreUrl;
use std::path::PathBuf;
use std::time::Duration;

/// Bytes that a message needs in addition to the largest batch, for its excess, the NATS headers and the frame header.
pub(crate) const FRAME_OVERHEAD: usize = 4096;

/// Options for opening a store on a JetStream cluster.
#[derive(Debug, Clone)]
pub struct JetStreamOptions {
    /// The address of the servers and the name of the store.
    pub url: StoreUrl,
    /// NATS credentials file (user JWT and NKEY seed), instead of a login in the URL. Default: none.
    pub credentials: Option<PathBuf>,
    /// PEM file with the CA certificates that verify the servers. Default: the system's.
    pub tls_ca: Option<PathBuf>,
    /// PEM files with this node's client certificate and its key. Default: none.
    pub tls_identity: Option<(PathBuf, PathBuf)>,
    /// Replicas of the metadata, 1 to 5. Default: 3 in a NATS cluster, 1 on a standalone server.
    pub replicas: Option<usize>,
    /// Replicas of new streams that do not specify a count, 1 to 5. Default: that of the metadata, which is also the
    /// maximum.
    pub stream_replicas: Option<usize>,
    /// Minimum replicas of new streams, 1 to 5, capped at those of the metadata. Default: 1.
    pub min_stream_replicas: usize,
    /// Interval between replica checks. A replica is reported after it has been missing for two intervals. Default: 5
    /// s.
    pub copies_interval: Duration,
    /// Time after which a call fails with [`StoreError::Unreachable`](hstream_store::StoreError::Unreachable). Default:
    /// 4 s, because upstream Java clients wait 5 s and retry only if they get a response.
    pub timeout: Duration,
    /// How long [`JetStreamStore::open`](super::JetStreamStore::open) keeps retrying. Default: 60 s.
    pub open_within: Duration,
    /// Maximum batch size in bytes. The servers' `max_payload` must be 4,096 bytes larger. Default: 1,048,576.
    pub max_batch_bytes: usize,
}

/// The valid replica counts of the metadata.
pub const REPLICAS: std::ops::RangeInclusive<usize> = 1..=5;

impl JetStreamOptions {
    /// Returns the default options for a store URL.
    pub fn new(url: StoreUrl) -> Self {
        JetStreamOptions {
            url,
            credentials: None,
            tls_ca: None,
            tls_identity: None,
            replicas: None,
            stream_replicas: None,
            min_stream_replicas: 1,
            copies_interval: Duration::from_secs(5),
            timeout: Duration::from_secs(4),
            open_within: Duration::from_secs(60),
            max_batch_bytes: 1 << 20,
        }
    }

    /// Whether a connection without TLS is refused, even if the NATS server would accept it.
    pub(crate) fn requires_tls(&self) -> bool {
        self.url.tls() || self.tls_ca.is_some() || self.tls_identity.is_some()
    }
}
