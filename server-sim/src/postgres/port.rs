//! Accepts and serves connections on the PostgreSQL port.

use super::login::{Admission, Handshake, PostgresContext};
use super::session::SHUTDOWN_GRACE;
use crate::limits::LogThrottle;
use crate::net::Listener;
use crate::store::background;
use hstream_pgwire::Service;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// Connections above the node's limit, which can only cancel a statement or learn why they are refused.
const MAX_SURPLUS_CONNECTIONS: usize = 64;
/// Interval between TCP probes of a silent client.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// Time for sending the last error to the sessions that a shutdown ends.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings of the port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PostgresListen {
    pub address: SocketAddr,
    /// Whether clients on other machines may connect without TLS.
    pub allows_plaintext: bool,
}

impl PostgresListen {
    /// Returns the URL for a client on this machine.
    pub(crate) fn url(&self) -> String {
        match self.address.ip().is_unspecified() {
            true => format!("postgresql://localhost:{}/hstream", self.address.port()),
            false => format!("postgresql://{}/hstream", self.address),
        }
    }
}

/// The listening socket with its TLS settings.
pub(crate) struct PostgresSocket {
    pub socket: Listener,
    /// It has the actual port.
    pub listen: PostgresListen,
    pub tls: Option<TlsAcceptor>,
    /// Whether clients must present a certificate.
    pub verifies_clients: bool,
}

impl std::fmt::Debug for PostgresSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PostgresSocket").field("listen", &self.listen).finish_non_exhaustive()
    }
}

/// The port, served until the node stops or this is dropped.
#[derive(Debug)]
pub(crate) struct PostgresPort {
    pub listen: PostgresListen,
    pub service: Arc<Service>,
    draining: CancellationToken,
    server: JoinHandle<()>,
}

impl PostgresPort {
    /// Starts serving.
    pub(crate) fn open(
        socket: PostgresSocket,
        context: PostgresContext,
        max_message_bytes: usize,
        stop: CancellationToken,
    ) -> PostgresPort {
        let PostgresSocket { socket, listen, tls, verifies_clients } = socket;
        let allows_plaintext = listen.allows_plaintext;
        if allows_plaintext && verifies_clients {
            tracing::warn!(
                "--postgres-allow-plaintext is IGNORED, because --tls-ca-path requires a client certificate"
            );
        }
        let admission = Admission {
            context,
            tls,
            verifies_clients,
            allows_plaintext,
            tls_failures: LogThrottle::default(),
        };
        let draining = stop.child_token();
        let service = Arc::new(Service::new(max_message_bytes, draining.clone()));
        let server = background::spawn(serve(socket, Arc::new(admission), service.clone(), stop));
        PostgresPort { listen, service, draining, server }
    }

    /// Closes each session once it is idle.
    pub(crate) fn drain(&self) {
        self.draining.cancel();
    }

    /// Waits until every session has ended or the grace period is over.
    pub(crate) async fn ended(&mut self) {
        // The task is aborted only on drop.
        let _ = (&mut self.server).await;
    }
}

impl Drop for PostgresPort {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn serve(
    listener: Listener,
    admission: Arc<Admission>,
    service: Arc<Service>,
    stop: CancellationToken,
) {
    let surplus = Arc::new(Semaphore::new(MAX_SURPLUS_CONNECTIONS));
    let mut connections = JoinSet::new();
    loop {
        let (socket, client) = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = connections.join_next() => continue,
            () = stop.cancelled() => break,
        };
        let permit = admission.context.connections.admit();
        let is_surplus = permit.is_none();
        let Some(permit) = permit.or_else(|| surplus.clone().try_acquire_owned().ok()) else { continue };
        // This fails only for a connection that is already broken.
        let _ = socket.set_keepalive(KEEPALIVE);
        let admission = admission.clone();
        let service = service.clone();
        connections.spawn(async move {
            let mut handshake = Handshake::begin(admission, client, is_surplus).await;
            service.serve(Box::new(socket), &mut handshake).await;
            drop(permit);
        });
    }
    drop(listener);
    let ended = async { while connections.join_next().await.is_some() {} };
    // Dropping the set closes the remaining connections.
    let _ = timeout(SHUTDOWN_GRACE + CLOSE_TIMEOUT, ended).await;
}
