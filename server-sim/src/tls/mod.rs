//! TLS for clients and between nodes: the certificates, their verification and their expiry.

mod certificates;
mod error;
mod expiry;
mod files;
mod http_acceptor;
mod internal;
mod pem;

pub(crate) use certificates::Certificates;
pub use error::TlsError;
pub(crate) use expiry::{CertificateExpiry, Role, Validity};
pub use files::TlsFiles;
pub(crate) use http_acceptor::{HttpAcceptor, admit_webhook_senders};
pub(crate) use internal::{InternalTls, InternalTlsMode, InternalTransport, NodeCertificates};

use tokio_rustls::TlsAcceptor;

/// First byte of every TLS handshake.
pub(crate) const TLS_HANDSHAKE: u8 = 0x16;
/// The ALPN protocols of gRPC listeners.
pub(crate) const GRPC: &[&[u8]] = &[b"h2"];
/// The ALPN protocols of the PostgreSQL port.
pub(crate) const POSTGRES: &[&[u8]] = &[b"postgresql"];

impl TlsFiles {
    /// Reads the files and builds an acceptor. Unlike a node's listeners, this acceptor never reloads them.
    ///
    /// # Errors
    /// A one-sentence message with the flag of the unusable file and the reason.
    pub fn load(&self) -> Result<TlsAcceptor, TlsError> {
        Certificates::read(self)?.acceptor(GRPC)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Files {
        dir: tempfile::TempDir,
    }

    impl Files {
        /// Two self-signed certificates with their keys.
        fn new() -> Files {
            let dir = tempfile::tempdir().unwrap();
            for name in ["a", "b"] {
                let made = rcgen::generate_simple_self_signed(["server.test".to_owned()]).unwrap();
                std::fs::write(dir.path().join(format!("{name}.pem")), made.cert.pem()).unwrap();
                std::fs::write(dir.path().join(format!("{name}.key")), made.signing_key.serialize_pem())
                    .unwrap();
            }
            std::fs::write(dir.path().join("garbage"), "neither\n").unwrap();
            let broken = "-----BEGIN CERTIFICATE-----\n!!!!\n-----END CERTIFICATE-----\n";
            std::fs::write(dir.path().join("broken"), broken).unwrap();
            Files { dir }
        }

        fn load(&self, key: &str, certificate: &str, authority: Option<&str>) -> Result<(), String> {
            let path = |name: &str| self.dir.path().join(name);
            let files = TlsFiles {
                key: path(key),
                certificate: path(certificate),
                client_authorities: authority.map(path),
            };
            files.load().map(drop).map_err(|error| error.to_string())
        }
    }

    #[test]
    fn matching_key_and_certificate_are_accepted() {
        let files = Files::new();
        assert_eq!(files.load("a.key", "a.pem", None), Ok(()));
        assert_eq!(files.load("a.key", "a.pem", Some("b.pem")), Ok(()));
    }

    #[test]
    fn utf16_pem_files_are_accepted() {
        let files = Files::new();
        for name in ["a.key", "a.pem"] {
            let path = files.dir.path().join(name);
            let text = format!("\u{feff}{}", std::fs::read_to_string(&path).unwrap());
            std::fs::write(&path, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>())
                .unwrap();
        }
        assert_eq!(files.load("a.key", "a.pem", Some("a.pem")), Ok(()));
    }

    #[test]
    fn unusable_file_error_names_its_flag() {
        let files = Files::new();
        for (key, certificate, authority, words) in [
            ("missing", "a.pem", None, ["--tls-key-path", "No such file"]),
            ("garbage", "a.pem", None, ["--tls-key-path", "holds no private key"]),
            ("a.pem", "a.pem", None, ["--tls-key-path", "holds no private key"]),
            ("a.key", "missing", None, ["--tls-cert-path", "No such file"]),
            ("a.key", "garbage", None, ["--tls-cert-path", "holds no certificate"]),
            ("a.key", "broken", None, ["--tls-cert-path", "PEM"]),
            ("b.key", "a.pem", None, ["--tls-key-path", "does not belong"]),
            ("a.key", "a.pem", Some("missing"), ["--tls-ca-path", "No such file"]),
            ("a.key", "a.pem", Some("a.key"), ["--tls-ca-path", "holds no certificate"]),
        ] {
            let text = files.load(key, certificate, authority).unwrap_err();
            assert!(words.iter().all(|word| text.contains(word)), "{key} {certificate}: {text}");
            assert_eq!(text.lines().count(), 1, "{text}");
        }
    }
}
