//! What flags and file say about a store that several nodes share.

use super::file::Shared;
use super::secret::Secret;
use crate::store::jetstream::{JetStreamOptions, REPLICAS, StoreUrl};
use std::path::PathBuf;
use std::time::Duration;

/// How long a call may wait for the store, in milliseconds: less is over before servers have noticed that one of them died,
/// more than half a minute is longer than clients wait.
const TIMEOUT_MS: std::ops::RangeInclusive<u64> = 100..=30_000;
/// How long a start may wait for it.
const START_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 1_000..=3_600_000;

/// Flags about the store.
#[derive(Debug, clap::Args)]
pub(super) struct StoreFlags {
    /// Keep logs and metadata on a NATS JetStream cluster that all nodes share instead of in --data-dir; a user and a password
    /// are better in the environment or the file than on a command line [default: --data-dir]
    #[arg(
        long,
        value_name = "nats://[USER:PASSWORD@]HOST[:PORT],...[/NAME]",
        env = "HSTREAM_STORE",
        hide_env_values = true
    )]
    store: Option<Secret>,
    /// Copies of the metadata, 1 to 5 [default: 3, or 1 on a lone server]
    #[arg(long, value_name = "NUMBER", env = "HSTREAM_STORE_REPLICAS")]
    store_replicas: Option<usize>,
    /// Copies of the records of new streams whose creator has not chosen, 1 to 5 [default: as many as the metadata have]
    #[arg(long, value_name = "NUMBER", env = "HSTREAM_STREAM_REPLICAS")]
    stream_replicas: Option<usize>,
    /// Fewest copies of the records of new streams, 1 to 5: requests for fewer get as many [default: 1]
    #[arg(long, value_name = "NUMBER", env = "HSTREAM_MIN_STREAM_REPLICAS")]
    min_stream_replicas: Option<usize>,
    /// NATS credentials file (user JWT and NKEY seed) to log in with, instead of a user in --store
    #[arg(long, value_name = "FILE", env = "HSTREAM_STORE_CREDENTIALS_PATH")]
    store_credentials_path: Option<PathBuf>,
    /// PEM file with the authorities that sign the certificates of the NATS servers [default: those of the system]
    #[arg(long, value_name = "FILE", env = "HSTREAM_STORE_TLS_CA_PATH")]
    store_tls_ca_path: Option<PathBuf>,
    /// PEM file with the certificate to show to the NATS servers
    #[arg(long, value_name = "FILE", env = "HSTREAM_STORE_TLS_CERT_PATH")]
    store_tls_cert_path: Option<PathBuf>,
    /// PEM file with its private key
    #[arg(long, value_name = "FILE", env = "HSTREAM_STORE_TLS_KEY_PATH")]
    store_tls_key_path: Option<PathBuf>,
}

/// Brings both together; `None` for a node that keeps its data itself.
///
/// # Errors
/// One sentence: which setting is wrong, and why.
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
            Some((name, _)) => Err(format!("{name}: there is no --store that this is about")),
            None => Ok(None),
        };
    };
    // Never with the value: it may hold a password.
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
        let (least, most) = (REPLICAS.start(), REPLICAS.end());
        return Err(format!("{name}: {number} is not between {least} and {most}"));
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
                let (least, most) = (range.start(), range.end());
                Err(format!("{name}: {ms} is not between {least} and {most} milliseconds"))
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
