//! Writes metric families and their samples.
//!
//! Callers pass the exported name. The library appends suffixes itself, so this module strips them first.

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, EncodeMetric as _, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::histogram::Histogram;
use std::fmt;

/// Suffix of all counters, except some of the upstream exporter.
const TOTAL: &str = "_total";
/// Suffix of info metrics.
const INFO: &str = "_info";

/// For a family with one sample.
pub(super) const NO_LABELS: [(&str, &str); 0] = [];

/// A histogram of durations.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Distribution {
    /// The sum of all durations.
    pub(super) sum: f64,
    /// The upper bound and non-cumulative count of each bucket. The last bound is infinite.
    pub(super) counts: Vec<(f64, u64)>,
}

/// The metrics response being written.
pub(super) struct Page<'a>(DescriptorEncoder<'a>);

impl<'a> Page<'a> {
    pub(super) fn new(encoder: DescriptorEncoder<'a>) -> Self {
        Page(encoder)
    }

    /// Writes a gauge.
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.gauges(name, help, [(NO_LABELS, value)])
    }

    /// Writes a family of gauges.
    pub(super) fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        self.plain(name, help, MetricType::Gauge, samples)
    }

    /// Writes a counter. The name ends in `_total`.
    pub(super) fn counter(&mut self, name: &str, help: &str, value: impl EncodeCounterValue) -> fmt::Result {
        self.counters(name, help, [(NO_LABELS, value)])
    }

    /// Writes a family of counters. The name ends in `_total`.
    pub(super) fn counters<L: EncodeLabelSet, V: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let name = name.strip_suffix(TOTAL).unwrap_or(name);
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (labels, value) in samples {
            family.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&value, None)?;
        }
        Ok(())
    }

    /// Writes untyped values, for upstream exporter names that do not follow the suffix conventions.
    pub(super) fn untyped<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        self.plain(name, help, MetricType::Unknown, samples)
    }

    fn plain<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, kind)?;
        for (labels, value) in samples {
            family.encode_family(&labels)?.encode_gauge(&value)?;
        }
        Ok(())
    }

    /// Writes an info metric. The name ends in `_info`.
    pub(super) fn info(&mut self, name: &str, help: &str, labels: &impl EncodeLabelSet) -> fmt::Result {
        let name = name.strip_suffix(INFO).unwrap_or(name);
        self.0.encode_descriptor(name, help, None, MetricType::Info)?.encode_info(labels)
    }

    /// Writes a [`Distribution`] in seconds as a histogram.
    pub(super) fn spread(
        &mut self,
        name: &str,
        help: &str,
        labels: &impl EncodeLabelSet,
        spread: &Distribution,
    ) -> fmt::Result {
        let all = spread.counts.iter().map(|(_, count)| count).sum();
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        family.encode_family(labels)?.encode_histogram::<NoLabelSet>(spread.sum, all, &spread.counts, None)
    }

    /// Writes a histogram of the Prometheus library.
    pub(super) fn histogram(
        &mut self,
        name: &str,
        help: &str,
        labels: &impl EncodeLabelSet,
        histogram: &Histogram,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        histogram.encode(family.encode_family(labels)?)
    }
}
