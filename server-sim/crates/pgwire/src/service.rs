//! Serves the connections of one node, and finds their sessions for cancel requests.

use crate::backend::{Acceptor, CancelKey, Socket};
use crate::connection::{Connection, Interrupts};
use crate::startup::{self, Opening};
use crate::wire::Wire;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The time for the TLS handshake and the login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The sessions of a node.
#[derive(Debug)]
pub struct Service {
    max_message_bytes: usize,
    draining: CancellationToken,
    sessions: Mutex<HashMap<CancelKey, watch::Sender<()>>>,
}

/// Keeps a session's cancel key valid.
struct Registration<'a> {
    service: &'a Service,
    key: CancelKey,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.service.sessions.lock().remove(&self.key);
    }
}

impl Service {
    /// After `draining`, each session ends as soon as it is idle or waits for changes.
    pub fn new(max_message_bytes: usize, draining: CancellationToken) -> Service {
        Service { max_message_bytes, draining, sessions: Mutex::default() }
    }

    /// Serves a connection until it closes.
    pub async fn serve(&self, socket: Box<dyn Socket>, acceptor: &mut dyn Acceptor) {
        let mut wire = Wire::new(socket, self.max_message_bytes);
        let (registration, cancels) = self.register();
        let opening = Box::pin(startup::open(&mut wire, acceptor, registration.key));
        match timeout(LOGIN_TIMEOUT, opening).await {
            Ok(Ok(Opening::Session(backend, state))) => {
                // With a token of its own, a session does not contend with the others for a lock.
                let interrupts = Interrupts::new(cancels, backend.ended(), self.draining.child_token());
                Box::pin(Connection::new(&mut wire, backend, *state, interrupts).serve()).await;
            }
            // The client takes the end of the connection as the sign that its request has arrived.
            Ok(Ok(Opening::Cancel(key))) if !self.cancel(key) => acceptor.forward_cancel(key).await,
            Ok(Ok(Opening::Cancel(_))) => {}
            Ok(Err(error)) => {
                tracing::debug!(code = error.code, "a PostgreSQL connection ended before its login");
                wire.output.error(&error.fatal(), None);
            }
            Err(_) => tracing::debug!("a PostgreSQL client did not log in within {LOGIN_TIMEOUT:?}"),
        }
        wire.close().await;
    }

    /// Cancels the running statement of a session, if there is one. Returns whether this node has the session.
    pub fn cancel(&self, key: CancelKey) -> bool {
        self.sessions.lock().get(&key).map(|session| session.send_replace(())).is_some()
    }

    fn register(&self) -> (Registration<'_>, watch::Receiver<()>) {
        loop {
            let key = CancelKey { process_id: rand::random_range(1..=i32::MAX), secret: rand::random() };
            if let Entry::Vacant(entry) = self.sessions.lock().entry(key) {
                let cancels = entry.insert(watch::Sender::new(())).subscribe();
                return (Registration { service: self, key }, cancels);
            }
        }
    }
}
