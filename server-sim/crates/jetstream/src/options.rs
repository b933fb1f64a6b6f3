//! How a replicated store is reached.

use super::StoreUrl;
use std::path::PathBuf;
use std::time::Duration;

/// What a message holds besides the largest batch: headers, and what stands before the batches of a frame.
pub(crate) const FRAME_OVERHEAD: usize = 4096;

/// How a store on a JetStream cluster is reached.
#[derive(Debug, Clone)]
pub struct JetStreamOptions {
    /// Where it is.
    pub url: StoreUrl,
    /// NATS credentials file (user JWT and NKEY seed), instead of a login in the URL; default none.
    pub credentials: Option<PathBuf>,
    /// PEM file with the authorities that sign certificates of the servers; default those of the system.
    pub tls_ca: Option<PathBuf>,
    /// PEM files with the certificate this node shows and its key; default none.
    pub tls_identity: Option<(PathBuf, PathBuf)>,
    /// Copies of the metadata, 1 to 5. Default: 3 in a cluster of servers, 1 on a lone one.
    pub replicas: Option<usize>,
    /// Copies of new streams whose creators have not chosen, 1 to 5. Default: as many as the metadata have, which is the most.
    pub stream_replicas: Option<usize>,
    /// Fewest copies of new streams, 1 to 5; with fewer copies of the metadata it is as many as those. Default 1.
    pub min_stream_replicas: usize,
    /// How often it is looked whether copies of records are missing; what is missing for twice as long is told. Default 5 s.
    pub copies_interval: Duration,
    /// How long one call waits for an answer before it ends with
    /// [`StoreError::Unreachable`](hstream_store::StoreError::Unreachable); default 4 s. Published Java clients wait 5 s for an
    /// answer, and try again only if there is one.
    pub timeout: Duration,
    /// How long [`JetStreamStore::open`](super::JetStreamStore::open) tries to reach the servers; default 60 s.
    pub open_within: Duration,
    /// Largest batch that will be appended; the servers must take messages of that size. Default 1,048,576 bytes.
    pub max_batch_bytes: usize,
}

/// Copies of the metadata that can be asked for.
pub const REPLICAS: std::ops::RangeInclusive<usize> = 1..=5;

impl JetStreamOptions {
    /// A store as it is reached by default.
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
}
