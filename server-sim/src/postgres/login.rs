//! Admits a client: the state of the node, TLS, and the token.

use super::cancel;
use super::session::{Session, isolated};
use crate::auth::credentials;
use crate::cluster::Phase;
use crate::connection;
use crate::limits::LogThrottle;
use crate::node_state::context::NodeContext;
use futures::future::BoxFuture;
use hstream_pgwire::{Acceptor, Backend, CancelKey, Error, Login, Result, Socket, code};
use std::borrow::Cow;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::{SetOnce, watch};
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsAcceptor;

/// The node behind the port, which opens before the node has started.
pub(crate) struct PostgresContext {
    pub node: Arc<SetOnce<Arc<NodeContext>>>,
    /// The current step of the start.
    pub step: watch::Receiver<Cow<'static, str>>,
    /// Until then, a client waits for the start instead of being refused.
    pub startup_deadline: Instant,
    pub connections: Arc<connection::Acceptor>,
}

/// The conditions on all clients of a port.
pub(super) struct Admission {
    pub context: PostgresContext,
    pub tls: Option<TlsAcceptor>,
    pub verifies_clients: bool,
    pub allows_plaintext: bool,
    pub tls_failures: LogThrottle,
}

impl Admission {
    fn serving_node(&self) -> Result<&Arc<NodeContext>> {
        let refused = |state: &str| {
            Error::new(
                code::CANNOT_CONNECT_NOW,
                format!("this node is {state}; retry on another node or later"),
            )
        };
        let PostgresContext { node, step, .. } = &self.context;
        let node = node.get().ok_or_else(|| refused(&format!("starting: {}", *step.borrow())))?;
        let phase = *node.bootstrap.phase().borrow();
        match phase {
            Phase::Starting => Err(refused("waiting for its cluster to be ready")),
            Phase::Draining => Err(refused("stopping")),
            _ if node.is_isolated() => Err(isolated()),
            _ => Ok(node),
        }
    }

    fn check_plaintext(&self, client: SocketAddr) -> Result<()> {
        let (message, hint) = if self.verifies_clients {
            (
                "this server requires TLS with a client certificate",
                "Connect with sslmode=verify-full, sslcert and sslkey.",
            )
        } else if self.allows_plaintext || client.ip().to_canonical().is_loopback() {
            return Ok(());
        } else if self.tls.is_some() {
            (
                "connections from other machines need TLS",
                "Connect with sslmode=verify-full or sslmode=require.",
            )
        } else {
            (
                "connections from other machines need TLS, which this server does not offer",
                "Give the server TLS, or on a trusted network --postgres-allow-plaintext.",
            )
        };
        Err(Error::new(code::INVALID_AUTHORIZATION_SPECIFICATION, message).with_hint(hint))
    }
}

/// One connection before its login.
pub(super) struct Handshake {
    admission: Arc<Admission>,
    client: SocketAddr,
    /// Whether the connection exceeds the node's limit.
    is_surplus: bool,
    uses_tls: bool,
}

impl Handshake {
    /// Waits for a node that has only just begun to start.
    pub(super) async fn begin(admission: Arc<Admission>, client: SocketAddr, is_surplus: bool) -> Handshake {
        let PostgresContext { node, startup_deadline, .. } = &admission.context;
        // After the deadline, the client is told the current step.
        let _ = timeout_at(*startup_deadline, async { node.wait().await.bootstrap.ready().await }).await;
        Handshake { admission, client, is_surplus, uses_tls: false }
    }

    fn admit(&self) -> Result<&Arc<NodeContext>> {
        let node = self.admission.serving_node()?;
        if self.is_surplus {
            let message =
                format!("this node has reached its limit of {} connections", node.connections.capacity());
            return Err(Error::new(code::TOO_MANY_CONNECTIONS, message)
                .with_hint("Use a smaller pool, or raise --max-connections."));
        }
        if !self.uses_tls {
            self.admission.check_plaintext(self.client)?;
        }
        Ok(node)
    }
}

impl Acceptor for Handshake {
    fn offers_tls(&self) -> bool {
        self.admission.tls.is_some()
    }

    fn start_tls(&mut self, socket: Box<dyn Socket>) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let tls = self.admission.tls.as_ref().ok_or(io::ErrorKind::Unsupported)?;
            let stream = tls.accept(socket).await.inspect_err(|error| {
                if let Some(times) = self.admission.tls_failures.due() {
                    tracing::info!("PostgreSQL connection from {} closed: {error}{times}", self.client);
                }
            })?;
            self.uses_tls = true;
            Ok(Box::new(stream) as Box<dyn Socket>)
        })
    }

    fn needs_password(&mut self) -> Result<bool> {
        Ok(!self.admit()?.config.tokens.are_none())
    }

    fn log_in<'a>(&'a mut self, login: Login<'a>) -> BoxFuture<'a, Result<Arc<dyn Backend>>> {
        Box::pin(async move {
            let node = self.admit()?;
            let tokens = &node.config.tokens;
            // As on the other ports, a token may also be `user:password`, with or without Base64.
            let caller = tokens
                .accept(login.password)
                .or_else(|| tokens.accept(Some(&credentials(login.password?)?)))
                .or_else(|| tokens.accept(Some(&format!("{}:{}", login.user, login.password?))));
            let Some(caller) = caller else {
                tokens.note_refused(self.client);
                let message = format!("password authentication failed for user \"{}\"", login.user);
                return Err(Error::new(code::INVALID_PASSWORD, message)
                    .with_hint("The password is a token of this server."));
            };
            let session = Session::begin(node.clone(), caller.with_address(Some(self.client)), &login);
            Ok(Arc::new(session) as Arc<dyn Backend>)
        })
    }

    fn forward_cancel(&mut self, key: CancelKey) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(node) = self.admission.context.node.get() {
                cancel::forward(node, key).await;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Limits;

    fn admission(allows_plaintext: bool, verifies_clients: bool) -> Admission {
        let context = PostgresContext {
            node: Arc::new(SetOnce::new()),
            step: watch::channel("opening its store".into()).1,
            startup_deadline: Instant::now(),
            connections: connection::Acceptor::new(&Limits::default(), tokio::sync::mpsc::channel(1).0),
        };
        Admission {
            context,
            tls: None,
            verifies_clients,
            allows_plaintext,
            tls_failures: LogThrottle::default(),
        }
    }

    #[test]
    fn plaintext_needs_loopback_or_permission_and_never_bypasses_client_certificates() {
        for (client, allows_plaintext, verifies_clients, is_accepted) in [
            ("127.0.0.1:1", false, false, true),
            ("[::ffff:127.0.0.1]:1", false, false, true),
            ("192.0.2.1:1", false, false, false),
            ("192.0.2.1:1", true, false, true),
            ("127.0.0.1:1", true, true, false),
        ] {
            let checked =
                admission(allows_plaintext, verifies_clients).check_plaintext(client.parse().unwrap());
            assert_eq!(checked.is_ok(), is_accepted, "{client} {allows_plaintext} {verifies_clients}");
        }
    }

    #[test]
    fn a_starting_node_names_its_step() {
        let error = admission(false, false).serving_node().map(drop).unwrap_err();
        assert!(
            error.code == code::CANNOT_CONNECT_NOW && error.message.contains("opening its store"),
            "{error}"
        );
    }
}
