//! Shared store settings from flags and the configuration file.

use super::file::Shared;
use super::secret::Secret;
use crate::store::jetstream::{JetStreamOptions, REPLICAS, StoreUrl};
use std::path::PathBuf;
use std::time::Duration;

/// Allowed store call timeouts in milliseconds. A shorter timeout expires before the store detects a dead
/// server; a longer one exceeds the timeouts of clients.
const TIMEOUT_MS: std::ops::RangeInclusive<u64> = 100..=30_000;
/// Allowed timeouts for reaching the store at start-up, in milliseconds.
const START_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 1_000..=3_600_000;

/// Shared store flags.
#[derive(Debug, Default, clap::Args)]
pub(super) struct StoreFlags {
    /// Store logs and metadata in a NATS JetStream cluster shared by all nodes, instead of in --data-dir.
    /// Prefer the environment or the configuration file for a user and password [default: --data-dir]
    #[arg(
        long,
        value_name = "nats://[USER:PASSWORD@]HOST[:PORT],...[/NAME]",
        env = "HSTREAM_STORE",
        hide_env_values = true
    )]
    store: Option<Secret>,
    /// Number of metadata replicas, 1 to 5, which is also the maximum for a stream
    /// [default: 3, or 1 on a single NATS server]
    #[arg(long, value_name = "NUMBER", env = "HSTREAM_STORE_REPLICAS")]
    store_replicas: Option<usize>,
    /// Number of replicas of a new stream that does not specify one, 1 to 5 [default: same as the metadata]
    #[arg(long, value_name = "NUMBER", env = "HSTREAM_STREAM_REPLICAS")]
    stream_replicas: Option<usize>,
    /// Minimum number of replicas of a new stream, 1 to 5; lower requests are raised to it [default: 1]
    #[arg(long, value_name = "NUMBER", env = "HSTREAM_MIN_STREAM_REPLICAS")]
    min_stream_replicas: Option<usize>,
    /// NATS credentials file (user JWT and NKEY seed) to log in with, instead of a user in --store
    #[arg(long, value_name = "FILE", env = "HSTREAM_STORE_CREDENTIALS_PATH")]
    store_credentials_path: Option<PathBuf>,
    /// PEM file with the CA certificates for the NATS servers [default: the system's]
    #[arg(long, value_name = "FILE", env = "HSTREAM_STORE_TLS_CA_PATH")]
    store_tls_ca_path: Option<PathBuf>,
    /// PEM file with the client certificate for the NATS servers
    #[arg(long, value_name = "FILE", env = "HSTREAM_STORE_TLS_CERT_PATH")]
    store_tls_cert_path: Option<PathBuf>,
    /// PEM file with the private key of the client certificate
    #[arg(long, value_name = "FILE", env = "HSTREAM_STORE_TLS_KEY_PATH")]
    store_tls_key_path: Option<PathBuf>,
}

/// Merges flags and file. Returns `None` if the node uses the embedded store.
///
/// # Errors
/// A one-sentence message that names the invalid setting and the reason.
pub(super) fn store(flags: StoreFlags, file: Shared) -> Result<Option<JetStreamOptions>, String> {
    let credentials = flags.store_credentials_path.or(file.credentials_path);
    let tls_ca = flags.store_tls_ca_path.or(file.tls_ca_path);
    let tls_cert = flags.store_tls_cert_path.or(file.tls_cert_path);
    let tls_key = flags.store_tls_key_path.or(file.tls_key_path);
    let replicas = flags.store_replicas.or(file.replicas);
    let stream_replicas = flags.stream_replicas.or(file.stream_replicas);
    let min_stream_replicas = flags.min_stream_replicas.or(file.min_stream_replicas);
    let Some(url) = flags.store.or(file.url) else {
        let others = [
            ("--store-credentials-path", credentials.is_some()),
            ("--store-tls-ca-path", tls_ca.is_some()),
            ("--store-tls-cert-path", tls_cert.is_some()),
            ("--store-tls-key-path", tls_key.is_some()),
            ("--store-replicas", replicas.is_some()),
            ("--stream-replicas", stream_replicas.is_some()),
            ("--min-stream-replicas", min_stream_replicas.is_some()),
            ("store.timeout-ms", file.timeout_ms.is_some()),
            ("store.start-timeout-ms", file.start_timeout_ms.is_some()),
        ];
        return match others.iter().find(|(_, given)| *given) {
            Some((name, _)) => Err(format!("{name}: there is no --store for this setting to apply to")),
            None => Ok(None),
        };
    };
    // Omit the value from errors, because it may contain a password.
    let url: StoreUrl = url.reveal().parse().map_err(|error| format!("--store: {error}"))?;
    if credentials.is_some() && url.has_login() {
        return Err(
            "--store-credentials-path: --store has a user or a token, too; give one of them".to_owned()
        );
    }
    let tls_identity = match (tls_cert, tls_key) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        _ => return Err("--store-tls-cert-path and --store-tls-key-path: give both or none".to_owned()),
    };
    let copies = [
        ("--min-stream-replicas", min_stream_replicas),
        ("--stream-replicas", stream_replicas),
        ("--store-replicas", replicas),
    ];
    let copies: Vec<(&str, usize)> =
        copies.into_iter().filter_map(|(name, number)| Some((name, number?))).collect();
    if let Some((name, number)) = copies.iter().find(|(_, number)| !REPLICAS.contains(number)) {
        let least = REPLICAS.start();
        let max = REPLICAS.end();
        return Err(format!("{name}: {number} is not between {least} and {max}"));
    }
    if let Some(((name, number), (other, less))) =
        copies.iter().zip(copies.iter().skip(1)).find(|((_, number), (_, next))| number > next)
    {
        return Err(format!("{name}: {number} is more than {other}, {less}"));
    }
    let within =
        |name: &str, given: Option<u64>, range: std::ops::RangeInclusive<u64>, default: Duration| match given
        {
            Some(ms) if !range.contains(&ms) => {
                let least = range.start();
                let max = range.end();
                Err(format!("{name}: {ms} is not between {least} and {max} milliseconds"))
            }
            given => Ok(given.map_or(default, Duration::from_millis)),
        };
    let mut options = JetStreamOptions::new(url);
    options.timeout = within("store.timeout-ms", file.timeout_ms, TIMEOUT_MS, options.timeout)?;
    options.open_within =
        within("store.start-timeout-ms", file.start_timeout_ms, START_TIMEOUT_MS, options.open_within)?;
    options.credentials = credentials;
    options.tls_ca = tls_ca;
    options.tls_identity = tls_identity;
    options.replicas = replicas;
    options.stream_replicas = stream_replicas;
    options.min_stream_replicas = min_stream_replicas.unwrap_or(options.min_stream_replicas);
    Ok(Some(options))
}
