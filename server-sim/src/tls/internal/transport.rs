//! Chooses between TLS and plaintext for each connection between nodes, and reports failed handshakes.

use super::InternalTls;
use super::certificates::NodeCertificates;
use super::connections::Connections;
use crate::limits::LogThrottle;
use crate::net::{Net, NodeStream, NodeTransport, Socket};
use crate::tls::{TLS_HANDSHAKE, TlsError};
use async_trait::async_trait;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::BufReader;
use tokio_rustls::rustls::Error as RustlsError;
use tokio_rustls::rustls::pki_types::ServerName;

/// Without a buffer, rustls reads 4 KiB per system call.
const READ_BUFFER_BYTES: usize = 64 * 1024;

const PLAINTEXT_REFUSED: &str = "it does not use TLS, and this node has --internal-tls require; use \
    --internal-tls prefer until all nodes have a certificate";
const NO_TLS_RESPONSE: &str = "it closed the connection, as a node without --internal-tls does, and this node has \
    --internal-tls require; use --internal-tls prefer until all nodes have a certificate";
const TLS_NOT_SET: &str = "it uses TLS, and this node has no --internal-tls; a node with --internal-tls prefer \
    retries in plaintext, and one with --internal-tls require cannot connect";

/// The connections of a node to and from the others. [`Default`] uses only plaintext.
#[derive(Debug, Default)]
pub(crate) struct InternalTransport {
    /// Present with `--internal-tls`.
    pub(crate) certificates: Option<Arc<NodeCertificates>>,
    pub(crate) tls: Arc<Connections>,
    pub(crate) plaintext: Arc<Connections>,
    failures: AtomicU64,
    dial_warnings: LogThrottle,
    accept_warnings: LogThrottle,
    fallback_warnings: LogThrottle,
}

impl InternalTransport {
    /// # Errors
    /// As [`NodeCertificates::read`].
    pub(crate) fn new(settings: Option<InternalTls>) -> Result<InternalTransport, TlsError> {
        let certificates = settings.map(NodeCertificates::read).transpose()?;
        Ok(InternalTransport { certificates: certificates.map(Arc::new), ..InternalTransport::default() })
    }

    /// Returns the number of connections that failed because of a certificate or of `--internal-tls require`.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    fn dial_failed(&self, to: SocketAddr, reason: &str) -> io::Error {
        self.failures.fetch_add(1, Ordering::Relaxed);
        if let Some(times) = self.dial_warnings.due() {
            tracing::warn!("cannot connect to the node at {to} with TLS: {reason}{times}");
        }
        io::Error::other(reason)
    }

    fn accept_failed(&self, from: SocketAddr, reason: &str) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        if let Some(times) = self.accept_warnings.due() {
            tracing::warn!("the internal port closed a connection from {from}: {reason}{times}");
        }
    }
}

#[async_trait]
impl NodeTransport for InternalTransport {
    async fn dial(&self, net: &Net, to: SocketAddr) -> io::Result<Box<dyn NodeStream>> {
        let socket = net.connect(to).await?;
        let Some(certificates) = &self.certificates else { return Ok(self.plaintext.count(socket)) };
        let socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
        let error = match certificates.connector().connect(ServerName::from(to.ip()), socket).await {
            Ok(stream) => return Ok(self.tls.count(stream)),
            Err(error) => error,
        };
        // A node that speaks TLS is never dialled in plaintext, or a wrong certificate would go unnoticed.
        if let Some(reason) = tls_failure(&error) {
            return Err(self.dial_failed(to, &reason));
        }
        if certificates.is_required() {
            return Err(self.dial_failed(to, NO_TLS_RESPONSE));
        }
        let socket = net.connect(to).await?;
        if let Some(times) = self.fallback_warnings.due() {
            tracing::warn!(
                "the node at {to} does not accept TLS, so the connection to it is not encrypted; give it \
                 --internal-tls prefer{times}"
            );
        }
        Ok(self.plaintext.count(socket))
    }

    async fn accept(&self, socket: Socket) -> io::Result<Option<Box<dyn NodeStream>>> {
        let from = socket.peer();
        let mut first = [0];
        if socket.peek(&mut first).await? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it ended before it sent anything"));
        }
        if first != [TLS_HANDSHAKE] {
            if self.certificates.as_ref().is_some_and(|certificates| certificates.is_required()) {
                self.accept_failed(from, PLAINTEXT_REFUSED);
                return Ok(None);
            }
            return Ok(Some(self.plaintext.count(socket)));
        }
        let Some(certificates) = &self.certificates else { return Err(io::Error::other(TLS_NOT_SET)) };
        let socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
        match certificates.acceptor().accept(socket).await {
            Ok(stream) => Ok(Some(self.tls.count(stream))),
            Err(error) => {
                let Some(reason) = tls_failure(&error) else { return Err(error) };
                self.accept_failed(from, &reason);
                Ok(None)
            }
        }
    }
}

/// Explains why a handshake failed. Returns `None` if the connection only broke.
fn tls_failure(error: &io::Error) -> Option<String> {
    let cause: &RustlsError = error.get_ref()?.downcast_ref()?;
    Some(match cause {
        RustlsError::InvalidCertificate(problem) => format!(
            "its certificate is refused ({problem}); a node needs a valid one from a CA in --internal-tls-ca-path"
        ),
        RustlsError::NoCertificatesPresented => {
            "it has no certificate; this port is for nodes, and clients connect to --port".to_owned()
        }
        RustlsError::AlertReceived(alert) => format!(
            "it refused the handshake ({alert:?}); check that this node's certificate is valid, and that its CA is \
             in the other node's --internal-tls-ca-path"
        ),
        other => format!("the TLS handshake failed: {other}"),
    })
}
