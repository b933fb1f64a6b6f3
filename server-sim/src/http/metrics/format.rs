//! Content negotiation between the Prometheus and OpenMetrics text formats.

use axum::http::{HeaderMap, header};
use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::registry::Registry;
use std::fmt;

/// A text format of metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// The Prometheus text format 0.0.4, which every scraper reads.
    Prometheus,
    /// OpenMetrics 1.0.0.
    OpenMetrics,
}

impl Format {
    /// Returns the format that the `Accept` header prefers. The default is Prometheus.
    pub(super) fn asked_for(headers: &HeaderMap) -> Format {
        let accepts = || headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let ranges = || accepts().flat_map(|value| value.split(','));
        let liking = |kind: &str| {
            let of_kind = ranges().filter(|range| range.trim().to_ascii_lowercase().starts_with(kind));
            of_kind.map(quality).fold(0.0, f64::max)
        };
        let open = liking("application/openmetrics-text");
        if open > liking("text/plain") { Format::OpenMetrics } else { Format::Prometheus }
    }

    pub(super) fn content_type(self) -> &'static str {
        match self {
            Format::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    pub(super) fn write(self, registry: &Registry) -> Result<String, fmt::Error> {
        let mut written = String::new();
        match self {
            Format::Prometheus => prometheus_text::encode(&mut written, registry)?,
            Format::OpenMetrics => text::encode(&mut written, registry)?,
        }
        Ok(written)
    }
}

/// Returns the quality value of a media range, from 0 to 1.
fn quality(range: &str) -> f64 {
    let given = range.split(';').find_map(|parameter| parameter.trim().strip_prefix("q="));
    given.map_or(1.0, |quality| quality.trim().parse().unwrap_or(0.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    #[test]
    fn format_follows_the_accept_header() {
        let prometheus = "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,\
                          application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=0.0.4;q=0.2,*/*;q=0.1";
        for (accept, format) in [
            (None, Format::Prometheus),
            (Some("*/*"), Format::Prometheus),
            (Some(prometheus), Format::OpenMetrics),
            (Some("application/openmetrics-text"), Format::OpenMetrics),
            (Some("Application/OpenMetrics-Text; q=0.9, text/plain"), Format::Prometheus),
            (Some("application/openmetrics-text;q=0"), Format::Prometheus),
            (Some("application/openmetrics-text;q=many"), Format::Prometheus),
        ] {
            let mut headers = HeaderMap::new();
            headers.extend(accept.map(|accept| (header::ACCEPT, HeaderValue::from_static(accept))));
            assert_eq!(Format::asked_for(&headers), format, "{accept:?}");
        }
    }
}
