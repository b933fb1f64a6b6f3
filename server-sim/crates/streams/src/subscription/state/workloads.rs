//! Applies what consumers report about their applications.

use super::State;
use super::retries::failure_cost;
use crate::subscription::ConsumerId;
use hstreamdb_proto::api::RecordId;

impl State {
    /// Updates the workload of a consumer with a lease. One that begins to stop keeps only its started records.
    pub(super) fn update_workload(&mut self, id: ConsumerId, entries: &[RecordId]) {
        let consumer = self.consumers.get_mut(&id);
        let Some(consumer) = consumer.filter(|consumer| consumer.settings.kind.returns_revoked()) else {
            return;
        };
        let was_stopping = consumer.is_stopping();
        let earlier_cost = failure_cost(&consumer.workload);
        consumer.workload.update(entries);
        // Retries have saved up time, which now suffices for another number of them.
        if consumer.retry_debt < 0.0 {
            consumer.retry_debt *= earlier_cost / failure_cost(&consumer.workload);
        }
        if consumer.is_stopping() && !was_stopping {
            self.begin_stop(id);
        }
    }
}
