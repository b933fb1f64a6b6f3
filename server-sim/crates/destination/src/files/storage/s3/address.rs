//! The settings that say where a bucket is, and the client for exactly that host.

use hstream_airbyte::{
    failure::{Failure, Result},
    permissions::Permissions,
    settings::{Secret, Settings},
    tls::{self, Encryption},
};
use object_store::{
    ClientOptions, RetryConfig, StaticCredentialProvider,
    aws::{AmazonS3, AmazonS3Builder, AwsCredential, Checksum, S3ConditionalPut},
    client::{HttpClient, HttpConnector},
    path::Path,
};
use reqwest::{Url, redirect::Policy};
use serde_json::{Value, json};
use std::{net::IpAddr, sync::Arc, time::Duration};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// The runtime retries a failed run, so the client only bridges short faults.
pub const MAX_RETRIES: usize = 5;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
pub struct Address {
    pub bucket: String,
    pub path: Path,
    pub region: String,
    /// The server that gets all requests. Unless `path_style` is set, its name starts with the bucket.
    url: Url,
    path_style: bool,
    /// Whether uploads have a checksum header, which Object Lock requires and some compatible servers refuse.
    checksums: bool,
    access_key_id: Secret,
    secret_access_key: Secret,
    session_token: Option<Secret>,
    ca_certificate: Option<String>,
}

impl Address {
    /// Returns the JSON Schemas of the settings.
    pub fn properties() -> Value {
        let text = |description: &str| json!({"type": "string", "description": description});
        let secret =
            |description: &str| json!({"type": "string", "description": description, "airbyte_secret": true});
        json!({
            "bucket": text("Name of an existing bucket."),
            "path": text("Folder within the bucket. Each stream gets a folder below it."),
            "region": {"type": "string", "default": "us-east-1", "description": "Region of the bucket."},
            "endpoint": text("URL of a compatible server, such as https://minio.example.com:9000. Defaults to AWS."),
            "path_style": {"type": "boolean", "description":
                "Puts the bucket into the path of the URL instead of the host name. Defaults to true with an endpoint."},
            "checksums": {"type": "boolean", "description":
                "Sends a SHA-256 checksum with each upload, which Object Lock requires. Defaults to true for AWS."},
            "access_key_id": secret("Id of the access key."),
            "secret_access_key": secret("Secret of the access key."),
            "session_token": secret("Token of temporary credentials."),
            "ca_certificate": {"type": "string", "multiline": true,
                "description": "PEM text of the CAs to trust. Defaults to the system's CAs."},
        })
    }

    /// Reads the settings, and checks that the operator allows the host.
    pub fn parse(settings: &Settings, permissions: &Permissions) -> Result<Address> {
        let bucket = settings.required("bucket", "the bucket")?;
        let region = settings.text("region")?.unwrap_or_else(|| "us-east-1".to_owned());
        // Both become parts of a URL.
        for (key, name, others) in [("bucket", &bucket, "-._"), ("region", &region, "-_")] {
            let is_plain = |character: char| character.is_ascii_alphanumeric() || others.contains(character);
            if name.len() > 255 || !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_plain) {
                return Err(Failure::config(format!(
                    "{key:?} must be only a name, made of letters, digits and the characters {others}"
                )));
            }
        }
        let endpoint = settings.text("endpoint")?;
        // AWS's certificates do not cover host names with further dots.
        let path_style =
            settings.boolean("path_style")?.unwrap_or(endpoint.is_some() || bucket.contains('.'));
        let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com{suffix}"));
        let url = url(&endpoint, Some(&*bucket).filter(|_| !path_style))?;
        permissions.server(host(&url), url.port_or_known_default().unwrap_or_default())?;
        let path = Path::parse(settings.text("path")?.unwrap_or_default()).map_err(|_| {
            Failure::config(
                "\"path\" must be folder names with single slashes, without .. or control characters",
            )
        })?;
        let required = |key: &str, meaning: &str| credential(key, settings.required(key, meaning)?);
        let is_aws = host(&url).trim_end_matches(".cn").ends_with(".amazonaws.com");
        Ok(Address {
            bucket,
            path,
            region,
            url,
            path_style,
            checksums: settings.boolean("checksums")?.unwrap_or(is_aws),
            access_key_id: required(
                "access_key_id",
                "the access key; the server's own credentials are never used",
            )?,
            secret_access_key: required("secret_access_key", "the secret of the access key")?,
            session_token: settings
                .text("session_token")?
                .map(|token| credential("session_token", token))
                .transpose()?,
            ca_certificate: settings.text("ca_certificate")?,
        })
    }

    /// Returns the scheme, host and port.
    pub fn server(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    /// Creates a client with static credentials that uses no proxy and follows no redirect.
    pub fn client(&self, max_retries: usize) -> Result<AmazonS3> {
        let tls = match self.url.scheme() {
            "https" => tls::client_config(Encryption::VerifyFull, self.ca_certificate.as_deref())?,
            _ => tls::client_config(Encryption::Disable, None)?,
        };
        let http = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .no_proxy()
            .redirect(Policy::none())
            .http1_only()
            .user_agent(concat!("hstream-destination/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        let http = http.build().map_err(|error| Failure::system(format!("cannot set up HTTP: {error}")))?;
        let credential = AwsCredential {
            key_id: self.access_key_id.0.clone(),
            secret_key: self.secret_access_key.0.clone(),
            token: self.session_token.clone().map(|token| token.0),
        };
        let builder = AmazonS3Builder::new();
        let builder =
            if self.checksums { builder.with_checksum_algorithm(Checksum::SHA256) } else { builder };
        builder
            .with_bucket_name(&self.bucket)
            .with_region(&self.region)
            .with_endpoint(self.server())
            .with_virtual_hosted_style_request(!self.path_style)
            .with_credentials(Arc::new(StaticCredentialProvider::new(credential)))
            .with_conditional_put(S3ConditionalPut::ETagMatch)
            .with_retry(RetryConfig { max_retries, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() })
            .with_http_connector(Connector(http))
            .build()
            .map_err(|error| Failure::system(format!("cannot set up the S3 client: {error}")))
    }
}

#[derive(Debug)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

/// Parses an endpoint, and puts `bucket` before its host name.
fn url(endpoint: &str, bucket: Option<&str>) -> Result<Url> {
    let is_server = |url: &Url| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte);
        matches!(url.scheme(), "http" | "https")
            && url.as_str() == format!("{}/", url.origin().ascii_serialization())
            && host(url).bytes().all(is_plain)
    };
    let mut url = Url::parse(endpoint).ok().filter(is_server).ok_or_else(|| {
        Failure::config(
            "\"endpoint\" must be a URL such as https://minio.example.com:9000, without a user or a path",
        )
    })?;
    if let Some(bucket) = bucket {
        let name = format!("{bucket}.{}", host(&url));
        if host(&url).parse::<IpAddr>().is_ok() || url.set_host(Some(&name)).is_err() {
            return Err(Failure::config(
                "the bucket cannot be a part of this host name; set \"path_style\" to true",
            ));
        }
    }
    Ok(url)
}

/// Returns the host without the brackets of an IPv6 address.
fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

/// Checks that a credential can be a part of an HTTP header.
fn credential(key: &str, text: String) -> Result<Secret> {
    if text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
        return Ok(Secret(text));
    }
    Err(Failure::config(format!("{key:?} has a line break or another character that is not printable ASCII")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses settings, which connects to nothing.
    fn parse(mut config: Value, allowed: &str) -> std::result::Result<String, String> {
        let config = config.as_object_mut().unwrap();
        for key in ["bucket", "access_key_id", "secret_access_key"] {
            config.entry(key).or_insert(json!("lake"));
        }
        let permissions =
            Permissions { hosts: Some(vec![allowed.parse().unwrap()]), ..Permissions::default() };
        let address = Address::parse(&Settings(config.clone()), &permissions);
        address.map(|address| address.server()).map_err(|failure| failure.message)
    }

    #[test]
    fn the_host_that_gets_the_requests_must_be_allowed() {
        for (config, allowed, server) in [
            (json!({}), "lake.s3.us-east-1.amazonaws.com:443", "https://lake.s3.us-east-1.amazonaws.com"),
            (
                json!({"bucket": "a.b", "region": "cn-north-1"}),
                "s3.cn-north-1.amazonaws.com.cn",
                "https://s3.cn-north-1.amazonaws.com.cn",
            ),
            (json!({"endpoint": "http://[::1]:9000/"}), "[::1]:9000", "http://[::1]:9000"),
            (
                json!({"endpoint": "http://Store.example", "path_style": "false"}),
                "lake.store.example:80",
                "http://lake.store.example",
            ),
        ] {
            assert_eq!(parse(config.clone(), allowed).as_deref(), Ok(server));
            assert!(parse(config, "store.example").is_err(), "{server}");
        }
    }

    #[test]
    fn malformed_settings_are_named() {
        for (key, value) in [
            ("bucket", "s3://lake"),
            ("bucket", ".."),
            ("region", "store.example/"),
            ("endpoint", "store.example:9000"),
            ("endpoint", "https://user@store.example"),
            ("endpoint", "https://store.example/lake"),
            ("path", "a/../b"),
            ("access_key_id", ""),
            ("session_token", "a\n"),
        ] {
            let message = parse(json!({key: value}), "*").unwrap_err();
            assert!(message.starts_with(&format!("{key:?}")), "{message}");
        }
        let address = json!({"endpoint": "http://127.0.0.1", "path_style": false});
        assert!(parse(address, "*").unwrap_err().contains("path_style"));
    }
}
