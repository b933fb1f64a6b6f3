//! The settings and state of one attached consumer.

use crate::limits::Budget;
use crate::subscription::outbox::Outbox;
use hstream_store::ShardId;
use std::sync::Arc;
use tokio::time::Instant;

/// A consumer as it introduces itself.
#[derive(Debug, Clone, Default)]
pub(in crate::subscription) struct ConsumerSettings {
    pub(in crate::subscription) name: String,
    pub(in crate::subscription) uri: String,
    pub(in crate::subscription) user_agent: String,
    /// It wants to know which checkpoints are durable.
    pub(in crate::subscription) confirm: bool,
    /// What tells it from others of its name.
    pub(in crate::subscription) instance: Option<String>,
    /// Batches it takes before it allows more; without a number it takes any.
    pub(in crate::subscription) credit: Option<u64>,
    /// Records it takes altogether. Such a consumer comes for a moment: what it was sent is in other hands when it leaves.
    pub(in crate::subscription) record_limit: Option<u64>,
    /// It reports which records its application has.
    pub(in crate::subscription) reports: bool,
    /// Memory for what is on its way to it; without one, only the limits of its outbox hold.
    pub(in crate::subscription) memory: Option<Arc<Budget>>,
}

#[derive(Debug)]
pub(super) struct Attached {
    pub(super) settings: ConsumerSettings,
    pub(super) outbox: Arc<Outbox>,
    /// The shard whose next batch waits until a part of it is worth sending, and since when. The consumer's other shards
    /// wait behind it, or their smaller batches would take all that becomes free.
    pub(super) waiting: Option<(ShardId, Instant)>,
    /// Its call is over, and its last acknowledgements are being read.
    pub(super) departing: bool,
    /// When it last acknowledged or started a record, if it reports.
    pub(super) active_at: Instant,
    /// It has stalled, and owns no shards until it reports that it is ready.
    pub(super) suspended: bool,
}
