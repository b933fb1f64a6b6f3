//! Finds out whether a session waits for a snapshot.
//!
//! The lists of sessions and locks need further grants. But while the snapshot has its shared lock, a read of the table
//! can wait only behind a session that waits for an exclusive one.

use super::{
    config::Config,
    name::TableName,
    session::{self, LOCK_WAIT_TIMEOUT, Session, code_of, field},
};
use crate::lookout::{Locks, Lookout};
use hstream_airbyte::failure::{Failure, Result};
use std::time::Instant;
use tokio::runtime::Runtime;

const QUERY_TIMEOUT: u16 = 3024;
const DOING: &str = "check the snapshot's lock";
/// MySQL's `lock_wait_timeout` is at least a second.
const MYSQL_LIMITS: &str = "SET lock_wait_timeout = 1, max_execution_time = 150";
const MARIADB_LIMITS: &str = "SET lock_wait_timeout = 0";
/// A busy server can exceed the time limit once.
const PROBES: usize = 2;

struct SnapshotLocks {
    /// It is `None` only during the drop.
    session: Option<Session>,
    runtime: Runtime,
    table: TableName,
    /// The id of the snapshot's connection.
    holder: u32,
}

/// Watches the read view of `table` that `holder` has open.
pub fn watch(config: &Config, holder: &Session, table: &TableName) -> Lookout {
    let config = config.clone();
    let table = table.clone();
    let began = Instant::now();
    let server = holder.server.clone();
    let holder = holder.connection.id();
    Lookout::start(config.policy, move || {
        let runtime = session::runtime()?;
        let session = Some(runtime.block_on(connect(&config, &server, began))?);
        Ok(SnapshotLocks { session, runtime, table: table.clone(), holder })
    })
}

async fn connect(config: &Config, server: &str, began: Instant) -> Result<Session> {
    let age = began.elapsed().as_secs();
    let mut session = Session::reopen(config, server).await?;
    // After a restart, the id belongs to another connection.
    let uptime = session.row("SHOW GLOBAL STATUS LIKE 'Uptime'", DOING).await?;
    if field(&uptime, 1).parse().is_ok_and(|uptime: u64| uptime < age) {
        return Err(Failure::transient(format!("{} has restarted", session.address)));
    }
    session.rows(if session.is_mariadb { MARIADB_LIMITS } else { MYSQL_LIMITS }, DOING).await?;
    Ok(session)
}

impl Locks for SnapshotLocks {
    fn are_awaited(&mut self) -> Result<bool> {
        let Some(session) = &mut self.session else { return Ok(false) };
        // `RAND` bypasses MariaDB's query cache.
        let sql = format!("SELECT RAND() FROM {} LIMIT 0", self.table);
        for _ in 0..PROBES {
            let Err(error) = self.runtime.block_on(session.try_rows(&sql)) else { return Ok(false) };
            match code_of(&error) {
                Some(LOCK_WAIT_TIMEOUT) => break,
                Some(QUERY_TIMEOUT) => {}
                _ => return Err(session.failure(&error, DOING)),
            }
        }
        Ok(true)
    }

    fn release(&mut self) -> Result<()> {
        let Some(session) = &mut self.session else { return Ok(()) };
        let sql = format!("KILL {}", self.holder);
        self.runtime.block_on(session.rows(&sql, "end the snapshot's session")).map(drop)
    }
}

impl Drop for SnapshotLocks {
    fn drop(&mut self) {
        if let Some(session) = self.session.take() {
            self.runtime.block_on(session.close());
        }
    }
}
