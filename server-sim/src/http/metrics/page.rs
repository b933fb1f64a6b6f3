//! Families with their samples.
//!
//! Names stand here as they are exported; the library adds endings by itself, so they are taken off for it.

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, EncodeMetric as _, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::histogram::Histogram;
use std::fmt;

/// Ending of all counters but some of the published exporter.
const TOTAL: &str = "_total";
/// Ending of what only has labels.
const INFO: &str = "_info";

/// For a family with one sample.
pub(super) const NO_LABELS: [(&str, &str); 0] = [];

/// Durations that were counted.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Distribution {
    /// Of all of them.
    pub(super) sum: f64,
    /// How many lay between the bound before and this one. The last bound is infinite.
    pub(super) counts: Vec<(f64, u64)>,
}

/// What is written into an answer.
pub(super) struct Page<'a>(DescriptorEncoder<'a>);

impl<'a> Page<'a> {
    pub(super) fn new(encoder: DescriptorEncoder<'a>) -> Self {
        Page(encoder)
    }

    /// A value that can go up and down.
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.gauges(name, help, [(NO_LABELS, value)])
    }

    /// Values that can go up and down.
    pub(super) fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        self.plain(name, help, MetricType::Gauge, samples)
    }

    /// A counter, whose name ends in `_total`.
    pub(super) fn counter(&mut self, name: &str, help: &str, value: impl EncodeCounterValue) -> fmt::Result {
        self.counters(name, help, [(NO_LABELS, value)])
    }

    /// Counters, whose name ends in `_total`.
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

    /// Values whose name says nothing about their kind, as some of the published exporter's do.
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

    /// Facts as labels; the name ends in `_info`.
    pub(super) fn info(&mut self, name: &str, help: &str, labels: &impl EncodeLabelSet) -> fmt::Result {
        let name = name.strip_suffix(INFO).unwrap_or(name);
        self.0.encode_descriptor(name, help, None, MetricType::Info)?.encode_info(labels)
    }

    /// Durations in seconds, with the same labels for all.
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

    /// A histogram of the library.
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
