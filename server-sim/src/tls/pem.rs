//! Reads keys and certificates from PEM files. Errors name the flag of the file.

use super::error::TlsError;
use hstreamdb_proto::parse::encoding;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{Error as PemError, PemObject as _};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{Error as RustlsError, RootCertStore};

/// The contents of a PEM file. It is displayed as its flag and path.
#[derive(PartialEq, Eq)]
pub(super) struct PemFile {
    flag: &'static str,
    path: PathBuf,
    text: Vec<u8>,
}

impl PemFile {
    pub(super) fn read(flag: &'static str, path: &Path) -> Result<PemFile, TlsError> {
        let file = PemFile { flag, path: path.to_owned(), text: Vec::new() };
        let bytes = std::fs::read(path).map_err(|error| file.unusable(error))?;
        Ok(PemFile { text: encoding::to_utf8(bytes), ..file })
    }

    /// Returns the certificate chain in this file, with its private key from another one.
    pub(super) fn with_key(&self, key: &PemFile) -> Result<Arc<CertifiedKey>, TlsError> {
        let chain = self.certificates()?;
        let private = PrivateKeyDer::from_pem_slice(&key.text).map_err(|error| match error {
            PemError::NoItemsFound => key.unusable("it holds no private key"),
            error => key.unusable(error),
        })?;
        let certified = CertifiedKey::from_der(chain, private, &provider()).map_err(|error| match error {
            RustlsError::InconsistentKeys(_) => {
                TlsError(format!("the key in {key} does not belong to the certificate in {self}"))
            }
            error => self.unusable(error),
        })?;
        Ok(Arc::new(certified))
    }

    /// Returns the certificates in this file as CAs.
    pub(super) fn roots(&self) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        for authority in self.certificates()? {
            roots.add(authority).map_err(|error| self.unusable(error))?;
        }
        Ok(roots)
    }

    /// Returns a verifier that admits the client certificates of the CAs in this file.
    pub(super) fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(self.roots()?), provider());
        builder.build().map_err(|error| self.unusable(error))
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&self.text).collect();
        match certificates {
            Ok(found) if found.is_empty() => Err(self.unusable("it holds no certificate")),
            Ok(found) => Ok(found),
            Err(error) => Err(self.unusable(error)),
        }
    }

    fn unusable(&self, reason: impl fmt::Display) -> TlsError {
        TlsError(format!("cannot use {self}: {reason}; it must be a PEM file"))
    }
}

impl fmt::Display for PemFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.flag, self.path.display())
    }
}

// The text may be a private key.
impl fmt::Debug for PemFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
