//! TLS certificates that are reloaded while the server runs.
//!
//! Listeners keep their acceptors, and the key and CA certificates behind them are swapped. Open connections
//! are not affected.

use super::error::TlsError;
use super::files::TlsFiles;
use super::pem::{PemFile, provider};
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{
    DigitallySignedStruct, DistinguishedName, Error as RustlsError, ServerConfig, SignatureScheme,
};

/// The loaded TLS files of a node, shared by its listeners.
#[derive(Debug)]
pub(crate) struct Certificates {
    files: TlsFiles,
    /// The last contents read, to detect changes.
    contents: Mutex<Contents>,
    key: Arc<Current<CertifiedKey>>,
    authorities: Option<Arc<Current<dyn ClientCertVerifier>>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Contents {
    key: PemFile,
    certificate: PemFile,
    client_authorities: Option<PemFile>,
}

/// A value that can be swapped while it is in use.
#[derive(Debug)]
struct Current<T: ?Sized>(RwLock<Arc<T>>);

impl<T: ?Sized> Current<T> {
    fn get(&self) -> Arc<T> {
        self.0.read().clone()
    }

    fn set(&self, new: Arc<T>) {
        *self.0.write() = new;
    }
}

impl Certificates {
    /// Reads the files.
    ///
    /// # Errors
    /// A one-sentence message with the flag of the unusable file and the reason.
    pub(crate) fn read(files: &TlsFiles) -> Result<Certificates, TlsError> {
        let contents = Contents::read(files)?;
        let key = Arc::new(Current(RwLock::new(contents.key()?)));
        let authorities = contents.authorities()?;
        let authorities = authorities.map(|authorities| Arc::new(Current(RwLock::new(authorities))));
        Ok(Certificates { files: files.clone(), contents: Mutex::new(contents), key, authorities })
    }

    /// Reloads the files and returns whether they changed. On an error, the current certificates stay in use.
    ///
    /// # Errors
    /// As [`Certificates::read`].
    pub(crate) fn renew(&self) -> Result<bool, TlsError> {
        let new = Contents::read(&self.files)?;
        let mut contents = self.contents.lock();
        if *contents == new {
            return Ok(false);
        }
        let key = new.key()?;
        let authorities = new.authorities()?;
        self.key.set(key);
        if let (Some(current), Some(authorities)) = (&self.authorities, authorities) {
            current.set(authorities);
        }
        *contents = new;
        Ok(true)
    }

    /// Returns the key and the certificate chain that the listeners present.
    pub(super) fn presented(&self) -> Arc<CertifiedKey> {
        self.key.get()
    }

    /// Builds an acceptor that negotiates one of these ALPN protocols.
    ///
    /// # Errors
    /// Fails if the crypto provider supports no TLS version.
    pub(crate) fn acceptor(&self, protocols: &[&[u8]]) -> Result<TlsAcceptor, TlsError> {
        self.build_acceptor(protocols, true)
    }

    /// Returns whether clients must present a certificate.
    pub(crate) fn verifies_clients(&self) -> bool {
        self.authorities.is_some()
    }

    /// Without `is_mandatory`, the handshake also succeeds if the client presents no certificate.
    pub(super) fn build_acceptor(
        &self,
        protocols: &[&[u8]],
        is_mandatory: bool,
    ) -> Result<TlsAcceptor, TlsError> {
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError(format!("TLS cannot be used: {error}")))?;
        let builder = match &self.authorities {
            None => builder.with_no_client_auth(),
            Some(authorities) => builder.with_client_cert_verifier(Arc::new(Verifier {
                authorities: authorities.clone(),
                is_mandatory,
            })),
        };
        let mut config = builder.with_cert_resolver(Arc::new(Resolver(self.key.clone())));
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        if self.authorities.is_some() {
            // Disable session resumption, which would admit clients whose CA has been removed.
            config.session_storage = Arc::new(NoServerSessionStorage {});
        }
        Ok(TlsAcceptor::from(Arc::new(config)))
    }
}

impl Contents {
    fn read(files: &TlsFiles) -> Result<Contents, TlsError> {
        Ok(Contents {
            certificate: PemFile::read("--tls-cert-path", &files.certificate)?,
            key: PemFile::read("--tls-key-path", &files.key)?,
            client_authorities: match &files.client_authorities {
                None => None,
                Some(path) => Some(PemFile::read("--tls-ca-path", path)?),
            },
        })
    }

    fn key(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        self.certificate.with_key(&self.key)
    }

    fn authorities(&self) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
        self.client_authorities.as_ref().map(PemFile::client_verifier).transpose()
    }
}

/// Presents the current certificate.
#[derive(Debug)]
struct Resolver(Arc<Current<CertifiedKey>>);

impl ResolvesServerCert for Resolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.get())
    }
}

/// Verifies client certificates against the current CAs.
#[derive(Debug)]
struct Verifier {
    authorities: Arc<Current<dyn ClientCertVerifier>>,
    is_mandatory: bool,
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    /// Sends no hints, so that a client presents its certificate even if its CA was added recently.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, RustlsError> {
        self.authorities.get().verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, RustlsError> {
        self.authorities.get().verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, RustlsError> {
        self.authorities.get().verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.get().supported_verify_schemes()
    }
}
