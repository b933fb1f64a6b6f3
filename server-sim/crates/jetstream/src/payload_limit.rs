//! Reads the `max_payload` of the NATS account.
//!
//! NATS sends it in a second `INFO` after the login, which the NATS client discards. A short connection of its own
//! therefore repeats the login.

use crate::JetStreamOptions;
use crate::credentials::Credentials;
use crate::url::Login;
use async_nats::ServerInfo;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_LINE_BYTES: u64 = 1 << 20;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Returns the limit of the account or user if it is below that of the server. The first server to answer decides.
pub(crate) async fn of_account(options: &JetStreamOptions) -> Option<usize> {
    let logins = options.url.servers().iter().map(|(host, port)| Box::pin(ask(options, host, *port)));
    let answer = timeout(LOGIN_TIMEOUT, futures::future::select_ok(logins)).await;
    match answer.unwrap_or_else(|late| Err(late.into())) {
        Ok((limit, _)) => limit,
        Err(error) => {
            tracing::warn!(%error, "cannot read max_payload of the NATS account; using that of the server");
            None
        }
    }
}

/// Logs in to one server, and returns the limit of the account or user if it is lower.
pub(crate) async fn ask(options: &JetStreamOptions, host: &str, port: u16) -> Result<Option<usize>, Failure> {
    let mut socket = BufReader::new(TcpStream::connect((host, port)).await?);
    let greeting = read_line(&mut socket).await?;
    let server: ServerInfo = serde_json::from_str(greeting.strip_prefix("INFO").ok_or("no INFO")?)?;
    let login = login(options, &server)?;
    let limit = if options.requires_tls() || server.tls_required {
        let name = ServerName::try_from(host.to_owned())?;
        let socket = tls(options)?.connect(name, socket.into_inner()).await?;
        limit_after(&login, BufReader::new(socket)).await?
    } else {
        limit_after(&login, socket).await?
    };
    Ok(limit.filter(|limit| (1..server.max_payload).contains(limit)))
}

async fn limit_after(
    login: &Value,
    mut socket: impl AsyncBufRead + AsyncWrite + Unpin,
) -> Result<Option<usize>, Failure> {
    // The `INFO` follows the first `PONG`, so a second one shows that there is none.
    socket.write_all(format!("CONNECT {login}\r\nPING\r\nPING\r\n").as_bytes()).await?;
    socket.flush().await?;
    let mut limit = None;
    let mut pongs = 0;
    while pongs < 2 {
        let line = read_line(&mut socket).await?;
        match line.trim_end().split_once(' ').unwrap_or((line.trim_end(), "")) {
            ("PONG", _) => pongs += 1,
            ("INFO", info) => limit = Some(serde_json::from_str::<ServerInfo>(info)?.max_payload),
            ("-ERR", reason) => return Err(reason.into()),
            _ => {}
        }
    }
    let _ = socket.shutdown().await;
    Ok(limit)
}

async fn read_line(socket: &mut (impl AsyncBufRead + Unpin)) -> Result<String, Failure> {
    let mut line = String::new();
    if socket.take(MAX_LINE_BYTES).read_line(&mut line).await? == 0 {
        return Err("the server has closed the connection".into());
    }
    Ok(line)
}

/// Returns the argument of `CONNECT`.
fn login(options: &JetStreamOptions, server: &ServerInfo) -> Result<Value, Failure> {
    // Only clients of protocol 1 get a second `INFO`.
    let mut login = json!({ "name": "hstream-server limits", "protocol": 1, "verbose": false });
    let secrets = match (&options.credentials, options.url.login()) {
        (Some(path), _) => {
            let answer = Credentials::answer(path, server.nonce.as_bytes())?;
            let signature = answer.signature.map(|signature| URL_SAFE_NO_PAD.encode(signature));
            vec![("jwt", json!(answer.jwt)), ("sig", json!(signature))]
        }
        (None, Some(Login::User { name, password })) => {
            vec![("user", json!(name)), ("pass", json!(password))]
        }
        (None, Some(Login::Token(token))) => vec![("auth_token", json!(token))],
        (None, None) => Vec::new(),
    };
    if let Some(fields) = login.as_object_mut() {
        fields.extend(secrets.into_iter().map(|(name, value)| (name.to_owned(), value)));
    }
    Ok(login)
}

fn tls(options: &JetStreamOptions) -> Result<TlsConnector, Failure> {
    let authorities = match &options.tls_ca {
        Some(path) => CertificateDer::pem_file_iter(path)?.collect::<Result<_, _>>()?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities);
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let config = match &options.tls_identity {
        Some((certificate, key)) => {
            let chain = CertificateDer::pem_file_iter(certificate)?.collect::<Result<_, _>>()?;
            builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key)?)?
        }
        None => builder.with_no_client_auth(),
    };
    Ok(TlsConnector::from(Arc::new(config)))
}
