//! The command-line flags of `hstream-server`.

use super::cluster::ClusterFlags;
use super::connectors::ConnectorFlags;
use super::fixed::FixedFlags;
use super::http::{HostName, OptionalPort};
use super::internal_tls::InternalTlsFlags;
use super::memory::{MemorySize, StateSize};
use super::store::StoreFlags;
use crate::auth::Token;
use crate::backup::{BackupFlags, Command, with_help_of};
use crate::test_server::NO_SYNC;
use clap::builder::BoolishValueParser;
use clap::{ArgAction, CommandFactory as _, FromArgMatches as _, Parser, ValueEnum as _};
use std::net::IpAddr;
use std::path::PathBuf;

/// The flag with which a test starts the server.
pub(super) const FOR_TESTS: &str = "--for-tests";

#[derive(Debug, clap::Args)]
pub(super) struct TestFlags {
    /// Run as a test server: on a free port, in a temporary folder, until stdin closes; accepts commands on
    /// stdin (see docs/reference/clients/testing.md)
    #[arg(long)]
    pub(super) for_tests: bool,
    /// Acknowledge writes before they reach the disk. Faster, but a power loss loses data; for tests only
    #[arg(long, env = NO_SYNC, value_parser = BoolishValueParser::new())]
    pub(super) no_sync: bool,
    /// Marks the child process of `--for-tests`, which listens on this reserved port regardless of other
    /// flags.
    #[arg(long, hide = true, value_name = "PORT")]
    pub(super) supervised: Option<u16>,
}

/// Returns whether a test started this server. The server then ignores the environment, which is meant for
/// the program under test.
fn is_for_tests() -> bool {
    std::env::args_os().any(|argument| argument == FOR_TESTS)
}

/// The first word of the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Subcommand {
    /// Copy the store to a new folder while the server keeps running
    Backup,
    /// Restore a backup to a new data directory or an empty NATS store
    Restore,
    /// Remove the replicas that were added to streams in a NATS store; needs no running node
    LowerReplicas,
}

impl Subcommand {
    /// Returns the command if it works on a backup folder.
    pub(super) fn for_backups(self) -> Option<Command> {
        match self {
            Subcommand::Backup => Some(Command::Backup),
            Subcommand::Restore => Some(Command::Restore),
            Subcommand::LowerReplicas => None,
        }
    }
}

/// A durable, HStreamDB-compatible streaming server.
#[derive(Debug, Parser)]
#[command(name = "hstream-server", version = crate::RELEASE, disable_version_flag = true)]
pub struct Arguments {
    /// Command to run on --data-dir or --store instead of serving
    #[arg(value_name = "COMMAND", requires_ifs = [("backup", "folder"), ("restore", "folder")])]
    pub(super) command: Option<Subcommand>,
    /// Backup folder; `backup` needs a new one
    #[arg(value_name = "FOLDER")]
    pub(super) folder: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) backup: BackupFlags,
    /// YAML configuration file; flags take precedence [default: /etc/hstream/config.yaml, if it exists]
    #[arg(long, value_name = "FILE", env = "HSTREAM_CONFIG_PATH")]
    pub(super) config_path: Option<PathBuf>,
    /// Address to listen on [default: 127.0.0.1]
    #[arg(long, env = "HSTREAM_BIND_ADDRESS")]
    pub(super) bind_address: Option<IpAddr>,
    /// Port for clients; 0 picks a free port and logs it [default: 6570]
    #[arg(long, short, env = "HSTREAM_PORT")]
    pub(super) port: Option<u16>,
    /// Port for other nodes, UDP and TCP; only opened with --seed-nodes [default: 6571]
    #[arg(long, env = "HSTREAM_INTERNAL_PORT")]
    pub(super) internal_port: Option<u16>,
    /// HTTP port for probes, metrics, the REST API and the console; none disables it
    /// [default: 6572, if it is free]
    #[arg(long, value_name = "PORT|none", env = "HSTREAM_HTTP_PORT")]
    pub(super) http_port: Option<OptionalPort>,
    /// Address to listen on for HTTP [default: 127.0.0.1]
    #[arg(long, value_name = "ADDRESS", env = "HSTREAM_HTTP_ADDRESS")]
    pub(super) http_address: Option<IpAddr>,
    /// Host name that browsers use for the HTTP port, such as that of a reverse proxy; repeatable. IP
    /// addresses, internal names and advertised names are always accepted [default: none]
    #[arg(long = "http-host", value_name = "NAME", env = "HSTREAM_HTTP_HOST", value_delimiter = ',')]
    pub(super) http_hosts: Vec<HostName>,
    /// Port for PostgreSQL clients, such as psql and Grafana; 0 picks a free port and logs it [default: none]
    #[arg(long, value_name = "PORT|none", env = "HSTREAM_POSTGRES_PORT", overrides_with = "postgres_port")]
    pub(super) postgres_port: Option<OptionalPort>,
    /// Address to listen on for PostgreSQL clients [default: 127.0.0.1]
    #[arg(long, value_name = "ADDRESS", env = "HSTREAM_POSTGRES_ADDRESS")]
    pub(super) postgres_address: Option<IpAddr>,
    /// Accept PostgreSQL clients on other machines without TLS although there are TLS files; needs --insecure
    #[arg(long, env = "HSTREAM_POSTGRES_ALLOW_PLAINTEXT", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    pub(super) postgres_allow_plaintext: Option<bool>,
    /// Host name or address advertised to clients; set it if you bind to 0.0.0.0 [default: the bind address]
    #[arg(long, env = "HSTREAM_ADVERTISED_ADDRESS")]
    pub(super) advertised_address: Option<String>,
    /// Additional listeners; a client of one is given the addresses with the same key
    #[arg(long, value_name = "KEY:hstream://HOST:PORT,...")]
    pub(super) advertised_listeners: Option<String>,
    /// Protocol of each additional listener [default: tls if there are TLS files]
    #[arg(long, value_name = "KEY:plaintext|tls,...")]
    pub(super) listeners_security_protocol_map: Option<String>,
    /// Data directory, created if missing [default: hstream-data]
    #[arg(long, env = "HSTREAM_DATA_DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// Name for data copied from a server that is still running, so that clients can tell the two apart; it also
    /// pauses the connectors that would change the original's systems [default: none]
    #[arg(long, value_name = "NAME", env = "HSTREAM_COPY_NAME")]
    pub(super) copy_name: Option<String>,
    /// Id of this node [default: 1]
    #[arg(long, env = "HSTREAM_SERVER_ID")]
    pub(super) server_id: Option<u32>,
    #[command(flatten)]
    pub(super) fixed: FixedFlags,
    #[command(flatten)]
    pub(super) store: StoreFlags,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
    #[command(flatten)]
    pub(super) internal_tls: InternalTlsFlags,
    #[command(flatten)]
    pub(super) io: ConnectorFlags,
    /// Run this many nodes in one process on one store, for development and tests; ports increase in steps of
    /// 10, and ids start at --server-id [default: 1]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(super) nodes: Option<u32>,
    /// Maximum size of an encoded batch in bytes, at most 8 MiB [default: 1048576]
    #[arg(long, value_name = "BYTES")]
    pub(super) max_record_size: Option<u32>,
    /// Maximum open gRPC and PostgreSQL connections; further ones are closed immediately [default: 10000]
    #[arg(long, value_name = "NUMBER")]
    pub(super) max_connections: Option<u32>,
    /// Memory that queries, caches and buffers share, such as 4GiB and at least 128MiB; a query that needs more
    /// fails [default: the lowest limit of the cgroup, the rlimits and the machine]
    #[arg(long, value_name = "SIZE", env = "HSTREAM_MEMORY_LIMIT")]
    pub(super) memory_limit: Option<MemorySize>,
    /// Maximum memory of one table, view or continuous query, from 16MiB to 32GiB [default: 2GiB]
    #[arg(long, value_name = "SIZE", env = "HSTREAM_MAX_STATE_SIZE")]
    pub(super) max_state_size: Option<StateSize>,
    /// Pause the existing queries and views instead of starting them; RESUME QUERY continues each
    #[arg(long, env = "HSTREAM_PAUSE_QUERIES", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    pub(super) pause_queries: Option<bool>,
    /// Pause the existing connectors instead of starting them; RESUME CONNECTOR continues each
    #[arg(long, env = "HSTREAM_PAUSE_CONNECTORS", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    pub(super) pause_connectors: Option<bool>,
    /// SQL dialect of statements without WITH (DIALECT = …): 2 is standard SQL, and 1 is the SQL of release
    /// 0.6 Views [default: 2]
    #[arg(long, value_name = "1|2", env = "HSTREAM_SQL_DIALECT")]
    pub(super) sql_dialect: Option<u32>,
    /// Start even if the log is damaged; readers are told which batches are lost
    #[arg(long)]
    pub(super) serve_damaged_log: bool,
    /// Verify the checksums of the whole log at start-up, not only of the newest segment
    #[arg(long)]
    pub(super) verify_log: bool,
    /// Token that callers may send as `authorization: Basic <token>`, optionally followed by its rights, as
    /// in "TOKEN name=app read:orders-*"; repeatable [default: no authentication]
    #[arg(long = "token", value_name = "TOKEN")]
    pub(super) tokens: Vec<Token>,
    /// File with more tokens, one per line, or a folder of such files; reloaded when it changes
    #[arg(long, value_name = "PATH", env = "HSTREAM_TOKEN_PATH")]
    pub(super) token_path: Option<PathBuf>,
    /// Serve other machines without tokens, TLS or a gossip key; only for a network that you trust
    #[arg(long, env = "HSTREAM_INSECURE", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    pub(super) insecure: Option<bool>,
    /// Use TLS on the main listener and the HTTP port [default: true if there are TLS files]
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    pub(super) enable_tls: Option<bool>,
    /// PEM file with the private key; all three TLS files are reloaded when they change
    #[arg(long, value_name = "FILE")]
    pub(super) tls_key_path: Option<PathBuf>,
    /// PEM file with the certificate and its chain
    #[arg(long, value_name = "FILE")]
    pub(super) tls_cert_path: Option<PathBuf>,
    /// PEM file with CA certificates; clients must then present a certificate signed by one of them
    #[arg(long, value_name = "FILE")]
    pub(super) tls_ca_path: Option<PathBuf>,
    /// Accept signed webhook requests without the client certificate that --tls-ca-path requires
    #[arg(long, env = "HSTREAM_WEBHOOKS_WITHOUT_CLIENT_CERT", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    pub(super) webhooks_without_client_cert: Option<bool>,
    /// Reload certificates and tokens on SIGHUP, instead of stopping
    #[arg(long, env = "HSTREAM_RELOAD_ON_SIGHUP", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    pub(super) reload_on_sighup: Option<bool>,
    /// Log level: critical, fatal, warning, info, debug or trace [default: info]
    #[arg(long)]
    pub(super) log_level: Option<String>,
    /// Log format: text, or json for one object per line [default: text]
    #[arg(long)]
    pub(super) log_format: Option<String>,
    /// Colour the log output [default: only on a terminal]
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    pub(super) log_with_color: Option<bool>,
    /// Log to this file instead of stderr; rotated files end in .1, .2 and so on
    #[arg(long, value_name = "FILE")]
    pub(super) file_log_path: Option<PathBuf>,
    /// Size at which the log file is rotated [default: 20971520]
    #[arg(long, value_name = "BYTES")]
    pub(super) file_log_size: Option<u64>,
    /// Number of log files to keep, including the current one [default: 10]
    #[arg(long, value_name = "NUMBER")]
    pub(super) file_log_num: Option<u32>,
    /// Ignored: log output is always flushed immediately
    #[arg(long, hide = true, num_args = 0..=1, default_missing_value = "true")]
    log_flush_immediately: Option<bool>,
    /// Print the version
    #[arg(long, short = 'v', short_alias = 'V', action = ArgAction::Version)]
    version: Option<bool>,
    #[command(flatten)]
    pub(super) test: TestFlags,
    #[command(flatten)]
    meaningless: IgnoredFlags,
    /// Warnings about environment variables that were ignored.
    #[arg(skip)]
    pub(super) ignored: Vec<String>,
}

/// Flags that upstream deployments pass and this server ignores.
#[derive(Debug, clap::Args)]
struct IgnoredFlags {
    #[arg(long, hide = true)]
    metastore_uri: Option<String>,
    #[arg(long, hide = true)]
    store_config: Option<String>,
    #[arg(long, hide = true)]
    store_admin_host: Option<String>,
    #[arg(long, hide = true)]
    store_admin_port: Option<String>,
    #[arg(long, hide = true)]
    store_log_level: Option<String>,
    #[arg(long, hide = true)]
    store_compression: Option<String>,
    #[arg(long, hide = true)]
    checkpoint_replica: Option<String>,
    #[arg(long, hide = true)]
    query_snapshot_path: Option<String>,
    #[arg(long, hide = true)]
    experimental: Vec<String>,
    #[arg(long, hide = true, num_args = 0..=1, default_missing_value = "true")]
    enable_server_cache: Option<bool>,
    #[arg(long, hide = true)]
    cache_store_path: Option<String>,
}

impl Arguments {
    /// Parses the command line and the environment of this process.
    ///
    /// Kubernetes and Docker set `NAME_PORT=tcp://10.96.12.7:6570` for a service called `name`. For a service
    /// called `hstream`, that variable is unrelated to this node's port and is ignored.
    ///
    /// # Errors
    /// A usage error, or the requested help or version text.
    pub fn read() -> Result<Arguments, clap::Error> {
        let mut command = Arguments::command();
        if is_for_tests() {
            command = command.mut_args(|argument| argument.env(None::<&'static str>));
        }
        let first = std::env::args_os().nth(1).and_then(|word| Command::from_str(word.to_str()?, false).ok());
        if let Some(first) = first {
            command = with_help_of(first, command);
        }
        let mut ignored = Vec::new();
        let of_services: Vec<_> = command
            .get_arguments()
            .filter_map(|argument| {
                let name = argument.get_env()?.to_str().filter(|name| name.ends_with("_PORT"))?;
                let value = std::env::var(name).ok().filter(|value| value.contains("://"))?;
                Some((argument.get_id().clone(), name.to_owned(), value))
            })
            .collect();
        for (id, name, value) in of_services {
            command = command.mut_arg(id, |argument| argument.env(None::<&'static str>));
            ignored.push(format!(
                "{name}={value} is the address of a service, not a port, and is IGNORED; in Kubernetes enableServiceLinks: false \
                 keeps such variables away"
            ));
        }
        let matches = command.try_get_matches()?;
        Ok(Arguments { ignored, ..Arguments::from_arg_matches(&matches)? })
    }

    /// Returns whether the command is `lower-replicas`.
    pub(crate) fn lowers_replicas(&self) -> bool {
        self.command == Some(Subcommand::LowerReplicas)
    }

    /// Returns the flags that were given but are ignored.
    pub(super) fn meaningless(&self) -> Vec<&'static str> {
        let given = &self.meaningless;
        [
            ("--metastore-uri", given.metastore_uri.is_some()),
            ("--store-config", given.store_config.is_some()),
            ("--store-admin-host", given.store_admin_host.is_some()),
            ("--store-admin-port", given.store_admin_port.is_some()),
            ("--store-log-level", given.store_log_level.is_some()),
            ("--store-compression", given.store_compression.is_some()),
            ("--checkpoint-replica", given.checkpoint_replica.is_some()),
            ("--query-snapshot-path", given.query_snapshot_path.is_some()),
            ("--experimental", !given.experimental.is_empty()),
            ("--enable-server-cache", given.enable_server_cache.is_some()),
            ("--cache-store-path", given.cache_store_path.is_some()),
        ]
        .into_iter()
        .filter_map(|(flag, given)| given.then_some(flag))
        .collect()
    }
}
