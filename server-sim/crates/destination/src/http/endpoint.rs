//! Connects to the receiver, and signs and sends single requests.

use super::{body::Body, config::Config, retry};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use chrono::Utc;
use hmac::{Hmac, KeyInit as _, Mac as _};
use hstream_airbyte::{
    failure::{Failure, Result},
    tls::{self, Encryption},
};
use reqwest::{
    Client, Response, StatusCode,
    header::{CONTENT_TYPE, RETRY_AFTER},
    redirect,
};
use sha2::Sha256;
use std::{error::Error, io, sync::Arc, time::Duration};
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, pki_types::ServerName},
};

/// A longer response is not read to its end, which closes its connection.
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// Maximum characters of a response in a message.
const MAX_QUOTED_CHARS: usize = 200;

/// The receiver.
#[derive(Debug)]
pub struct Endpoint<'a> {
    pub config: &'a Config,
    client: Client,
    tls: ClientConfig,
}

/// The result of one request.
#[derive(Debug)]
pub enum Attempt {
    /// A response, with the start of its text unless it is a success.
    Answered { status: StatusCode, retry_after: Option<Duration>, text: String },
    /// The request may have been sent, but no response arrived.
    Unanswered(String),
    /// There was no connection, so the record cannot be the cause.
    Unreachable(String),
}

impl Endpoint<'_> {
    /// Creates a client that connects only to the host of the URL.
    ///
    /// # Errors
    /// There are no usable CA certificates.
    pub fn new(config: &Config) -> Result<Endpoint<'_>> {
        let encryption =
            if config.url.scheme() == "https" { Encryption::VerifyFull } else { Encryption::Disable };
        let mut tls = tls::client_config(encryption, config.ca_certificate.as_deref())?;
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let client = Client::builder()
            .tls_backend_preconfigured(tls.clone())
            .redirect(redirect::Policy::none())
            .no_proxy()
            .user_agent(concat!("hstream-destination/", env!("CARGO_PKG_VERSION")))
            // It must expire first, so that an unreachable host is not taken for a slow answer.
            .connect_timeout(config.timeout / 2)
            .timeout(config.timeout)
            .build()
            .map_err(|error| Failure::system(format!("cannot set up the HTTP client: {}", cause(&error))))?;
        Ok(Endpoint { config, client, tls })
    }

    /// Opens a connection and verifies the certificate, without a request.
    ///
    /// # Errors
    /// The receiver is unreachable, or its certificate is not trusted.
    pub async fn connect(&self) -> Result<()> {
        let Config { url, host, port, .. } = self.config;
        let connect = async {
            let socket = TcpStream::connect((host.as_str(), *port)).await?;
            if url.scheme() == "https" {
                let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
                TlsConnector::from(Arc::new(self.tls.clone())).connect(name, socket).await?;
            }
            Ok::<_, io::Error>(())
        };
        let connected = timeout(self.config.timeout / 2, connect).await;
        connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|error| {
            let advice = match error.kind() {
                io::ErrorKind::InvalidData => {
                    "check the URL's scheme, or give the issuer as \"ca_certificate\""
                }
                _ => "check the host and the port in \"url\"",
            };
            Failure::config(format!("cannot connect to {}: {error}; {advice}", self.config.origin()))
        })
    }

    /// Sends one request.
    pub async fn post(&self, body: &Body) -> Attempt {
        let Config { url, headers, key, .. } = self.config;
        let mut request = self.client.post(url.clone()).header("idempotency-key", &body.key);
        if let Some(key) = key {
            let now = Utc::now().timestamp();
            request = request
                .header("webhook-id", &body.key)
                .header("webhook-timestamp", now)
                .header("webhook-signature", sign(key, &body.key, now, &body.content));
        }
        let request = request.header(CONTENT_TYPE, body.content_type).headers(headers.clone());
        match request.body(body.content.clone()).send().await {
            Ok(response) => self.read(response).await,
            Err(error) if error.is_connect() => Attempt::Unreachable(cause(&error.without_url())),
            Err(error) => Attempt::Unanswered(cause(&error.without_url())),
        }
    }

    async fn read(&self, mut response: Response) -> Attempt {
        let status = response.status();
        let retry_after = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        let retry_after = retry_after.and_then(|value| retry::retry_after(value, Utc::now()));
        let mut content = Vec::new();
        // The status counts even if the rest of the response fails.
        while content.len() < MAX_RESPONSE_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            content.extend_from_slice(&chunk);
        }
        let mut text = String::new();
        if !status.is_success() {
            // Mask first, because truncation could leave half a secret.
            let masked = self.config.masked(&String::from_utf8_lossy(&content));
            let printable = masked.trim().chars().map(|one| if one.is_control() { ' ' } else { one });
            text.extend(printable.take(MAX_QUOTED_CHARS));
        }
        Attempt::Answered { status, retry_after, text }
    }
}

/// Returns the innermost cause of an error. The outer ones only say that a request failed.
fn cause(error: &(dyn Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| (*error).source()).last().unwrap_or(error).to_string()
}

/// Returns the value of `webhook-signature`, as Standard Webhooks defines it.
fn sign(key: &[u8], id: &str, seconds: i64, content: &[u8]) -> String {
    let mac =
        Hmac::<Sha256>::new_from_slice(key).unwrap_or_else(|_| unreachable!("HMAC takes keys of any length"));
    let digest = mac.chain_update(format!("{id}.{seconds}.")).chain_update(content).finalize();
    format!("v1,{}", BASE64_STANDARD.encode(digest.into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_equals_that_of_openssl() {
        // printf %s 'm1.1700000000.{"a": 1.50}' | openssl dgst -sha256 -hmac s3cret -binary | base64
        assert_eq!(
            sign(b"s3cret", "m1", 1_700_000_000, br#"{"a": 1.50}"#),
            "v1,FiTy301q4xaI6FbQMDKcJVu3KuCitt16UtHHJq/u9ew="
        );
    }
}
