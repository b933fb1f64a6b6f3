//! The stores and services of a node that callers need rights for.

use crate::io::Connectors;
use crate::query::Queries;
use crate::reader::PolledReaders;
use crate::store::LogStore;
use crate::stream::Streams;
use crate::subscription::Subscriptions;
use hstream_streams::named_producer::NamedProducers;
use std::sync::Arc;

/// The streams of a node and the services built on them.
#[derive(Debug)]
pub(crate) struct Resources {
    pub(crate) log: Arc<dyn LogStore>,
    /// The same log, for reads that must not count in the stream statistics.
    pub(crate) uncounted_log: Arc<dyn LogStore>,
    pub(crate) streams: Arc<Streams>,
    pub(crate) producers: NamedProducers,
    pub(crate) subscriptions: Arc<Subscriptions>,
    pub(crate) readers: PolledReaders,
    pub(crate) connectors: Arc<Connectors>,
    pub(crate) queries: Arc<Queries>,
}
