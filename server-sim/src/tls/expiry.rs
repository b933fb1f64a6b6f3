//! Reports when the certificates of a node expire, and warns beforehand.

use super::certificates::Certificates;
use super::internal::NodeCertificates;
use chrono::{DateTime, SecondsFormat, Utc};
use hstreamdb_proto::parse::encoding;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_util::sync::CancellationToken;
use x509_cert::Certificate;
use x509_cert::der::Decode as _;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const HOUR_SECS: i64 = 3600;
const DAY_SECS: i64 = 24 * HOUR_SECS;
/// Warnings begin this long before the end, but not before the last fifth of the lifetime: automatic renewal is
/// usually due when a third remains. The alert `HStreamCertificateExpires` has the same rule.
const WARNING_SECS: i64 = 14 * DAY_SECS;
const WARNING_DIVISOR: i64 = 5;

/// The purpose of a certificate.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Role {
    /// Its name in the metrics.
    pub(crate) label: &'static str,
    flag: &'static str,
    consequence: &'static str,
}

const SERVER: Role = Role { label: "server", flag: "--tls-cert-path", consequence: "clients cannot connect" };
const STORE: Role =
    Role { label: "store", flag: "--store-tls-cert-path", consequence: "the node cannot reconnect to NATS" };
const INTERNAL: Role = Role {
    label: "internal",
    flag: "--internal-tls-cert-path",
    consequence: "the node cannot reconnect to other nodes",
};

impl Role {
    /// Says when this certificate ends, and what follows from that.
    pub(crate) fn describe(self, validity: Validity, now_secs: i64) -> String {
        let Role { flag, consequence, .. } = self;
        let end = DateTime::from_timestamp(validity.end_secs, 0).unwrap_or_default();
        let end = end.to_rfc3339_opts(SecondsFormat::Secs, true);
        if validity.has_ended(now_secs) {
            format!("the certificate in {flag} expired at {end}, so {consequence}")
        } else {
            format!("the certificate in {flag} expires at {end}, and {consequence} after that")
        }
    }
}

/// The validity period of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Validity {
    /// Its end in seconds since the Unix epoch.
    pub(crate) end_secs: i64,
    pub(crate) lifetime_secs: i64,
}

impl Validity {
    /// Returns the period that ends first in a chain. Skips certificates that cannot be parsed.
    fn of_chain(chain: &[CertificateDer<'_>]) -> Option<Validity> {
        let periods = chain.iter().filter_map(|der| {
            let period = Certificate::from_der(der).ok()?.tbs_certificate.validity;
            let secs = |time: x509_cert::time::Time| i64::try_from(time.to_unix_duration().as_secs()).ok();
            let end_secs = secs(period.not_after)?;
            Some(Validity { end_secs, lifetime_secs: end_secs - secs(period.not_before)? })
        });
        periods.min_by_key(|period| period.end_secs)
    }

    pub(crate) fn has_ended(self, now_secs: i64) -> bool {
        self.end_secs < now_secs
    }

    /// Whether the period has ended, or its renewal is overdue.
    pub(crate) fn ends_soon(self, now_secs: i64) -> bool {
        self.end_secs - now_secs < WARNING_SECS.min(self.lifetime_secs / WARNING_DIVISOR)
    }

    /// Whether to warn now: once a day, and once an hour from the last day on.
    fn is_warning_due(self, now_secs: i64, warned_secs: Option<i64>) -> bool {
        let left = self.end_secs - now_secs;
        let interval = if left < DAY_SECS { HOUR_SECS } else { DAY_SECS };
        self.ends_soon(now_secs) && warned_secs.is_none_or(|warned_secs| now_secs - warned_secs >= interval)
    }
}

/// The certificates that a node presents.
#[derive(Debug, Clone)]
pub(crate) struct CertificateExpiry {
    /// Those of the listeners.
    pub(crate) server: Option<Arc<Certificates>>,
    /// The file with the client certificate for NATS.
    pub(crate) store: Option<PathBuf>,
    /// Those for other nodes.
    pub(crate) internal: Option<Arc<NodeCertificates>>,
}

impl CertificateExpiry {
    /// Returns the validity of each certificate. This may block to read a file.
    pub(crate) fn read(&self) -> Vec<(Role, Validity)> {
        let server = self.server.as_ref().and_then(|server| Validity::of_chain(&server.presented().cert));
        let store = self.store.as_ref().and_then(|path| {
            let text = encoding::to_utf8(std::fs::read(path).ok()?);
            Validity::of_chain(&CertificateDer::pem_slice_iter(&text).flatten().collect::<Vec<_>>())
        });
        let internal = self.internal.as_ref().and_then(|node| Validity::of_chain(&node.presented().cert));
        let found = [(SERVER, server), (STORE, store), (INTERNAL, internal)];
        found.into_iter().filter_map(|(role, validity)| Some((role, validity?))).collect()
    }

    /// As [`CertificateExpiry::read`], on another thread if there is a file. Returns `None` when the runtime ends.
    pub(crate) async fn read_without_blocking(&self) -> Option<Vec<(Role, Validity)>> {
        if self.store.is_none() {
            return Some(self.read());
        }
        let expiry = self.clone();
        tokio::task::spawn_blocking(move || expiry.read()).await.ok()
    }

    /// Logs warnings about certificates that expire soon, until the node stops.
    pub(crate) async fn warn(self, stop: CancellationToken) {
        if self.server.is_none() && self.store.is_none() && self.internal.is_none() {
            return;
        }
        let mut warned = HashMap::new();
        loop {
            let Some(certificates) = self.read_without_blocking().await else { return };
            let now_secs = Utc::now().timestamp();
            for (role, validity) in certificates {
                if validity.is_warning_due(now_secs, warned.get(role.label).copied()) {
                    warned.insert(role.label, now_secs);
                    log(role, validity, now_secs);
                }
            }
            if tokio::time::timeout(CHECK_INTERVAL, stop.cancelled()).await.is_ok() {
                return;
            }
        }
    }
}

fn log(role: Role, validity: Validity, now_secs: i64) {
    let text = role.describe(validity, now_secs);
    if validity.has_ended(now_secs) {
        tracing::error!("{text}; renew it");
    } else {
        tracing::warn!("{text}; renew it");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chain_expires_with_its_earliest_expiring_certificate() {
        let pem = |end_year| {
            let mut params = rcgen::CertificateParams::default();
            params.not_before = rcgen::date_time_ymd(2030, 1, 1);
            params.not_after = rcgen::date_time_ymd(end_year, 1, 1);
            params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem()
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        let expiry = CertificateExpiry { server: None, store: Some(file.path().to_owned()), internal: None };
        assert!(expiry.read().is_empty());
        std::fs::write(&file, pem(2060) + &pem(2031)).unwrap();
        let [(role, validity)] = expiry.read()[..] else { panic!("one chain") };
        assert_eq!(role.label, "store");
        assert_eq!(validity, Validity { end_secs: 1_924_992_000, lifetime_secs: 365 * DAY_SECS });
    }

    #[test]
    fn expiry_warnings_become_more_frequent_near_expiry() {
        for (lifetime_days, hours_left, hours_since_warning, is_due) in [
            (365, 15 * 24, None, false),
            (365, 13 * 24, None, true),
            (365, 13 * 24, Some(23), false),
            (365, 13 * 24, Some(24), true),
            (365, 20, Some(1), true),
            (365, -5, Some(0), false),
            (365, -5, Some(1), true),
            (1, 8, None, false),
            (1, 4, None, true),
        ] {
            let validity =
                Validity { end_secs: hours_left * HOUR_SECS, lifetime_secs: lifetime_days * DAY_SECS };
            let warned_secs = hours_since_warning.map(|hours: i64| -hours * HOUR_SECS);
            assert_eq!(validity.is_warning_due(0, warned_secs), is_due, "{hours_left} hours left");
        }
    }
}
