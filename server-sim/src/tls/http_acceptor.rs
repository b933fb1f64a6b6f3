//! The TLS handshake of the HTTP port, which can admit webhook senders that have no client certificate.

use super::certificates::Certificates;
use super::error::TlsError;
use crate::limits::LogThrottle;
use crate::net::Socket;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::Error as RustlsError;
use tokio_rustls::server::TlsStream;

/// The ALPN protocols of the HTTP port.
const PROTOCOLS: &[&[u8]] = &[b"h2", b"http/1.1"];

/// This belongs to the process, because the released configuration of a node cannot gain a field.
static ADMITS_WEBHOOK_SENDERS: AtomicBool = AtomicBool::new(false);

/// Applies `--webhooks-without-client-cert` to the nodes that this process starts from now on.
pub(crate) fn admit_webhook_senders() {
    ADMITS_WEBHOOK_SENDERS.store(true, Ordering::Relaxed);
}

/// Accepts the TLS connections of an HTTP port.
#[derive(Clone)]
pub(crate) struct HttpAcceptor {
    acceptor: TlsAcceptor,
    verifies_clients: bool,
    warnings: Arc<LogThrottle>,
}

impl HttpAcceptor {
    /// # Errors
    /// As [`Certificates::acceptor`].
    pub(crate) fn new(certificates: &Certificates) -> Result<HttpAcceptor, TlsError> {
        Ok(HttpAcceptor {
            acceptor: certificates
                .build_acceptor(PROTOCOLS, !ADMITS_WEBHOOK_SENDERS.load(Ordering::Relaxed))?,
            verifies_clients: certificates.verifies_clients(),
            warnings: Arc::default(),
        })
    }

    /// Runs the handshake. The caller must check [`HttpAcceptor::lacks_certificate`].
    pub(crate) async fn accept(&self, socket: Socket) -> io::Result<TlsStream<Socket>> {
        let from = socket.peer();
        self.acceptor.accept(socket).await.inspect_err(|error| {
            if let Some(RustlsError::NoCertificatesPresented) = error.get_ref().and_then(|cause| cause.downcast_ref())
                && let Some(times) = self.warnings.due()
            {
                tracing::warn!(
                    "the HTTP port refused {from}, which has no client certificate; if it sends signed webhooks, set \
                     --webhooks-without-client-cert{times}"
                );
            }
        })
    }

    /// Returns whether a connection has no client certificate, although the node requires one.
    pub(crate) fn lacks_certificate(&self, stream: &TlsStream<Socket>) -> bool {
        self.verifies_clients && stream.get_ref().1.peer_certificates().is_none_or(<[_]>::is_empty)
    }
}
