//! Checks the NATS server and account at start-up, so that problems surface before the first append.

use super::attempt::AttemptError;
use super::connection::Connection;
use super::failure::{ApiFailure, NOT_ENABLED, NOT_ENABLED_FOR_ACCOUNT};
use super::open_error::OpenError;
use super::options::{FRAME_OVERHEAD, JetStreamOptions};
use super::payload_limit;
use tokio::time::Instant;

/// [`MIN_VERSION`](super::open_error::MIN_VERSION) as numbers.
const MIN_VERSION_PARTS: (u32, u32, u32) = (2, 12, 0);
/// The first version that is known to refuse a damaged snapshot of its own metadata, instead of deleting its streams.
const RECOMMENDED_VERSION: (u32, u32, u32) = (2, 14, 6);

/// Checks the connected server's version, the payload limit, and that the account has JetStream.
pub(super) async fn check(connection: &Connection, options: &JetStreamOptions) -> Result<(), AttemptError> {
    let info = connection.client().server_info();
    let server =
        || if info.server_name.is_empty() { info.server_id.clone() } else { info.server_name.clone() };
    if version(&info.version).is_none_or(|version| version < MIN_VERSION_PARTS) {
        return Err(OpenError::TooOld { server: server(), found: info.version.clone() }.into());
    }
    if is_faulty(&info.version) {
        tracing::warn!(
            "the NATS server {} has version {}, which refuses the appends of connectors and can stop answering during a backup; \
             upgrade it to the newest 2.12 or a later version",
            server(),
            info.version
        );
    }
    let needed = options.max_batch_bytes.saturating_add(FRAME_OVERHEAD);
    // Boxed, because a TLS handshake would enlarge the future of every caller that opens a store.
    if let Some(limit) = Box::pin(payload_limit::of_account(options)).await {
        let _ = connection.account_payload.set(limit);
    }
    let found = connection.max_payload();
    if found < needed {
        return Err(OpenError::SmallPayload { server: server(), found, needed }.into());
    }
    let deadline = Instant::now() + options.timeout;
    let off = |reason: String| OpenError::NoJetStream { url: options.url.to_string(), reason };
    match connection.api::<serde_json::Value>("INFO", &serde_json::Value::Null, deadline).await {
        Ok(_) => Ok(()),
        Err(ApiFailure::Refused(error))
            if [NOT_ENABLED, NOT_ENABLED_FOR_ACCOUNT].contains(&error.err_code) =>
        {
            Err(off(error.to_string()).into())
        }
        Err(ApiFailure::Refused(error)) if error.is_transient() => {
            Err(AttemptError::Again(error.to_string()))
        }
        Err(ApiFailure::Refused(error)) => Err(OpenError::Denied {
            url: options.url.to_string(),
            what: "report the limits of this account".to_owned(),
            reason: error.to_string(),
        }
        .into()),
        // A cluster that has just started also has no responders, so only a standalone server fails permanently.
        Err(ApiFailure::Lost(lost)) if !lost.sent && !info.jetstream && info.cluster.is_none() => {
            Err(off("the server does not offer it".to_owned()).into())
        }
        Err(ApiFailure::Lost(lost)) => Err(AttemptError::Again(lost.why)),
    }
}

/// Warns if the connected server of a replicated store is older than the recommended version.
pub(super) fn warn_of_old_server(connection: &Connection, replicas: usize) {
    let info = connection.client().server_info();
    if replicas > 1 && version(&info.version) < Some(RECOMMENDED_VERSION) {
        let (major, minor, patch) = RECOMMENDED_VERSION;
        tracing::warn!(
            "the NATS server {} has version {}, which may delete its replicas after damage to its disk and still report that \
             it is healthy; upgrade every NATS server to {major}.{minor}.{patch} or later",
            info.server_name,
            info.version
        );
    }
}

/// Whether the version is 2.12.0 or one of its release candidates. Clusters without connectors run on it, so it is
/// accepted.
fn is_faulty(version: &str) -> bool {
    version.trim_start_matches('v').split('-').next() == Some("2.12.0")
}

/// Parses the major, minor and patch version.
fn version(text: &str) -> Option<(u32, u32, u32)> {
    let mut parts = text.trim_start_matches('v').split(['.', '-']);
    let mut next = || parts.next()?.parse().ok();
    Some((next()?, next()?, next().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_release_of_2_12_is_faulty() {
        let versions = ["2.12.0", "v2.12.0-RC.3", "2.12.1", "2.12.10", "2.15.0"];
        assert_eq!(versions.map(is_faulty), [true, true, false, false, false]);
    }

    #[test]
    fn versions_are_compared_as_numbers() {
        for (text, fits) in [
            ("2.9.10", false),
            ("2.11.99", false),
            ("2.12.0", true),
            ("2.12.0-RC.3", true),
            ("v2.15.1", true),
            ("3.0", true),
            ("", false),
            ("x", false),
        ] {
            assert_eq!(version(text).is_some_and(|version| version >= MIN_VERSION_PARTS), fits, "{text}");
        }
        let versions = ["2.12.8", "2.14.5", "2.14.6", "2.14.10", "v2.15.0-RC.1"];
        assert_eq!(
            versions.map(|text| version(text) < Some(RECOMMENDED_VERSION)),
            [true, true, false, false, false]
        );
    }
}
