//! Tests of webhooks on a server that requires client certificates.

use crate::program::configurations::credentials::{CERTIFICATES, file_for};
use crate::program::{embedded_options, logged};
use hstream_testkit::{Port, ServerOptions, ServerProcess};
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::ring};

const SECRET: &str = "the-secret-of-the-sender";

fn start(folder: &Path, http: &Port, flag: &str) -> ServerProcess {
    let mut flags =
        vec!["--enable-tls".to_owned(), format!("--http-port={}", http.number()), flag.to_owned()];
    for setting in ["tls-ca-path", "tls-cert-path", "tls-key-path"] {
        std::fs::write(folder.join(setting), file_for(setting).unwrap()).unwrap();
        flags.push(format!("--{setting}={}", folder.join(setting).display()));
    }
    let log = Some(folder.join("log"));
    ServerProcess::start(&ServerOptions { flags, log, ..embedded_options(&folder.join("data")) }).unwrap()
}

async fn connect(port: u16, has_certificate: bool) -> TlsStream<TcpStream> {
    let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate(&CERTIFICATES.authority)).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let key = PrivateKeyDer::from_pem_slice(CERTIFICATES.key.as_bytes()).unwrap();
    let config = match has_certificate {
        true => builder.with_client_auth_cert(vec![certificate(&CERTIFICATES.certificate)], key).unwrap(),
        false => builder.with_no_client_auth(),
    };
    let socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    TlsConnector::from(Arc::new(config)).connect("127.0.0.1".try_into().unwrap(), socket).await.unwrap()
}

/// Sends a request that carries [`SECRET`], and returns the response.
async fn send(http: &Port, has_certificate: bool, request: &str, body: &str) -> String {
    let (mut stream, mut response) = (connect(http.number(), has_certificate).await, Vec::new());
    let request =
        format!("{request} HTTP/1.0\r\nx-secret: {SECRET}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await.unwrap();
    // The connection may end without a closing alert.
    let _ = stream.read_to_end(&mut response).await;
    String::from_utf8(response).unwrap()
}

async fn assert_handshake_needs_certificate(port: u16) {
    let error = connect(port, false).await.read_u8().await.unwrap_err();
    assert!(error.to_string().contains("CertificateRequired"), "{error}");
}

#[tokio::test]
async fn sender_without_a_certificate_is_refused_by_default_with_advice_in_the_log() {
    let (folder, http) = (tempfile::tempdir().unwrap(), Port::keep());
    let _server = start(folder.path(), &http, "--log-level=info");
    assert_handshake_needs_certificate(http.number()).await;
    logged(&folder.path().join("log"), &["set --webhooks-without-client-cert"]).await;
}

#[tokio::test]
async fn the_flag_exempts_only_signed_webhooks_from_client_certificates() {
    let (folder, http) = (tempfile::tempdir().unwrap(), Port::keep());
    let server = start(folder.path(), &http, "--webhooks-without-client-cert");
    let signed = |secret| format!(r#"'token', "signature_header" = 'x-secret', "secret" = '{secret}'"#);
    for (name, settings) in
        [("own", signed(SECRET)), ("other", signed("the-secret-of-another")), ("plain", "'none'".into())]
    {
        let sql = format!(r#"CREATE SOURCE CONNECTOR {name} FROM webhook WITH ("signature" = {settings});"#);
        let response = send(&http, true, "POST /v1/sql", &sql).await;
        assert!(response.starts_with("HTTP/1.0 200"), "{response}");
    }
    for (has_certificate, request, status) in [
        (false, "POST /v1/webhooks/own", 200),
        (false, "POST /v1/webhooks/other", 403),
        (false, "POST /v1/webhooks/plain", 403),
        (true, "POST /v1/webhooks/plain", 200),
        (false, "POST /v1/sql", 403),
        (false, "GET /metrics", 403),
        (false, "GET /", 403),
    ] {
        let response = send(&http, has_certificate, request, "{}").await;
        assert!(response.starts_with(&format!("HTTP/1.0 {status}")), "{request}: {response}");
    }
    assert_handshake_needs_certificate(server.port()).await;
}
