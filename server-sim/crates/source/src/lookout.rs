//! Watches for sessions that wait for the locks of a snapshot (decision 0112).
//!
//! It has its own thread and connection, because backpressure can block the snapshot for any time.

use crate::{policy::Policy, warnings::Warnings};
use hstream_airbyte::failure::Result;
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

/// The interval between two checks. A shorter snapshot needs no connection.
const INTERVAL: Duration = Duration::from_millis(200);
/// The same after two failed checks in a row.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const SUBJECT: &str = "blocked sessions";
const BLOCKS: &str = "a snapshot blocks other sessions of the database, such as a migration and the queries behind it; \
    pause the source to release them, or set \"on_blocking\" to give_way";

/// The locks of one snapshot, as a second connection sees them.
pub trait Locks {
    fn are_awaited(&mut self) -> Result<bool>;

    /// Ends the snapshot's session.
    fn release(&mut self) -> Result<()>;
}

/// The thread ends after this is dropped.
#[derive(Debug)]
pub struct Lookout {
    /// Whether the snapshot gives way. The first thread to set it decides.
    verdict: Arc<OnceLock<bool>>,
}

impl Lookout {
    pub fn start<L: Locks>(policy: Policy, connect: impl Fn() -> Result<L> + Send + 'static) -> Lookout {
        let verdict = Arc::new(OnceLock::new());
        let shared = verdict.clone();
        // If the output is closed, the snapshot's next message ends the run.
        std::thread::spawn(move || drop(watch(&shared, policy, connect)));
        Lookout { verdict }
    }

    pub fn has_given_way(&self) -> bool {
        self.verdict.get() == Some(&true)
    }

    /// Returns whether the snapshot has given way. Otherwise its session stays usable.
    pub fn end(self) -> bool {
        *self.verdict.get_or_init(|| false)
    }
}

fn watch<L: Locks>(
    verdict: &Arc<OnceLock<bool>>,
    policy: Policy,
    connect: impl Fn() -> Result<L>,
) -> Result<()> {
    let mut warnings = Warnings::default();
    let mut connected = None;
    let mut failures = 0_u64;
    loop {
        std::thread::sleep(if failures < 2 { INTERVAL } else { RETRY_INTERVAL });
        if Arc::strong_count(verdict) == 1 {
            break;
        }
        let is_awaited = connected.take().map_or_else(&connect, Ok).and_then(|mut locks| {
            let is_awaited = locks.are_awaited()?;
            if is_awaited && policy.gives_way && *verdict.get_or_init(|| true) {
                locks.release()?;
            }
            connected = Some(locks);
            Ok(is_awaited)
        });
        failures = if is_awaited.is_ok() { 0 } else { failures + 1 };
        let warning = match is_awaited {
            Ok(true) if policy.gives_way => break,
            Ok(is_awaited) => is_awaited.then(|| BLOCKS.to_owned()),
            Err(_) if failures == 1 => continue,
            Err(failure) => Some(format!(
                "a snapshot may block migrations and the queries behind them, because the source cannot watch for \
                 waiting sessions: {failure}"
            )),
        };
        warnings.set(SUBJECT, warning)?;
    }
    warnings.set(SUBJECT, None)
}
