//! Opens a snapshot on a second connection, while the log is still followed.
//!
//! A new slot waits for all open write transactions of the server. The log must not pass the slot's position, which is
//! known only afterwards. But while the slot waits for a transaction, its position is after the current end of the log.

use super::{
    config::Config,
    lookup::Lookup,
    session,
    slot::{self, Purpose},
    snapshot::{Request, Snapshot},
    wire::Connection,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::ErrorContext as _,
};
use pg_walstream::Lsn;
use std::{
    sync::mpsc::{Receiver, RecvTimeoutError, sync_channel},
    time::Duration,
};

/// The interval between two checks whether the slot waits.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub type Opened = Result<(Connection, Snapshot)>;

pub struct Preparation {
    pub requests: Vec<Request>,
    /// The process of PostgreSQL that creates the slot.
    process: i32,
    answer: Receiver<Opened>,
    opened: Option<Opened>,
    /// The snapshot's position is not before this.
    earliest: Lsn,
}

impl Preparation {
    pub fn start(config: &Config, requests: Vec<Request>) -> Result<Preparation> {
        const DOING: &str = "prepare a snapshot";
        let mut connection = session::replication(config)?;
        let process = session::process(&mut connection)?;
        let config = config.clone();
        let wanted = requests.clone();
        let open = move || {
            let position = slot::create(&mut connection, &config.snapshot_slot_name(), Purpose::Snapshot)?;
            // The other tables stand still from here on.
            connection.query("SET lock_timeout = '3s'", DOING)?;
            let snapshot = Snapshot::open(&mut connection, position, wanted, &config)?;
            Ok((connection, snapshot))
        };
        let (sender, answer) = sync_channel(1);
        std::thread::spawn(move || drop(sender.send(open())));
        Ok(Preparation { requests, process, answer, opened: None, earliest: Lsn(0) })
    }

    /// Waits until it is known whether the snapshot has the transaction that commits at `commit`. The timeouts of the
    /// second connection bound that.
    pub fn locate(&mut self, commit: Lsn, lookup: &mut Lookup<'_>) -> Result<()> {
        const WAITING: &str =
            "SELECT FROM pg_locks WHERE pid = $1 AND locktype = 'transactionid' AND NOT granted";
        while self.opened.is_none() && commit >= self.earliest {
            let client = lookup.client()?;
            let end = slot::end_of_log(client)?;
            if client.execute(WAITING, &[&self.process]).reason("check a snapshot's progress")? > 0 {
                self.earliest = end;
            } else {
                self.receive(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Returns a failure at once, and the snapshot once the log has been followed to its position.
    pub fn take(&mut self, followed: Lsn) -> Option<Opened> {
        if self.opened.is_none() {
            self.receive(Duration::ZERO);
        }
        self.opened.take_if(|opened| !opened.as_ref().is_ok_and(|(_, snapshot)| snapshot.position > followed))
    }

    fn receive(&mut self, timeout: Duration) {
        self.opened = match self.answer.recv_timeout(timeout) {
            Ok(opened) => Some(opened),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => {
                Some(Err(Failure::system("the snapshot's thread has ended")))
            }
        };
    }
}
