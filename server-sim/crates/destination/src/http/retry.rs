//! Decides what a status means, and how long to wait before the next attempt.

use chrono::{DateTime, NaiveDateTime, Utc};
use reqwest::StatusCode;
use std::time::Duration;

/// A longer `Retry-After` is shortened to this.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(600);
/// The date formats of RFC 9110, section 5.6.7.
const DATE_FORMATS: [&str; 3] =
    ["%a, %d %b %Y %H:%M:%S GMT", "%A, %d-%b-%y %H:%M:%S GMT", "%a %b %e %H:%M:%S %Y"];

/// The meaning of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Delivered,
    /// The same request may succeed later.
    Retry,
    /// The receiver does not want this content, but may accept other records.
    Rejected,
    /// No record can succeed until the configuration or the receiver changes.
    Misconfigured,
}

impl Verdict {
    /// Classifies a status. `is_json` describes the request's body.
    pub fn of(status: StatusCode, is_json: bool) -> Verdict {
        match status.as_u16() {
            200..=299 => Verdict::Delivered,
            400 | 413 | 422 => Verdict::Rejected,
            415 if !is_json => Verdict::Rejected,
            501 | 505 | 511 => Verdict::Misconfigured,
            // With an idempotency key, 409 says that an earlier attempt is still being processed.
            408 | 409 | 423 | 425 | 429 | 500..=599 => Verdict::Retry,
            _ => Verdict::Misconfigured,
        }
    }
}

/// Returns the delay after `attempts` failures: from half to all of the exponential delay, as `jitter` goes from 0
/// to 1.
pub fn backoff(first: Duration, longest: Duration, attempts: u32, jitter: f64) -> Duration {
    first
        .saturating_mul(2_u32.saturating_pow(attempts.saturating_sub(1)))
        .min(longest)
        .mul_f64(0.5 + jitter / 2.0)
}

/// Parses `Retry-After`, which has seconds or a date.
pub fn retry_after(value: &str, now: DateTime<Utc>) -> Option<Duration> {
    let delay = if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit()) {
        value.parse().map_or(MAX_RETRY_AFTER, Duration::from_secs)
    } else {
        let date =
            DATE_FORMATS.iter().find_map(|format| NaiveDateTime::parse_from_str(value, format).ok())?;
        (date.and_utc() - now).to_std().unwrap_or_default()
    };
    Some(delay.min(MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_statuses_about_the_content_reject_a_record() {
        let verdict = |status, is_json| Verdict::of(StatusCode::from_u16(status).unwrap(), is_json);
        let rejecting = |is_json| {
            (100..1000).filter(|status| verdict(*status, is_json) == Verdict::Rejected).collect::<Vec<_>>()
        };
        assert_eq!((rejecting(true), rejecting(false)), (vec![400, 413, 422], vec![400, 413, 415, 422]));
        for status in [301, 307, 401, 403, 404, 405, 410, 415, 501] {
            assert_eq!(verdict(status, true), Verdict::Misconfigured, "{status}");
        }
        for status in [408, 429, 500, 503, 529] {
            assert_eq!(verdict(status, true), Verdict::Retry, "{status}");
        }
    }

    #[test]
    fn backoff_doubles_up_to_its_limit() {
        let delay = |attempts, jitter| {
            backoff(Duration::from_secs(2), Duration::from_secs(60), attempts, jitter).as_secs()
        };
        assert_eq!([1, 2, 3, 5, 6, 1_000_000].map(|attempts| delay(attempts, 1.0)), [2, 4, 8, 32, 60, 60]);
        assert_eq!([1, 3, 99].map(|attempts| delay(attempts, 0.0)), [1, 4, 30]);
    }

    #[test]
    fn retry_after_has_seconds_or_a_date_and_is_bounded() {
        let now = "1994-11-06T08:49:00Z".parse().unwrap();
        for (value, seconds) in [
            ("7", Some(7)),
            ("86400", Some(600)),
            ("99999999999999999999999", Some(600)),
            ("Sun, 06 Nov 1994 08:49:37 GMT", Some(37)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", Some(37)),
            ("Sun Nov  6 08:49:37 1994", Some(37)),
            ("Sat, 05 Nov 1994 08:49:37 GMT", Some(0)),
            ("-1", None),
            ("", None),
        ] {
            assert_eq!(retry_after(value, now), seconds.map(Duration::from_secs), "{value}");
        }
    }
}
