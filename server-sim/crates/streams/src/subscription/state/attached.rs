//! The settings and state of one attached consumer.

use super::retries::RetryPace;
use super::waiting_times::Outlook;
use crate::limits::Budget;
use crate::subscription::outbox::Outbox;
use hstream_store::ShardId;
use hstreamdb_proto::leases::LeaseDirective;
use hstreamdb_proto::sessions::SessionKind;
use hstreamdb_proto::workload::{Activity, Workload};
use std::sync::Arc;
use tokio::time::Instant;

/// The settings with which a consumer attaches.
#[derive(Debug, Clone, Default)]
pub(in crate::subscription) struct ConsumerSettings {
    pub(in crate::subscription) name: String,
    pub(in crate::subscription) uri: String,
    pub(in crate::subscription) user_agent: String,
    /// Whether it wants confirmations of durable checkpoints.
    pub(in crate::subscription) confirm: bool,
    /// An id that distinguishes it from consumers with the same name.
    pub(in crate::subscription) instance: Option<String>,
    /// Its initial credit in batches, or `None` without flow control.
    pub(in crate::subscription) credit: Option<u64>,
    /// Its total record limit. Such a consumer is short-lived, and its records may be acknowledged after it
    /// leaves.
    pub(in crate::subscription) record_limit: Option<u64>,
    /// A consumer with a lease has an instance.
    pub(in crate::subscription) kind: SessionKind,
    /// Whether it keeps the order of the keys among the records that it has. With `false`, it asks for no order.
    pub(in crate::subscription) keeps_key_order: Option<bool>,
    /// The budget that its outgoing messages are charged to.
    pub(in crate::subscription) memory: Option<Arc<Budget>>,
}

#[derive(Debug)]
pub(super) struct Attached {
    pub(super) settings: ConsumerSettings,
    pub(super) outbox: Arc<Outbox>,
    /// The shard whose next batch is waiting for window space, and since when.
    ///
    /// The consumer's other shards queue behind it, or their smaller batches would starve it.
    pub(super) waiting: Option<(ShardId, Instant)>,
    /// Its call is over, and its last acknowledgements are being read.
    pub(super) departing: bool,
    /// When it last acknowledged or started a record, if it reports.
    pub(super) active_at: Instant,
    /// It owns no shards: it is stopping, or it has stalled and not reported that it is ready.
    pub(super) suspended: bool,
    pub(super) workload: Workload,
    /// `None` unless it reports its waiting times.
    pub(super) outlook: Option<Outlook>,
    /// The number of retries that it has received beyond their share. It is negative while they are owed a turn.
    pub(super) retry_debt: f64,
    pub(super) retry_pace: RetryPace,
    /// When its lanes may next be limited.
    pub(super) limits_lanes_at: Instant,
    /// When it is told that its batch cannot grow, unless it is sent a record first.
    pub(super) fill_ends_at: Option<Instant>,
    /// It has a lease, and is still reporting what remains of its earlier calls.
    pub(super) is_resuming: bool,
    /// Whether its latest start, perhaps in an earlier call, may have been that of a record that runs alone.
    pub(super) may_run_alone: bool,
    /// The number of its last applied reports, as a batch has last told it.
    pub(super) announced_reports: u64,
    /// `None` unless it has asked for notices.
    pub(super) listener: Option<Listener>,
}

/// What a consumer has been told about its idleness.
#[derive(Debug, Default)]
pub(super) struct Listener {
    /// The notice that applies, and since when.
    pub(super) pending: Option<(LeaseDirective, Instant)>,
    /// Each notice is sent once in a call.
    pub(super) sent: Vec<LeaseDirective>,
}

impl Attached {
    /// Whether it can take over the work of another consumer. One with a record limit is too short-lived.
    pub(super) fn can_take_over(&self) -> bool {
        !self.suspended && !self.departing && self.settings.record_limit.is_none()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.workload.activity == Activity::Stopping
    }
}
