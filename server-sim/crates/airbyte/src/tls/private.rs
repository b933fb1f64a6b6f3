//! Verifies the certificates of private servers that OpenSSL accepts and the rules of the web PKI refuse.
//!
//! These are certificates of version 1, self-signed ones with the CA flag, and those whose only name is the common
//! name. They are trusted only through `ca_certificate`, and never through the machine's CAs.

use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error,
    client::{danger::HandshakeSignatureValid, verify_server_name},
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime},
    server::ParsedCertificate,
};
use x509_cert::{
    Certificate, Version,
    der::{
        Decode as _, Encode as _, EncodeValue as _,
        oid::{AssociatedOid, db::rfc4519::COMMON_NAME},
    },
    ext::pkix::{NameConstraints, SubjectAltName},
    spki::AlgorithmIdentifierOwned,
};

/// The certificates of the setting `ca_certificate`.
#[derive(Debug, Default)]
pub(super) struct GivenCertificates(Vec<CertificateDer<'static>>);

impl GivenCertificates {
    pub fn new(certificates: Vec<CertificateDer<'static>>) -> GivenCertificates {
        GivenCertificates(certificates)
    }

    /// Verifies a certificate that is one of these, or has version 1. Returns `None` for any other.
    pub fn verify(
        &self,
        encoded: &CertificateDer<'_>,
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Option<Result<(), Error>> {
        let certificate = Certificate::from_der(encoded).ok()?;
        let content = &certificate.tbs_certificate;
        if !self.0.iter().any(|given| given.as_ref() == encoded.as_ref()) {
            (content.version == Version::V1 && content.extensions.is_none()).then_some(())?;
            let message = content.to_der().ok()?;
            let signature = certificate.signature.as_bytes()?;
            let has_signed = |issuer: Certificate| {
                issuer.tbs_certificate.subject == content.issuer
                    && !has::<NameConstraints>(&issuer)
                    && algorithms.all.iter().any(|algorithm| {
                        is(&content.signature, &algorithm.signature_alg_id())
                            && is_signed_by(&issuer, *algorithm, &message, signature)
                    })
            };
            if !self.0.iter().any(|given| Certificate::from_der(given).is_ok_and(has_signed)) {
                return Some(Err(CertificateError::UnknownIssuer.into()));
            }
        }
        Some(if now.as_secs() < content.validity.not_before.to_unix_duration().as_secs() {
            Err(CertificateError::NotValidYet.into())
        } else if now.as_secs() > content.validity.not_after.to_unix_duration().as_secs() {
            Err(CertificateError::Expired.into())
        } else {
            Ok(())
        })
    }

    /// Verifies the name of a trusted certificate. As in libpq, the common name counts if there is no alternative name.
    pub fn verify_name(
        &self,
        encoded: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        let Some(certificate) = Certificate::from_der(encoded).ok().filter(|one| !has::<SubjectAltName>(one))
        else {
            return verify_server_name(&ParsedCertificate::try_from(encoded)?, name);
        };
        // The constraints of an issuer have been applied only to alternative names.
        let is_unconstrained = |issuer: &CertificateDer<'_>| {
            Certificate::from_der(issuer).is_ok_and(|one| !has::<NameConstraints>(&one))
        };
        let counts =
            !self.0.is_empty() && self.0.iter().all(is_unconstrained) && chain.iter().all(is_unconstrained);
        let mut attributes = certificate.tbs_certificate.subject.0.iter().flat_map(|part| part.0.iter());
        match attributes.find(|attribute| attribute.oid == COMMON_NAME) {
            Some(common) if counts && common.value.value().eq_ignore_ascii_case(name.to_str().as_bytes()) => {
                Ok(())
            }
            _ => Err(CertificateError::NotValidForName.into()),
        }
    }
}

/// A certificate of version 1, from which rustls cannot take the key.
pub(super) struct FirstVersion(Certificate);

impl FirstVersion {
    pub fn parse(encoded: &CertificateDer<'_>) -> Option<FirstVersion> {
        Certificate::from_der(encoded)
            .ok()
            .filter(|one| one.tbs_certificate.version == Version::V1)
            .map(FirstVersion)
    }

    pub fn verify_tls12_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, Error> {
        let schemes = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut candidates = schemes.flat_map(|(_, algorithms)| *algorithms);
        match candidates.any(|algorithm| is_signed_by(&self.0, *algorithm, message, signed.signature())) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    pub fn verify_tls13_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = self
            .0
            .tbs_certificate
            .subject_public_key_info
            .to_der()
            .map_err(|_| CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, algorithms)
    }
}

fn has<Extension: AssociatedOid>(certificate: &Certificate) -> bool {
    certificate
        .tbs_certificate
        .extensions
        .iter()
        .flatten()
        .any(|extension| extension.extn_id == Extension::OID)
}

/// Compares an identifier with rustls's form of one, which is its encoding without the header.
fn is(identifier: &AlgorithmIdentifierOwned, expected: &[u8]) -> bool {
    let mut encoded = Vec::new();
    identifier.encode_value(&mut encoded).is_ok() && encoded == expected
}

fn is_signed_by(
    signer: &Certificate,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.tbs_certificate.subject_public_key_info;
    is(&key.algorithm, &algorithm.public_key_alg_id())
        && key
            .subject_public_key
            .as_bytes()
            .is_some_and(|key| algorithm.verify_signature(key, message, signature).is_ok())
}
