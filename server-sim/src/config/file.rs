//! Parses the YAML configuration file, which uses the keys of upstream servers.

use super::http::{HostName, OptionalPort};
use super::memory::{MemorySize, StateSize};
use super::secret::Secret;
use crate::auth::Token;
use crate::listener::ExtraListener;
use crate::tls::InternalTlsMode;
use hstreamdb_proto::parse::encoding;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_saphyr::UserMessageFormatter;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// Hint for the different TLS keys of some upstream releases. Ignoring those keys would leave the server on
/// plaintext.
const TLS_KEYS: &str = "TLS is set with enable-tls, tls-key-path, tls-cert-path and tls-ca-path here";

/// The whole file. Unknown keys are rejected.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct File {
    #[serde(deserialize_with = "or_default")]
    pub(super) hserver: Server,
    #[serde(deserialize_with = "or_default")]
    pub(super) hstore: Store,
    #[serde(deserialize_with = "or_default")]
    pub(super) store: Shared,
    /// The Kafka front end of the upstream server.
    kafka: IgnoredKey,
}

macro_rules! section {
    (
        $(#[$doc:meta])* $section:ident in $name:literal
        { $($key:ident: $kind:ty,)* }
        meaningless { $($other:ident = $other_name:literal,)* }
    ) => {
        $(#[$doc])*
        #[derive(Default, Deserialize)]
        #[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
        pub(super) struct $section {
            $(pub(super) $key: Option<$kind>,)*
            $($other: IgnoredKey,)*
        }

        impl $section {
            fn meaningless(&self) -> impl Iterator<Item = String> {
                let given: &[(&str, &IgnoredKey)] = &[$((concat!($name, ".", $other_name), &self.$other),)*];
                let given = given.iter().filter(|(_, given)| given.0);
                given.map(|(key, _)| (*key).to_owned()).collect::<Vec<_>>().into_iter()
            }
        }

        // Values may be secrets.
        impl std::fmt::Debug for $section {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($section)).finish_non_exhaustive()
            }
        }
    };
}

section! {
    /// All settings except storage.
    Server in "hserver"
    {
        id: u32,
        bind_address: IpAddr,
        port: u16,
        internal_port: u16,
        http_port: OptionalPort,
        http_address: IpAddr,
        http_hosts: Vec<HostName>,
        postgres_port: OptionalPort,
        postgres_address: IpAddr,
        postgres_allow_plaintext: bool,
        postgres_client_time_zone: bool,
        postgres_edition: u16,
        advertised_address: String,
        advertised_listeners: BTreeMap<String, Vec<Listener>>,
        listeners_security_protocol_map: String,
        max_record_size: u32,
        max_connections: u32,
        memory_limit: MemorySize,
        max_state_size: StateSize,
        edition: u16,
        pause_queries: bool,
        auto_resume_queries: bool,
        pause_connectors: bool,
        count_delayed_records: bool,
        sql_dialect: u32,
        tokens: Vec<Token>,
        token_path: PathBuf,
        insecure: bool,
        enable_tls: bool,
        tls_key_path: PathBuf,
        tls_cert_path: PathBuf,
        tls_ca_path: PathBuf,
        webhooks_without_client_cert: bool,
        reload_on_sighup: bool,
        log_level: String,
        log_format: String,
        log_with_color: bool,
        file_log_path: PathBuf,
        file_log_size: u64,
        file_log_num: u32,
        seed_nodes: String,
        gossip_address: String,
        cluster_name: String,
        copy_name: String,
        auto_init: bool,
        gossip_key: Secret,
        gossip_key_path: PathBuf,
        internal_tls: InternalTlsMode,
        internal_tls_key_path: PathBuf,
        internal_tls_cert_path: PathBuf,
        internal_tls_ca_path: PathBuf,
        lease_ms: u64,
        gossip: Gossip,
        hstream_io: Value,
    }
    meaningless {
        metastore_uri = "metastore-uri",
        connector_meta_store = "connector-meta-store",
        hstream_processing = "hstream-processing",
        cache_store = "cache-store",
        grpc = "grpc",
        log_flush_immediately = "log-flush-immediately",
        experimental = "experimental",
    }
}

section! {
    /// Failure detection and gossip settings. Times are in microseconds.
    Gossip in "hserver.gossip"
    {
        gossip_fanout: u32,
        retransmit_mult: u32,
        gossip_interval: u64,
        probe_interval: u64,
        roundtrip_timeout: u64,
        indirect_probes: u32,
        suspicion_mult: u32,
        push_pull_interval: u64,
        max_local_health: u32,
    }
    meaningless {
        join_worker_concurrency = "join-worker-concurrency",
    }
}

section! {
    /// Settings of the embedded store.
    Store in "hstore"
    {
        data_dir: PathBuf,
        serve_damaged_log: bool,
        verify_log: bool,
    }
    meaningless {
        log_level = "log-level",
        checkpoint_replication_factor = "checkpoint-replication-factor",
        store_admin = "store-admin",
        store_config = "store-config",
    }
}

section! {
    /// Settings of a store that several nodes share.
    Shared in "store"
    {
        url: Secret,
        replicas: usize,
        stream_replicas: usize,
        min_stream_replicas: usize,
        credentials_path: PathBuf,
        tls_ca_path: PathBuf,
        tls_cert_path: PathBuf,
        tls_key_path: PathBuf,
        timeout_ms: u64,
        start_timeout_ms: u64,
    }
    meaningless {}
}

/// One address of a listener key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Listener {
    address: String,
    port: u16,
}

/// Records whether an ignored key was present, with any value.
#[derive(Debug, Default)]
struct IgnoredKey(bool);

impl<'de> Deserialize<'de> for IgnoredKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| IgnoredKey(true))
    }
}

/// Deserialises an empty section, which YAML writes as a key without a value, as its default.
fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl File {
    /// Reads the file at `path`.
    ///
    /// # Errors
    /// A one-sentence message with the path and, for a parse error, the line.
    pub(super) fn read(path: &Path) -> Result<File, String> {
        let text = encoding::read(path)
            .map_err(|error| format!("cannot read the configuration file {}: {error}", path.display()))?;
        Self::parse(&text).map_err(|error| format!("the configuration file {} {error}", path.display()))
    }

    pub(super) fn parse(text: &str) -> Result<File, String> {
        // An empty document is a valid file with no settings.
        let parsed = serde_saphyr::from_str::<Option<File>>(text);
        parsed.map(Option::unwrap_or_default).map_err(|error| {
            let error = error.without_snippet();
            let reason = error.render_with_formatter(&UserMessageFormatter);
            let reason = reason.lines().next().unwrap_or_default();
            let line = error.location().and_then(|location| usize::try_from(location.line()).ok());
            let key = line.and_then(|line| text.lines().nth(line.checked_sub(1)?)).and_then(key_in);
            if let (Some(line), Some(key @ ("security-protocol" | "security-protocols"))) = (line, key) {
                return format!("is wrong at {key:?} in line {line}: {TLS_KEYS}");
            }
            let key = key.map(|key| format!(" at {key:?}")).unwrap_or_default();
            match line {
                Some(line) if !reason.contains(" at line ") => {
                    format!("is wrong{key} in line {line}: {reason}")
                }
                _ => format!("is wrong{key}: {reason}"),
            }
        })
    }

    /// Returns the keys that are present but ignored.
    pub(super) fn meaningless(&self) -> Vec<String> {
        let kafka = self.kafka.0.then(|| "kafka".to_owned());
        let gossip = self.hserver.gossip.iter().flat_map(Gossip::meaningless);
        let stores = self.hstore.meaningless().chain(self.store.meaningless());
        self.hserver.meaningless().chain(gossip).chain(stores).chain(kafka).collect()
    }
}

/// Returns the key of a line without its value, which may be a secret.
fn key_in(line: &str) -> Option<&str> {
    let (key, _) = line.trim_start_matches([' ', '\t', '-']).split_once(':')?;
    Some(key)
}

impl Server {
    /// Returns the extra listeners, ordered by key.
    ///
    /// # Errors
    /// A message that names the invalid entry and the reason.
    pub(super) fn listeners(&self) -> Result<Vec<ExtraListener>, String> {
        let by_key = self.advertised_listeners.iter().flatten();
        let entries = by_key.flat_map(|(key, entries)| entries.iter().map(move |entry| (key, entry)));
        entries
            .map(|(key, entry)| {
                ExtraListener::new(key, &entry.address, entry.port)
                    .map_err(|reason| format!("the entry {:?} of {key:?} {reason}", entry.address))
            })
            .collect()
    }
}
