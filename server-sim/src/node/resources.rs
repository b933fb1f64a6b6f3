//! The stores and services of a node that callers need rights for.

use crate::io::Connectors;
use crate::query::Queries;
use crate::reader::PolledReaders;
use crate::store::LogStore;
use crate::stream::Streams;
use crate::subscription::Subscriptions;
use std::sync::Arc;

/// What belongs to streams.
#[derive(Debug)]
pub(crate) struct Resources {
    pub(crate) log: Arc<dyn LogStore>,
    /// The same for looks into it that are not to count as reads of a stream.
    pub(crate) uncounted_log: Arc<dyn LogStore>,
    pub(crate) streams: Arc<Streams>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    pub(crate) readers: PolledReaders,
    pub(crate) connectors: Arc<Connectors>,
    pub(crate) queries: Arc<Queries>,
}
