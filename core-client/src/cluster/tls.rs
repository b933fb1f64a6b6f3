//! Builds a client's TLS configuration from its options.

use crate::{
    error::{Error, ErrorKind, Result},
    spelling::{advice, typed},
};
use bytes::Bytes;
use hstreamdb_proto::parse::encoding;
use std::{error::Error as _, fs, path::PathBuf};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

/// System CA bundles; the first that exists is used. In order: Debian, Fedora, SUSE, Alpine and macOS,
/// FreeBSD.
const SYSTEM_BUNDLES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
    "/usr/local/share/certs/ca-root-nss.crt",
];

/// PEM text, or the file that holds it.
#[derive(Clone)]
pub(crate) enum Pem {
    Text(Bytes),
    File(PathBuf),
}

impl Pem {
    /// Returns the PEM text, reading the file if necessary.
    fn read(&self, option: &str) -> Result<Bytes> {
        let (text, hint) = match self {
            Pem::Text(text) => {
                let path = path_option(option);
                (text.clone(), advice(&format!("give the text of the file[, or its path as {{{path}}}]")))
            }
            Pem::File(path) => {
                let text = fs::read(path).map(encoding::to_utf8).map_err(|error| {
                    refuse(&path_option(option), &format!("cannot read {}: {error}", path.display()))
                        .with_source(error)
                })?;
                (Bytes::from(text), "it must be a PEM file".to_owned())
            }
        };
        if text.windows(11).any(|window| window == b"-----BEGIN ") {
            return Ok(text);
        }
        match self {
            Pem::Text(_) => Err(refuse(option, &format!("it holds no PEM block; {hint}"))),
            Pem::File(path) => {
                Err(refuse(&path_option(option), &format!("{} holds no PEM block; {hint}", path.display())))
            }
        }
    }
}

fn path_option(option: &str) -> String {
    option.replace("_pem", "_path")
}

/// A snapshot of the PEM texts that the options refer to.
#[derive(PartialEq, Eq)]
pub(super) struct PemContents {
    authorities: Vec<Bytes>,
    /// Certificate chain and key.
    identity: Option<(Bytes, Bytes)>,
}

/// The TLS options of a client.
#[derive(Clone, Default)]
pub(crate) struct TlsSettings {
    pub ca: Option<Pem>,
    pub use_system_roots: bool,
    pub cert: Option<Pem>,
    pub key: Option<Pem>,
    pub domain_name: Option<String>,
}

impl TlsSettings {
    /// Whether any option was given.
    pub(crate) fn is_set(&self) -> bool {
        self.ca.is_some()
            || self.use_system_roots
            || self.cert.is_some()
            || self.key.is_some()
            || self.domain_name.is_some()
    }

    /// Whether any input comes from a file, which may change.
    pub(super) fn has_files(&self) -> bool {
        let is_file = |pem: &Option<Pem>| matches!(pem, Some(Pem::File(_)));
        self.trusts_system() || [&self.ca, &self.cert, &self.key].into_iter().any(is_file)
    }

    fn trusts_system(&self) -> bool {
        self.ca.is_none() || self.use_system_roots
    }

    /// Reads the current PEM texts.
    ///
    /// # Errors
    /// `InvalidArgument` if a file cannot be read, only one of certificate and key is set, or no trusted
    /// certificates are found.
    pub(super) fn read(&self) -> Result<PemContents> {
        let mut authorities = Vec::new();
        if let Some(ca) = &self.ca {
            authorities.push(ca.read("tls_ca_pem")?);
        }
        if self.trusts_system() {
            authorities.push(system_bundle()?.into());
        }
        let identity = match (&self.cert, &self.key) {
            (Some(cert), Some(key)) => Some((cert.read("tls_cert_pem")?, key.read("tls_key_pem")?)),
            (None, None) => None,
            (Some(_), None) => {
                return Err(refuse("tls_key_pem", "the certificate is set without the key; set both"));
            }
            (None, Some(_)) => {
                return Err(refuse("tls_cert_pem", "the key is set without the certificate; set both"));
            }
        };
        Ok(PemContents { authorities, identity })
    }

    /// Builds the TLS configuration for a connection.
    ///
    /// # Errors
    /// `InvalidArgument` if a certificate or key is invalid, or the key does not match the certificate.
    pub(super) fn config(&self, texts: &PemContents) -> Result<ClientTlsConfig> {
        let authorities = texts.authorities.iter().map(Certificate::from_pem);
        let mut config = ClientTlsConfig::new().ca_certificates(authorities);
        if let Some((cert, key)) = &texts.identity {
            config = config.identity(Identity::from_pem(cert, key));
        }
        if let Some(name) = &self.domain_name {
            config = config.domain_name(name.clone());
        }
        // Detect a mismatched key now instead of on every connection.
        let probe = Endpoint::from_static("https://localhost").tls_config(config.clone());
        probe.map_err(|error| {
            let reason = error.source().map_or_else(|| error.to_string(), ToString::to_string);
            refuse("tls", &format!("certificates and key cannot be used: {reason}"))
        })?;
        Ok(config)
    }
}

fn system_bundle() -> Result<Vec<u8>> {
    // The same variable as in OpenSSL and most other tools.
    if let Some(path) = std::env::var_os("SSL_CERT_FILE") {
        return fs::read(&path).map_err(|error| {
            refuse("tls_ca_pem", "cannot read the file that SSL_CERT_FILE names").with_source(error)
        });
    }
    SYSTEM_BUNDLES.iter().find_map(|path| fs::read(path).ok()).ok_or_else(|| {
        refuse("tls_ca_pem", "the system's certificates were not found; set this option, or SSL_CERT_FILE")
    })
}

fn refuse(option: &str, reason: &str) -> Error {
    Error::new(ErrorKind::InvalidArgument, "set client option")
        .with_resource(typed(option))
        .with_message(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(pem: &'static str) -> Option<Pem> {
        Some(Pem::Text(Bytes::from_static(pem.as_bytes())))
    }

    fn refusal(settings: TlsSettings) -> String {
        settings.read().and_then(|texts| settings.config(&texts)).unwrap_err().to_string()
    }

    #[test]
    fn certificate_and_key_require_each_other() {
        let pem = "-----BEGIN CERTIFICATE-----";
        let settings = TlsSettings { ca: text(pem), cert: text(pem), ..Default::default() };
        assert!(refusal(settings).contains("tls_key_pem"));
        let settings = TlsSettings { ca: text(pem), key: text(pem), ..Default::default() };
        assert!(refusal(settings).contains("tls_cert_pem"));
    }

    #[test]
    fn a_path_in_place_of_pem_text_is_noticed() {
        let settings = TlsSettings { ca: text("/etc/ca.pem"), ..Default::default() };
        assert!(refusal(settings).contains("its path as tls_ca_path"));
    }

    #[test]
    fn files_that_cannot_be_used_are_named_with_their_option() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("missing.pem");
        let settings = TlsSettings { ca: Some(Pem::File(missing.clone())), ..Default::default() };
        let error = refusal(settings);
        assert!(error.contains("\"tls_ca_path\"") && error.contains("missing.pem"), "{error}");
        let empty = directory.path().join("empty.pem");
        fs::write(&empty, "nothing").unwrap();
        let pem = "-----BEGIN CERTIFICATE-----";
        let settings =
            TlsSettings { ca: text(pem), cert: text(pem), key: Some(Pem::File(empty)), ..Default::default() };
        let error = refusal(settings);
        assert!(error.contains("\"tls_key_path\"") && error.contains("must be a PEM file"), "{error}");
    }

    #[test]
    fn malformed_pem_is_refused_before_connecting() {
        let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        let settings = TlsSettings { ca: text(pem), cert: text(pem), key: text(pem), ..Default::default() };
        assert!(refusal(settings).contains("cannot be used"));
    }
}
