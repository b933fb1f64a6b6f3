//! Server configuration. Flags and environment variables override the configuration file, which overrides the
//! defaults.

mod cluster;
mod connectors;
mod file;
mod fixed;
mod flags;
mod http;
mod internal_tls;
mod memory;
mod protection;
mod secret;
mod store;
mod test_server;

pub use flags::Arguments;

use crate::auth::{Token, Tokens};
use crate::backup::{BackupFlags, Command};
use crate::cluster::ClusterConfig;
use crate::limits::Limits;
use crate::listener::{ExtraListener, apply_protocols, parse_listeners, without_certificates};
use crate::node_state::config::NodeConfig;
use crate::postgres::PostgresListen;
use crate::tls::{InternalTls, TlsFiles};
use file::{File, Server};
use flags::Subcommand;
use hstream_query::engine::{Dialect, Engine};
use hstream_query::{StateLimit, WithDefaultDialect};
use http::HostName;
use std::mem::take;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tracing::Level;

/// The configuration file that is read if it exists and `--config-path` is not given.
const DEFAULT_FILE: &str = "/etc/hstream/config.yaml";
/// Upper limit of `max-record-size`. A batch must fit in a request with room to spare.
const MAX_RECORD_SIZE: u32 = 8 * 1024 * 1024;
/// Suffixes of the flags and keys that name a metadata store of the upstream server.
const FOREIGN_STORES: [&str; 2] = ["metastore-uri", "connector-meta-store"];
/// Default size and number of log files, as on upstream servers.
const LOG_FILE_BYTES: u64 = 20 * 1024 * 1024;
const LOG_FILES: u32 = 10;

/// The validated settings of a server process.
#[derive(Debug)]
pub struct Settings {
    /// The node configuration.
    pub node: NodeConfig,
    /// The command to run instead of serving, with its backup folder.
    pub command: Option<(Command, PathBuf)>,
    /// The number of nodes to run in this process on one store, if more than one.
    pub nodes: Option<u32>,
    /// The logging settings.
    pub log: LogSettings,
    /// Flags and configuration keys that were given but are ignored.
    pub meaningless: Vec<String>,
    /// Warnings about the settings, for the operator.
    pub warnings: Vec<String>,
}

/// Settings of the whole process. They are separate because the released [`Settings`] cannot gain a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProcessSettings {
    pub log_format: LogFormat,
    /// In bytes.
    pub memory_limit: Option<usize>,
    pub state_limit: StateLimit,
    pub pauses_queries: bool,
    pub pauses_connectors: bool,
    pub reloads_on_hangup: bool,
    pub webhooks_without_client_cert: bool,
    pub postgres: Option<PostgresListen>,
    pub internal_tls: Option<InternalTls>,
}

/// Logging settings.
#[derive(Debug, Clone)]
pub struct LogSettings {
    /// The lowest level that is logged.
    pub level: Level,
    /// Whether to colour the output. `None` colours it only on a terminal.
    pub color: Option<bool>,
    /// The file to log to instead of stderr.
    pub file: Option<LogFile>,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

/// A log file with size-based rotation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFile {
    /// Path of the current file. Rotated files have a numeric suffix.
    pub path: PathBuf,
    /// Size in bytes at which the file is rotated.
    pub max_bytes: u64,
    /// Number of files to keep, including the current one.
    pub files: u32,
}

impl Arguments {
    /// Reads the configuration file, if any, applies the flags over it, and validates the result.
    ///
    /// # Errors
    /// A one-sentence message that names the invalid flag, or the file and line, and the reason.
    pub fn settle(self) -> Result<Settings, String> {
        self.settle_process().map(|(settings, _)| settings)
    }

    /// Like [`Arguments::settle`]. It also returns the settings of the process.
    pub(crate) fn settle_process(self) -> Result<(Settings, ProcessSettings), String> {
        let file = match &self.config_path {
            Some(path) => File::read(path)?,
            None if Path::new(DEFAULT_FILE).exists() => File::read(Path::new(DEFAULT_FILE))?,
            None => File::default(),
        };
        let is_insecure = self.insecure.or(file.hserver.insecure).unwrap_or_default();
        let serves = self.command.is_none();
        let mut process = self.process(&file)?;
        let settings = self.over(file)?;
        if serves && !is_insecure {
            protection::check(&settings.node, process.postgres)?;
        }
        if let Some(postgres) = &mut process.postgres {
            postgres.allows_plaintext |= is_insecure && settings.node.tls.is_none();
        }
        Ok((settings, process))
    }

    fn process(&self, file: &File) -> Result<ProcessSettings, String> {
        let log_format = match self.log_format.as_deref().or(file.hserver.log_format.as_deref()) {
            None | Some("text") => LogFormat::Text,
            Some("json") => LogFormat::Json,
            Some(other) => {
                return Err(format!("--log-format: {other:?} is not a log format; use text or json"));
            }
        };
        let server = &file.hserver;
        self.fixed.check(server)?;
        let host = self.postgres_address.or(server.postgres_address).unwrap_or(Ipv4Addr::LOCALHOST.into());
        let allows_plaintext =
            self.postgres_allow_plaintext.or(server.postgres_allow_plaintext).unwrap_or_default();
        let port = self.postgres_port.or(server.postgres_port).and_then(|port| port.0);
        let client_authorities = self.tls_ca_path.clone().or(server.tls_ca_path.clone());
        let internal_tls = self.internal_tls.over(server, client_authorities)?;
        if internal_tls.is_some() && self.nodes.is_some_and(|nodes| nodes > 1) {
            return Err(
                "--internal-tls cannot be used with --nodes; run each node in its own process".to_owned()
            );
        }
        Ok(ProcessSettings {
            internal_tls,
            postgres: port
                .map(|port| PostgresListen { address: SocketAddr::new(host, port), allows_plaintext }),
            log_format,
            memory_limit: self.memory_limit.or(file.hserver.memory_limit).map(|size| size.0),
            state_limit: self
                .max_state_size
                .or(file.hserver.max_state_size)
                .map_or(StateLimit::DEFAULT, |size| size.0),
            pauses_queries: self.pause_queries.or(file.hserver.pause_queries).unwrap_or_default(),
            pauses_connectors: self.pause_connectors.or(file.hserver.pause_connectors).unwrap_or_default(),
            reloads_on_hangup: self.reload_on_sighup.or(file.hserver.reload_on_sighup).unwrap_or_default(),
            webhooks_without_client_cert: self
                .webhooks_without_client_cert
                .or(file.hserver.webhooks_without_client_cert)
                .unwrap_or_default(),
        })
    }

    fn over(mut self, file: File) -> Result<Settings, String> {
        let mut meaningless: Vec<String> = self.meaningless().into_iter().map(str::to_owned).collect();
        meaningless.extend(file.meaningless());
        let (stores, mut meaningless): (Vec<_>, Vec<_>) = meaningless
            .into_iter()
            .partition(|name| FOREIGN_STORES.iter().any(|store| name.ends_with(store)));
        let mut server = file.hserver;
        let embedded = file.hstore;
        let default = NodeConfig::default();

        let port = self.test.supervised.or(self.port).or(server.port).unwrap_or(default.port);
        let nodes = self.nodes.filter(|nodes| *nodes > 1);
        let internal_port = self.internal_port.or(server.internal_port);
        // With several nodes on free client ports, use free internal ports too.
        let internal_port = internal_port.unwrap_or(match (nodes, port) {
            (Some(_), 0) => 0,
            // Each further node's ports are 10 higher, and would collide with the default internal port.
            (Some(_), port) if port % 10 == default.internal_port % 10 => port.saturating_add(1),
            _ => default.internal_port,
        });
        let store = store::store(take(&mut self.store), file.store)?;
        let cluster = cluster::cluster(take(&mut self.cluster), &mut server, internal_port, store.is_some())?;
        let mut notices = connectors::Warnings::default();
        let connectors = connectors::registry(take(&mut self.io), server.hstream_io.take(), &mut notices)?;
        meaningless.extend(notices.meaningless);
        self.data_dir = self.data_dir.or(embedded.data_dir);
        let copy_name = self.copy_name.take().or(server.copy_name.take()).filter(|name| !name.is_empty());
        if let Some(name) = &copy_name {
            cluster::check_name("--copy-name", name)?;
        }
        let mut warnings = take(&mut self.ignored);
        warnings.extend(notices.warnings);
        warnings.extend(stores.iter().map(|name| foreign_store(name, store.is_some())));
        warnings.extend(self.storage_warnings(nodes, &cluster, store.is_some()));

        let tls = self.tls_files(&mut server)?;
        let enable_tls = self.enable_tls.or(server.enable_tls).unwrap_or(tls.is_some());
        let extra_listeners = self.extra_listeners(&mut server, tls.is_some())?;
        check_internal_port(&cluster, internal_port, port, &extra_listeners)?;

        let (max_record_size, limits) = self.limits(&server, default.max_record_size, default.limits)?;
        let sql = with_dialect(default.sql, self.sql_dialect.or(server.sql_dialect))?;
        let command = self.command.and_then(Subcommand::for_backups);
        if command.is_none() && (self.folder.is_some() || self.backup != BackupFlags::default()) {
            return Err(
                "`lower-replicas` applies to all streams, and takes only the flags of the store".to_owned()
            );
        }
        let command = command.zip(self.folder.take());
        let log = self.log(&mut server)?;
        let tokens = if self.tokens.is_empty() { server.tokens.unwrap_or_default() } else { self.tokens };
        let token_path = self.token_path.or(server.token_path);
        if tls.as_ref().is_some_and(|files| files.client_authorities.is_some())
            && tokens.is_empty()
            && token_path.is_none()
            && let Some(open) = without_certificates(enable_tls, &extra_listeners)
        {
            warnings.push(format!(
                "--tls-ca-path: CLIENTS WITHOUT A CERTIFICATE MAY READ, WRITE AND DELETE EVERYTHING through {open}. Only listeners with \
                 TLS ask for one: remove the settings that allow plaintext, or set tokens"
            ));
        }
        let tokens = tokens.into_iter().map(Token::reveal);
        let tokens = match token_path {
            Some(path) => Tokens::with_file(tokens, path)?,
            None => Tokens::new(tokens),
        };
        let http_hosts =
            if self.http_hosts.is_empty() { server.http_hosts.unwrap_or_default() } else { self.http_hosts };
        let settings = Settings {
            command,
            node: NodeConfig {
                bind_address: self.bind_address.or(server.bind_address).unwrap_or(default.bind_address),
                port,
                internal_port,
                advertised_address: self.advertised_address.or(server.advertised_address),
                data_dir: self.data_dir.unwrap_or(default.data_dir),
                copy_name,
                server_id: self.server_id.or(server.id).unwrap_or(default.server_id),
                max_record_size,
                sync: !self.test.no_sync,
                serve_damaged_log: self.serve_damaged_log || embedded.serve_damaged_log.unwrap_or_default(),
                verify_log: self.verify_log || embedded.verify_log.unwrap_or_default(),
                tokens,
                extra_listeners,
                enable_tls,
                tls,
                limits,
                cluster,
                http: http::http(
                    self.http_port.or(server.http_port),
                    self.http_address.or(server.http_address),
                    port,
                ),
                http_hosts: http_hosts.into_iter().map(HostName::into_text).collect(),
                connectors,
                store,
                sql,
            },
            nodes,
            log,
            meaningless,
            warnings,
        };
        if settings.node.connectors.export_path.is_some() {
            settings.node.export_path()?;
        }
        Ok(settings)
    }

    fn storage_warnings(&self, nodes: Option<u32>, cluster: &ClusterConfig, has_store: bool) -> Vec<String> {
        let mut warnings = Vec::new();
        match nodes {
            None => warnings.extend(about(cluster, has_store)),
            Some(_) if cluster.seed_nodes.is_empty() => {}
            Some(_) => warnings.push(
                "--seed-nodes has no meaning with --nodes and is IGNORED: the nodes of this process are a cluster of their own"
                    .to_owned(),
            ),
        }
        if self.test.no_sync && self.test.supervised.is_none() {
            warnings.push(
                "--no-sync: A POWER LOSS LOSES DATA THAT WERE ACKNOWLEDGED; this is for tests only"
                    .to_owned(),
            );
        }
        if has_store && self.data_dir.is_some() {
            warnings.push(
                "--data-dir: NOTHING IS KEPT THERE, and what is there stays there: all data go to --store"
                    .to_owned(),
            );
        }
        warnings
    }

    fn tls_files(&mut self, server: &mut Server) -> Result<Option<TlsFiles>, String> {
        let key = self.tls_key_path.take().or(server.tls_key_path.take());
        let certificate = self.tls_cert_path.take().or(server.tls_cert_path.take());
        let client_authorities = self.tls_ca_path.take().or(server.tls_ca_path.take());
        match (key, certificate, client_authorities) {
            (Some(key), Some(certificate), client_authorities) => {
                Ok(Some(TlsFiles { key, certificate, client_authorities }))
            }
            (None, None, None) => Ok(None),
            _ => Err("TLS needs both --tls-key-path and --tls-cert-path; set both, or remove all TLS files"
                .to_owned()),
        }
    }

    fn extra_listeners(&mut self, server: &mut Server, has_tls: bool) -> Result<Vec<ExtraListener>, String> {
        let mut extra_listeners = match &self.advertised_listeners {
            Some(text) => {
                parse_listeners(text).map_err(|error| format!("--advertised-listeners: {error}"))?
            }
            None => server.listeners().map_err(|error| format!("advertised-listeners: {error}"))?,
        };
        for listener in &mut extra_listeners {
            listener.tls = has_tls;
        }
        let protocols =
            self.listeners_security_protocol_map.take().or(server.listeners_security_protocol_map.take());
        apply_protocols(&mut extra_listeners, protocols.as_deref().unwrap_or_default())
            .map_err(|error| format!("--listeners-security-protocol-map: {error}"))?;
        Ok(extra_listeners)
    }

    /// Returns the maximum size of a record, and the other limits.
    fn limits(
        &self,
        server: &Server,
        default_size: u32,
        mut limits: Limits,
    ) -> Result<(u32, Limits), String> {
        let max_record_size = self.max_record_size.or(server.max_record_size).unwrap_or(default_size);
        if !(1..=MAX_RECORD_SIZE).contains(&max_record_size) {
            return Err(format!(
                "--max-record-size: {max_record_size} is not between 1 and {MAX_RECORD_SIZE} bytes"
            ));
        }
        limits.max_connections =
            self.max_connections.or(server.max_connections).unwrap_or(limits.max_connections);
        if limits.max_connections == 0 {
            return Err("--max-connections: it must be at least 1".to_owned());
        }
        Ok((max_record_size, limits))
    }

    fn log(&mut self, server: &mut Server) -> Result<LogSettings, String> {
        let level = match self.log_level.take().or(server.log_level.take()) {
            // Commands print their own progress.
            None if self.command.is_some() => Level::WARN,
            None => Level::INFO,
            Some(text) => parse_level(&text).map_err(|error| format!("--log-level: {error}"))?,
        };
        let log_file = self.file_log_path.take().or(server.file_log_path.take()).map(|path| LogFile {
            path,
            max_bytes: self.file_log_size.or(server.file_log_size).unwrap_or(LOG_FILE_BYTES),
            files: self.file_log_num.or(server.file_log_num).unwrap_or(LOG_FILES),
        });
        if let Some(LogFile { max_bytes: 0, .. } | LogFile { files: 0, .. }) = log_file {
            return Err("--file-log-size and --file-log-num: neither may be 0".to_owned());
        }
        Ok(LogSettings { level, color: self.log_with_color.or(server.log_with_color), file: log_file })
    }
}

fn with_dialect(engine: Arc<dyn Engine>, number: Option<u32>) -> Result<Arc<dyn Engine>, String> {
    match number.map(Dialect) {
        None | Some(Dialect::STANDARD) => Ok(engine),
        Some(Dialect::FIRST) => Ok(WithDefaultDialect::wrap(engine, Dialect::FIRST)),
        Some(Dialect(other)) => Err(format!("--sql-dialect: {other} is not a dialect; use 1 or 2")),
    }
}

fn check_internal_port(
    cluster: &ClusterConfig,
    internal: u16,
    main: u16,
    extra: &[ExtraListener],
) -> Result<(), String> {
    if cluster.seed_nodes.is_empty() || internal == 0 {
        return Ok(());
    }
    if internal == main {
        return Err(format!(
            "--internal-port: {internal} is --port, too; other nodes need a port of their own"
        ));
    }
    match extra.iter().find(|extra| extra.port == internal) {
        Some(extra) => Err(format!("--internal-port: {internal} is the port of the listener {extra}, too")),
        None => Ok(()),
    }
}

/// Builds the warning for an upstream metadata store. It omits the value, which may contain a password.
fn foreign_store(name: &str, shared: bool) -> String {
    let location = if shared { "--store" } else { "--data-dir" };
    format!(
        "{name}: NO ZOOKEEPER OR RQLITE IS USED OR NEEDED; metadata are kept in {location}, and what is stored there stays there"
    )
}

fn about(cluster: &ClusterConfig, shared: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if cluster.seed_nodes.len() > 1 && !shared {
        warnings.push(
            "several --seed-nodes over the store in --data-dir: NODES IN SEPARATE PROCESSES DO NOT SHARE A STORE, so they \
             refuse each other and each keeps its own data. Give all of them the same --store, run one node, or --nodes N for \
             N nodes in one process"
                .to_owned(),
        );
    }
    if !cluster.seed_nodes.is_empty() && cluster.gossip_key.is_none() {
        warnings.push(
            "gossip is not authenticated: every program that reaches the internal port can change who is a member; give every node \
             the same --gossip-key-path"
                .to_owned(),
        );
    }
    warnings
}

fn parse_level(text: &str) -> Result<Level, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "critical" | "fatal" | "error" => Ok(Level::ERROR),
        "warning" | "warn" => Ok(Level::WARN),
        "info" => Ok(Level::INFO),
        "debug" => Ok(Level::DEBUG),
        "trace" => Ok(Level::TRACE),
        _ => Err(format!("{text:?} is not a log level; use critical, fatal, warning, info, debug or trace")),
    }
}

#[cfg(test)]
mod tests;
