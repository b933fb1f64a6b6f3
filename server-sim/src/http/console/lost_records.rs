//! The records that a subscription, a query or a sink has lost, as its page shows them.

use crate::stream::holds::RemovedUnread;
use serde::Serialize;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct LostRecords {
    records: u64,
    is_lower_bound: bool,
}

impl From<RemovedUnread> for LostRecords {
    fn from(removed: RemovedUnread) -> Self {
        LostRecords { records: removed.records, is_lower_bound: removed.is_lower_bound }
    }
}
