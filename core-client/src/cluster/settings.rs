//! Client settings and their validation.

use super::{
    address::{HostMapping, NodeAddress},
    certificates::Certificates,
    dialer::{ConnectionSettings, InMemoryConnector},
    dns::Resolver,
    headers::{CallHeaders, Credentials},
    tls::{Pem, TlsSettings},
    url::ServiceUrl,
};
use crate::{
    VERSION,
    error::{Error, ErrorKind, Result},
    metrics::MetricsRecorder,
    options::{OptionScope, OptionValue, Setting},
    retry::RetryPolicy,
    spelling::typed,
    telemetry::Tracing,
};
use hstreamdb_proto::{edition, metadata::EDITION};
use std::{collections::HashSet, fmt, sync::Arc, time::Duration};

/// Unvalidated client options. `finish` checks their combination.
#[derive(Clone)]
pub(crate) struct RawSettings {
    pub(crate) urls: Vec<String>,
    pub(crate) edition: Option<u16>,
    pub(crate) lazy_connect: bool,
    pub(crate) own_threads: bool,
    tls: TlsSettings,
    pub(crate) credentials: Credentials,
    pub(crate) names: Resolver,
    pub(crate) in_memory: Option<InMemoryConnector>,
    pub(crate) metadata: Vec<(String, String)>,
    /// The language in the user agent.
    pub(crate) language: &'static str,
    pub(crate) host_mapping: Vec<(String, String)>,
    request_timeout: Duration,
    statement_timeout: Duration,
    /// `None` unless the user has set it.
    total_timeout: Option<Duration>,
    connect_timeout: Duration,
    max_outage: Duration,
    retry: RetryPolicy,
    limits_attempts: bool,
    silence_timeout: Duration,
    node_check_interval: Duration,
    discovery_interval: Duration,
    max_receive_bytes: usize,
    pub(crate) recorder: Option<Arc<dyn MetricsRecorder>>,
    pub(crate) tracing: Tracing,
    channels_per_node: usize,
    http2_keepalive: Duration,
}

impl Default for RawSettings {
    fn default() -> Self {
        RawSettings {
            urls: Vec::new(),
            edition: None,
            lazy_connect: false,
            own_threads: false,
            tls: TlsSettings::default(),
            credentials: Credentials::default(),
            names: Resolver::default(),
            in_memory: None,
            metadata: Vec::new(),
            language: "rust",
            host_mapping: Vec::new(),
            request_timeout: Duration::from_secs(5),
            statement_timeout: Duration::ZERO,
            total_timeout: None,
            connect_timeout: Duration::from_secs(5),
            max_outage: Duration::from_secs(60),
            retry: RetryPolicy::default(),
            limits_attempts: false,
            silence_timeout: Duration::from_millis(500),
            node_check_interval: Duration::from_secs(2),
            discovery_interval: Duration::from_secs(30),
            max_receive_bytes: 32 << 20,
            recorder: None,
            tracing: Tracing::default(),
            channels_per_node: 1,
            http2_keepalive: Duration::ZERO,
        }
    }
}

impl RawSettings {
    pub(crate) fn set(&mut self, name: &str, value: OptionValue) -> Result<()> {
        let setting = Setting::new(OptionScope::Client, name, value)?;
        match setting.name() {
            "url" => self.urls.push(setting.text()?),
            "edition" => self.edition = Some(setting.integer()?),
            "lazy_connect" => self.lazy_connect = setting.bool()?,
            "tls_ca_pem" => self.tls.ca = Some(Pem::Text(setting.bytes()?)),
            "tls_ca_path" => self.tls.ca = Some(Pem::File(setting.text()?.into())),
            "tls_use_system_roots" => self.tls.use_system_roots = setting.bool()?,
            "tls_cert_pem" => self.tls.cert = Some(Pem::Text(setting.bytes()?)),
            "tls_cert_path" => self.tls.cert = Some(Pem::File(setting.text()?.into())),
            "tls_key_pem" => self.tls.key = Some(Pem::Text(setting.bytes()?)),
            "tls_key_path" => self.tls.key = Some(Pem::File(setting.text()?.into())),
            "tls_domain_name" => self.tls.domain_name = Some(setting.text()?),
            "auth_token" => self.credentials.auth_token = Some(setting.text()?),
            "username" => self.credentials.username = Some(setting.text()?),
            "password" => self.credentials.password = Some(setting.text()?),
            "metadata" => self.metadata = setting.text_map()?,
            "host_mapping" => self.host_mapping = setting.text_map()?,
            "request_timeout_ms" => self.request_timeout = setting.millis()?,
            "statement_timeout_ms" => self.statement_timeout = setting.millis()?,
            "total_timeout_ms" => self.total_timeout = Some(setting.millis()?),
            "connect_timeout_ms" => self.connect_timeout = setting.millis()?,
            "max_outage_ms" => self.max_outage = setting.millis()?,
            "retry_max_attempts" => {
                self.retry.max_attempts = setting.integer()?;
                self.limits_attempts = true;
            }
            "retry_base_ms" => self.retry.base = setting.millis()?,
            "retry_max_ms" => self.retry.max = setting.millis()?,
            "silence_timeout_ms" => self.silence_timeout = setting.millis()?,
            "node_check_interval_ms" => self.node_check_interval = setting.millis()?,
            "discovery_interval_ms" => self.discovery_interval = setting.millis()?,
            "max_receive_bytes" => self.max_receive_bytes = setting.integer()?,
            "channels_per_node" => self.channels_per_node = setting.integer()?,
            "http2_keepalive_ms" => self.http2_keepalive = setting.millis()?,
            _ => return Err(setting.refuse("this version does not use the option")),
        }
        Ok(())
    }

    /// Validates the options and converts them to [`Settings`].
    pub(crate) fn finish(&self) -> Result<Settings> {
        if let Some(year) = self.edition {
            edition::check(&year.to_string()).map_err(|reason| refuse("edition", &reason))?;
        }
        let (bootstrap, tls) = self.addresses()?;
        if !tls && self.tls.is_set() {
            return Err(refuse(
                "url",
                "TLS options are set, but the url does not ask for TLS; write hstreams://",
            ));
        }
        let mut metadata = self.metadata.clone();
        // Without this header, a node of release 1.0 applies other defaults to SQL and connectors.
        metadata.push((EDITION.to_owned(), edition::YEAR.to_owned()));
        let headers = CallHeaders::new(&self.credentials, &metadata)?;
        Ok(Settings {
            lazy_connect: self.lazy_connect,
            own_threads: self.own_threads,
            bootstrap,
            host_mapping: HostMapping::new(&self.host_mapping)?,
            request_timeout: self.request_timeout,
            statement_timeout: Some(self.statement_timeout).filter(|timeout| !timeout.is_zero()),
            total_timeout: TotalTimeout(self.total_timeout),
            connect_timeout: self.connect_timeout,
            max_outage: Some(self.max_outage).filter(|max| !max.is_zero()),
            retry: self.retry,
            limits_attempts: self.limits_attempts,
            silence_timeout: self.silence_timeout,
            node_check_interval: self.node_check_interval,
            discovery_interval: self.discovery_interval,
            recorder: self.recorder.clone(),
            tracing: self.tracing,
            connection: ConnectionSettings {
                tls: if tls { Some(Arc::new(Certificates::new(self.tls.clone())?)) } else { None },
                headers,
                names: self.names.clone(),
                in_memory: self.in_memory.clone(),
                user_agent: format!("hstreamdb-{}/{VERSION}", self.language),
                connect_timeout: self.connect_timeout,
                max_receive_bytes: self.max_receive_bytes,
                channels_per_node: self.channels_per_node.max(1),
                http2_keepalive: Some(self.http2_keepalive).filter(|every| !every.is_zero()),
            },
        })
    }

    /// Returns the bootstrap addresses, and whether they use TLS.
    fn addresses(&self) -> Result<(Vec<NodeAddress>, bool)> {
        let mut addresses: Vec<NodeAddress> = Vec::new();
        let mut tls = None;
        for text in &self.urls {
            let url = ServiceUrl::parse(text)?;
            if tls.is_some_and(|tls| tls != url.tls) {
                return Err(refuse("url", "some addresses ask for TLS and some do not"));
            }
            tls = Some(url.tls);
            addresses.extend(url.addresses);
        }
        let mut known = HashSet::new();
        addresses.retain(|address| known.insert(address.clone()));
        if addresses.is_empty() {
            return Err(refuse("url", "it is missing; write hstream://host:6570"));
        }
        Ok((addresses, tls.unwrap_or(false)))
    }
}

/// Omits credentials and metadata.
impl fmt::Debug for RawSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawSettings")
            .field("urls", &self.urls.len())
            .field("request_timeout", &self.request_timeout)
            .field("total_timeout", &TotalTimeout(self.total_timeout).of(Duration::ZERO))
            .field("connect_timeout", &self.connect_timeout)
            .field("max_outage", &self.max_outage)
            .field("retry", &self.retry)
            .field("statement_timeout", &self.statement_timeout)
            .field("silence_timeout", &self.silence_timeout)
            .field("node_check_interval", &self.node_check_interval)
            .field("discovery_interval", &self.discovery_interval)
            .field("max_receive_bytes", &self.max_receive_bytes)
            .field("channels_per_node", &self.channels_per_node)
            .field("http2_keepalive", &self.http2_keepalive)
            .finish_non_exhaustive()
    }
}

/// The configured time limit of a unary call, including retries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TotalTimeout(Option<Duration>);

impl TotalTimeout {
    const DEFAULT: Duration = Duration::from_secs(30);

    /// Returns the limit for a call whose attempts may take `min_timeout`. An explicit setting always
    /// applies.
    pub(crate) fn of(self, min_timeout: Duration) -> Duration {
        self.0.unwrap_or(Self::DEFAULT.max(min_timeout))
    }
}

/// Validated client settings.
#[derive(Clone)]
pub(crate) struct Settings {
    pub lazy_connect: bool,
    pub own_threads: bool,
    pub bootstrap: Vec<NodeAddress>,
    pub host_mapping: HostMapping,
    /// Timeout of one attempt of a unary call.
    pub request_timeout: Duration,
    /// Replaces it for a statement whose work grows with the data.
    pub statement_timeout: Option<Duration>,
    /// Timeout of a unary call, including retries and back-off.
    pub total_timeout: TotalTimeout,
    pub connect_timeout: Duration,
    /// Time without a server after which a reader or a push query fails. `None` means no limit.
    pub max_outage: Option<Duration>,
    pub retry: RetryPolicy,
    /// Whether the user has set the number of attempts, which then also holds in an outage.
    pub limits_attempts: bool,
    /// If a node sends no data for this long, retryable calls move to another node. Zero disables this.
    pub silence_timeout: Duration,
    /// Idle time after which a node with open streams is probed. Zero disables these probes.
    pub node_check_interval: Duration,
    pub discovery_interval: Duration,
    pub recorder: Option<Arc<dyn MetricsRecorder>>,
    pub tracing: Tracing,
    pub connection: ConnectionSettings,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("bootstrap", &self.bootstrap).finish_non_exhaustive()
    }
}

fn refuse(option: &str, reason: &str) -> Error {
    Error::new(ErrorKind::InvalidArgument, "set client option")
        .with_resource(typed(option))
        .with_message(reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{OptionKind, option_table};

    #[test]
    fn every_client_option_of_the_table_can_be_set() {
        for row in option_table().iter().filter(|row| row.scope == OptionScope::Client) {
            let value = match row.kind {
                OptionKind::Integer { max, .. } => OptionValue::Integer(max),
                OptionKind::TextMap => OptionValue::TextMap(Vec::new()),
                OptionKind::Bool => OptionValue::from(true),
                _ => OptionValue::from("x"),
            };
            RawSettings::default().set(row.name, value).unwrap();
        }
    }

    #[test]
    fn defaults_are_those_of_the_table() {
        let mut from_table = RawSettings::default();
        for row in option_table().iter().filter(|row| row.scope == OptionScope::Client) {
            if !row.default.is_empty() {
                from_table.set(row.name, row.default.into()).unwrap();
            }
        }
        let plain = RawSettings::default();
        assert_eq!(format!("{from_table:?}"), format!("{plain:?}"));
    }

    #[test]
    fn minimum_timeout_extends_only_the_default_total_timeout() {
        let seconds = Duration::from_secs;
        let total = |settings: &RawSettings| settings.finish().unwrap().total_timeout;
        let mut settings = RawSettings::default();
        settings.set("url", "hstream://a".into()).unwrap();
        assert_eq!(
            [0, 130].map(|min_timeout| total(&settings).of(seconds(min_timeout))),
            [30, 130].map(seconds)
        );
        settings.set("total_timeout_ms", 10_000.into()).unwrap();
        assert_eq!(
            [0, 130].map(|min_timeout| total(&settings).of(seconds(min_timeout))),
            [10, 10].map(seconds)
        );
    }

    #[test]
    fn only_the_year_2028_is_accepted() {
        let mut raw = RawSettings::default();
        raw.set("url", "hstream://a".into()).unwrap();
        raw.set("edition", 2028.into()).unwrap();
        raw.finish().unwrap();
        raw.set("edition", 2027.into()).unwrap();
        assert_eq!(raw.finish().unwrap_err().message(), edition::check("2027").unwrap_err());
    }

    #[test]
    fn the_list_of_options_omits_the_one_without_effect() {
        let error = RawSettings::default().set("native", true.into()).unwrap_err();
        assert!(
            error.message().starts_with("unknown option; the options are url, lazy_connect, "),
            "{error}"
        );
    }

    #[test]
    fn inconsistent_settings_are_refused() {
        let cases: [(&[(&str, &str)], &str); 5] = [
            (&[], "missing"),
            (&[("url", "hstream://a"), ("url", "hstreams://b")], "some do not"),
            (&[("url", "hstream://a"), ("tls_ca_pem", "-----BEGIN X")], "hstreams://"),
            (&[("url", "hstream://a"), ("username", "u")], "password"),
            (&[("url", "hstream://a:x")], "not a port"),
        ];
        for (options, reason) in cases {
            let mut settings = RawSettings::default();
            for (name, value) in options {
                settings.set(name, (*value).into()).unwrap();
            }
            let error = settings.finish().unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }

    #[test]
    fn several_urls_give_each_address_once() {
        let mut settings = RawSettings::default();
        settings.set("url", "hstreams://b,c".into()).unwrap();
        settings.set("url", "hstreams://a,[::1]:7000,b:6570".into()).unwrap();
        let (addresses, tls) = settings.addresses().unwrap();
        let shown: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["b:6570", "c:6570", "a:6570", "[::1]:7000"]);
        assert!(tls);
    }

    #[test]
    fn debug_shows_no_secrets() {
        let mut settings = RawSettings::default();
        for name in ["url", "auth_token", "username", "password", "tls_key_pem"] {
            settings.set(name, "hunter2".into()).unwrap();
        }
        settings.metadata.push(("x".into(), "hunter2".into()));
        assert!(!format!("{settings:?}").contains("hunter2"));
    }
}
