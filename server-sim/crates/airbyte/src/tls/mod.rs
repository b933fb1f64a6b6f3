//! Implements libpq's `sslmode` certificate checks with rustls.

mod private;
#[cfg(test)]
mod tests;

use crate::failure::{Failure, Result};
use private::{FirstVersion, GivenCertificates};
use std::sync::Arc;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _},
};

/// The `sslmode` values, as defined by libpq.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encryption {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The values of the setting `sslmode`.
pub const ENCRYPTIONS: [(&str, Encryption); 5] = [
    ("disable", Encryption::Disable),
    ("prefer", Encryption::Prefer),
    ("require", Encryption::Require),
    ("verify-ca", Encryption::VerifyCa),
    ("verify-full", Encryption::VerifyFull),
];

/// Builds the TLS configuration of a client. `certificates` is the PEM text of the CAs to trust.
///
/// # Errors
/// The mode needs trusted certificates, and none are available.
pub fn client_config(encryption: Encryption, certificates: Option<&str>) -> Result<ClientConfig> {
    let provider = Arc::new(ring::default_provider());
    let issuers =
        match (encryption, certificates) {
            // As in libpq, these modes verify the certificate only if CA certificates are given.
            (Encryption::Disable | Encryption::Prefer | Encryption::Require, None) => None,
            (_, certificates) => {
                let roots = Arc::new(roots(certificates)?);
                let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build();
                Some(verifier.map_err(|error| {
                    Failure::config(format!("the CA certificates cannot be used: {error}"))
                })?)
            }
        };
    let given = CertificateDer::pem_slice_iter(certificates.unwrap_or_default().as_bytes());
    let certificates = Certificates {
        issuers,
        given: GivenCertificates::new(given.flatten().collect()),
        with_name: encryption == Encryption::VerifyFull,
        provider: provider.clone(),
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| Failure::system(format!("cannot set up TLS: {error}")))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(certificates))
        .with_no_client_auth();
    Ok(config)
}

fn roots(certificates: Option<&str>) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    if let Some(text) = certificates {
        let no_certificate = || {
            Failure::config(
                "\"ca_certificate\" holds no certificate; it must be PEM text, -----BEGIN CERTIFICATE----- and so on",
            )
        };
        for certificate in CertificateDer::pem_slice_iter(text.as_bytes()) {
            roots.add(certificate.map_err(|_| no_certificate())?).map_err(|_| no_certificate())?;
        }
        return if roots.is_empty() { Err(no_certificate()) } else { Ok(roots) };
    }
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(Failure::config(
            "this machine trusts no certificates; give those of the server's issuer as \"ca_certificate\"",
        ));
    }
    Ok(roots)
}

/// Verifies as much of a certificate as the mode requires.
#[derive(Debug)]
struct Certificates {
    /// `None` accepts any certificate: the connection is encrypted, but the server is not
    /// authenticated.
    issuers: Option<Arc<WebPkiServerVerifier>>,
    given: GivenCertificates,
    with_name: bool,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Certificates {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, Error> {
        let Some(issuers) = &self.issuers else { return Ok(ServerCertVerified::assertion()) };
        match issuers.verify_server_cert(certificate, chain, name, ocsp, now) {
            // rustls checks the name last, so all other checks have passed.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => {}
            Err(error) => {
                let algorithms = &self.provider.signature_verification_algorithms;
                self.given.verify(certificate, now, algorithms).unwrap_or(Err(error))?;
            }
            Ok(verified) => return Ok(verified),
        }
        if self.with_name {
            self.given.verify_name(certificate, chain, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        match FirstVersion::parse(certificate) {
            Some(certificate) => certificate.verify_tls12_signature(message, signature, algorithms),
            None => verify_tls12_signature(message, certificate, signature, algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        match FirstVersion::parse(certificate) {
            Some(certificate) => certificate.verify_tls13_signature(message, signature, algorithms),
            None => verify_tls13_signature(message, certificate, signature, algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
