//! The address and credentials of a cluster.

use crate::text::plain;
use anstream::eprintln;
use anyhow::{Result, bail};
use hstreamdb::{Client, ClientBuilder, Error, ErrorKind};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Maps client options to command-line flags.
const OPTIONS: [(&str, &str); 6] = [
    ("url", "--service-url"),
    ("tls_ca_path", "--tls-ca"),
    ("tls_cert_path", "--tls-cert"),
    ("tls_key_path", "--tls-key"),
    ("auth_token", "--token"),
    ("on_misfit", "--on-misfit"),
];

/// The flag for a client option, if there is one.
pub(crate) fn flag_of(option: &str) -> Option<&'static str> {
    OPTIONS.iter().find(|(name, _)| *name == option).map(|(_, flag)| *flag)
}

/// Advice for an address at which [`speaks_http`] is true.
pub(crate) const HTTP_PORT: &str = "this is the HTTP port of a node, or another web server: clients use the server's --port, 6570 by default";

/// Whether the error shows that a web server responded. The statuses of a gateway that may soon reach a node do not
/// count.
pub(crate) fn speaks_http(error: &Error) -> bool {
    error.http_status().is_some_and(|status| status < 500 && status != 429)
}

/// Whether the client rejected an option before contacting a server.
pub(crate) fn is_about_option(error: &Error) -> bool {
    error.operation() == "set client option"
}

/// Replaces client option names in an error with the matching flags.
pub(crate) fn with_options(error: Error) -> Error {
    let of_client = error.resource().filter(|_| is_about_option(&error));
    match of_client.and_then(|name| OPTIONS.iter().find(|(option, flag)| [option, flag].contains(&&name))) {
        Some((_, option)) => error.with_operation("option").with_resource(*option),
        None => error,
    }
}

/// Delay between connection attempts.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Everything needed to connect to a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Access {
    pub service_url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_ca: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_cert: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_key: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// A saved context may have this field. It is only checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edition: Option<u16>,
}

impl Access {
    /// Connects to the first node that responds, retrying for up to `retry_timeout`. If `reports_retries` is set,
    /// prints one notice about retrying.
    ///
    /// # Errors
    /// An option is invalid, no node responded in time, or the token was rejected.
    pub(crate) async fn open(&self, retry_timeout: Duration, reports_retries: bool) -> Result<Client> {
        let until = Instant::now() + retry_timeout;
        let mut reported = !reports_retries;
        loop {
            let error = match self.builder()?.connect().await {
                Ok(client) => return Ok(client),
                Err(error) if speaks_http(&error) => {
                    // Drop the source error, which holds the unreadable response.
                    let error = Error::new(error.kind(), "connect").with_resource(&*self.service_url);
                    return Err(error.with_message(HTTP_PORT).into());
                }
                Err(error) => with_options(error),
            };
            let hopeful = matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout);
            if !hopeful || Instant::now() + RETRY_DELAY >= until {
                return Err(error.into());
            }
            if !reported {
                let error = plain(&error.to_string());
                eprintln!("hstream: {error}; trying again for {} s", retry_timeout.as_secs());
                reported = true;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Whether the connection is encrypted.
    pub(crate) fn is_secure(&self) -> bool {
        let scheme = self.service_url.split_once("://").map_or("", |(scheme, _)| scheme);
        self.tls_ca.is_some()
            || ["hstreams", "https"].iter().any(|secure| scheme.eq_ignore_ascii_case(secure))
    }

    /// # Errors
    /// An option is invalid.
    pub(crate) fn builder(&self) -> Result<ClientBuilder> {
        // Upstream tools also accept addresses without a scheme.
        let scheme = match (self.service_url.contains("://"), self.is_secure()) {
            (true, _) => "",
            (false, true) => "hstreams://",
            (false, false) => "hstream://",
        };
        let mut builder = Client::builder().url(format!("{scheme}{}", self.service_url));
        if let Some(path) = &self.tls_ca {
            builder = builder.ca_path(path).map_err(with_options)?;
        }
        if let (Some(chain), Some(key)) = (&self.tls_cert, &self.tls_key) {
            if !self.is_secure() {
                bail!(
                    "--tls-cert: a client certificate needs TLS; give --tls-ca, or hstreams:// in --service-url"
                );
            }
            builder = builder.identity_path(chain, key).map_err(with_options)?;
        }
        if let Some(token) = &self.token {
            builder = builder.auth_token(token).map_err(with_options)?;
        }
        Ok(builder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_options_of_the_command_line() {
        let missing = PathBuf::from("nowhere.pem");
        let access =
            Access { service_url: "hstreams://a".into(), tls_ca: Some(missing), ..Access::default() };
        let error = Error::new(ErrorKind::InvalidArgument, "set client option").with_resource("tls_ca_path");
        assert_eq!(with_options(error).resource(), Some("--tls-ca"));
        let access = Access { token: Some("a\nb".into()), ..access };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let error = runtime.block_on(access.open(Duration::ZERO, false)).unwrap_err().to_string();
        assert!(error.starts_with("option \"--t"), "{error}");
    }
}
