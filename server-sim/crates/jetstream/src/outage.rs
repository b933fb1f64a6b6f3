//! Tracks how long one connection to NATS has been lost, and logs why it cannot be opened again.

use async_nats::{Event, Server};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// An outage is lasting after this long, which leaves time to try a frozen server and then a sound one.
const LASTING_AFTER: Duration = Duration::from_secs(5);
/// Interval between log messages about a lasting outage.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The current outage of one connection, if it has one.
#[derive(Debug, Default)]
pub(super) struct Outage(Mutex<Option<Loss>>);

#[derive(Debug)]
struct Loss {
    since: Instant,
    logged: Option<Instant>,
}

impl Loss {
    fn is_lasting(&self) -> bool {
        self.since.elapsed() >= LASTING_AFTER
    }
}

impl Outage {
    /// Begins or ends the outage.
    pub(super) fn note(&self, event: &Event) {
        match event {
            Event::Disconnected => *self.0.lock() = Some(Loss { since: Instant::now(), logged: None }),
            Event::Connected => *self.0.lock() = None,
            _ => {}
        }
    }

    /// Whether the connection has been lost for longer than a change of the server takes.
    pub(super) fn is_lasting(&self) -> bool {
        self.0.lock().as_ref().is_some_and(Loss::is_lasting)
    }

    /// Logs the last error of each server during a lasting outage. The client's events have only the kind of an error,
    /// which hides a refused certificate.
    pub(super) fn log_causes(&self, role: &str, servers: &[Server]) {
        let mut loss = self.0.lock();
        let Some(loss) = loss.as_mut().filter(|loss| loss.is_lasting()) else { return };
        if loss.logged.is_some_and(|logged| logged.elapsed() < LOG_INTERVAL) {
            return;
        }
        loss.logged = Some(Instant::now());
        let secs = loss.since.elapsed().as_secs();
        let causes: Vec<String> = servers.iter().filter_map(cause).collect();
        let causes = causes.join("; ");
        tracing::warn!(
            "there has been no connection to a NATS server for {role} for {secs} s, so the store counts as \
             unreachable: {causes}"
        );
    }
}

fn cause(server: &Server) -> Option<String> {
    let error = server.last_error.as_ref()?;
    Some(format!("{}:{}: {error}", server.addr.host(), server.addr.port()))
}
