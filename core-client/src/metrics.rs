//! Client metrics: counters, gauges and durations, and the hook that exports them.

use crate::named_enum::named_enum;
use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};

named_enum! {
    /// The type of a metric.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    #[non_exhaustive]
    pub enum MetricKind {
        /// A value that only increases.
        Counter = "counter",
        /// A value that increases and decreases.
        Gauge = "gauge",
        /// A distribution of durations.
        Duration = "duration",
    }
}

/// The description of one metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct MetricSpec {
    /// Name in snake case, the same in every language.
    pub name: &'static str,
    /// The type of the metric.
    pub kind: MetricKind,
    /// A one-sentence description.
    pub doc: &'static str,
}

/// Receives a client's measurements as they happen, to export them to a metrics system.
///
/// The client's tasks call the methods per call, batch or session, never per record. The methods must not block. If
/// one panics, the client catches the panic and stops calling the recorder. [`metric_table`] lists all metrics, for
/// systems that require registration.
///
/// ```
/// use hstreamdb::{MetricSpec, MetricsRecorder};
/// use std::sync::atomic::{AtomicU64, Ordering};
///
/// #[derive(Default)]
/// struct Retries(AtomicU64);
///
/// impl MetricsRecorder for Retries {
///     fn count(&self, metric: &'static MetricSpec, by: u64) {
///         if metric.name.ends_with("_retries") {
///             self.0.fetch_add(by, Ordering::Relaxed);
///         }
///     }
/// }
/// ```
pub trait MetricsRecorder: Send + Sync + 'static {
    /// Called when a counter increases.
    fn count(&self, metric: &'static MetricSpec, by: u64);

    /// Called when a gauge changes. When a client ends, it brings each gauge back to zero before its last task
    /// exits.
    fn change(&self, metric: &'static MetricSpec, by: i64) {
        let _ = (metric, by);
    }

    /// Called with each measured duration.
    fn observe(&self, metric: &'static MetricSpec, took: Duration) {
        let _ = (metric, took);
    }
}

/// A recorder that is disabled after its first panic.
struct GuardedRecorder {
    recorder: Arc<dyn MetricsRecorder>,
    broken: AtomicBool,
}

impl GuardedRecorder {
    fn call(&self, record: impl FnOnce(&dyn MetricsRecorder)) {
        if self.broken.load(Ordering::Relaxed) {
            return;
        }
        // A panic in user code must not end the client's task.
        if catch_unwind(AssertUnwindSafe(|| record(&*self.recorder))).is_err()
            && !self.broken.swap(true, Ordering::Relaxed)
        {
            tracing::error!("the metrics recorder panicked and is not called again");
        }
    }
}

type SharedRecorder = Option<Arc<GuardedRecorder>>;

/// A value that only increases.
pub(crate) struct Counter {
    value: AtomicU64,
    spec: &'static MetricSpec,
    sink: SharedRecorder,
}

impl Counter {
    pub(crate) fn add(&self, count: u64) {
        self.value.fetch_add(count, Ordering::Relaxed);
        if let Some(sink) = &self.sink {
            sink.call(|recorder| recorder.count(self.spec, count));
        }
    }
}

/// A value that increases and decreases.
pub(crate) struct Gauge {
    value: AtomicI64,
    spec: &'static MetricSpec,
    sink: SharedRecorder,
}

impl Gauge {
    pub(crate) fn change(&self, by: i64) {
        if by == 0 {
            return;
        }
        self.value.fetch_add(by, Ordering::Relaxed);
        if let Some(sink) = &self.sink {
            sink.call(|recorder| recorder.change(self.spec, by));
        }
    }
}

/// The count, sum and maximum of a duration metric.
pub(crate) struct Timing {
    count: AtomicU64,
    total_micros: AtomicU64,
    longest_micros: AtomicU64,
    spec: &'static MetricSpec,
    sink: SharedRecorder,
}

impl Timing {
    pub(crate) fn observe(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.count.fetch_add(1, Ordering::Relaxed);
        self.total_micros.fetch_add(micros, Ordering::Relaxed);
        self.longest_micros.fetch_max(micros, Ordering::Relaxed);
        if let Some(sink) = &self.sink {
            sink.call(|recorder| recorder.observe(self.spec, took));
        }
    }

    fn summary(&self) -> DurationSummary {
        DurationSummary {
            count: self.count.load(Ordering::Relaxed),
            total: Duration::from_micros(self.total_micros.load(Ordering::Relaxed)),
            longest: Duration::from_micros(self.longest_micros.load(Ordering::Relaxed)),
        }
    }
}

macro_rules! metrics {
    (
        counters { $($(#[doc = $counter_doc:literal])* $counter:ident;)* }
        gauges { $($(#[doc = $gauge_doc:literal])* $gauge:ident;)* }
        durations { $($(#[doc = $timing_doc:literal])* $timing:ident;)* }
    ) => {
        #[allow(non_upper_case_globals, reason = "named as the metrics are")]
        mod specs {
            use super::{MetricKind, MetricSpec};
            $(pub(super) const $counter: MetricSpec = MetricSpec {
                name: stringify!($counter), kind: MetricKind::Counter, doc: concat!($($counter_doc),*).trim_ascii_start(),
            };)*
            $(pub(super) const $gauge: MetricSpec = MetricSpec {
                name: stringify!($gauge), kind: MetricKind::Gauge, doc: concat!($($gauge_doc),*).trim_ascii_start(),
            };)*
            $(pub(super) const $timing: MetricSpec = MetricSpec {
                name: stringify!($timing), kind: MetricKind::Duration, doc: concat!($($timing_doc),*).trim_ascii_start(),
            };)*
        }

        static TABLE: &[MetricSpec] = &[$(specs::$counter,)* $(specs::$gauge,)* $(specs::$timing,)*];

        /// All metrics of a client. A new metric needs only a row in `metrics!`.
        pub(crate) struct Metrics {
            $($(#[doc = $counter_doc])* pub $counter: Counter,)*
            $($(#[doc = $gauge_doc])* pub $gauge: Gauge,)*
            $($(#[doc = $timing_doc])* pub $timing: Timing,)*
        }

        impl Metrics {
            pub(crate) fn new(recorder: Option<Arc<dyn MetricsRecorder>>) -> Self {
                let sink: SharedRecorder =
                    recorder.map(|recorder| Arc::new(GuardedRecorder { recorder, broken: AtomicBool::new(false) }));
                Metrics {
                    $($counter: Counter {
                        value: AtomicU64::new(0), spec: &specs::$counter, sink: sink.clone(),
                    },)*
                    $($gauge: Gauge {
                        value: AtomicI64::new(0), spec: &specs::$gauge, sink: sink.clone(),
                    },)*
                    $($timing: Timing {
                        count: AtomicU64::new(0),
                        total_micros: AtomicU64::new(0),
                        longest_micros: AtomicU64::new(0),
                        spec: &specs::$timing,
                        sink: sink.clone(),
                    },)*
                }
            }

            pub(crate) fn snapshot(&self) -> MetricsSnapshot {
                MetricsSnapshot {
                    counters: vec![
                        $((stringify!($counter), self.$counter.value.load(Ordering::Relaxed)),)*
                    ],
                    gauges: vec![$((stringify!($gauge), self.$gauge.value.load(Ordering::Relaxed)),)*],
                    durations: vec![$((stringify!($timing), self.$timing.summary()),)*],
                }
            }
        }
    };
}

metrics! {
    counters {
        /// Unary calls started.
        calls;
        /// Retries of calls.
        call_retries;
        /// Unary calls that failed permanently.
        call_failures;
        /// Connections opened.
        connects;
        /// Failed connection attempts.
        connect_failures;
        /// Owner lookups sent.
        lookups;
        /// Refreshes of the node list.
        discovery_refreshes;
        /// Refreshes of the node list to which no node responded.
        discovery_failures;
        /// Nodes marked as suspect.
        node_suspects;
        /// Suspect nodes that responded again.
        node_trusts;
        /// Probes sent to suspect nodes.
        node_probes;
        /// Liveness probes sent on connections that had an outstanding request but received no data.
        line_checks;
        /// Batches acknowledged by a server.
        append_batches;
        /// Records acknowledged by a server.
        append_records;
        /// Payload bytes acknowledged by a server.
        append_bytes;
        /// Retries of batches.
        append_retries;
        /// Batches that failed permanently.
        append_failures;
        /// Retried batches that the server had already stored.
        append_repeats;
        /// Records that were skipped as duplicates, by their idempotency key or by a named producer.
        append_duplicates;
        /// Batches received by consumers.
        consumer_batches;
        /// Records received by consumers.
        consumer_records;
        /// Encoded bytes received by consumers.
        consumer_bytes;
        /// Acknowledgements sent, including resent ones.
        consumer_acks;
        /// Lost consumer sessions and failed attempts to attach.
        consumer_reconnects;
        /// Records redelivered to consumers.
        consumer_redelivered_records;
        /// Redelivered records that had already been acknowledged.
        consumer_redelivered_acked_records;
        /// Batches delivered to consumers that could not be decoded.
        consumer_unreadable_batches;
        /// Handler attempts that failed or panicked, plus batches or records rejected before reaching a handler.
        consumer_handler_failures;
        /// Probes sent to subscription owners for idle sessions.
        consumer_probes;
        /// Batches received by readers.
        reader_batches;
        /// Records received by readers.
        reader_records;
        /// Reader calls that were lost and resumed after the last delivered batch.
        reader_reconnects;
        /// Gaps of missing records that readers skipped.
        reader_gaps;
        /// Liveness probes sent on idle reader connections.
        reader_probes;
    }
    gauges {
        /// Batches that producers have sent and the server has not yet acknowledged.
        append_inflight_batches;
        /// Encoded size in bytes of the batches in flight.
        append_inflight_bytes;
        /// Attached consumer sessions.
        consumer_sessions;
        /// Records whose acknowledgement is unsent or not yet known to be durable.
        consumer_pending_acks;
    }
    durations {
        /// Duration of unary calls, including retries and back-off.
        call_duration;
        /// Time from the first record of a batch to the batch's acknowledgement.
        append_duration;
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Metrics::new(None)
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.snapshot().fmt(f)
    }
}

/// Returns the descriptions of all client metrics, in a fixed order.
pub fn metric_table() -> &'static [MetricSpec] {
    TABLE
}

/// A summary of one duration metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct DurationSummary {
    /// Number of measurements.
    pub count: u64,
    /// Sum of all measurements.
    pub total: Duration,
    /// The longest measurement.
    pub longest: Duration,
}

/// A snapshot of a client's metrics, with the names and the order of [`metric_table`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MetricsSnapshot {
    /// Name and value of each counter.
    pub counters: Vec<(&'static str, u64)>,
    /// Name and value of each gauge.
    pub gauges: Vec<(&'static str, i64)>,
    /// Name and summary of each duration metric.
    pub durations: Vec<(&'static str, DurationSummary)>,
}

impl MetricsSnapshot {
    /// Returns the value of a counter, or `None` if the name is unknown.
    pub fn get(&self, name: &str) -> Option<u64> {
        find(&self.counters, name)
    }

    /// Returns the value of a gauge, or `None` if the name is unknown.
    pub fn gauge(&self, name: &str) -> Option<i64> {
        find(&self.gauges, name)
    }

    /// Returns the summary of a duration metric, or `None` if the name is unknown.
    pub fn duration(&self, name: &str) -> Option<DurationSummary> {
        find(&self.durations, name)
    }
}

fn find<T: Copy>(values: &[(&'static str, T)], name: &str) -> Option<T> {
    values.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[test]
    fn snapshots_carry_names_and_values() {
        let metrics = Metrics::default();
        metrics.append_records.add(3);
        metrics.append_inflight_bytes.change(5);
        metrics.append_inflight_bytes.change(-2);
        metrics.call_duration.observe(Duration::from_millis(2));
        metrics.call_duration.observe(Duration::from_millis(4));
        let snapshot = metrics.snapshot();
        assert_eq!(snapshot.get("append_records"), Some(3));
        assert_eq!(snapshot.get("calls"), Some(0));
        assert_eq!(snapshot.get("nothing"), None);
        assert_eq!(snapshot.gauge("append_inflight_bytes"), Some(3));
        let calls = snapshot.duration("call_duration").unwrap();
        assert_eq!((calls.count, calls.total), (2, Duration::from_millis(6)));
        assert_eq!(calls.longest, Duration::from_millis(4));
    }

    #[derive(Default)]
    struct Notes(Mutex<Vec<String>>);

    impl MetricsRecorder for Notes {
        fn count(&self, metric: &'static MetricSpec, by: u64) {
            self.0.lock().unwrap().push(format!("{} +{by}", metric.name));
        }
        fn change(&self, metric: &'static MetricSpec, by: i64) {
            self.0.lock().unwrap().push(format!("{} {by:+}", metric.name));
        }
        fn observe(&self, metric: &'static MetricSpec, took: Duration) {
            self.0.lock().unwrap().push(format!("{} {took:?}", metric.name));
        }
    }

    #[test]
    fn recorder_receives_counter_gauge_and_duration_updates() {
        let notes = Arc::new(Notes::default());
        let metrics = Metrics::new(Some(notes.clone()));
        metrics.append_batches.add(2);
        metrics.append_inflight_batches.change(-7);
        metrics.append_inflight_batches.change(0);
        metrics.append_duration.observe(Duration::from_secs(1));
        let reported = notes.0.lock().unwrap().clone();
        assert_eq!(reported, ["append_batches +2", "append_inflight_batches -7", "append_duration 1s"]);
    }

    #[test]
    fn a_recorder_that_panics_is_not_called_again() {
        struct Broken(AtomicU64);
        impl MetricsRecorder for Broken {
            fn count(&self, _: &'static MetricSpec, _: u64) {
                self.0.fetch_add(1, Ordering::Relaxed);
                panic!("of the user");
            }
        }
        let broken = Arc::new(Broken(AtomicU64::new(0)));
        let metrics = Metrics::new(Some(broken.clone()));
        for _ in 0..3 {
            metrics.calls.add(1);
        }
        assert_eq!(metrics.snapshot().get("calls"), Some(3));
        assert_eq!(broken.0.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn every_metric_is_unique_and_documented() {
        let mut names: Vec<_> = metric_table().iter().map(|metric| metric.name).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
        for metric in metric_table() {
            assert!(metric.doc.ends_with('.') && !metric.doc.starts_with(' '), "{metric:?}");
        }
        let snapshot = Metrics::default().snapshot();
        assert_eq!(snapshot.counters.len() + snapshot.gauges.len() + snapshot.durations.len(), count);
    }
}
