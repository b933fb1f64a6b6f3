//! Command-line options that select a cluster and supply credentials.

use crate::access::Access;
use crate::contexts;
use crate::show::Show;
use anyhow::{Context as _, Result};
use clap::Args;
use hstreamdb::Client;
use std::path::PathBuf;
use std::time::Duration;

/// The `--help` heading for these options.
const HEADING: &str = "Connection";

#[derive(Debug, Args)]
pub(crate) struct Connection {
    /// Host name or address of a node [default: 127.0.0.1]
    #[arg(long, global = true, help_heading = HEADING)]
    host: Option<String>,
    /// Client port of that node [default: 6570]
    #[arg(long, global = true, help_heading = HEADING)]
    port: Option<u16>,
    /// URL of one or more nodes, instead of --host and --port
    #[arg(
        long,
        global = true,
        help_heading = HEADING,
        value_name = "hstream(s)://HOST:PORT,...",
        conflicts_with_all = ["host", "port"]
    )]
    service_url: Option<String>,
    /// Use a context saved with `hstream context add` [default: HSTREAM_CONTEXT, or the current context]
    #[arg(long, global = true, help_heading = HEADING, value_name = "NAME", conflicts_with_all = ["host", "port", "service_url"])]
    context: Option<String>,
    /// PEM file with the trusted certificate authorities; enables TLS
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// PEM file with the client's private key
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// PEM file with the client's certificate chain
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Authentication token, sent as `authorization: Basic <token>`
    #[arg(long, global = true, help_heading = HEADING, env = TOKEN, hide_env_values = true)]
    token: Option<String>,
    /// Seconds to keep retrying while no server responds
    #[arg(long, global = true, help_heading = HEADING, value_name = "SECONDS", default_value_t = 60)]
    retry_timeout: u64,
}

/// The environment variable for the token.
const TOKEN: &str = "HSTREAM_TOKEN";

/// The destination cluster of a copy.
#[derive(Debug, Args)]
pub(crate) struct Destination {
    /// URL of the destination cluster [default: the source cluster]
    #[arg(long, value_name = "hstream(s)://HOST:PORT,...")]
    to_service_url: Option<String>,
    /// Context of the destination cluster, saved with `hstream context add`
    #[arg(long, value_name = "NAME", conflicts_with = "to_service_url")]
    to_context: Option<String>,
    /// Like --tls-ca, for the destination cluster
    #[arg(long, value_name = "FILE", requires = "to_service_url")]
    to_tls_ca: Option<PathBuf>,
    /// Like --tls-key, for the destination cluster
    #[arg(long, value_name = "FILE", requires_all = ["to_tls_cert", "to_service_url"])]
    to_tls_key: Option<PathBuf>,
    /// Like --tls-cert, for the destination cluster
    #[arg(long, value_name = "FILE", requires = "to_tls_key")]
    to_tls_cert: Option<PathBuf>,
    /// Like --token, for the destination cluster
    #[arg(long, value_name = "TOKEN", requires = "to_service_url")]
    to_token: Option<String>,
}

impl Connection {
    /// Connects to the first node that responds. With `--json`, no retry notice precedes the error on stderr.
    ///
    /// # Errors
    /// An option is invalid, no node responded in time, or the token was rejected.
    pub(crate) async fn open(&self, show: Show) -> Result<Client> {
        self.access()?.open(Duration::from_secs(self.retry_timeout), !show.json).await
    }

    /// Merges the options with the context. An address on the command line disables the current context, so that its
    /// token is never sent to another cluster.
    ///
    /// # Errors
    /// The context does not exist, or the file cannot be read.
    pub(crate) fn access(&self) -> Result<Access> {
        let url = self.url();
        let kept = match &self.context {
            Some(name) => Some(contexts::find(name)?),
            None if url.is_some() => None,
            None => contexts::current()?,
        };
        let kept = kept.unwrap_or_default();
        let url = url.or(Some(kept.service_url).filter(|url| !url.is_empty()));
        Ok(Access {
            service_url: url.unwrap_or_else(|| self.url_of("127.0.0.1", 6570)),
            tls_ca: self.tls_ca.clone().or(kept.tls_ca),
            tls_cert: self.tls_cert.clone().or(kept.tls_cert),
            tls_key: self.tls_key.clone().or(kept.tls_key),
            token: self.token.clone().or(kept.token),
            edition: None,
        })
    }

    /// The options to save as a context. A token from the environment is not saved.
    ///
    /// # Errors
    /// No address was given.
    pub(crate) fn given(&self) -> Result<Access> {
        let absolute = |path: &Option<PathBuf>| path.as_ref().map(std::path::absolute).transpose();
        Ok(Access {
            service_url: self.url().context("name the cluster with --service-url, or --host and --port")?,
            tls_ca: absolute(&self.tls_ca)?,
            tls_cert: absolute(&self.tls_cert)?,
            tls_key: absolute(&self.tls_key)?,
            token: self.token.clone().filter(|token| std::env::var(TOKEN).as_ref() != Ok(token)),
            edition: None,
        })
    }

    fn url(&self) -> Option<String> {
        if self.service_url.is_some() || (self.host.is_none() && self.port.is_none()) {
            return self.service_url.clone();
        }
        Some(self.url_of(self.host.as_deref().unwrap_or("127.0.0.1"), self.port.unwrap_or(6570)))
    }

    fn url_of(&self, host: &str, port: u16) -> String {
        let scheme = if self.tls_ca.is_some() { "hstreams" } else { "hstream" };
        match host.contains(':') && !host.starts_with('[') {
            true => format!("{scheme}://[{host}]:{port}"),
            false => format!("{scheme}://{host}:{port}"),
        }
    }
}

impl Destination {
    /// Whether the destination is the source cluster.
    pub(crate) fn is_same(&self) -> bool {
        self.to_service_url.is_none() && self.to_context.is_none()
    }

    /// # Errors
    /// As for [`Connection::open`].
    pub(crate) async fn open(&self, source: &Client) -> Result<Client> {
        let access = match (&self.to_service_url, &self.to_context) {
            (Some(url), _) => Access {
                service_url: url.clone(),
                tls_ca: self.to_tls_ca.clone(),
                tls_cert: self.to_tls_cert.clone(),
                tls_key: self.to_tls_key.clone(),
                token: self.to_token.clone(),
                edition: None,
            },
            (None, Some(name)) => contexts::find(name)?,
            (None, None) => return Ok(source.clone()),
        };
        access.open(Duration::ZERO, false).await.context("the destination cluster")
    }
}
