//! Repeats a change while its target has no reachable owner. Our own clients do that themselves, and PostgreSQL drivers
//! do not.

use crate::error::{Class, ServerError};
use crate::node_state::access::Access;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const MAX_WAIT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The wait of one statement.
pub(super) struct Failover {
    deadline: Instant,
}

impl Failover {
    pub(super) fn begin() -> Failover {
        Failover { deadline: Instant::now() + MAX_WAIT }
    }

    /// Returns whether to try again, after a delay. Only an error that proves that nothing was applied allows it.
    pub(super) async fn retries(&self, node: &Access, error: &ServerError) -> bool {
        let retries = error.class() == Some(Class::WrongServer)
            && Instant::now() < self.deadline
            && !node.is_isolated()
            && !node.statements.draining.is_cancelled();
        if retries {
            sleep(RETRY_DELAY).await;
        }
        retries
    }
}
