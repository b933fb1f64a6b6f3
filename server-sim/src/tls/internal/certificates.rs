//! The key, the certificate and the CAs with which nodes authenticate each other. They are reloaded together.

use super::verifier::NodeVerifier;
use super::{InternalTls, InternalTlsMode};
use crate::tls::error::TlsError;
use crate::tls::pem::{PemFile, provider};
use parking_lot::RwLock;
use std::sync::Arc;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, Error as RustlsError, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The loaded files of `--internal-tls`.
#[derive(Debug)]
pub(crate) struct NodeCertificates {
    settings: InternalTls,
    current: RwLock<Loaded>,
}

#[derive(Debug, PartialEq, Eq)]
struct Contents {
    key: PemFile,
    certificate: PemFile,
    authorities: PemFile,
}

#[derive(Debug)]
struct Loaded {
    contents: Contents,
    key: Arc<CertifiedKey>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl NodeCertificates {
    /// Reads the files.
    ///
    /// # Errors
    /// A file is unusable, the CAs do not admit this node's own certificate, or one of them is a CA of clients.
    pub(super) fn read(settings: InternalTls) -> Result<NodeCertificates, TlsError> {
        let loaded = Contents::read(&settings)?.load(&settings)?;
        Ok(NodeCertificates { settings, current: RwLock::new(loaded) })
    }

    /// Reloads the files and returns whether they changed. On an error, the current certificates stay in use.
    ///
    /// # Errors
    /// As [`NodeCertificates::read`].
    pub(crate) fn renew(&self) -> Result<bool, TlsError> {
        let contents = Contents::read(&self.settings)?;
        if self.current.read().contents == contents {
            return Ok(false);
        }
        let loaded = contents.load(&self.settings)?;
        *self.current.write() = loaded;
        Ok(true)
    }

    /// Returns the key and the certificate chain that this node presents.
    pub(in crate::tls) fn presented(&self) -> Arc<CertifiedKey> {
        self.current.read().key.clone()
    }

    pub(super) fn is_required(&self) -> bool {
        self.settings.mode == InternalTlsMode::Require
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.current.read().server.clone())
    }

    pub(super) fn connector(&self) -> TlsConnector {
        TlsConnector::from(self.current.read().client.clone())
    }
}

impl Contents {
    fn read(settings: &InternalTls) -> Result<Contents, TlsError> {
        Ok(Contents {
            key: PemFile::read("--internal-tls-key-path", &settings.key)?,
            certificate: PemFile::read("--internal-tls-cert-path", &settings.certificate)?,
            authorities: PemFile::read("--internal-tls-ca-path", &settings.authorities)?,
        })
    }

    fn load(self, settings: &InternalTls) -> Result<Loaded, TlsError> {
        let key = self.certificate.with_key(&self.key)?;
        let roots = self.authorities.roots()?;
        self.check_dedicated(&roots, settings)?;
        let server_verifier = NodeVerifier::new(roots);
        let client_verifier = self.authorities.client_verifier()?;

        // The other nodes have the same CAs, so they would refuse a certificate that fails here.
        let own = key.end_entity_cert().map_err(|error| self.not_admitted(&error))?;
        let intermediates = key.cert.get(1..).unwrap_or_default();
        let now = UnixTime::now();
        server_verifier.verify(own, intermediates, now).map_err(|error| self.not_admitted(&error))?;
        client_verifier
            .verify_client_cert(own, intermediates, now)
            .map_err(|error| self.not_admitted(&error))?;

        let unusable = |error: RustlsError| TlsError(format!("TLS cannot be used: {error}"));
        let resolver = Arc::new(SingleCertAndKey::from(key.clone()));
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(client_verifier)
            .with_cert_resolver(resolver.clone());
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(server_verifier))
            .with_client_cert_resolver(resolver);
        // A resumed session would skip the check of a certificate that has expired meanwhile.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(Loaded { contents: self, key, server: Arc::new(server), client: Arc::new(client) })
    }

    /// Fails if a CA of nodes also signs the certificates of clients.
    fn check_dedicated(&self, roots: &RootCertStore, settings: &InternalTls) -> Result<(), TlsError> {
        let Some(path) = &settings.client_authorities else { return Ok(()) };
        let clients = PemFile::read("--tls-ca-path", path)?;
        for authority in clients.roots()?.roots {
            if roots
                .roots
                .iter()
                .any(|root| root.subject_public_key_info == authority.subject_public_key_info)
            {
                return Err(TlsError(format!(
                    "a CA in {} is also in {clients}, so every client could act as a node; create a CA for the nodes \
                     alone",
                    self.authorities
                )));
            }
        }
        Ok(())
    }

    fn not_admitted(&self, error: &RustlsError) -> TlsError {
        TlsError(format!(
            "other nodes would refuse the certificate in {}: {error}; it must be signed by a CA in {}, be valid now, \
             not be a CA itself, and allow both serverAuth and clientAuth",
            self.certificate, self.authorities
        ))
    }
}
