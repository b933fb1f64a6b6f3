//! Finds the sessions that wait for a snapshot.

use super::{config::Config, session};
use crate::lookout::{Locks, Lookout};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::Client;

/// Every role sees all locks. This also finds `CREATE INDEX CONCURRENTLY`, which waits for the transaction itself.
const WAITING: &str =
    "SELECT FROM pg_locks WHERE CASE WHEN NOT granted THEN $1 = ANY (pg_blocking_pids(pid)) END LIMIT 1";
/// A cancellation would not reach a process that is blocked on its socket.
const TERMINATION: &str = "
    SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE pid = $1 AND application_name = current_setting('application_name')";

struct SnapshotLocks {
    client: Client,
    process: i32,
}

/// Watches the snapshot of a process of PostgreSQL.
pub fn watch(config: &Config, process: i32) -> Lookout {
    let config = config.clone();
    Lookout::start(config.policy, move || Ok(SnapshotLocks { client: session::ordinary(&config)?, process }))
}

impl Locks for SnapshotLocks {
    fn are_awaited(&mut self) -> Result<bool> {
        Ok(self.client.execute(WAITING, &[&self.process]).reason("read pg_locks")? > 0)
    }

    fn release(&mut self) -> Result<()> {
        self.client.execute(TERMINATION, &[&self.process]).map(drop).reason("end the snapshot's session")
    }
}
